//! Native clients see one server, although they retry writes whose connection or node has failed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

use coterie_client::{Client, Commands, Database, Error, Frame, Options};
use coterie_harness::{DEADLINE, Fault, Link, NativeProxy, seed, wait_until};
use coterie_torture::check::linearize;
use coterie_torture::history::{Event, Outcome, Request};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;

use super::{CLIENTS, DETECTION, NODES, Trial, lasting};

/// Number of requests after which the clients go on to new keys: the checker needs short histories.
const STEPS_PER_KEYS: i64 = 200;

struct Load {
    proxy: Arc<NativeProxy>,
    began: Instant,
    steps: AtomicI64,
    is_over: AtomicBool,
}

impl Load {
    /// Makes random requests, of which a tenth lose their connection. Returns them with their keys.
    async fn run(self: Arc<Self>, seed: u64) -> Vec<(String, Event)> {
        let options = Options::new(self.proxy.seeds())
            .deadline(Duration::from_secs(10))
            .connect_timeout(DEADLINE);
        let database = Client::connect(options).await.unwrap().database(0);
        let (mut random, mut events) = (StdRng::seed_from_u64(seed), Vec::new());
        let now = || self.began.elapsed().as_micros() as u64;
        while !self.is_over.load(Relaxed) {
            match random.random_range(0..20) {
                0 => self.proxy.inject(Fault::LostReply),
                1 => self
                    .proxy
                    .inject(Fault::LateCall(Duration::from_millis(50))),
                _ => tokio::time::sleep(Duration::from_millis(2)).await,
            }
            let (request, line) = choose(&mut random, self.steps.fetch_add(1, Relaxed));
            let (words, sent) = (Vec::from_iter(line.split(' ')), now());
            let outcome = execute(&database, &words).await;
            events.push((
                words[1].to_owned(),
                Event::new(sent, now(), request, outcome),
            ));
        }
        events
    }

    fn wait_for_requests(&self) {
        let enough = self.steps.load(Relaxed) + STEPS_PER_KEYS;
        wait_until("the clients go on", || self.steps.load(Relaxed) >= enough);
    }
}

fn choose(random: &mut StdRng, step: i64) -> (Request, String) {
    let key = step / STEPS_PER_KEYS;
    match random.random_range(0..9) {
        0 | 1 => (Request::Last, format!("GET register{key}")),
        2 | 3 => (Request::Set(step), format!("SET register{key} {step}")),
        4 => (Request::Increment, format!("INCR counter{key}")),
        5 => (Request::Insert(1), format!("SETNX lock{key} 1")),
        6 => (Request::Remove(1), format!("DEL lock{key}")),
        7 => (Request::Push(step), format!("RPUSH list{key} {step}")),
        _ => (Request::Pop, format!("LPOP list{key}")),
    }
}

async fn execute(database: &Database, words: &[&str]) -> Outcome {
    Outcome::Told(match database.command(words).await {
        Ok(Frame::Null) => Vec::new(),
        Ok(Frame::Number { data, .. }) => vec![data],
        Ok(Frame::SimpleString { .. }) => vec![1],
        Ok(Frame::BlobString { data, .. }) => vec![String::from_utf8_lossy(&data).parse().unwrap()],
        Ok(other) => panic!("{words:?}: {other:?}"),
        Err(Error::Unknown(why)) => return Outcome::Unknown(why),
        Err(error) => return Outcome::Refused(error.to_string()),
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_break_while_nodes_are_killed_and_frozen() {
    let mut cluster = Trial::start(Link::Loopback, "everysec").cluster;
    let load = Arc::new(Load {
        proxy: NativeProxy::start((0..NODES).map(|node| cluster.cluster_address(node))),
        began: Instant::now(),
        steps: AtomicI64::new(0),
        is_over: AtomicBool::new(false),
    });
    let clients: JoinSet<_> = (0..CLIENTS)
        .map(|at| load.clone().run(seed() ^ at as u64))
        .collect();
    load.wait_for_requests();
    cluster.kill(0);
    load.wait_for_requests();
    cluster.restart(0);
    cluster.wait_until_settled(NODES);
    cluster.wait_until_all_lead();
    cluster.stop(1);
    sleep(DETECTION.timeout() + lasting());
    load.wait_for_requests();
    cluster.cont(1);
    load.wait_for_requests();
    load.is_over.store(true, Relaxed);

    let mut histories: BTreeMap<String, Vec<Event>> = BTreeMap::new();
    for (key, event) in clients.join_all().await.into_iter().flatten() {
        histories.entry(key).or_default().push(event);
    }
    for (key, history) in &histories {
        if let Err(flaw) = linearize(history) {
            panic!("{key}: {flaw}: {history:?}");
        }
    }
    // A client that never retried would be linearizable, too.
    let failed = Vec::from_iter(
        histories
            .values()
            .flatten()
            .filter(|it| it.told().is_none()),
    );
    let steps = load.steps.load(Relaxed) as usize;
    println!("{} of {steps} requests have failed", failed.len());
    assert!(failed.len() < steps / 50, "{failed:?}");
}
