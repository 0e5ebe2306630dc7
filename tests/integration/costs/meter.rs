//! Runs requests in a cluster of three nodes, and counts their costs.

use std::time::{Duration, Instant};

use coterie_harness::{Cluster, Connection, Link, Reply, Setup, encode_command, wait_until};
use coterie_sweep::{CLEANUP, Command, Example, Fixture, Variables};

const SEGMENT_BYTES: usize = 64 << 20;
/// Bounds of the rate and size of the heartbeats that a node receives, which are not charged to a request.
const HEARTBEAT_MS: usize = 2;
const HEARTBEAT_BYTES: usize = 64;

/// How a request reaches the data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Route {
    Leader,
    Follower,
    /// At the leader, between `MULTI` and `EXEC`.
    Transaction,
}

/// The costs of one request, in bytes unless they are messages. Each is that of the node where it is highest.
#[derive(Clone, Copy, Default, Debug)]
pub struct Costs {
    pub request: usize,
    pub reply: usize,
    /// The peak of allocated memory, without the growth of the data.
    pub allocated: usize,
    pub reserved: usize,
    pub unreserved: usize,
    pub logged: usize,
    /// Received from other nodes.
    pub traffic: usize,
    pub messages: usize,
}

impl Costs {
    pub fn lowest(self, other: Costs) -> Costs {
        self.combine(other, usize::min)
    }

    fn combine(self, other: Costs, pick: fn(usize, usize) -> usize) -> Costs {
        Costs {
            request: pick(self.request, other.request),
            reply: pick(self.reply, other.reply),
            allocated: pick(self.allocated, other.allocated),
            reserved: pick(self.reserved, other.reserved),
            unreserved: pick(self.unreserved, other.unreserved),
            logged: pick(self.logged, other.logged),
            traffic: pick(self.traffic, other.traffic),
            messages: pick(self.messages, other.messages),
        }
    }

    /// Returns the costs at one node.
    fn between(before: &Counters, after: &Counters, heartbeats: usize) -> Costs {
        let growth = |of: fn(&Counters) -> usize| of(after).saturating_sub(of(before));
        let allocated = after.allocated_peak.unwrap_or(0);
        let allocated = allocated.saturating_sub(growth(|it| it.data));
        let reserved = after.reserved_peak.saturating_sub(before.reserved);
        Costs {
            allocated,
            reserved,
            // A buffer that doubles has up to twice its reservation, but never touches the rest.
            unreserved: allocated.saturating_sub(2 * reserved),
            logged: growth(|it| it.logged),
            traffic: growth(|it| it.traffic).saturating_sub(heartbeats * HEARTBEAT_BYTES),
            messages: growth(|it| it.messages).saturating_sub(heartbeats),
            ..Costs::default()
        }
    }
}

/// One reply to `DEBUG COSTS`.
#[derive(Default)]
struct Counters {
    allocated_peak: Option<usize>,
    reserved_peak: usize,
    reserved: usize,
    data: usize,
    logged: usize,
    traffic: usize,
    messages: usize,
    evicted: usize,
    background_jobs: usize,
}

impl Counters {
    fn read(node: &mut Connection) -> Counters {
        let text = match node.call(&["DEBUG", "COSTS"]) {
            // Earlier servers have all but memory and messages, which allows bisecting.
            Reply::Error(_) => node.run("INFO memory persistence stats").text(),
            reply => reply.text(),
        };
        let number = |text: &str| text.parse::<usize>().expect("a count");
        let mut it = Counters::default();
        for (name, value) in text.lines().filter_map(|line| line.split_once(':')) {
            match name {
                "allocated_peak" => it.allocated_peak = Some(number(value)),
                "working_memory_peak" => it.reserved_peak = number(value),
                "working_memory_used" => it.reserved = number(value),
                "used_memory_dataset" => it.data = number(value),
                "total_net_repl_input_bytes" => it.traffic = number(value),
                "total_net_repl_input_messages" => it.messages = number(value),
                "evicted_keys" => it.evicted = number(value),
                "lazyfree_pending_objects" | "maintenance_pending_keys" => {
                    it.background_jobs += number(value);
                }
                "log_appended" => {
                    let (segment, offset) = value.split_once(':').expect("an offset");
                    it.logged = number(segment) * SEGMENT_BYTES + number(offset);
                }
                _ => {}
            }
        }
        it
    }
}

/// Returns a finding if a node would have been killed in a container of the size that the manual asks for.
pub fn excess_memory(node: &mut Connection) -> Option<String> {
    let limit = node.info("maxmemory") as usize * 3 / 2 + (100 << 20);
    // The kernel can reclaim the pages of the program and the WAL.
    let peak =
        cfg!(target_os = "linux").then(|| node.peak_bytes() - node.status_bytes("RssFile:"))?;
    (peak > limit).then(|| format!("A node has taken {peak} bytes; the limit is {limit}"))
}

pub struct Meter {
    cluster: Cluster,
    /// A connection to each node for everything but the measured requests. The first leads in the single layout.
    nodes: [Connection; 3],
    leader: usize,
}

