//! Lets a write wait until the blocked clients of other nodes that it has woken are served.
//!
//! Such a client has its *turn* from when its node is told until its request is executed. Any thread may begin a turn, so
//! a write awaits all that began while it was executed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use coterie_base::lock::Mutex;
use coterie_engine::PlaceId;
use tokio::sync::watch;

/// Number of consecutive turns that a write waits for. Each takes a round trip, and on a busy key they never end.
const CHAIN_MAX: u8 = 8;

/// Closed when the turns that a write waits for have ended.
pub(crate) type Served = watch::Receiver<()>;

#[derive(Default)]
pub(crate) struct Turns {
    last: AtomicU64,
    open: Mutex<BTreeMap<u64, Turn>>,
}

struct Turn {
    /// `None` once it is taken.
    place: Option<PlaceId>,
    /// The writes that wait for it, each with the position of this turn in its chain.
    writers: Vec<(watch::Sender<()>, u8)>,
}

/// A turn that ends on drop. Its writers go on to wait for the turns that have begun since it was taken.
pub(crate) struct Taken<'t> {
    turns: &'t Turns,
    number: u64,
    since: u64,
}

impl Turns {
    /// Returns the number of the latest turn.
    #[inline]
    pub fn last(&self) -> u64 {
        self.last.load(Ordering::Relaxed)
    }

    pub fn begin(&self, place: PlaceId) {
        let mut open = self.open.lock();
        let turn = Turn {
            place: Some(place),
            writers: Vec::new(),
        };
        open.insert(self.last.fetch_add(1, Ordering::Relaxed) + 1, turn);
    }

    /// Takes the turn of a place, if it has one.
    pub fn take(&self, place: PlaceId) -> Option<Taken<'_>> {
        let mut open = self.open.lock();
        let (&number, turn) = open.iter_mut().find(|(_, it)| it.place == Some(place))?;
        turn.place = None;
        Some(Taken {
            turns: self,
            number,
            since: self.last(),
        })
    }

    /// Returns the end of the turns after the one with this number.
    pub fn after(&self, since: u64) -> Served {
        let (writer, served) = watch::channel(());
        for (_, turn) in self.open.lock().range_mut(since + 1..) {
            turn.writers.push((writer.clone(), 1));
        }
        served
    }
}

impl Drop for Taken<'_> {
    fn drop(&mut self) {
        let mut open = self.turns.open.lock();
        let Some(ended) = open.remove(&self.number) else {
            return;
        };
        for (writer, position) in ended.writers.iter().filter(|it| it.1 < CHAIN_MAX) {
            for (_, next) in open.range_mut(self.since + 1..) {
                if !next.writers.iter().any(|it| it.0.same_channel(writer)) {
                    next.writers.push((writer.clone(), position + 1));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_waits_for_a_bounded_chain_and_not_for_earlier_turns() {
        let turns = Turns::default();
        turns.begin(PlaceId(100));
        let since = turns.last();
        turns.begin(PlaceId(0));
        let served = turns.after(since);
        for place in 0..u64::from(CHAIN_MAX) {
            assert!(served.has_changed().is_ok());
            let _taken = turns.take(PlaceId(place)).unwrap();
            turns.begin(PlaceId(place + 1));
        }
        assert!(served.has_changed().is_err());
    }
}
