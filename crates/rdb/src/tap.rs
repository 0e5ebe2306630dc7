//! Encodes the keys and values that the store's [tap](coterie_store::partition::tap) passes on to Redis replicas.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::lock::Mutex;
use coterie_protocol::DatabaseId;
use coterie_store::partition::tap::{KeyEncoder, Payload};
use coterie_store::{Entry, Kind};
use serde::{Deserialize, Serialize};

use crate::export::{Style, Tally, put_database};
use crate::requirement::{HASH, Requirement, SET, STREAM};
use crate::{Backlen, StreamFormat, encode, encode_groups, is_ambiguous};

/// How a snapshot passes on the streams that have no encoding for all servers, see `Backlen`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum AmbiguousStreams {
    /// In the file, with `Backlen::Padded`.
    #[default]
    Padded,
    /// In the file, with `Backlen::Minimal`.
    Minimal,
    /// As commands, which come before any change of the key. So do arrays, since the reader may be older than Redis 8.8.
    Commands,
}

/// Writes the keys of a snapshot as records of an RDB file.
pub struct FileEncoder {
    pub(crate) style: Style,
    streams: AmbiguousStreams,
    has_ambiguous_streams: AtomicBool,
    has_arrays: AtomicBool,
    requirements: Mutex<Vec<Requirement>>,
}

impl FileEncoder {
    pub fn new(style: Style, streams: AmbiguousStreams) -> Self {
        FileEncoder {
            style,
            streams,
            has_ambiguous_streams: AtomicBool::new(false),
            has_arrays: AtomicBool::new(false),
            requirements: Mutex::default(),
        }
    }

    /// Returns whether it has come across [`AmbiguousStreams`] so far.
    pub fn has_ambiguous_streams(&self) -> bool {
        self.has_ambiguous_streams.load(Relaxed)
    }

    /// Returns whether it has come across arrays so far.
    pub fn has_arrays(&self) -> bool {
        self.has_arrays.load(Relaxed)
    }

    /// Returns the different requirements of the keys that it has written so far.
    pub fn requirements(&self) -> Vec<Requirement> {
        self.requirements.lock().clone()
    }

    fn require(&self, requirement: Requirement) {
        let mut known = self.requirements.lock();
        if !known.iter().any(|it| it.is_like(&requirement)) {
            known.push(requirement);
        }
    }

    /// Notes a hash or set with elements that expire.
    pub(crate) fn require_expiry(&self, entry: &Entry, kind: Kind) {
        self.require(match kind {
            Kind::Set => Requirement::new(entry, SET, Some((8, 12))),
            _ => Requirement::new(entry, HASH, Some((7, 4))),
        });
    }

    /// Returns the format of a stream, and notes the one that it needs.
    pub(crate) fn stream_format(&self, entry: &Entry, at_least: StreamFormat) -> StreamFormat {
        let needed = StreamFormat::needed_by(entry, self.style.keeps_active_times).max(at_least);
        if needed > StreamFormat::Groups && !entry.is_expired(self.style.now_ms) {
            self.require(Requirement::new(entry, STREAM, Some(needed.oldest_redis())));
        }
        needed.min(self.style.stream_format)
    }

    /// Returns the encoding of a stream; `None` if it must be sent as commands.
    pub(crate) fn stream_encoding(
        &self,
        entry: &Entry,
        is_ambiguous: bool,
    ) -> Option<(StreamFormat, Backlen)> {
        let format = self.stream_format(entry, StreamFormat::Groups);
        if !is_ambiguous {
            return Some((format, Backlen::Padded));
        }
        self.has_ambiguous_streams.store(true, Relaxed);
        let is_newest = self.style.stream_format == StreamFormat::Releases;
        match self.streams {
            AmbiguousStreams::Commands => None,
            AmbiguousStreams::Padded if !is_newest || format < StreamFormat::Receipts => {
                Some((format, Backlen::Padded))
            }
            AmbiguousStreams::Minimal if !is_newest => Some((format, Backlen::Minimal)),
            // The servers that would abort on such a listpack refuse this format.
            _ => Some((
                self.stream_format(entry, StreamFormat::Releases),
                Backlen::Minimal,
            )),
        }
    }
}

impl KeyEncoder for FileEncoder {
    fn put_database(&self, database: DatabaseId, out: &mut Vec<u8>) {
        put_database(database, out);
    }

    fn put_key(&self, entry: &Entry, tally: &mut Tally, out: &mut Vec<u8>) -> bool {
        let Some(of_stream) = self.stream_encoding(entry, is_ambiguous(entry)) else {
            return false;
        };
        if crate::native::version_for(entry).is_some() {
            self.has_arrays.store(true, Relaxed);
            if self.streams == AmbiguousStreams::Commands {
                return false;
            }
        }
        if !entry.is_expired(self.style.now_ms)
            && let Some(requirement) = Requirement::of(entry)
        {
            self.require(requirement);
        }
        if entry.next_lapse().is_some() {
            self.require_expiry(entry, entry.kind());
        }
        self.style.put_key(entry, of_stream, tally, out);
        true
    }
}

/// Encodes a value so that every replica can restore it, whatever its version.
pub fn payload(entry: &Entry) -> Payload {
    let ambiguous = entry.stream().filter(|_| is_ambiguous(entry));
    Payload {
        bytes: ambiguous.map_or_else(|| encode(entry, false), encode_groups),
        lacks_entries: ambiguous.is_some(),
    }
}