impl Meter {
    pub fn start(layout: &str, maxmemory: usize) -> Meter {
        let setup = Setup::new(3, Link::Loopback)
            .flag("layout", layout)
            .flag("partitions", "16")
            .flag("durability", "everysec")
            .flag("maxmemory", &maxmemory.to_string())
            // As in the container of `excess_memory`.
            .flag(
                "max-working-memory",
                &(maxmemory * 3 / 16 + (34 << 20)).to_string(),
            )
            .flag("maxmemory-policy", "volatile-ttl")
            .flag("log-segment-size", &SEGMENT_BYTES.to_string())
            // Checkpoints are made between fixtures.
            .flag("checkpoint-log-size", "16gb");
        let cluster = Cluster::start(setup);
        let leader = cluster.only_leader();
        let nodes = [0, 1, 2].map(|it| cluster.client((leader + it) % 3));
        Meter {
            cluster,
            nodes,
            leader,
        }
    }

    pub fn connect(&self) -> Connection {
        self.cluster.client(self.leader)
    }

    pub fn counts_allocations(&mut self) -> bool {
        Counters::read(&mut self.nodes[0]).allocated_peak.is_some()
    }

    pub fn excess_memory(&mut self) -> Option<String> {
        self.nodes.iter_mut().find_map(excess_memory)
    }

    pub fn evicted_keys(&mut self) -> usize {
        (self.nodes.iter_mut().map(|it| Counters::read(it).evicted)).sum()
    }

    /// Replaces the keys of the examples.
    pub fn load(&mut self, fixture: &Fixture, variables: &Variables) {
        for template in ["FLUSHDB"].iter().chain(&fixture.setup) {
            let outcome = execute(&mut self.nodes[0], &variables.commands(template));
            outcome.unwrap_or_else(|error| panic!("{template}: {error}"));
        }
    }

    /// Lets the nodes reuse their logs, if those have grown.
    pub fn checkpoint(&mut self) {
        if self.nodes[0].info("log_bytes_since_checkpoint") > 2 * SEGMENT_BYTES as u64 {
            self.nodes
                .iter_mut()
                .for_each(|it| it.expect_ok("DEBUG RELOAD"));
        }
    }

    /// Runs an example once, with a pause after its preparation. Fails with the first error reply.
    pub fn measure(
        &mut self,
        example: &Example,
        route: Route,
        mut variables: Variables,
        pause: Duration,
    ) -> Result<Costs, String> {
        let entrance = usize::from(route == Route::Follower);
        let preparation = variables.commands(example.preparation);
        variables.reply = execute(&mut self.nodes[entrance], &preparation)?.last;
        let request = match route {
            Route::Transaction => {
                variables.commands(&format!("MULTI ; {} ; EXEC", example.request))
            }
            _ => variables.commands(example.request),
        };
        // The buffers that a connection keeps from earlier requests would hide those of this one.
        let mut client = self.cluster.client((self.leader + entrance) % 3);
        client.call(&["PING"]);
        std::thread::sleep(pause);
        let began = Instant::now();
        let before = self.nodes.each_mut().map(counters_at_rest);
        let outcome = execute(&mut client, &request);
        let after = self.nodes.each_mut().map(Counters::read);
        let heartbeats = began.elapsed().as_millis() as usize / HEARTBEAT_MS;
        drop(client);
        if [example.preparation, example.request]
            .iter()
            .any(|it| it.contains("@new"))
        {
            execute(&mut self.nodes[0], &variables.commands(CLEANUP))?;
        }
        let sizes = Costs {
            request: request.iter().flatten().map(Vec::len).sum(),
            reply: outcome?.bytes,
            ..Costs::default()
        };
        let nodes = before
            .iter()
            .zip(&after)
            .map(|(a, b)| Costs::between(a, b, heartbeats));
        Ok(nodes.fold(sizes, |all, node| all.combine(node, usize::max)))
    }
}

fn counters_at_rest(node: &mut Connection) -> Counters {
    let mut counters = Counters::default();
    wait_until("the end of background work", || {
        counters = Counters::read(node);
        counters.background_jobs == 0
    });
    counters
}

#[derive(Default)]
struct Replies {
    bytes: usize,
    /// The last string or number.
    last: Vec<u8>,
}

/// Sends a pipeline, and waits until all nodes have its changes.
fn execute(client: &mut Connection, commands: &[Command]) -> Result<Replies, String> {
    let mut replies = Replies::default();
    if commands.is_empty() {
        return Ok(replies);
    }
    let mut requests = Vec::from_iter(commands.iter().map(|it| encode_command(it)));
    requests.push(encode_command(&["WAIT", "2", "0"]));
    client.send(&requests.concat()).expect("a connection");
    let all = Vec::from_iter(commands.iter().map(|_| client.read_raw().expect("a reply")));
    assert_eq!(client.read(), Reply::Integer(2));
    for (reply, bytes) in all {
        replies.bytes += bytes.len();
        replies.last = last_scalar(reply)?;
    }
    Ok(replies)
}

fn last_scalar(reply: Reply) -> Result<Vec<u8>, String> {
    match reply {
        Reply::Error(_) => Err(reply.text()),
        Reply::Array(items) => (items.into_iter()).try_fold(Vec::new(), |_, it| last_scalar(it)),
        Reply::Bulk(bytes) => Ok(bytes),
        _ => Ok(reply.text().into()),
    }
}
