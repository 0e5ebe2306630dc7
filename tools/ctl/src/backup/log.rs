//! Reads the log of a node, and keeps bookmarks in it for the next generation.

use std::collections::BTreeMap;

use coterie_engine::backup::{Change, Position, align_times};
use serde::{Deserialize, Serialize};

use super::error::BackupError;
use super::nodes::{Node, ask, fetch};
use crate::client::ClientError;

/// An offset in a node's log, and the position that a partition has there.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Cursor {
    pub offset: u64,
    pub position: Option<Position>,
}

impl Cursor {
    /// Moves past a change of its partition, unless that is before it.
    pub fn advance(&mut self, change: &Change<'_>) {
        if change.end.to_u64() > self.offset {
            self.offset = change.end.to_u64();
            self.position = change.position_after(self.position);
        }
    }
}

/// Where a node's log was during a generation.
#[derive(Clone, Serialize, Deserialize)]
pub struct Bookmark {
    pub run: String,
    /// By partition, from before the generation's cuts.
    pub cursors: Vec<Cursor>,
    /// An offset after the cuts, and the fingerprint of the log there.
    pub end: u64,
    pub fingerprint: String,
}

impl Bookmark {
    /// Returns the offset from which the next generation may need the log.
    pub fn start(&self) -> Option<u64> {
        self.cursors.iter().map(|it| it.offset).min()
    }
}

/// By the ids of the nodes.
pub type Bookmarks = BTreeMap<String, Bookmark>;

impl Node {
    /// Returns the present cursors of all partitions.
    pub fn cursors(&mut self) -> Result<Vec<Cursor>, ClientError> {
        ask(&mut self.client, &["CURSORS"], |fields| {
            let numbers = fields.numbers("cursors")?;
            let cursor = |&[offset, term, end]: &[u64; 3]| Cursor {
                offset,
                position: (term != 0).then_some((term, end)),
            };
            Some(numbers.as_chunks().0.iter().map(cursor).collect())
        })
    }

    pub fn fingerprint(&mut self, offset: u64) -> Result<String, ClientError> {
        let words = ["FINGERPRINT", &offset.to_string()];
        ask(&mut self.client, &words, |it| it.text("fingerprint"))
    }

    /// Hands the changes of some partitions between two offsets to `take`, a batch at a time. Returns where they end. The node
    /// keeps its log from there on.
    pub fn read_log(
        &mut self,
        (mut from, until): (u64, u64),
        partitions: &[u16],
        mut take: impl FnMut(&[Change<'_>]) -> Result<(), BackupError>,
    ) -> Result<u64, BackupError> {
        loop {
            match self.read_batch((from, until), partitions, &mut take)? {
                (next, true) => from = next,
                (end, false) => return Ok(end),
            }
        }
    }

    /// The same for one batch. Also returns whether there are more.
    pub fn read_batch(
        &mut self,
        (from, until): (u64, u64),
        partitions: &[u16],
        take: impl FnOnce(&[Change<'_>]) -> Result<(), BackupError>,
    ) -> Result<(u64, bool), BackupError> {
        let mut wanted = vec!['0'; self.state.partitions.count().into()];
        for id in partitions {
            wanted[usize::from(*id)] = '1';
        }
        let wanted = String::from_iter(wanted);
        let words = ["LOG", &from.to_string(), &until.to_string(), &wanted];
        let (next, more, length) = ask(&mut self.client, &words, |it| {
            Some((it.number("next")?, it.number("more")?, it.number("bytes")?))
        })?;
        let mut bytes = Vec::new();
        fetch(&mut self.client, length, |chunk| {
            bytes.extend_from_slice(chunk);
            Ok(())
        })?;
        let changes = decode(&bytes).ok_or_else(|| self.client.unexpected())?;
        let bytes = align_times(&changes, &mut self.floors_ms, &mut self.unaligned);
        take(&decode(&bytes).ok_or_else(|| self.client.unexpected())?)?;
        Ok((next, more != 0))
    }
}

/// Returns `None` if the bytes are no sequence of changes.
fn decode(mut bytes: &[u8]) -> Option<Vec<Change<'_>>> {
    let mut changes = Vec::new();
    while !bytes.is_empty() {
        let (change, rest) = Change::split(bytes)?;
        changes.push(change);
        bytes = rest;
    }
    Some(changes)
}
