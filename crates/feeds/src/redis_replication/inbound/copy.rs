//! Reads the full copy of a master, and turns it into commands. No I/O.
//!
//! The copy is an RDB file behind a line with its size, or between two marks if the master writes it to no disk.

use std::collections::BTreeSet;

use bytes::{Buf, BytesMut};
use coterie_base::offload::offload;
use coterie_executor::CommandResult;
use coterie_protocol::OwnedRequest;
use coterie_protocol::text::parse_u64;
use coterie_rdb::file::{FileReader, Item, Key};

use super::apply::known_database;
use super::connection::skip_newlines;
use super::stream::Change;
use super::trouble::{Trouble, shown};
use crate::redis_replication::definitions::{DICTIONARIES, Hints, is_of_search};
use crate::redis_replication::losses;
use crate::staged_copy::PACKED_FRACTION;

const MARK_BYTES: usize = 40;
/// Length of the longest line before the file, which may be an error.
const HEAD_BYTES_MAX: usize = 1024;
/// Size of commands after which no more are made at once. Hashes with a template are far larger than their records.
const TAKEN_BYTES_MAX: usize = 4 << 20;
/// Size of input that may take long to read.
const LONG_BYTES: usize = 1 << 20;
/// Most kinds of lost state that are logged, since a file could have any number.
const WARNINGS_MAX: usize = 100;

/// How the end of the file is told.
enum Framing {
    Size(u64),
    Mark(Vec<u8>),
}

/// Checks the code of a function library.
pub type CheckLibrary = fn(&[u8]) -> CommandResult;

/// The conditions that a copy has to meet before it may replace another.
#[derive(Clone, Copy)]
pub(super) struct Checks {
    pub databases: u32,
    pub library: CheckLibrary,
}

/// The reader of one copy.
#[derive(Default)]
pub(super) struct FullCopy {
    framing: Option<Framing>,
    file: FileReader,
    has_file_ended: bool,
    checks: Option<Checks>,
    /// The least memory of the keys that were checked since the caller took this.
    pub(super) least_bytes: u64,
    /// Whether the copy has ended. The input begins with the stream then.
    pub(super) is_whole: bool,
    /// The database that is selected where the stream begins.
    pub(super) database: u64,
    /// Number of keys so far.
    pub(super) keys: u64,
    /// Whether the source has a module for search.
    pub(super) may_have_indexes: bool,
    pub(super) hints: Hints,
    /// The lost state that has been logged. Some comes with each key.
    warned: BTreeSet<String>,
}

impl FullCopy {
    /// Creates a reader that stores long lists and streams in parts if `is_in_parts`. With checks, it refuses all that
    /// would fail to be stored.
    pub(super) fn new(is_in_parts: bool, checks: Option<Checks>) -> Self {
        FullCopy {
            file: FileReader::in_parts(is_in_parts),
            checks,
            ..FullCopy::default()
        }
    }

    /// Returns the size of the file, if it was announced.
    pub(super) fn size(&self) -> Option<u64> {
        match self.framing {
            Some(Framing::Size(size)) => Some(size),
            _ => None,
        }
    }

    /// Returns the number of bytes of the file that were used.
    pub(super) fn offset(&self) -> u64 {
        self.file.offset()
    }

    /// Like [`FullCopy::take`], but on another thread if values may be decoded: for the checks, or to split a large module value.
    pub(super) async fn take_offloaded(
        &mut self,
        input: &mut BytesMut,
    ) -> Result<Vec<Change>, Trouble> {
        if input.len() < LONG_BYTES && self.checks.is_none() {
            return self.take(input);
        }
        let (mut copy, mut bytes) = (std::mem::take(self), std::mem::take(input));
        let changes;
        (changes, *self, *input) = offload(move || (copy.take(&mut bytes), copy, bytes)).await;
        changes
    }

    /// Takes whole records out of the input. Returns the commands that store them, each of which can be repeated.
    pub(super) fn take(&mut self, input: &mut BytesMut) -> Result<Vec<Change>, Trouble> {
        let (mut changes, mut taken_bytes) = (Vec::new(), 0);
        if self.framing.is_none() {
            self.framing = framing(input)?;
        }
        while self.framing.is_some() && !self.has_file_ended && taken_bytes < TAKEN_BYTES_MAX {
            let left = self.size().map(|size| size.saturating_sub(self.offset()));
            let is_all = left.is_some_and(|left| left <= input.len() as u64);
            let bytes = &input[..left
                .filter(|_| is_all)
                .map_or(input.len(), |it| it as usize)];
            let (used, item) = self.file.read(bytes).map_err(unreadable)?;
            if let Some(Item::ModuleData(_)) = item {
                let noted = self.hints.note(&bytes[..used]);
                noted.map_err(|_| unreadable("its indexes or dictionaries are malformed"))?;
            }
            let has_item = item.is_some();
            match item {
                Some(item) => {
                    let item = self.checked(item)?;
                    let change = self.change(item)?;
                    let words = change.iter().flat_map(|it| it.1.request().iter());
                    taken_bytes += words.map(<[u8]>::len).sum::<usize>();
                    changes.extend(change);
                }
                None if is_all => return Err(unreadable(self.file.truncated(&bytes[used..]))),
                None => {}
            }
            input.advance(used);
            if !has_item {
                break;
            }
        }
        if self.has_file_ended {
            self.take_end(input)?;
        }
        Ok(changes)
    }

    fn take_end(&mut self, input: &mut BytesMut) -> Result<(), Trouble> {
        match &self.framing {
            Some(Framing::Mark(_)) if input.len() < MARK_BYTES => return Ok(()),
            Some(Framing::Mark(mark)) if input.starts_with(mark) => input.advance(MARK_BYTES),
            Some(Framing::Size(size)) if *size == self.file.offset() => {}
            _ => return Err(unreadable("it does not end where the source announced")),
        }
        self.is_whole = true;
        Ok(())
    }

