//! Scan of the keys of one database, partition by partition, which can stop anywhere and be continued.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coterie_executor::node::Node;
use coterie_executor::{CommandError, Control};
use coterie_protocol::text::parse_i64;
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_store::{Entry, POSITION_BITS, View};

/// Time that a scan runs before it yields to other tasks on its thread.
const WORK: Duration = Duration::from_micros(300);

/// Position of a scan: a partition and a position in it. As a number it is below 2^53, which every client can
/// represent. 0 is both the start and the end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cursor {
    partition: u64,
    position: u64,
}

impl Cursor {
    /// Start of every scan.
    pub const START: Cursor = Cursor {
        partition: 0,
        position: 0,
    };

    /// Returns the partition that it is in.
    pub fn partition(&self) -> PartitionId {
        PartitionId(self.partition as u16)
    }

    /// Parses a cursor from a client. One that no scan has returned is some valid position, or beyond the end.
    pub fn parse(text: &[u8]) -> Result<Self, CommandError> {
        let number = parse_cursor(text)?;
        Ok(Cursor {
            partition: number >> POSITION_BITS,
            position: number & ((1 << POSITION_BITS) - 1),
        })
    }
}

const INVALID_CURSOR: CommandError = CommandError::line("ERR invalid cursor");

/// Refuses an empty or negative cursor, which only Redis 7.0 accepts.
pub fn checked_cursor<'t>(node: &Node, text: &'t [u8]) -> Result<&'t [u8], CommandError> {
    let is_odd = matches!(text, [] | [0, ..]) || parse_i64(text).is_some_and(i64::is_negative);
    match is_odd && !node.acts_as_redis_7_0() {
        true => Err(INVALID_CURSOR),
        false => Ok(text),
    }
}

/// Parses the number of a cursor like C's `strtoul`, which Redis uses: leading spaces and a sign are allowed, an empty
/// text is 0, and everything after a NUL is ignored.
pub fn parse_cursor(text: &[u8]) -> Result<u64, CommandError> {
    let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
    let (negative, digits) = match text.trim_ascii_start() {
        [b'-', digits @ ..] => (true, digits),
        [b'+', digits @ ..] => (false, digits),
        digits => (false, digits),
    };
    let number = digits.iter().try_fold(0u64, |number, byte| {
        let digit = byte.is_ascii_digit().then(|| byte - b'0')?;
        number.checked_mul(10)?.checked_add(digit.into())
    });
    let is_lone_sign = digits.is_empty() && !text.is_empty();
    let number = number.filter(|_| !is_lone_sign).ok_or(INVALID_CURSOR)?;
    Ok(if negative {
        number.wrapping_neg()
    } else {
        number
    })
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (self.partition << POSITION_BITS | self.position).fmt(f)
    }
}

/// Scan of the keys of one database, which can be continued from its cursor.
pub struct Walk<V> {
    data: V,
    partitions: u64,
    database: DatabaseId,
    now_ms: u64,
    at: Cursor,
    is_over: bool,
    /// Partitions to visit, in order; `None` for all.
    visited: Option<Arc<[PartitionId]>>,
}

impl Walk<()> {
    /// Creates a scan of the session's database that continues from a cursor and covers the partitions in `visited`, or
    /// all. If the cursor's partition is not (or no longer) among them, the scan continues with the next one that is.
    pub fn new(
        control: &Control<'_, '_>,
        from: Cursor,
        visited: Option<Arc<[PartitionId]>>,
    ) -> Self {
        let partitions = u64::from(control.node.engine.store().layout().count());
        let mut walk = Walk {
            data: (),
            partitions,
            database: control.session.origin.database,
            now_ms: control.now_ms,
            at: from,
            is_over: false,
            visited,
        };
        walk.pass_others();
        walk
    }

    /// Returns the same scan with access to the data.
    pub fn over<V: View>(self, data: V) -> Walk<V> {
        Walk {
            data,
            partitions: self.partitions,
            database: self.database,
            now_ms: self.now_ms,
            at: self.at,
            is_over: self.is_over,
            visited: self.visited,
        }
    }
}

impl<V> Walk<V> {
    /// Returns the partition that the scan has reached; `None` at the end.
    pub fn partition(&self) -> Option<PartitionId> {
        (!self.is_over).then_some(PartitionId(self.at.partition as u16))
    }

    fn leave_partition(&mut self) {
        self.at.partition += 1;
        self.at.position = 0;
        self.pass_others();
    }

    /// Moves on to the next partition to visit, unless the present one is to be visited.
    fn pass_others(&mut self) {
        if let Some(visited) = &self.visited {
            let before = |id: &PartitionId| u64::from(id.0) < self.at.partition;
            let next = visited.get(visited.partition_point(before));
            let next = next.map_or(self.partitions, |id| id.0.into());
            if next != self.at.partition {
                (self.at.partition, self.at.position) = (next, 0);
            }
        }
        self.is_over = self.at.partition >= self.partitions;
    }

    /// Whether the scan is complete.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// Ends the scan early.
    pub fn end(&mut self) {
        self.is_over = true;
    }

    /// Returns the position to continue from, which is the start if the scan is complete.
    pub fn cursor(&self) -> Cursor {
        if self.is_over { Cursor::START } else { self.at }
    }
}

impl<V: View> Walk<V> {
    /// Visits about `count` keys of one partition, but skips expired ones. Returns the number of keys passed, including
    /// expired ones; 0 if the partition has no more.
    pub fn step(&mut self, count: usize, mut visit: impl FnMut(&Entry)) -> usize {
        let mut passed = 0;
        if self.is_over {
            return passed;
        }
        let id = PartitionId(self.at.partition as u16);
        let mut next = None;
        self.data.look(id, self.database, &mut |partition| {
            next = partition.keyspace(self.database).and_then(|keyspace| {
                keyspace.scan(self.at.position, count, |entry| {
                    passed += 1;
                    if !entry.is_expired(self.now_ms) && !entry.is_lapsed(self.now_ms) {
                        visit(entry);
                    }
                })
            });
        });
        match next {
            Some(position) => self.at.position = position,
            None => self.leave_partition(),
        }
        passed
    }
}

/// Time slice of a task on its thread. The task yields when the slice is used up.
pub struct Turn {
    since: Instant,
}

impl Turn {
    /// Starts a time slice.
    pub fn begin() -> Self {
        Turn {
            since: Instant::now(),
        }
    }

    /// Yields to other tasks if the time slice is used up.
    pub(crate) async fn end_if_long(&mut self) {
        if self.since.elapsed() >= WORK {
            tokio::task::yield_now().await;
            self.since = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_come_back() {
        let cursor = Cursor {
            partition: 16383,
            position: (1 << POSITION_BITS) - 1,
        };
        let text = cursor.to_string();
        assert!(text.parse::<u64>().is_ok_and(|number| number < 1 << 53));
        assert_eq!(Cursor::parse(text.as_bytes()).ok(), Some(cursor));
    }

    #[test]
    fn cursors_are_read_as_c_reads_them() {
        for text in ["", "0", "+0", " 0", "-0", "000", "0\0x"] {
            assert_eq!(Cursor::parse(text.as_bytes()).ok(), Some(Cursor::START));
        }
        for text in ["-", "+", " ", "0 ", "1x", "18446744073709551616"] {
            assert!(Cursor::parse(text.as_bytes()).is_err(), "{text:?}");
        }
        assert!(Cursor::parse(b"-1").is_ok());
    }
}
