//! Reads the stream of a master: its commands with their databases, and the offset up to which they are whole. No I/O.

use bytes::{Buf, BytesMut};
use coterie_executor::feeds::outbound::Module;
use coterie_protocol::text::parse_u64;
use coterie_protocol::{Limits, OwnedRequest, Scanner};
use coterie_rdb::BYTES_MAX;

use super::source_clock::SourceClock;
use super::trouble::Trouble;
use crate::redis_replication::samples;

/// A place in a master's stream at which another connection can go on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Position {
    /// The master's replication id.
    pub(super) id: String,
    /// Number of bytes before the place.
    pub(super) offset: u64,
    /// The database that is selected there.
    pub(super) database: u64,
}

/// A command, and the number of its database.
pub(super) type Change = (u64, OwnedRequest);

/// The reader of one connection's stream.
pub(super) struct Stream {
    scanner: Scanner,
    /// The end of the commands that were returned. It is never inside a transaction.
    whole: Position,
    /// The end of the last command that was read.
    offset: u64,
    database: u64,
    /// The commands of a transaction whose end has not arrived.
    transaction: Option<Vec<Change>>,
    estimated: u64,
}

impl Stream {
    pub(super) fn new(from: Position) -> Self {
        Stream {
            scanner: Scanner::new(),
            offset: from.offset,
            database: from.database,
            whole: from,
            transaction: None,
            estimated: 0,
        }
    }

    /// Returns the end of the commands that were returned.
    pub(super) fn position(&self) -> &Position {
        &self.whole
    }

    /// Returns the offset of the first byte that was left in the input.
    pub(super) fn read_offset(&self) -> u64 {
        self.offset
    }

    /// Returns how many increments have come without a timestamp since the last call.
    pub(super) fn take_estimated(&mut self) -> u64 {
        std::mem::take(&mut self.estimated)
    }

    /// Takes all whole commands out of the input. Returns those to apply; those of a transaction only with its `EXEC`.
    pub(super) fn take(
        &mut self,
        input: &mut BytesMut,
        clock: &SourceClock,
    ) -> Result<Vec<Change>, Trouble> {
        let limits = Limits {
            bulk_bytes: BYTES_MAX,
            ..Limits::default()
        };
        let mut changes = Vec::new();
        loop {
            let length = match self.scanner.scan(input, &limits) {
                Ok(Some(length)) => length,
                Ok(None) => return Ok(changes),
                Err(error) => return Err(self.damaged(error)),
            };
            let request = self.scanner.request(input);
            let name = request.get(0).unwrap_or_default();
            let is = |word: &str| name.eq_ignore_ascii_case(word.as_bytes());
            if is("select") {
                let number = request.get(1).and_then(parse_u64);
                self.database = number.ok_or_else(|| self.damaged("SELECT has no number"))?;
            } else if is("multi") {
                (self.transaction).get_or_insert_with(|| vec![(self.database, request.into())]);
            } else if is("exec") {
                changes.extend(self.transaction.take().unwrap_or_default());
                changes.push((self.database, request.into()));
            } else if !(request.is_empty()
                || is("ping")
                || is("replconf")
                || Module::is_probe(name))
            {
                let mut time_ms = None;
                if samples::lacks_timestamp(request) {
                    self.estimated += 1;
                    time_ms = clock.time_at(self.offset);
                }
                let change =
                    time_ms.map_or_else(|| request.into(), |it| samples::not_before(request, it));
                let waiting = self.transaction.as_mut().unwrap_or(&mut changes);
                waiting.push((self.database, change));
            }
            input.advance(length);
            self.offset += length as u64;
            if self.transaction.is_none() {
                (self.whole.offset, self.whole.database) = (self.offset, self.database);
            }
        }
    }

    fn damaged(&self, how: impl std::fmt::Display) -> Trouble {
        Trouble::Anew(format!(
            "the replication stream is damaged at offset {}: {how}",
            self.offset
        ))
    }
}

/// The answer of a master to `PSYNC`.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Resync {
    /// A copy follows, and then the stream from this place.
    Full(Position),
    /// The stream goes on, after a failover under another id.
    Continue(Option<String>),
}

impl Resync {
    /// Reads the answer; `None` if it is none of these.
    pub(super) fn read(line: &str) -> Option<Resync> {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["FULLRESYNC", id, offset] => Some(Resync::Full(Position {
                id: id.to_owned(),
                offset: offset.parse::<i64>().ok()?.try_into().ok()?,
                database: 0,
            })),
            ["CONTINUE"] => Some(Resync::Continue(None)),
            ["CONTINUE", id] => Some(Resync::Continue(Some(id.to_owned()))),
            _ => None,
        }
    }
}
