//! Pipelined writes of sketches, time series and arrays. Every round fills new keys with the same requests.

use std::slice;

use super::{KEPT, contenders, side};
use crate::{
    cases::{
        Settings,
        comparison::Side,
        search::{
            corpus::{Request, request},
            targets::{CONNECTIONS, Target},
        },
    },
    error::Result,
    generator::Until,
    workload::{Expected, Listed, Rng, Workload},
};

const WRITES_PER_ROUND: f64 = 160_000.0;
const FIRST_TIMESTAMP_MS: usize = 1_800_000_000_000;

/// A case. In its commands, `?` stands for a key.
pub struct Write {
    pub case: &'static str,
    /// The content of a key after a round.
    pub value: &'static str,
    pub(super) needs_module: bool,
    keys: usize,
    create: Option<&'static str>,
    /// Returns the write with this number among those of a key.
    line: fn(usize, &mut Rng) -> String,
}

const BLOOM: Write = Write {
    case: "types-bloom",
    value: "Bloom filter for 50,000 items at 1%",
    needs_module: true,
    keys: 32,
    create: Some("BF.RESERVE ? 0.01 50000"),
    line: |_, rng| format!("BF.ADD ? {}", new_item(rng)),
};

pub const WRITES: &[Write] = &[
    BLOOM,
    Write {
        case: "types-bloom-one-key",
        value: "Bloom filter for 100,000 items at 1%",
        keys: CONNECTIONS,
        create: Some("BF.RESERVE ? 0.01 100000"),
        ..BLOOM
    },
    Write {
        case: "types-cuckoo",
        value: "Cuckoo filter for 50,000 items",
        create: Some("CF.RESERVE ? 50000"),
        line: |_, rng| format!("CF.ADD ? {}", new_item(rng)),
        ..BLOOM
    },
    Write {
        case: "types-count-min",
        value: "Count-min sketch of 2,000 by 7",
        create: Some("CMS.INITBYDIM ? 2000 7"),
        line: |_, rng| format!("CMS.INCRBY ? {} 1", skewed_item(rng)),
        ..BLOOM
    },
    Write {
        case: "types-top-k",
        value: "Top 50 in 1,000 by 5",
        create: Some("TOPK.RESERVE ? 50 1000 5 0.9"),
        line: |_, rng| format!("TOPK.ADD ? {}", skewed_item(rng)),
        ..BLOOM
    },
    Write {
        case: "types-t-digest",
        value: "t-digest with compression 100",
        keys: 128,
        create: Some("TDIGEST.CREATE ? COMPRESSION 100"),
        line: |_, rng| format!("TDIGEST.ADD ? {}", measurement(rng)),
        ..BLOOM
    },
    Write {
        case: "types-series",
        value: "Time series of 5,000 samples",
        create: Some("TS.CREATE ?"),
        line: |second, rng| {
            let timestamp = FIRST_TIMESTAMP_MS + 1000 * second;
            format!("TS.ADD ? {timestamp} {}", measurement(rng))
        },
        ..BLOOM
    },
    Write {
        case: "types-array",
        value: "Array of 5,000 strings of 16 bytes",
        needs_module: false,
        create: None,
        line: |index, rng| format!("ARSET ? {index} {}", new_item(rng)),
        ..BLOOM
    },
];

fn new_item(rng: &mut Rng) -> String {
    format!("item:{:011x}", rng.below(1 << 44))
}

/// Returns one of 65,536 items, with frequencies that roughly follow Zipf's law.
fn skewed_item(rng: &mut Rng) -> String {
    let bits = 1 + rng.below(16);
    format!("item:{:011x}", rng.below(1 << bits))
}

fn measurement(rng: &mut Rng) -> f64 {
    rng.below(10_000) as f64 / 100.0
}

impl Write {
    pub fn title(&self) -> String {
        let line = (self.line)(0, &mut Rng::new(1));
        let command = String::from_iter(line.split(' ').take(1));
        match self.keys {
            CONNECTIONS => format!("`{command}`, one key per pipeline"),
            _ => format!("`{command}`"),
        }
    }

    pub(super) fn prepare(&'static self, settings: &Settings) -> Result<Vec<Side>> {
        let writes = (WRITES_PER_ROUND * settings.search.search_scale) as usize;
        let numbered = contenders(settings)?.into_iter().enumerate();
        let sides = numbered.map(|(number, target)| {
            let mut round = 0;
            side(target, 1, move |target| {
                round += 1;
                let prefix = format!("{KEPT}{number}{round}:");
                Ok(vec![self.measure(target, writes, &prefix)?])
            })
        });
        Ok(sides.collect())
    }

    /// Fills new keys with a prefix. Renaming them instead would leave a copy of each value among a replica's recent changes.
    fn measure(&self, target: &Target, writes: usize, prefix: &str) -> Result<f64> {
        let on_key = |line: &str, key: usize| request(line, &[format!("{prefix}{key}").as_bytes()]);
        let (mut queues, mut rng) = (vec![Vec::new(); CONNECTIONS], Rng::new(1));
        for number in 0..writes {
            let line = (self.line)(number / self.keys, &mut rng);
            let key = number % self.keys;
            queues[key % CONNECTIONS].push(on_key(&line, key));
        }
        let creations = (0..self.keys).filter_map(|key| Some(on_key(self.create?, key)));
        target.replies(&Vec::from_iter(creations))?;
        target.group.wait_until_idle()?;
        let mut workload = ByConnection {
            queues: queues.iter().map(|it| it.iter()).collect(),
            current: 0,
        };
        let cost = target.cost(&mut workload, Until::Exhausted)?;
        // The run ends with the fastest connection, but all contenders must hold the same data.
        for rest in workload.queues {
            target.replies(rest.as_slice())?;
        }
        Ok(cost)
    }
}

/// Gives each connection its own requests, so that the samples of a series arrive in order.
struct ByConnection<'r> {
    queues: Vec<slice::Iter<'r, Request>>,
    current: usize,
}

impl Workload for ByConnection<'_> {
    fn next(&mut self, out: &mut Vec<u8>) -> Option<Expected> {
        Listed(&mut self.queues[self.current]).next(out)
    }

    fn turn_to(&mut self, connection: usize) {
        self.current = connection;
    }
}
