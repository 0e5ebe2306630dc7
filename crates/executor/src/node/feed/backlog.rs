//! The stream of commands as replicas read it, and the part of it that is kept.

use std::collections::VecDeque;

use bytes::Bytes;
use coterie_protocol::DatabaseId;

use crate::rdb::export::Format;
use crate::store::tap::{Told, put_argument};

/// A part of the stream.
#[derive(Default)]
pub struct Chunk {
    bytes: Bytes,
    /// The same for servers without expiry of fields, if that differs. It is as long, so all replicas count the same offsets.
    plain: Option<Bytes>,
}

/// Writes the stream.
#[derive(Default)]
pub struct Writer {
    bytes: Vec<u8>,
    /// Offsets in `bytes` of the commands that set the expiry of a field.
    field_expiries: Vec<usize>,
    /// The database that all replicas have selected.
    selected: Option<DatabaseId>,
}

impl Writer {
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    fn begin_command(&mut self, count: usize) {
        self.bytes.push(b'*');
        (self.bytes).extend_from_slice(itoa::Buffer::new().format(count).as_bytes());
        self.bytes.extend_from_slice(b"\r\n");
    }

    pub fn command(&mut self, words: &[&[u8]]) {
        self.begin_command(words.len());
        (words.iter()).for_each(|word| put_argument(word, &mut self.bytes));
    }

    /// Has the next change select its database, for a replica that begins there.
    pub fn forget_database(&mut self) {
        self.selected = None;
    }

    fn select(&mut self, database: DatabaseId) {
        if self.selected.replace(database) != Some(database) {
            self.command(&[b"SELECT", database.0.to_string().as_bytes()]);
        }
    }

    /// Writes the transactions of an outlet. `None` if they are malformed.
    pub fn transactions(&mut self, mut encoded: &[u8]) -> Option<()> {
        let mut commands = Vec::new();
        while !encoded.is_empty() {
            commands.clear();
            encoded = Told::split(encoded, &mut commands)?;
            self.select(commands.first()?.database);
            if commands.len() > 1 {
                self.command(&[b"MULTI"]);
            }
            for command in &commands {
                self.select(command.database);
                (self.field_expiries).extend(command.is_field_expiry.then_some(self.bytes.len()));
                self.begin_command(command.count as usize);
                self.bytes.extend_from_slice(command.arguments);
            }
            if commands.len() > 1 {
                self.command(&[b"EXEC"]);
            }
        }
        Some(())
    }

    /// Takes what was written.
    pub fn take(&mut self) -> Chunk {
        let mut bytes = std::mem::take(&mut self.bytes);
        bytes.shrink_to_fit();
        let plain = (!self.field_expiries.is_empty()).then(|| {
            let mut plain = bytes.clone();
            for start in self.field_expiries.drain(..) {
                let head = plain.get_mut(start..start + HARMLESS.len());
                head.into_iter().for_each(|it| it.copy_from_slice(HARMLESS));
            }
            plain.into()
        });
        let bytes = bytes.into();
        Chunk { bytes, plain }
    }
}

/// Takes the place of the count and the name of [`Told::FIELD_EXPIRY`], whose five arguments become those of a command that
/// changes no data.
const HARMLESS: &[u8] = b"*7\r\n$5\r\nTOUCH\r\n$0\r\n\r\n";
const _: () = assert!(HARMLESS.len() == "*6\r\n$10\r\n\r\n".len() + Told::FIELD_EXPIRY.len());

#[derive(Default)]
pub(super) struct Backlog {
    /// Each with the offset before its first byte.
    chunks: VecDeque<(u64, Chunk)>,
    end: u64,
}

impl Backlog {
    pub fn extent(&self) -> (u64, u64) {
        let first = self.chunks.front().map_or(self.end, |(start, _)| *start);
        (first, self.end)
    }

    pub fn push(&mut self, chunk: Chunk) {
        let start = self.end;
        self.end += chunk.bytes.len() as u64;
        self.chunks.push_back((start, chunk));
    }

    /// Drops the chunks before an offset that are not among the last `kept_bytes`.
    pub fn trim(&mut self, needed: u64, kept_bytes: u64) {
        let from = needed.min(self.end.saturating_sub(kept_bytes));
        while (self.chunks.front()).is_some_and(|(start, it)| start + it.bytes.len() as u64 <= from)
        {
            self.chunks.pop_front();
        }
    }

    /// Returns bytes from an offset on; `None` if there are none.
    pub fn read(&self, offset: u64, format: Format) -> Option<Bytes> {
        let index = self.chunks.partition_point(|(start, _)| *start <= offset);
        let (start, chunk) = self.chunks.get(index.checked_sub(1)?)?;
        let plain = chunk.plain.as_ref().filter(|_| format == Format::Redis7);
        let skipped = (offset < self.end).then(|| (offset - start) as usize)?;
        Some(plain.unwrap_or(&chunk.bytes).slice(skipped..))
    }
}
