//! Memory per element: each type with each kind of contents, at sizes from one element to a million.

use crate::{
    cases::{Case, Entry, Settings, expect_keys, labels},
    control::POLL,
    error::{Error, Result},
    generator::{Generator, Pacing, Until},
    proc::resident,
    report::{Metric, Sample, compared},
    resp::write_command,
    server::{Contender, Durability, Server},
    workload::{Expected, Workload, key_name},
};

macro_rules! sizes {
    ($($size:literal),*) => {
        /// Numbers of elements of a key; `--keys` limits them.
        const SIZES: &[u64] = &[$($size),*];
        const METRICS: &[Metric] = &[
            $(compared(concat!("used ", $size), 1),)*
            $(compared(concat!("RSS ", $size), 1),)*
        ];
    };
}
sizes!(1, 5, 50, 128, 200, 512, 1000, 100_000, 1_000_000);
const STRING_METRICS: &[Metric] = &[METRICS[0], METRICS[SIZES.len()]];

/// Number of elements in a request.
const BATCH: u64 = 50;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Type {
    String,
    Hash,
    Set,
    Zset,
    List,
    Stream,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Contents {
    Text,
    Integers,
    Counts,
    Long,
    Varied,
    Ttl,
    FieldTtl,
}

const CONTENTS: [(Contents, &str, &str); 7] = [
    (Contents::Text, "text", "12 bytes"),
    (Contents::Integers, "integers", "integers of 7 digits"),
    (Contents::Counts, "counts", "integers from 0 up"),
    (Contents::Long, "long", "64 bytes"),
    (
        Contents::Varied,
        "varied",
        "12 to 1,035 bytes, 270 on average",
    ),
    (Contents::Ttl, "ttl", "12 bytes, keys expire"),
    (Contents::FieldTtl, "field-ttl", "12 bytes, fields expire"),
];

pub fn entries() -> Vec<Entry> {
    use Type::{Hash, List, Set, Stream, String, Zset};
    let mut entries = Vec::new();
    for of in [String, Hash, Set, Zset, List, Stream] {
        for (contents, name, what) in CONTENTS {
            if contents == Contents::FieldTtl && of != Hash {
                continue;
            }
            entries.push(Entry::new(
                format!("sizes-{of:?}-{name}").to_lowercase(),
                format!(
                    "used_memory and anonymous RSS in bytes an element, by elements a key: {what}"
                ),
                move |settings| Sizes {
                    contenders: settings.contenders(&[Durability::None], Durability::Everysec),
                    data: (of, contents),
                },
            ));
        }
    }
    entries
}

struct Sizes {
    contenders: Vec<Contender>,
    data: (Type, Contents),
}

impl Case for Sizes {
    fn metrics(&self) -> &'static [Metric] {
        match self.data.0 {
            Type::String => STRING_METRICS,
            _ => METRICS,
        }
    }

    fn labels(&self) -> Vec<String> {
        labels(&self.contenders)
    }

    fn measure(&mut self, settings: &Settings, contender: usize) -> Result<Sample> {
        let (mut used, mut resident) = (Vec::new(), Vec::new());
        for &size in &SIZES[..self.metrics().len() / 2] {
            let server = settings.launcher.start(self.contenders[contender])?;
            let growth = match self.growth(&server, size, settings.many_keys) {
                // Redis has HEXPIRE since 7.4.
                Err(error) if error.to_string().contains("unknown command") => [f64::NAN; 2],
                growth => growth?,
            };
            used.push(growth[0]);
            resident.push(growth[1]);
        }
        Ok([used, resident].concat())
    }
}

impl Sizes {
    /// Fills a server twice, and returns the growth per element of the second time: the first also fills buffers and
    /// the allocator's caches.
    fn growth(&self, server: &Server, size: u64, most: u64) -> Result<[f64; 2]> {
        let (size, elements) = (size.min(most), most.div_ceil(5));
        let keys = elements.div_ceil(size).min(most.div_ceil(20));
        let mut generator = Generator::connect(server.port(), 1)?;
        let mut fill = |first, size| {
            let mut requests = Requests {
                data: self.data,
                keys: first..first + keys,
                size,
                done: 0,
                expiry: None,
            };
            generator.run(
                &mut requests,
                Pacing::Closed { pipeline: 64 },
                Until::Exhausted,
            )?;
            expect_keys(server, first + keys)?;
            settled_memory(server)
        };
        let (before, after) = (fill(0, size.min(elements))?, fill(keys, size)?);
        Ok([0, 1].map(|at| (after[at] - before[at]).max(0.0) / (keys * size) as f64))
    }
}

