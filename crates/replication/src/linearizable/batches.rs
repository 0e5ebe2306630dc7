//! Reads what concerns a peer from this node's log into batches.

use std::collections::BTreeMap;
use std::sync::Arc;

use coterie_base::offload::offload;
use coterie_consensus::Term;
use coterie_disk::wal::{Durability, LogOffset, Record, TailReader};
use coterie_engine::records::sections::{self, Section};
use coterie_engine::{CHANGED_OVER, EFFECTS, MANY, SECTIONS, START, StartBody};
use coterie_protocol::{Incarnation, PartitionId};
use coterie_store::linearizable::intents::Intent;

use crate::peers::Peer;
use crate::streams::outflow::{BATCH_BYTES, Ended};
use crate::wire::linearizable::{self, About, Item};
use crate::{Replication, Routes};

/// Distance to the log's end from which the next record may be so large that another thread reads it.
const FAR_BYTES: u32 = 4 << 20;
/// The same for a node with many workers, whose `cluster` thread would otherwise limit their writes.
const BUSY_BYTES: u32 = 16 * 1024;

/// A batch whose head is not complete yet.
pub(crate) struct Unsent {
    pub body: Vec<u8>,
    pub end: LogOffset,
    pub about: About,
    /// The id of the payload that completes it, which the peer has.
    pub precopy: Option<u64>,
}

/// The log, as one peer follows it.
pub(crate) struct Batches {
    pub replication: Arc<Replication>,
    /// This node's incarnation.
    pub incarnation: Incarnation,
    pub peer: Arc<Peer>,
    pub reader: TailReader,
    /// Partitions whose changes a partial resynchronization brings instead, for as long as these terms last.
    pub replayed: BTreeMap<PartitionId, Term>,
}

impl Batches {
    /// Reads the next batch, at most up to a limit, and the batch of a precopied change that ends it. Empty ones are left out.
    pub async fn next(
        mut self: Box<Self>,
        limit: LogOffset,
    ) -> Result<(Box<Self>, [Option<Unsent>; 2]), Ended> {
        let from = self.reader.position();
        let far = match self.replication.engine.has_many_workers() {
            true => BUSY_BYTES,
            false => FAR_BYTES,
        };
        let is_near = limit.segment() == from.segment()
            && limit.position().saturating_sub(from.position()) < far;
        let read = move || self.read(limit).map(|batch| (self, batch));
        if is_near { read() } else { offload(read).await }
    }

    fn read(&mut self, limit: LogOffset) -> Result<[Option<Unsent>; 2], Ended> {
        // Loaded after the limit: see `eventual::send`.
        let routes = self.replication.routes();
        let unread = limit
            .to_u64()
            .saturating_sub(self.reader.position().to_u64());
        let mut body = Vec::with_capacity(unread.min(BATCH_BYTES as u64) as usize + 1024);
        linearizable::begin_batch(routes.epoch, self.incarnation, &mut body);
        let (head, mut about) = (body.len(), About::default());
        let is_sent = |kind: u8, partition: PartitionId| {
            let lasts =
                |term: &Term| self.replication.engine.store().voted_term(partition).0 == *term;
            let is_replayed = kind == EFFECTS && self.replayed.get(&partition).is_some_and(lasts);
            routes.route(partition).all_holders() & self.peer.bit() != 0 && !is_replayed
        };
        let mut precopied = None;
        let end = self.reader.read_up_to(limit, |record| {
            if record.kind == SECTIONS {
                about.synced |=
                    put_sections(&self.replication, &routes, is_sent, record, &mut body);
                return body.len() < BATCH_BYTES;
            }
            let is_concerned = matches!(record.kind, EFFECTS | START | CHANGED_OVER)
                && record.partition != MANY
                && is_sent(record.kind, record.partition);
            if !is_concerned {
                return true;
            }
            self.replication.announce(record.payload.len());
            if let Some(id) = self.peer.linearizable.precopies.take(record) {
                let synced = wants_sync(&self.replication, &routes, record);
                precopied = Some((
                    record.offset,
                    front_of(&routes, self.incarnation, record, (id, synced)),
                ));
                return false;
            }
            let (end, version, partition) = (record.end(), record.version, record.partition);
            let item = match record.kind {
                START => {
                    about.synced |= start_wants_sync(&routes, record.payload);
                    Item::Start {
                        end,
                        partition,
                        body: record.payload,
                    }
                }
                CHANGED_OVER => Item::Modes {
                    end,
                    version,
                    partition,
                    body: record.payload,
                },
                _ => {
                    about.synced |= wants_sync(&self.replication, &routes, record);
                    Item::Change {
                        end,
                        version,
                        partition,
                        database: record.database,
                        effects: record.payload,
                    }
                }
            };
            item.put(&mut body);
            body.len() < BATCH_BYTES
        })?;
        let (before, precopied) = precopied.unzip();
        let batch = (body.len() > head).then_some(Unsent {
            body,
            end: before.unwrap_or(end),
            about,
            precopy: None,
        });
        Ok([batch, precopied])
    }
}

