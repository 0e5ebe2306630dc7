//! Memory per key, element and client.

use rustix::process::{Resource, getrlimit, setrlimit};

use crate::{
    cases::{
        Case, Entry, Settings,
        commands::{HSET, LPUSH, SADD, XADD, ZADD},
        fill, labels, send_all,
    },
    error::Result,
    proc::resident,
    report::{Metric, Sample, compared},
    server::{Contender, Durability},
    workload::{Sequence, Words},
};

const METRICS: &[Metric] = &[
    compared("RSS bytes/key", 1),
    compared("anonymous RSS bytes/key", 1),
    compared("RSS empty MiB", 1),
];
const VALUE: usize = 32;

/// With few, the pages of code that the first one needs would weigh much.
const CLIENTS: u64 = 5000;

#[derive(Clone, Copy)]
enum Items {
    Keys,
    Elements(Words),
    /// Clients that have had one reply, and may have sent another request.
    Clients(Option<Words>),
}

pub fn entries() -> Vec<Entry> {
    let cases = [
        ("memory", "16-byte keys with 32-byte values", Items::Keys),
        ("memory-list", "16-byte elements", Items::Elements(LPUSH)),
        (
            "memory-stream",
            "entries of 16 bytes",
            Items::Elements(XADD),
        ),
        ("memory-hash", "fields of 64 bytes", Items::Elements(HSET)),
        ("memory-set", "16-byte members", Items::Elements(SADD)),
        ("memory-zset", "16-byte members", Items::Elements(ZADD)),
        ("memory-idle", "idle clients", Items::Clients(None)),
        (
            "memory-blocked",
            "clients in BLPOP",
            Items::Clients(Some(&[b"BLPOP", b"list", b"0"])),
        ),
    ];
    cases
        .map(|(name, what, items)| {
            let description =
                format!("growth of resident memory by {what}, divided by their number");
            Entry::new(name, description, move |settings| Memory {
                contenders: settings.contenders(&[Durability::None], Durability::Everysec),
                items,
            })
        })
        .into()
}

struct Memory {
    contenders: Vec<Contender>,
    items: Items,
}

impl Case for Memory {
    fn metrics(&self) -> &'static [Metric] {
        METRICS
    }

    fn labels(&self) -> Vec<String> {
        labels(&self.contenders)
    }

    fn measure(&mut self, settings: &Settings, contender: usize) -> Result<Sample> {
        let server = settings.launcher.start(self.contenders[contender])?;
        let before = resident(server.pid());
        let (mut clients, mut count) = (Vec::new(), settings.many_keys);
        match self.items {
            Items::Keys => fill(&server, count, VALUE)?,
            Items::Elements(words) => send_all(&server, Sequence::of(words, count))?,
            Items::Clients(request) => {
                count = possible_clients();
                for _ in 0..count {
                    let mut client = server.control()?;
                    client.status(&[b"PING"])?;
                    request.map(|words| client.send(words)).transpose()?;
                    clients.push(client);
                }
                // Redis takes some 20 seconds to give back the reply buffers of silent clients.
                std::thread::sleep(std::time::Duration::from_secs_f64(settings.seconds));
            }
        }
        let after = resident(server.pid());
        let per_key = |after: u64, before: u64| after.saturating_sub(before) as f64 / count as f64;
        Ok(vec![
            per_key(after.total, before.total),
            per_key(after.anonymous, before.anonymous),
            before.total as f64 / f64::from(1 << 20),
        ])
    }
}

/// Raises this process' limit of open files, and returns how many of the [`CLIENTS`] fit into it.
fn possible_clients() -> u64 {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    // If that fails, there are fewer.
    let _ = setrlimit(Resource::Nofile, limit);
    let files = getrlimit(Resource::Nofile).current;
    files.map_or(CLIENTS, |files| CLIENTS.min(files / 4 * 3))
}
