//! Applies the steps of a partial resynchronization, on another thread.

use std::sync::Arc;

use bytes::Bytes;
use coterie_base::offload::offload;
use coterie_disk::wal::LogOffset;
use coterie_engine::Engine;
use coterie_engine::tiering::preloading::Window;
use coterie_protocol::{Epoch, PartitionId};
use coterie_store::PREFETCH_KEYS;

use super::{Follower, status_of};
use crate::linearizable::resync::wire::{Action, Step, begin_replay, read_steps};
use crate::wire::Malformed;
use crate::wire::linearizable::ReplicaStatus;

/// How far the steps of a batch were applied.
enum Progress {
    Done,
    /// The log lacks room for the bytes of the step with this index.
    Full {
        index: usize,
        bytes: usize,
    },
    /// A replica is not in the state that its leader assumes.
    Refused,
}

impl Follower {
    /// Applies the steps of a batch. Returns whether it may be acknowledged. If not, the stream has to begin again, since it
    /// leaves out changes that it expects the replay to bring.
    pub(super) async fn take_steps(
        &mut self,
        epoch: Epoch,
        steps: Bytes,
        statuses: &mut Vec<ReplicaStatus>,
    ) -> Result<bool, Malformed> {
        // A replica does not vote while it applies a replay that may be all that its group lacks (G6).
        let replays = &self.source.replication.linearizable.replays;
        let (mut first, mut delays_votes) = (0, begin_replay(&steps).then(|| Arc::clone(replays)));
        loop {
            let (engine, steps, mut reported) = (
                self.source.replication.engine.clone(),
                steps.clone(),
                Vec::new(),
            );
            let (progress, reported) = offload(move || {
                (
                    apply_all(&engine, epoch, (&steps, first), &mut reported),
                    reported,
                )
            })
            .await;
            statuses.extend(reported);
            match progress? {
                Progress::Done => return Ok(true),
                Progress::Full { index, bytes } => {
                    first = index;
                    delays_votes.take_if(|_| !self.source.replication.engine.log().can_grow());
                    self.source.wait_for_room(bytes).await;
                }
                Progress::Refused => {
                    self.source.disconnect();
                    return Ok(false);
                }
            }
        }
    }
}

fn apply_all(
    engine: &Engine,
    epoch: Epoch,
    (steps, first): (&[u8], usize),
    statuses: &mut Vec<ReplicaStatus>,
) -> Result<Progress, Malformed> {
    coterie_base::allocator::arena::join();
    let steps = read_steps(steps, engine.store().layout().count())?;
    let mut window = Window::default();
    for (index, &(partition, step)) in steps.iter().enumerate().skip(first) {
        if window.advance() {
            let next = engine.next_window(steps[index..].iter(), |missing, (id, it)| {
                if it.action == Action::Replay {
                    engine.find_missing(missing, *id, it.change.database, it.change.effects);
                }
            });
            window.load_blocking(engine, next);
        }
        if index % PREFETCH_KEYS == 0 {
            let ahead = steps[index..].iter().take(PREFETCH_KEYS);
            let replayed = ahead.filter(|(_, it)| it.action == Action::Replay);
            engine.prefetch_all(replayed.map(|(_, it)| (it.change.database, it.change.effects)));
        }
        let bytes = step.change.effects.len();
        if engine.log().room(bytes).is_err() {
            return Ok(Progress::Full { index, bytes });
        }
        let is_applied = apply(engine, epoch, partition, step)?;
        if !is_applied || matches!(step.action, Action::Rewind(_) | Action::Finish) {
            let replica = engine.replica_of(partition);
            if !is_applied && replica.voted_term() <= step.term {
                return Ok(Progress::Refused);
            }
            statuses.push(status_of(partition, &replica));
        }
    }
    Ok(Progress::Done)
}

/// Returns whether the replica has accepted the step.
fn apply(
    engine: &Engine,
    epoch: Epoch,
    partition: PartitionId,
    Step {
        term,
        action,
        change,
    }: Step<'_>,
) -> Result<bool, Malformed> {
    Ok(match action {
        Action::Rewind(from) => {
            let is_rewound = engine.rewind(partition, term, from, &change);
            // A new move may have emptied it just now.
            is_rewound.map_err(|_| Malformed)?
                && engine.store().lock(partition).joined_since() <= epoch
        }
        Action::Replay => engine
            .replay(partition, term, &change)
            .map_err(|_| Malformed)?,
        Action::Restore => {
            let logged = engine.take_chunk(partition, term, (0, 0), change.effects);
            logged.map_err(|_| Malformed)?.is_some()
        }
        Action::Finish => {
            let (ends, about) = (
                (LogOffset::ZERO, LogOffset::ZERO),
                (change.version, partition, change.database),
            );
            let logged = engine.follow(
                term.leader(),
                ends,
                about,
                change.effects,
                Some((term, &|_| true)),
            );
            logged.map_err(|_| Malformed)?.is_some()
                && engine.end_snapshot_transfer(partition, change.position)
        }
    })
}
