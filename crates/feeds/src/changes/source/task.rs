//! The task of a source: it answers each request with the next committed items, and waits for them if there are none.

use std::sync::Arc;
use std::time::Duration;

use coterie_base::clock::now_ns;
use coterie_base::offload::offload;
use coterie_consensus::Position;
use coterie_disk::wal::LogOffset;
use coterie_executor::node::Node;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::leadership::Leadership;
use super::reader::{Read, Reader};
use crate::changes::ChangesError;
use crate::changes::message::{Answer, Delivery, Plan, RelativeTime};

/// A source that is not asked for this long ends, and frees its chunks. Its consumer opens another.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// Shortest time between two rounds at the end of the log, so that many writes share one.
const PAUSE: Duration = Duration::from_millis(2);
/// The same for a standby, whose distance costs more time anyway.
const STANDBY_PAUSE: Duration = Duration::from_millis(10);
/// Larger deliveries are split, so that they don't hold up a link.
const PART_BYTES: usize = 2 << 20;

pub(super) type Asker = oneshot::Sender<Answer>;

struct Source<'a> {
    node: &'a Node,
    /// `None` if it reads up to committed targets.
    leadership: Option<&'a Leadership>,
    /// `None` while another thread has it.
    reader: Option<Box<Reader>>,
    pause: Duration,
    heartbeat: Duration,
    heartbeat_at: Instant,
    /// The start of the last round, if that has left nothing to read.
    idle_since: Option<Instant>,
    /// The target that the last round has not reached.
    unreached: Option<Target>,
}

/// The end of the log at a time. Reaching it allows a heartbeat for that time.
#[derive(Clone, Copy)]
struct Target {
    at: Instant,
    at_ns: u64,
    end: LogOffset,
}

impl Target {
    fn now(node: &Node) -> Target {
        Target {
            at: Instant::now(),
            at_ns: now_ns(),
            end: node.engine.log().appended(),
        }
    }
}

/// Serves a plan until it ends, its leadership does, or nobody asks.
pub(super) async fn run(
    node: Arc<Node>,
    plan: Plan,
    leadership: Option<Leadership>,
    askers: mpsc::Receiver<Asker>,
) {
    let (engine, heartbeat) = (node.engine.clone(), plan.heartbeat.min(IDLE_MAX));
    let source = Source {
        node: &node,
        leadership: leadership.as_ref(),
        pause: if plan.scope.is_replica {
            STANDBY_PAUSE
        } else {
            PAUSE
        },
        reader: Some(offload(move || Box::new(Reader::open(engine, plan))).await),
        heartbeat,
        heartbeat_at: Instant::now(),
        idle_since: None,
        unreached: None,
    };
    let deposed = async {
        match &leadership {
            Some(leadership) => leadership.ended().await,
            None => std::future::pending().await,
        }
    };
    coterie_base::test_hooks::select! {
        _ = source.serve(askers) => {}
        () = deposed => {}
    }
}

impl Source<'_> {
    async fn serve(mut self, mut askers: mpsc::Receiver<Asker>) -> Option<()> {
        loop {
            let mut asker = timeout(IDLE_MAX, askers.recv()).await.ok()??;
            let mut answer = coterie_base::test_hooks::select! {
                answer = self.next() => answer,
                // A consumer has one request at a time, so this means that it has left.
                _ = askers.recv() => return None,
            };
            while let Ok(delivery) = &mut answer
                && delivery.items.len() > PART_BYTES
            {
                let items = delivery.items.split_to(PART_BYTES);
                asker
                    .send(Ok(Delivery {
                        items,
                        is_partial: true,
                        ..Delivery::default()
                    }))
                    .ok()?;
                asker = timeout(IDLE_MAX, askers.recv()).await.ok()??;
            }
            let goes_on = answer.as_ref().is_ok_and(|it| it.end.is_none());
            asker.send(answer).ok().filter(|_| goes_on)?;
        }
    }

    async fn next(&mut self) -> Answer {
        let asked = Instant::now();
        let mut reader = self.reader.take().ok_or(ChangesError::Unavailable)?;
        loop {
            self.wait_for_work(reader.offset).await?;
            let target = self.unreached.unwrap_or_else(|| Target::now(self.node));
            let (began, began_ns, end) = (target.at, target.at_ns, target.end);
            let read;
            (read, reader) = match reader.is_quick(end) {
                true => (reader.read(end), reader),
                false => offload(move || (reader.read(end), reader)).await,
            };
            let (read, is_due) = (read?, began >= self.heartbeat_at);
            let is_caught_up = matches!(read, Read::CaughtUp);
            self.idle_since = (is_caught_up && !reader.is_copying()).then_some(began);
            // A standby needs heartbeats even if it never reaches the newest end. To a watch, they mean that it has.
            let keeps_target = reader.filter.scope.is_replica && !reader.is_copying();
            self.unreached = (keeps_target && !is_caught_up).then_some(target);
            let mut delivery = Delivery::default();
            if let Read::Ended(gap) = read {
                delivery.end = Some(gap);
            } else if reader.filter.bytes() == 0 && !is_due {
                continue;
            }
            delivery.items = reader.filter.take();
            delivery.held_bytes = reader.held_bytes();
            if let Some(leadership) = self.leadership {
                leadership
                    .commit(&reader.unconfirmed, reader.offset.max(end))
                    .await?;
                reader.unconfirmed.fill(Position::ZERO);
                // A deposed leader must not take a cursor from its successor for a lost one.
                if is_due && is_caught_up || delivery.end.is_some() {
                    leadership.renew_leases(began_ns).await?;
                }
                if is_caught_up && leadership.has_leases(began_ns) {
                    delivery.complete = Some(RelativeTime::of(began, asked));
                    self.heartbeat_at = began + self.heartbeat;
                }
                delivery.is_cut =
                    delivery.end.is_none() && is_cut(leadership, &reader, is_caught_up);
            }
            // A consumer that was behind learns at once that it has caught up.
            if self.idle_since.is_none() {
                self.heartbeat_at = began;
            }
            self.reader = Some(reader);
            return Ok(delivery);
        }
    }

    /// Waits until the log has grown beyond an offset, or a heartbeat is due.
    async fn wait_for_work(&mut self, offset: LogOffset) -> Result<(), ChangesError> {
        let engine = &self.node.engine;
        if let Some(since) = self.idle_since {
            if since.elapsed() < self.pause {
                sleep_until(since + self.pause).await;
            }
            if timeout_at(self.heartbeat_at, engine.log().wait_for_growth(offset)).await
                == Ok(false)
            {
                return Err(ChangesError::Unavailable);
            }
        }
        engine
            .keeps_changes()
            .then_some(())
            .ok_or(ChangesError::Disabled)
    }
}

/// Returns whether all changes that the reader has yet to read have higher positions than all that it has read.
fn is_cut(leadership: &Leadership, reader: &Reader, is_caught_up: bool) -> bool {
    let Some(term) = leadership.grouped_term() else {
        return is_caught_up && leadership.is_alone();
    };
    let is_read = |position: Position| position.term == term && position.end <= reader.offset;
    reader
        .filter
        .cursor
        .iter()
        .all(|(_, it)| is_read(it.position))
}
