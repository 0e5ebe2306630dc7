//! The keys that clients use and have used, with their histories.

use std::collections::BTreeMap;
use std::fmt;

use super::requests::Kind;
use crate::history::{Event, History};

/// A key makes way for a new one after this many requests, which keeps its values few.
const EVENTS_MAX: usize = 400;
/// It also does after this many writes in doubt, each of which multiplies the work of the checker.
const DOUBTS_MAX: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub round: u64,
    pub kind: Kind,
    pub number: usize,
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{{:?}:{}:{}}}", self.kind, self.round, self.number)
    }
}

#[derive(Default)]
pub struct Keys {
    pub round: u64,
    pub histories: BTreeMap<Key, History>,
    in_use: BTreeMap<(Kind, bool), Key>,
    made: usize,
}

impl Keys {
    pub fn begin_round(&mut self, round: u64) {
        (self.round, self.made) = (round, 0);
        self.in_use.clear();
    }

    /// Returns the channel of this round.
    pub fn channel(&self) -> Key {
        Key {
            round: self.round,
            kind: Kind::Channel,
            number: 0,
        }
    }

    /// Returns one of the two keys of a kind that are in use.
    pub fn choose(&mut self, kind: Kind, second: bool) -> Key {
        if kind == Kind::Channel {
            return self.channel();
        }
        *self.in_use.entry((kind, second)).or_insert_with(|| {
            self.made += 1;
            Key {
                round: self.round,
                kind,
                number: self.made,
            }
        })
    }

    pub fn record(&mut self, key: Key, event: Event) {
        let new = || History {
            key: key.to_string(),
            ..History::default()
        };
        let events = &mut self.histories.entry(key).or_insert_with(new).events;
        events.push(event);
        if events.len() >= EVENTS_MAX
            || events.iter().filter(|it| it.is_in_doubt()).count() >= DOUBTS_MAX
        {
            self.in_use.retain(|_, used| *used != key);
        }
    }
}
