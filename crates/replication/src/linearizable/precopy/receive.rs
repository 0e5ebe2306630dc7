//! The follower's side, which keeps a payload in memory until the stream refers to it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use coterie_base::lock::Mutex;
use coterie_base::offload::offload;
use coterie_cluster::transport::{CallId, Inbound};
use coterie_disk::wal::MAX_PAYLOAD;
use coterie_protocol::NodeId;
use tokio::time::{Instant, timeout};

use super::{FRONT_BYTES, KEPT_FOR, REFUSED, TAKEN};
use crate::Replication;
use crate::linearizable::parts;
use crate::streams::intake::wait_for_room;
use crate::wire::{Malformed, Reader};

/// Size of the fields before a slice.
const HEAD_BYTES: usize = 13;
/// Number of payloads that are kept at once.
const PAYLOADS_MAX: usize = 8;

/// The payloads that leaders have sent, by their ids.
#[derive(Default)]
pub struct Precopies {
    all: Mutex<BTreeMap<u64, Precopy>>,
    used: AtomicU64,
}

struct Precopy {
    leader: NodeId,
    state: State,
    changed_at: Instant,
}

enum State {
    /// Room for the front of its batch, and its slices so far, which have this many bytes.
    Arriving(Vec<Bytes>, usize),
    Joining,
    /// All of that in one piece.
    Complete(Vec<u8>),
}

/// A call, without its first byte.
struct Slice {
    id: u64,
    offset: usize,
    is_last: bool,
    bytes: Bytes,
}

impl Slice {
    fn decode(call: &Bytes) -> Result<Slice, Malformed> {
        let mut fields = Reader::new(call);
        Ok(Slice {
            id: fields.u64()?,
            offset: fields.u32()? as usize,
            is_last: fields.u8()? == 1,
            bytes: call.slice(HEAD_BYTES..),
        })
    }
}

/// The result of adding a slice.
enum Added {
    Refused,
    Taken,
    Last(Vec<Bytes>),
}

impl Precopies {
    /// Returns how many changes were logged from a payload that had come before.
    pub fn used(&self) -> u64 {
        self.used.load(Relaxed)
    }

    /// Makes a place for a new payload. Refuses it while its leader's stream lags behind an earlier one, which bounds their memory.
    fn begin(&self, leader: NodeId, id: u64) -> bool {
        let mut all = self.all.lock();
        let is_unused =
            |it: &Precopy| it.leader == leader && matches!(it.state, State::Complete(_));
        let has_room = all.len() < PAYLOADS_MAX && !all.values().any(is_unused);
        let precopy = Precopy {
            leader,
            state: State::Arriving(vec![Bytes::from_static(&[0; FRONT_BYTES])], 0),
            changed_at: Instant::now(),
        };
        has_room && all.insert(id, precopy).is_none()
    }

    fn add(&self, slice: Slice) -> Added {
        let mut all = self.all.lock();
        let Some(Precopy {
            state, changed_at, ..
        }) = all.get_mut(&slice.id)
        else {
            return Added::Refused;
        };
        let State::Arriving(slices, bytes) = state else {
            return Added::Refused;
        };
        if slice.offset != *bytes || *bytes + slice.bytes.len() > MAX_PAYLOAD {
            return Added::Refused;
        }
        (*bytes, *changed_at) = (*bytes + slice.bytes.len(), Instant::now());
        slices.push(slice.bytes);
        if !slice.is_last {
            return Added::Taken;
        }
        let slices = std::mem::take(slices);
        *state = State::Joining;
        Added::Last(slices)
    }

    fn complete(&self, id: u64, batch: Vec<u8>) -> bool {
        let mut all = self.all.lock();
        let complete = |it: &mut Precopy| {
            (it.state, it.changed_at) = (State::Complete(batch), Instant::now());
        };
        all.get_mut(&id).map(complete).is_some()
    }

    /// Returns the batch that consists of a front and a payload; `None` if that is not here.
    pub(crate) fn take(&self, id: u64, front: &[u8; FRONT_BYTES]) -> Option<Bytes> {
        let State::Complete(mut batch) = self.all.lock().remove(&id)?.state else {
            return None;
        };
        batch[..FRONT_BYTES].copy_from_slice(front);
        self.used.fetch_add(1, Relaxed);
        Some(batch.into())
    }

    /// Frees a payload once its leader seems to have given it up.
    async fn expire(&self, id: u64) {
        let deadline = || Some(self.all.lock().get(&id)?.changed_at + KEPT_FOR);
        while let Some(deadline) = deadline().filter(|it| *it > Instant::now()) {
            tokio::time::sleep_until(deadline).await;
        }
        let unused = self.all.lock().remove(&id);
        if let Some(unused) = unused {
            offload(|| drop(unused)).await;
        }
    }
}

impl Replication {
    /// Takes a call with a slice, given without its first byte.
    pub(crate) fn take_slice(self: &Arc<Self>, from: &Arc<Inbound>, call: CallId, body: Bytes) {
        let Ok(slice) = Slice::decode(&body) else {
            tracing::warn!(peer = %from.node(), "malformed slice of a large change");
            return from.close();
        };
        let id = slice.id;
        if slice.offset == 0 && self.linearizable.precopies.begin(from.node(), id) {
            let replication = self.clone();
            tokio::spawn(async move { replication.linearizable.precopies.expire(id).await });
        }
        match self.linearizable.precopies.add(slice) {
            Added::Refused => from.reply(call, &REFUSED),
            Added::Taken => from.reply(call, &TAKEN),
            Added::Last(slices) => {
                let (replication, from) = (self.clone(), from.clone());
                tokio::spawn(async move {
                    let is_ready = timeout(KEPT_FOR, replication.get_ready(id, slices)).await;
                    from.reply(
                        call,
                        if is_ready == Ok(true) {
                            &TAKEN
                        } else {
                            &REFUSED
                        },
                    );
                });
            }
        }
    }

    /// Joins the slices of a payload, and prepares its place in the log. Returns whether it is kept.
    async fn get_ready(&self, id: u64, slices: Vec<Bytes>) -> bool {
        let log = self.engine.log().clone();
        let batch = parts::join(&log, slices).await;
        let bytes = batch.len();
        wait_for_room(self, bytes).await;
        offload(move || log.prefault(bytes)).await;
        self.linearizable.precopies.complete(id, batch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: NodeId = NodeId([1; 20]);

    fn add(precopies: &Precopies, id: u64, offset: usize, is_last: bool) -> Added {
        precopies.add(Slice {
            id,
            offset,
            is_last,
            bytes: Bytes::from_static(b"abc"),
        })
    }

    #[test]
    fn a_payload_is_used_once_and_only_without_a_gap() {
        let (precopies, front) = (Precopies::default(), [7; FRONT_BYTES]);
        assert!(matches!(add(&precopies, 1, 0, false), Added::Refused));
        assert!(precopies.begin(LEADER, 1) && precopies.begin(LEADER, 2));
        assert!(matches!(add(&precopies, 1, 0, false), Added::Taken));
        assert!(matches!(add(&precopies, 1, 6, true), Added::Refused));
        assert_eq!(precopies.take(2, &front), None);
        let Added::Last(slices) = add(&precopies, 1, 3, true) else {
            panic!("no last slice");
        };
        assert!(precopies.complete(1, slices.concat()));
        assert!(!precopies.begin(LEADER, 3), "the stream lags");
        let batch = precopies.take(1, &front).unwrap();
        assert_eq!(batch, [&front[..], b"abcabc"].concat());
        assert_eq!(precopies.take(1, &front), None);
        assert!(precopies.begin(LEADER, 3));
    }
}
