//! The version and modules that a server needs to load a value. Redis exits on a file with one that it can't load.

use std::fmt;

use coterie_store::Entry;
use serde::{Deserialize, Serialize};

/// Number of the bytes of a key that messages show.
const SHOWN_BYTES: usize = 80;

pub(crate) const HASH: &str = "hash";
pub const SET: &str = "set";
pub const STREAM: &str = "stream";

/// Nodes and `coterie-ctl` exchange this.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Requirement {
    pub type_name: String,
    /// A major and a minor version; `None` if no Redis loads the value.
    pub oldest_redis: Option<(u8, u8)>,
    /// One of the keys that have this requirement, as messages show it.
    pub key: String,
}

impl Requirement {
    pub(crate) fn of(entry: &Entry) -> Option<Requirement> {
        let value = entry.module()?;
        Some(Self::new(
            entry,
            value.data_type().name(),
            value.oldest_redis(),
        ))
    }

    pub(crate) fn new(entry: &Entry, type_name: &str, oldest_redis: Option<(u8, u8)>) -> Self {
        let key = entry.key();
        Requirement {
            type_name: type_name.to_owned(),
            oldest_redis,
            key: key[..key.len().min(SHOWN_BYTES)].escape_ascii().to_string(),
        }
    }

    /// Returns whether it concerns only some state of a hash, set or stream, which a file for an older server leaves out.
    pub fn is_of_state(&self) -> bool {
        [HASH, SET, STREAM].contains(&self.type_name.as_str())
    }

    /// Returns whether they differ only in their keys.
    pub(crate) fn is_like(&self, other: &Requirement) -> bool {
        self.type_name == other.type_name && self.oldest_redis == other.oldest_redis
    }

    /// Returns whether this version of Redis loads the value, given its module.
    pub fn is_met_by(&self, redis: (u8, u8)) -> bool {
        self.oldest_redis.is_some_and(|oldest| oldest <= redis)
    }
}

impl fmt::Display for Requirement {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "the key '{}' of type {} ", self.key, self.type_name)?;
        match self.oldest_redis {
            Some((major, minor)) => write!(out, "needs Redis {major}.{minor}"),
            None => write!(out, "exceeds the limits of every Redis"),
        }
    }
}
