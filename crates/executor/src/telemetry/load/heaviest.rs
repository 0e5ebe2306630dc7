//! The heaviest keys of a stream of weights, in bounded memory: the summary of Misra and Gries, pruned in bulk.
//!
//! Weights are exact up to [`KEYS_MAX`] different keys. Beyond that, a weight is never too high, and too low by at most
//! `2 / KEYS_MAX` of the weight of all keys.

use std::collections::HashMap;

/// Highest number of keys that a summary holds.
const KEYS_MAX: usize = 1024;
/// Longer names are cut. Their hashes still tell them apart.
const NAME_BYTES_MAX: usize = 512;

struct Candidate {
    name: Box<[u8]>,
    /// Weight since it last entered the summary.
    weight: u64,
    /// The same, less what prunings have taken off. It leaves when nothing is left.
    credit: u64,
}

/// Keys that may be among the heaviest, by the hashes of their names.
#[derive(Default)]
pub struct Heaviest(HashMap<u64, Candidate>);

impl Heaviest {
    /// Adds to the weight of a key.
    pub fn add(&mut self, hash: u64, name: &[u8], weight: u64) {
        if self.0.len() >= KEYS_MAX && !self.0.contains_key(&hash) {
            self.prune();
        }
        self.enter(hash, name, weight);
    }

    /// Adds the weights of another summary, without pruning.
    pub fn merge(&mut self, other: &Heaviest) {
        for (hash, candidate) in &other.0 {
            self.enter(*hash, &candidate.name, candidate.weight);
        }
    }

    /// Returns up to `count` names and their weights, the heaviest first.
    pub fn top(self, count: usize) -> Vec<(Box<[u8]>, u64)> {
        let candidates = self.0.into_values();
        let mut keys: Vec<_> = candidates.map(|it| (it.name, it.weight)).collect();
        keys.sort_unstable_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
        keys.truncate(count);
        keys
    }

    fn enter(&mut self, hash: u64, name: &[u8], weight: u64) {
        let candidate = self.0.entry(hash).or_insert_with(|| Candidate {
            name: name[..name.len().min(NAME_BYTES_MAX)].into(),
            weight: 0,
            credit: 0,
        });
        candidate.weight += weight;
        candidate.credit += weight;
    }

    /// Takes the median off all credits, which frees at least half of the places.
    fn prune(&mut self) {
        let mut credits: Vec<u64> = self.0.values().map(|it| it.credit).collect();
        let middle = credits.len() / 2;
        let median = *credits.select_nth_unstable(middle).1;
        self.0.retain(|_, candidate| {
            candidate.credit = candidate.credit.saturating_sub(median);
            candidate.credit > 0
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_key_with_light_commands_is_found_among_many() {
        let mut summary = Heaviest::default();
        let (mut total, mut hot) = (0, 0);
        for number in 1..=100_000_u64 {
            let weight = 10 + number % 90;
            summary.add(number, &[b'c'; 2 * NAME_BYTES_MAX], weight);
            total += weight;
            if number > 50_000 && number % 2 == 0 {
                summary.add(0, b"hot", 3);
                (total, hot) = (total + 3, hot + 3);
            }
            assert!(summary.0.len() <= KEYS_MAX);
        }
        let top = summary.top(2);
        assert_eq!(&*top[0].0, b"hot");
        assert!((hot - 2 * total / KEYS_MAX as u64..=hot).contains(&top[0].1));
        assert_eq!(top[1].0.len(), NAME_BYTES_MAX);
    }
}
