//! The commands for each type, and what their replies show.

use serde::{Deserialize, Serialize};

use super::{Additions, BUCKET, ITEMS_MAX, Item, Reading, summed};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Kind {
    Bloom,
    Cuckoo,
    CountMin,
    TopK,
    Digest,
    Series,
    Array,
    VectorSet,
}

impl Kind {
    pub const ALL: [Kind; 8] = {
        use Kind::*;
        [
            Bloom, Cuckoo, CountMin, TopK, Digest, Series, Array, VectorSet,
        ]
    };

    /// Returns the name of the command that adds.
    pub fn command(self) -> &'static str {
        match self {
            Kind::Bloom => "BF.ADD",
            Kind::Cuckoo => "CF.ADD",
            Kind::CountMin => "CMS.INCRBY",
            Kind::TopK => "TOPK.ADD",
            Kind::Digest => "TDIGEST.ADD",
            Kind::Series => "TS.ADD",
            Kind::Array => "ARINSERT",
            Kind::VectorSet => "VADD",
        }
    }
}

/// A command, and the function that interprets the text of its reply.
type Query = (String, fn(&str) -> Reading);

const READ_SERIES: &str = "return {redis.call('TS.RANGE', KEYS[1], '-', '+'), 'sums', redis.call('TS.RANGE', KEYS[2], '-', '+')}";

impl Additions {
    /// No other key begins like these, and none has a hash tag.
    pub const PREFIX: char = '+';

    pub fn key(&self) -> String {
        format!("{}{:?}:{}", Self::PREFIX, self.kind, self.round)
    }

    /// The sizes are small, so that filters expand, digests compress and chunks fill within a round.
    pub fn creation(&self) -> Vec<String> {
        let key = self.key();
        match self.kind {
            Kind::Bloom => vec![format!("BF.RESERVE {key} 0.0001 8")],
            Kind::Cuckoo => vec![format!("CF.RESERVE {key} 8 EXPANSION 2")],
            Kind::CountMin => vec![format!("CMS.INITBYDIM {key} 4000 5")],
            Kind::TopK => vec![format!("TOPK.RESERVE {key} 3")],
            Kind::Digest => vec![format!("TDIGEST.CREATE {key} COMPRESSION 5")],
            Kind::Series => vec![
                format!(
                    "TS.CREATE {key} ENCODING UNCOMPRESSED CHUNK_SIZE 128 DUPLICATE_POLICY SUM"
                ),
                format!("TS.CREATE {key}:sums CHUNK_SIZE 48"),
                format!("TS.CREATERULE {key} {key}:sums AGGREGATION sum {BUCKET}"),
            ],
            Kind::Array | Kind::VectorSet => Vec::new(),
        }
    }

    pub fn deletion(&self) -> String {
        format!("DEL {0} {0}:sums", self.key())
    }

    pub fn addition(&self, item: Item) -> String {
        let (command, key) = (self.kind.command(), self.key());
        match self.kind {
            Kind::CountMin | Kind::Series => format!("{command} {key} {item} 1"),
            Kind::VectorSet => format!(
                "{command} {key} VALUES 3 1 {} {} {item}",
                item % 7,
                item % 11
            ),
            _ => format!("{command} {key} {item}"),
        }
    }

    /// Returns reads that cover all additions so far.
    pub fn queries(&self) -> Vec<Query> {
        let key = self.key();
        let presence = |command: &str| -> Query {
            // One item more, since the commands need at least one.
            let items = Vec::from_iter((0..=self.writes.len()).map(|it| it.to_string()));
            (format!("{command} {key} {}", items.join(" ")), |text| {
                Reading::Presence(counts(text).map(|it| it > 0).collect())
            })
        };
        let items = |text: &str| Reading::Items(counts(text).collect());
        match self.kind {
            Kind::Bloom => vec![presence("BF.MEXISTS")],
            Kind::Cuckoo => vec![
                presence("CF.MEXISTS"),
                (format!("CF.INFO {key}"), |text| total(text, "inserted")),
            ],
            Kind::CountMin => vec![
                presence("CMS.QUERY"),
                (format!("CMS.INFO {key}"), |text| total(text, "count")),
            ],
            // It may forget any item. Its decay is random, which tests that replicas get equal digests.
            Kind::TopK => Vec::new(),
            Kind::Digest => vec![(format!("TDIGEST.INFO {key}"), |text| {
                total(text, "Observations")
            })],
            Kind::Series => vec![(format!("EVAL `{READ_SERIES}` 2 {key} {key}:sums"), series)],
            Kind::Array => vec![(format!("ARSCAN {key} 0 {}", u32::MAX), |text| {
                Reading::Items(pairs(text).map(|(_, item)| item).collect())
            })],
            Kind::VectorSet => vec![
                (format!("VRANGE {key} - + -1"), items),
                (
                    format!("VSIM {key} VALUES 3 1 1 1 COUNT {ITEMS_MAX} TRUTH"),
                    items,
                ),
            ],
        }
    }
}

fn counts(text: &str) -> impl Iterator<Item = usize> {
    text.split(' ').filter_map(|word| word.parse().ok())
}

fn pairs(text: &str) -> impl Iterator<Item = (usize, usize)> {
    counts(text).zip(counts(text).skip(1)).step_by(2)
}

fn total(text: &str, field: &str) -> Reading {
    let (_, rest) = text.split_once(field).unwrap_or_default();
    Reading::Total(counts(rest).next().unwrap_or(0))
}

fn series(text: &str) -> Reading {
    let (source, sums) = text.split_once("sums").unwrap_or_default();
    let [source, sums] = [source, sums].map(|it| summed(pairs(it)));
    Reading::Series { source, sums }
}
