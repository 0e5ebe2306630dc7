//! The leader's side, which runs on the thread of a long command.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use coterie_base::lock::Mutex;
use coterie_cluster::transport::{Link, Service, Transport};
use coterie_disk::wal::Record;
use coterie_engine::{Precopied, Precopier};
use coterie_protocol::{NodeId, PartitionId, Version};
use tokio::time::Instant;

use super::{KEPT_FOR, SLICE, TAKEN};
use crate::Replication;
use crate::linearizable::parts::{PARTS_BYTES, SLICE_BYTES};
use crate::peers::Peer;

/// How long a follower may take to answer, besides two round trips.
const PATIENCE: Duration = Duration::from_millis(200);
/// How much longer it may take for each megabyte to get ready.
const PATIENCE_PER_MB: Duration = Duration::from_millis(10);

/// The payloads that a follower has, and whose records it was not sent yet.
#[derive(Default)]
pub(crate) struct Sent(Mutex<Vec<Payload>>);

struct Payload {
    id: u64,
    /// The partition, version and size of its record.
    record: (PartitionId, Version, usize),
    sent_at: Instant,
}

impl Sent {
    fn add(&self, payload: Payload) {
        let mut all = self.0.lock();
        all.retain(|it| it.sent_at.elapsed() < KEPT_FOR);
        all.push(payload);
    }

    /// Returns the id of a record's payload, once, if the follower is likely to have it still.
    pub fn take(&self, record: &Record<'_>) -> Option<u64> {
        if record.payload.len() < PARTS_BYTES {
            return None;
        }
        let wanted = (record.partition, record.version, record.payload.len());
        let mut all = self.0.lock();
        let payload = all.extract_if(.., |it| it.record == wanted).next()?;
        (payload.sent_at.elapsed() < KEPT_FOR / 2).then_some(payload.id)
    }
}

/// A follower that has refused no slice.
struct Recipient {
    peer: Arc<Peer>,
    link: Arc<Link>,
    unanswered: usize,
}

/// A follower, and whether it has taken a slice.
type Answer = (NodeId, bool);

/// A payload on its way. It uses no timer of the `cluster` thread, which may be waiting for the long command's lock.
struct Transfer<'a> {
    transport: &'a Transport,
    recipients: Vec<Recipient>,
    answers: (Sender<Answer>, Receiver<Answer>),
}

impl<'a> Transfer<'a> {
    /// Begins one to the followers that count for a partition's commits.
    fn new(replication: &'a Replication, partition: PartitionId) -> Self {
        let holders = replication.routes().route(partition).all_holders();
        let recipient = |peer: &Arc<Peer>| {
            let link = (peer.link()).filter(|it| it.is_up())?;
            let counts = peer.bit() & holders != 0 && peer.is_live() && !peer.lacks.has(partition);
            counts.then(|| Recipient {
                peer: peer.clone(),
                link,
                unanswered: 0,
            })
        };
        Transfer {
            transport: &replication.transport,
            recipients: Vec::from_iter(replication.peers.all().iter().filter_map(recipient)),
            answers: channel(),
        }
    }

    fn send(&mut self, call: &[u8]) {
        for to in &mut self.recipients {
            let (id, answers) = (to.peer.id, self.answers.0.clone());
            let answer = to.link.call(Service::Consensus, call);
            to.unanswered += 1;
            self.transport.runtime().spawn(async move {
                answers.send((id, answer.await.is_ok_and(|it| it == TAKEN[..])))
            });
        }
    }

    /// Waits until only so many slices are unanswered, and gives up the followers that are too slow for that.
    fn wait(&mut self, unanswered: usize, patience: Duration) {
        let is_behind = |it: &Recipient| it.unanswered > unanswered;
        while self.recipients.iter().any(is_behind) {
            let mut patience = patience + self.transport.round_trips(2);
            // The commit would have to wait for one of them anyway.
            if self.recipients.iter().all(is_behind) {
                patience += self.transport.tolerance();
            }
            match self.answers.1.recv_timeout(patience) {
                Ok((id, true)) => (self.recipients.iter_mut())
                    .filter(|it| it.peer.id == id)
                    .for_each(|it| it.unanswered -= 1),
                Ok((id, false)) => self.recipients.retain(|it| it.peer.id != id),
                Err(_) => self.recipients.retain(|it| !is_behind(it)),
            }
        }
    }
}

impl Precopier for Replication {
    fn precopy(&self, partition: PartitionId, payload: [&[u8]; 2]) -> Precopied {
        let id = coterie_base::test_hooks::random_range(0..u64::MAX);
        let (bytes, mut offset) = (payload[0].len() + payload[1].len(), 0);
        let window = self.transport.window(PARTS_BYTES) / SLICE_BYTES;
        let (mut transfer, mut call) = (Transfer::new(self, partition), Vec::new());
        for slice in payload.iter().flat_map(|part| part.chunks(SLICE_BYTES)) {
            transfer.wait(window, PATIENCE);
            if transfer.recipients.is_empty() {
                break;
            }
            call.clear();
            call.push(SLICE);
            call.extend_from_slice(&id.to_le_bytes());
            call.extend_from_slice(&(offset as u32).to_le_bytes());
            offset += slice.len();
            call.push(u8::from(offset == bytes));
            call.extend_from_slice(slice);
            transfer.send(&call);
        }
        transfer.wait(0, PATIENCE + PATIENCE_PER_MB * (bytes >> 20) as u32);
        let (recipients, sent_at) = (transfer.recipients, Instant::now());
        Box::new(move |version| {
            for Recipient { peer, .. } in recipients {
                peer.linearizable.precopies.add(Payload {
                    id,
                    record: (partition, version, bytes),
                    sent_at,
                });
            }
        })
    }
}
