//! Finds the time of a master's clock at an offset of its stream, for increments of time series that come without one.
//!
//! The time is never too late. Otherwise an increment could land behind the samples that follow it, and change their total.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use coterie_base::lock::Mutex;
use coterie_config::Address;
use coterie_executor::node::Node;
use tokio::sync::Notify;

use super::lookout::{Lookout, Sample};

/// Longest time between readings, and so about the precision of a timestamp.
const READ_EVERY: Duration = Duration::from_millis(10);
/// Shortest time between readings, which is the resolution of timestamps.
const READ_APART: Duration = Duration::from_millis(1);
/// Pause after the master has refused a reading, or not answered.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Number of readings at which every other one is dropped.
const READINGS_MAX: usize = 1 << 18;

/// The master has executed all commands from the offset on at this time or later.
struct Reading {
    offset: u64,
    time_ms: u64,
}

#[derive(Default)]
struct State {
    address: Address,
    /// The replication id that new readings must have.
    id: String,
    /// Their offsets ascend.
    readings: VecDeque<Reading>,
}

#[derive(Default)]
pub(super) struct SourceClock {
    state: Mutex<State>,
    needed: Notify,
}

impl SourceClock {
    /// Names the stream that the link reads from an offset on.
    pub(super) fn follow(&self, address: &Address, id: &str, offset: u64) {
        let mut state = self.state.lock();
        if state.id != id {
            // After a failover, later offsets may have other commands.
            state.readings.retain(|it| it.offset <= offset);
        }
        (state.address, state.id) = (address.clone(), id.to_owned());
    }

    /// Lets [`SourceClock::poll`] begin, which most sources never need. Later calls have it read at once, so that the next
    /// increment gets a later time than the last and stays a sample of its own.
    pub(super) fn start(&self) {
        self.needed.notify_one();
    }

    /// Reads the clock on its own connection, which goes on while the link copies or lags.
    pub(super) async fn poll(&self, node: &Arc<Node>) -> std::convert::Infallible {
        self.needed.notified().await;
        loop {
            let address = self.state.lock().address.clone();
            let mut lookout = Lookout::new(node, address.clone());
            let mut pace = tokio::time::interval(READ_APART);
            pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
            while let Ok(Some(sample)) = lookout.sample().await
                && sample.time_ms.is_some()
                && self.is_at(&address)
            {
                self.note(&sample);
                let _ = tokio::time::timeout(READ_EVERY, self.needed.notified()).await;
                pace.tick().await;
            }
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }

    fn is_at(&self, address: &Address) -> bool {
        self.state.lock().address == *address
    }

    pub(super) fn note(&self, sample: &Sample) {
        let State { id, readings, .. } = &mut *self.state.lock();
        let (Some(time_ms), offset) = (sample.time_ms.filter(|_| sample.id == *id), sample.offset)
        else {
            return;
        };
        match readings.back_mut() {
            Some(last) if last.offset > offset => {}
            Some(last) if last.offset == offset => last.time_ms = time_ms,
            _ => readings.push_back(Reading { offset, time_ms }),
        }
        if readings.len() == READINGS_MAX {
            *readings = readings.drain(..).step_by(2).collect();
        }
    }

    /// Returns the earliest time that the command at an offset can have.
    pub(super) fn time_at(&self, offset: u64) -> Option<u64> {
        let readings = &self.state.lock().readings;
        let count = readings.partition_point(|it| it.offset <= offset);
        Some(readings[count.checked_sub(1)?].time_ms)
    }

    pub(super) fn forget_before(&self, offset: u64) {
        let readings = &mut self.state.lock().readings;
        let count = readings.partition_point(|it| it.offset <= offset);
        readings.drain(..count.saturating_sub(1));
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::super::stream::{Position, Stream};
    use super::*;

    #[test]
    fn increments_that_arrive_together_get_the_times_of_their_offsets() {
        let clock = SourceClock::default();
        clock.follow(&Address::default(), "id", 0);
        for (id, offset, time_ms) in [
            ("id", 0, 5),
            ("id", 0, 10),
            ("id", 15, 20),
            ("other", 15, 25),
            ("id", 99, 30),
        ] {
            clock.note(&Sample {
                id: id.into(),
                offset,
                time_ms: Some(time_ms),
                asked: tokio::time::Instant::now(),
                lineage: Vec::new(),
                lost_master: None,
            });
        }
        clock.forget_before(14);
        let mut stream = Stream::new(Position {
            id: "id".into(),
            offset: 0,
            database: 0,
        });
        let mut input = BytesMut::from(
            "ts.incrby a 1\r\nts.decrby a 1 TIMESTAMP *\r\nts.incrby a 1 timestamp 21\r\n",
        );
        let changes = stream.take(&mut input, &clock).unwrap();
        let times = Vec::from_iter(changes.iter().map(|it| it.1.request().arg(4)));
        assert_eq!(times, [">=10", ">=20", "21"].map(str::as_bytes));
        assert_eq!(stream.take_estimated(), 2);
    }
}
