//! Latency of small requests while another client runs one long command.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use crate::{
    cases::{
        Case, Entry, Settings,
        commands::{HSET, LPUSH, SADD, SET, XADD, ZADD},
        labels, send_all,
    },
    error::Result,
    generator::{Generator, Pacing, Until},
    group::Group,
    proc::{peak_resident, resident},
    report::{Metric, Sample, compared, hint},
    server::{Contender, Durability, Launcher},
    workload::{Expected, KEY, Random, Sequence, Template, Words, value},
};

const METRICS: &[Metric] = &[
    compared("p99 ms", 2),
    compared("longest ms", 1),
    compared("command ms", 1),
    hint("peak growth MB", 0),
];
const RATE: f64 = 5000.0;
const POOL: usize = 200;
const NODES: usize = 3;
/// Requests are measured for this long after the command, too: it may leave work behind.
const AFTERMATH: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
enum Work {
    /// The first request is sent once for each key, and then the second one once.
    Command(Words, Words),
    /// All keys expire in the same millisecond.
    Expiry,
    /// A checkpoint of all keys.
    Checkpoint,
    /// A SET of this many bytes for each key.
    LargeValue(usize),
}

/// The servers of each contender.
#[derive(Clone, Copy, PartialEq)]
enum Setup {
    Standalone,
    /// Three sharded nodes, with clients at all of them.
    Sharded,
    /// Three nodes with the default layout, with clients at the leader.
    Single,
}

pub fn entries() -> Vec<Entry> {
    let commands: [(Words, Words); 9] = [
        (SET, &[b"FLUSHALL"]),
        (HSET, &[b"DEL", b"hash"]),
        (LPUSH, &[b"LTRIM", b"list", b"0", b"9"]),
        (LPUSH, &[b"LRANGE", b"list", b"0", b"-1"]),
        (LPUSH, &[b"COPY", b"list", b"copy"]),
        (XADD, &[b"XTRIM", b"stream", b"MAXLEN", b"10"]),
        (ZADD, &[b"ZREMRANGEBYRANK", b"zset", b"10", b"-1"]),
        (SADD, &[b"SUNIONSTORE", b"copy", b"set"]),
        (SADD, &[b"SMEMBERS", b"set"]),
    ];
    let mut works = Vec::from(commands.map(|(fill, words)| Work::Command(fill, words)));
    works.extend([Work::Expiry, Work::Checkpoint, Work::LargeValue(100)]);
    let mut entries = Vec::from_iter(
        works
            .into_iter()
            .map(|work| entry(work, Setup::Standalone, false)),
    );
    let union = Work::Command(SADD, &[b"SUNIONSTORE", b"{set}copy", b"set"]);
    let in_cluster = [
        union,
        Work::Command(SADD, &[b"SINTERCARD", b"2", b"set", b"set"]),
        Work::Command(SADD, &[b"SMEMBERS", b"set"]),
        Work::LargeValue(100),
    ];
    for work in in_cluster {
        entries.extend([false, true].map(|writes| entry(work, Setup::Sharded, writes)));
    }
    entries.extend([union, Work::LargeValue(64)].map(|work| entry(work, Setup::Single, true)));
    entries
}

fn entry(work: Work, setup: Setup, writes: bool) -> Entry {
    let (name, what) = match work {
        Work::Command(_, words) => (
            String::from_utf8_lossy(words[0]).to_lowercase(),
            String::from_utf8_lossy(&words.join(&b' ')).into_owned(),
        ),
        Work::Expiry => ("expiry".into(), "the expiry of all keys".into()),
        Work::Checkpoint => ("checkpoint".into(), "BGSAVE".into()),
        Work::LargeValue(len) => (
            "value".into(),
            format!("one SET of {len} bytes times --keys"),
        ),
    };
    let small = if writes { "SET" } else { "GET" };
    let description =
        format!("{RATE} {small}s a second from a pool of {POOL} connections beside {what}");
    let (name, description) = match setup {
        Setup::Standalone => (format!("stall-{name}"), description),
        Setup::Sharded => (
            format!("cluster-{}-beside-{name}", small.to_lowercase()),
            format!(
                "{description}, through any of {NODES} nodes; Redis has as many servers, and waits for no replica"
            ),
        ),
        Setup::Single => (
            format!("cluster-sentinel-{}-beside-{name}", small.to_lowercase()),
            format!(
                "{description}, at the leader of {NODES} nodes; Redis has as many servers, and waits for no replica"
            ),
        ),
    };
    let peers = match setup {
        Setup::Standalone | Setup::Sharded => Durability::None,
        Setup::Single => Durability::Everysec,
    };
    Entry::new(name, description, move |settings| Stall {
        contenders: settings.contenders(&[peers], Durability::Everysec),
        work,
        setup,
        writes,
    })
}

