//! Keeps the batches of a new copy in a file until they are complete, and reads them back (S14).

use std::collections::BTreeMap;
use std::sync::Arc;

use coterie_base::databases::Databases;
use coterie_cluster::transport::endpoint::encode;
use coterie_executor::node::Node;
use coterie_protocol::PartitionId;
use coterie_store::linearizable::region::Token;
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::batch::Gathered;
use super::fencing::{needs_copy, position_in};
use super::leaders::eventual;
use super::{ApplyError, holders};
use crate::changes::Cursor;
use crate::regions::link::pairing;
use crate::staged_copy::{Reader, StagedCopy, StagingError, Writer, check_memory};

/// The first record of the file. This is a stored format.
#[derive(Serialize, Deserialize)]
pub(super) struct Header {
    /// The link and the generation.
    pub pairing: Option<(u64, u64)>,
    /// The claim that wrote it, which tells it from other files.
    pub claim: Token,
    /// The positions from which the batches go on, unless they reset a partition.
    pub start: Cursor,
    /// The time of the copy that it replaces.
    pub until_ms: u64,
}

impl Header {
    pub(crate) fn is_of_link(&self, node: &Node) -> bool {
        let region = node.region.state();
        region.is_none_or(|it| pairing(&it) == self.pairing)
    }

    /// Returns whether a standby whose last complete copy is of this time has moved on from the one that the file replaces.
    pub fn is_outdated(&self, complete_until_ms: u64) -> bool {
        complete_until_ms > self.until_ms
    }
}

pub(super) fn file(node: &Node) -> StagedCopy {
    StagedCopy::of(node, "standby-copy")
}

/// Opens the whole file of a node, and reads its header.
pub(super) async fn open(node: &Node) -> Result<Option<(Header, Reader)>, StagingError> {
    let Some(mut reader) = file(node).open().await? else {
        return Ok(None);
    };
    let record = reader.next_record().await?.unwrap_or_default();
    Ok(Some((decode(&record)?, reader)))
}

pub(super) fn decode<'a, T: Deserialize<'a>>(record: &'a [u8]) -> Result<T, StagingError> {
    postcard::from_bytes(record).map_err(|_| StagingError::Damaged)
}

struct Turn(Arc<Semaphore>);

impl Default for Turn {
    fn default() -> Self {
        Turn(Arc::new(Semaphore::new(1)))
    }
}

/// Waits until no other task of this node loads, fetches or deletes its whole file.
pub(super) async fn turn(node: &Node) -> OwnedSemaphorePermit {
    let turn = node.extensions.get::<Turn>().0.clone();
    turn.acquire_owned().await.expect("it is never closed")
}

/// A new copy while it arrives.
pub(super) struct Staging {
    header: Header,
    writer: Writer,
    /// The batches only suit these eventually consistent databases.
    eventual: Databases,
    least_bytes: BTreeMap<PartitionId, u64>,
}

impl Staging {
    pub async fn begin(node: &Node, header: Header) -> Result<Staging, StagingError> {
        let writer = file(node).create().await?;
        writer.push(encode(&header)).await?;
        Ok(Staging {
            header,
            writer,
            eventual: eventual(node),
            least_bytes: BTreeMap::new(),
        })
    }

    pub async fn push(&mut self, node: &Node, mut batch: Gathered<'_>) -> Result<(), ApplyError> {
        if self.eventual != eventual(node) {
            return Err(ApplyError::PolicyChanged);
        }
        for partition in batch.dropped() {
            self.least_bytes.remove(&partition);
        }
        for (partition, bytes) in &batch.least_bytes {
            *self.least_bytes.entry(*partition).or_default() += bytes;
        }
        // A standby can exceed `maxmemory` by a quarter.
        check_memory(node, self.least_bytes.values().sum::<u64>() / 5 * 4)?;
        if !batch.completes {
            // The marks keep the time of the old copy until the new one is complete.
            batch.heartbeat_ms = 0;
        }
        if !batch.parts.is_empty() {
            self.writer.push(encode(&batch)).await?;
        }
        Ok(())
    }

    /// Makes the file durable, here and on enough other nodes.
    pub async fn finish(self, node: &Node) -> Result<Loading, ApplyError> {
        let turn = turn(node).await;
        self.writer.finish().await?;
        if let Err(error) = holders::spread(node, &self.header).await {
            file(node).remove().await;
            return Err(error);
        }
        let (_, reader) = open(node).await?.ok_or(StagingError::Damaged)?;
        Ok(Loading {
            reader,
            ahead: Ahead::default(),
            _turn: turn,
        })
    }
}

/// A whole file while its batches are applied.
pub(super) struct Loading {
    pub reader: Reader,
    pub ahead: Ahead,
    _turn: OwnedSemaphorePermit,
}

impl Loading {
    /// Prepares to go on after an interruption. Returns `None` if the file does not lead from these positions to a complete copy.
    pub async fn resume(
        (header, reader): (Header, Reader),
        stored: &Cursor,
        turn: OwnedSemaphorePermit,
    ) -> Result<Option<Loading>, StagingError> {
        let ahead = Ahead::between(&header.start, stored);
        let (mut trial, mut left) = (reader.clone(), ahead.clone());
        while let Some(record) = trial.next_record().await? {
            let mut batch: Gathered<'_> = decode(&record)?;
            if batch.completes && left.0.is_empty() {
                return Ok(Some(Loading {
                    reader,
                    ahead,
                    _turn: turn,
                }));
            }
            left.skip(&mut batch);
        }
        Ok(None)
    }
}

/// The stored positions of the partitions that have applied more of a file than was read so far.
#[derive(Clone, Default)]
pub(super) struct Ahead(BTreeMap<PartitionId, Vec<u8>>);

impl Ahead {
    fn between(start: &Cursor, stored: &Cursor) -> Ahead {
        let all = (0..stored.partitions()).map(PartitionId);
        let moved = all.filter(|id| stored.get(*id) != start.get(*id));
        Ahead(moved.map(|id| (id, position_in(stored, id))).collect())
    }

    /// Removes the parts of the next batch that are applied already. A partition that is copied starts again at its reset,
    /// since positions within a snapshot are ambiguous.
    pub fn skip(&mut self, batch: &mut Gathered<'_>) {
        for partition in batch.dropped() {
            self.0.remove(&partition);
        }
        self.0.retain(|partition, stored| {
            let part = batch.parts.get(partition);
            let is_reached = part.is_some_and(|it| it.position == *stored && !needs_copy(stored));
            batch.remove(*partition);
            !is_reached
        });
    }
}