/// Returns whether a peer must sync a change. Distributed transactions go on until the group that the topology wants has formed.
fn wants_sync(replication: &Replication, routes: &Routes, record: &Record<'_>) -> bool {
    let is_grouped = || {
        replication
            .linearizable
            .leaders
            .term(record.partition)
            .is_grouped()
    };
    routes.wants_sync(Durability::Os, record.database, record.payload)
        || routes.wants_group() && !is_grouped() && Intent::is_among(record.payload)
}

/// Returns the batch of a change whose payload the peer has under an id.
fn front_of(
    routes: &Routes,
    incarnation: Incarnation,
    record: &Record<'_>,
    (id, synced): (u64, bool),
) -> Unsent {
    let mut body = Vec::new();
    linearizable::begin_batch(routes.epoch, incarnation, &mut body);
    linearizable::put_change_front(record, &mut body);
    let about = About {
        synced,
        ..About::default()
    };
    Unsent {
        body,
        end: record.end(),
        about,
        precopy: Some(id),
    }
}

/// Returns whether a start record may bring changes that are only acknowledged when they are on the disk.
fn start_wants_sync(routes: &Routes, body: &[u8]) -> bool {
    let past = || StartBody::decode(body).into_iter().flat_map(|it| it.past);
    routes.has_durabilities()
        || past().any(|it| routes.wants_sync(Durability::Os, it.database, &it.effects))
}

/// Appends the sections of a record that concern a peer, as one item. Returns whether the peer must sync them.
fn put_sections(
    replication: &Replication,
    routes: &Routes,
    is_sent: impl Fn(u8, PartitionId) -> bool,
    record: &Record<'_>,
    body: &mut Vec<u8>,
) -> bool {
    let is_own = |it: &Section<'_>| matches!(it.kind, EFFECTS | START);
    let mut sent = sections::of(record)
        .flatten()
        .take_while(is_own)
        .filter(|it| is_sent(it.kind, it.partition))
        .peekable();
    let Some(&Section {
        kind,
        end,
        version,
        database,
        ..
    }) = sent.peek()
    else {
        return false;
    };
    replication.announce(record.payload.len());
    let item = match kind {
        START => Item::Start {
            end,
            partition: MANY,
            body: &[],
        },
        _ => Item::Change {
            end,
            version,
            partition: MANY,
            database,
            effects: &[],
        },
    };
    item.put(body);
    let (start, mut synced) = (body.len(), false);
    body.reserve(record.payload.len());
    for section in sent {
        section.encode(body);
        synced |= match kind {
            START => start_wants_sync(routes, section.payload),
            _ => routes.wants_sync(Durability::Os, section.database, section.payload),
        };
    }
    let (front, payload) = body.split_at_mut(start);
    linearizable::set_payload_length(front, payload.len());
    synced
}