/// Returns the lowest of some readings: background work has buffers for a moment.
fn settled_memory(server: &Server) -> Result<[f64; 2]> {
    let mut lowest = memory(server)?;
    for _ in 0..4 {
        std::thread::sleep(4 * POLL);
        let next = memory(server)?;
        lowest = [0, 1].map(|at| lowest[at].min(next[at]));
    }
    Ok(lowest)
}

/// Returns `used_memory` and the anonymous resident memory without the allocator's unused pages, in bytes.
fn memory(server: &Server) -> Result<[f64; 2]> {
    let mut control = server.control()?;
    // A checkpoint remembers the elements that change while it writes a collection.
    control.wait_for_zero("aof_rewrite_in_progress")?;
    control.status(&[b"MEMORY", b"PURGE"])?;
    let info = control.text(&[b"INFO", b"memory"])?;
    let used = info
        .lines()
        .find_map(|line| line.strip_prefix("used_memory:")?.parse().ok());
    let used = used.ok_or_else(|| Error::WrongReply("INFO has no used_memory".into()))?;
    Ok([used, resident(server.pid()).anonymous as f64])
}

type Command = Vec<Vec<u8>>;

/// The requests that create some keys.
struct Requests {
    data: (Type, Contents),
    keys: std::ops::Range<u64>,
    size: u64,
    /// Number of elements that the first of the keys has.
    done: u64,
    /// The request that gives the last elements their time to live.
    expiry: Option<Command>,
}

impl Requests {
    fn addition(&mut self) -> Option<Command> {
        let (of, contents) = self.data;
        let key = key_name(self.keys.clone().next()?);
        let (name, batch) = match of {
            Type::String => ("SET", 1),
            Type::Hash => ("HSET", BATCH),
            Type::Set => ("SADD", BATCH),
            Type::Zset => ("ZADD", BATCH),
            Type::List => ("RPUSH", BATCH),
            Type::Stream => ("XADD", 1),
        };
        let indices = self.done..self.size.min(self.done + batch);
        let mut words = vec![name.into(), key.clone()];
        for index in indices.clone() {
            match of {
                Type::Hash => words.push(field(index)),
                Type::Zset => words.push(scattered(index).to_string().into()),
                Type::Stream => words.extend(["*".into(), field(0)]),
                _ => {}
            }
            words.push(value(contents, self.keys.start, index).into());
        }
        self.done = indices.end % self.size;
        self.keys.start += u64::from(self.done == 0);
        self.expiry = match contents {
            Contents::Ttl if self.done == 0 => Some(vec!["EXPIRE".into(), key, "86400".into()]),
            Contents::FieldTtl => {
                let count = (indices.end - indices.start).to_string();
                let start = [
                    "HEXPIRE".into(),
                    key,
                    "86400".into(),
                    "FIELDS".into(),
                    count.into(),
                ];
                Some(start.into_iter().chain(indices.map(field)).collect())
            }
            _ => None,
        };
        Some(words)
    }
}

impl Workload for Requests {
    fn next(&mut self, out: &mut Vec<u8>) -> Option<Expected> {
        let words = self.expiry.take().or_else(|| self.addition())?;
        write_command(out, &words.iter().map(Vec::as_slice).collect::<Vec<_>>());
        Some(Expected::Answer)
    }
}

fn field(index: u64) -> Vec<u8> {
    format!("field:{index}").into()
}

/// Returns another number of seven digits for each index, in no order.
fn scattered(index: u64) -> u64 {
    1_000_000 + (index + 1) * 4_326_239 % 7_000_000
}

fn value(contents: Contents, key: u64, index: u64) -> String {
    match contents {
        Contents::Integers => scattered(index).to_string(),
        Contents::Counts => index.to_string(),
        Contents::Long => format!("item:{index:059}"),
        Contents::Varied => {
            let random = scattered(key * 1009 + index).pow(2) % 65_521;
            format!("item:{index:07}") + &"x".repeat((random.pow(3) >> 38) as usize)
        }
        _ => format!("item:{index:07}"),
    }
}