struct Stall {
    contenders: Vec<Contender>,
    work: Work,
    setup: Setup,
    /// Whether the small requests are SETs.
    writes: bool,
}

impl Setup {
    /// Starts the servers. Returns the ports for the small requests, too.
    fn start(self, launcher: &Launcher, contender: Contender) -> Result<(Group, Vec<u16>)> {
        let group = match self {
            Setup::Standalone => Group::start(launcher, contender, 1)?,
            Setup::Sharded => Group::start(launcher, contender, NODES)?,
            Setup::Single => Group::start(&launcher.with_default_layout(), contender, NODES)?,
        };
        let ports = match self {
            Setup::Standalone | Setup::Sharded => group.entrances(),
            Setup::Single => vec![group.sentinel_master()?],
        };
        Ok((group, ports))
    }
}

impl Case for Stall {
    fn metrics(&self) -> &'static [Metric] {
        METRICS
    }

    fn labels(&self) -> Vec<String> {
        labels(&self.contenders)
    }

    fn measure(&mut self, settings: &Settings, contender: usize) -> Result<Sample> {
        let (group, ports) = self
            .setup
            .start(&settings.launcher, self.contenders[contender])?;
        let (server, keys) = (group.master_of(b"set")?, settings.many_keys);
        let mut control = server.control()?;
        let mut generator = Generator::connect_to(&ports, POOL, None)?;
        let mut small = match self.writes {
            true => Random::set(keys, 64),
            false => Random::new(Template::get(), keys, Expected::Answer),
        };
        // Connections are accepted in order.
        for server in group.servers() {
            server.control()?.status(&[b"PING"])?;
        }
        let command: &[&[u8]] = match self.work {
            Work::Command(fill, words) => {
                send_all(server, Sequence::of(fill, keys))?;
                words
            }
            Work::Checkpoint => {
                send_all(server, Sequence::of(SET, keys))?;
                // Coterie may be in the middle of a checkpoint of its own. None is due after this one.
                control.background_save()?;
                &[]
            }
            Work::LargeValue(len) => &[b"SET", b"large", &value(len * keys as usize)],
            Work::Expiry => {
                let due = SystemTime::now() + Duration::from_micros(5 * keys);
                let due_ms = due
                    .duration_since(SystemTime::UNIX_EPOCH)
                    .unwrap_or_default()
                    .as_millis()
                    .to_string();
                send_all(
                    server,
                    Sequence::of(&[b"SET", KEY, b"x", b"PXAT", due_ms.as_bytes()], keys),
                )?;
                std::thread::sleep(due.duration_since(SystemTime::now()).unwrap_or_default());
                &[b"DBSIZE"]
            }
        };

        group.settle(64)?;
        let (is_over, before) = (AtomicBool::new(false), resident(server.pid()).total);
        let (tally, took) = std::thread::scope(|scope| {
            let took = scope.spawn(|| {
                let began = Instant::now();
                let done = match self.work {
                    Work::Checkpoint => control.background_save(),
                    _ => control.discard(command),
                };
                let took = done.map(|()| began.elapsed());
                // Replicas may take as long again to apply it.
                let applying = began.elapsed() * u32::from(self.setup != Setup::Standalone);
                std::thread::sleep(AFTERMATH + applying);
                is_over.store(true, Ordering::Release);
                took
            });
            let tally = generator.run(
                &mut small,
                Pacing::Fixed {
                    rate: RATE,
                    tick: settings.tick,
                },
                Until::Set(&is_over),
            );
            (tally, took.join().expect("sending does not panic"))
        });
        let mut tally = tally?;
        tally.merge(&generator.drain()?);
        let growth = peak_resident(server.pid()).saturating_sub(before);
        Ok(vec![
            tally.milliseconds_at(0.99),
            tally.milliseconds_at(1.0),
            took?.as_secs_f64() * 1e3,
            growth as f64 / 1e6,
        ])
    }
}