    /// Returns the item, or a foreign one in place of a value whose variant is unknown.
    fn checked<'a>(&mut self, item: Item<'a>) -> Result<Item<'a>, Trouble> {
        match (&item, self.checks) {
            (Item::Key(key), Some(checks)) => {
                known_database(key.database, checks.databases)?;
                let string = key.string();
                // The file's reader has decoded a module value that it has split.
                let is_split = key.preceding.is_some() && key.module_encoding().is_some();
                if string.is_none()
                    && !is_split
                    && let Err(error) = key.any_value()
                {
                    return key.as_foreign(error).map_err(unreadable);
                }
                self.least_bytes += match string.map(|it| it.len()).or(key.bitmap_bytes()) {
                    Some(bytes) => (key.name.len() + bytes) as u64,
                    None => key.payload().len() as u64 / PACKED_FRACTION,
                };
            }
            (Item::Library(code), Some(checks)) => (checks.library)(code).map_err(|error| {
                let error = shown(error.to_string().as_bytes());
                Trouble::Stop(format!(
                    "a function library of the source can't be loaded: {error}"
                ))
            })?,
            _ => {}
        }
        Ok(item)
    }

    fn change(&mut self, item: Item<'_>) -> Result<Option<Change>, Trouble> {
        match losses::name_in(&item) {
            Some(name) if is_of_search(name) || name == DICTIONARIES => {
                self.may_have_indexes = true
            }
            Some(name) => self.warn_of(name),
            None => {}
        }
        match item {
            // Coterie announces Valkey 9.0, which can't read them either.
            item if item.command().is_some() => {
                return Err(Trouble::Stop(
                    "the RDB snapshot has commands among its keys, which only an import supports. Turn off forkless \
                     synchronization at the source"
                        .into(),
                ));
            }
            Item::Key(key) if key.elements_before() > 0 => {
                return Ok(Some((key.database, append(&key))));
            }
            Item::Key(key) => {
                self.keys += 1;
                return Ok(Some((key.database, restore(&key))));
            }
            Item::Library(code) => {
                let words: [&[u8]; 4] = [b"FUNCTION", b"LOAD", b"REPLACE", &code];
                return Ok(Some((0, OwnedRequest::new(&words))));
            }
            Item::Aux { name, value } if *name == *b"repl-stream-db" => {
                self.database = parse_u64(&value).unwrap_or(0);
            }
            Item::Foreign {
                database,
                name,
                kind,
            } => {
                return Err(Trouble::Stop(format!(
                    "the key \"{}\" of database {database} has the type {kind}, which is not supported. Delete such \
                     keys at the source, or import a file without them",
                    shown(&name)
                )));
            }
            Item::ModuleData(_) | Item::Aux { .. } => {}
            Item::End => self.has_file_ended = true,
        }
        Ok(None)
    }

    fn warn_of(&mut self, name: &str) {
        if self.warned.len() < WARNINGS_MAX && self.warned.insert(name.to_owned()) {
            match losses::explanation(name) {
                Some(sentence) => tracing::warn!("{sentence}"),
                // Redis 8 comes with modules that write such data even if nobody uses them.
                None => tracing::warn!("skipped the data of module {name} in the RDB snapshot"),
            }
        }
    }
}

/// Takes the line before the file out of the input; `None` if it has not arrived.
fn framing(input: &mut BytesMut) -> Result<Option<Framing>, Trouble> {
    skip_newlines(input);
    let length = match input.iter().position(|byte| *byte == b'\n') {
        Some(end) => end + 1,
        None if input.len() < HEAD_BYTES_MAX => return Ok(None),
        None => input.len(),
    };
    let line = input.split_to(length);
    let text = line.trim_ascii_end().strip_prefix(b"$").unwrap_or_default();
    match (text.strip_prefix(b"EOF:"), parse_u64(text)) {
        (Some(mark), _) if mark.len() == MARK_BYTES => Ok(Some(Framing::Mark(mark.to_vec()))),
        (_, Some(size)) => Ok(Some(Framing::Size(size))),
        _ => Err(Trouble::Broken(format!(
            "expected an RDB snapshot from the source, but received: {}",
            shown(&line)
        ))),
    }
}

/// Returns whether a command of a copy fails unless the one before it has taken effect.
pub(super) fn is_continuation(request: &OwnedRequest) -> bool {
    request.request().name() == b"COTERIE.BACKUP"
}

fn append(key: &Key<'_>) -> OwnedRequest {
    let (length, payload) = (key.elements_before().to_string(), key.payload());
    let words: [&[u8]; 5] = [
        b"COTERIE.BACKUP",
        b"APPEND",
        &key.name,
        length.as_bytes(),
        &payload,
    ];
    OwnedRequest::new(&words)
}

fn restore(key: &Key<'_>) -> OwnedRequest {
    let (expiry, payload) = (key.expires_at_ms.unwrap_or(0).to_string(), key.payload());
    let words: [&[u8]; 6] = [
        b"RESTORE",
        &key.name,
        expiry.as_bytes(),
        &payload,
        b"REPLACE",
        b"ABSTTL",
    ];
    let mut request = OwnedRequest::new(&words);
    let hint = key.frequency.map(|count| ("FREQ", u64::from(count)));
    if let Some((word, number)) = hint.or(key.idle_seconds.map(|seconds| ("IDLETIME", seconds))) {
        request.push(word.as_bytes());
        request.push(number.to_string().as_bytes());
    }
    request
}

fn unreadable(error: impl std::fmt::Display) -> Trouble {
    Trouble::Stop(format!("the RDB snapshot can't be read: {error}"))
}
