//! Writes RDB files: a header with the function libraries, the keys, and an end with a tally and a checksum.

use coterie_protocol::DatabaseId;
use crc::{Digest, Table};
use serde::{Deserialize, Serialize};

use crate::requirement::Requirement;
use crate::write::{put_number, put_string, put_value};
use crate::{Backlen, CHECKSUM, FIELD_EXPIRY_MAX, Reader, StreamFormat, kinds};
pub use coterie_store::partition::tap::Tally;
use coterie_store::{AccessClock, Entry, Kind};

const LIBRARY: u8 = 245;
const IDLE: u8 = 248;
const FREQUENCY: u8 = 249;
const NOTE: u8 = 250;
const EXPIRY_MS: u8 = 252;
const DATABASE: u8 = 254;
const END: u8 = 255;

/// Name of the note that has the [`Tally`]. Servers skip notes that they don't know.
pub(crate) const TALLY: &str = "coterie-tally";
/// Name of the note for [`has_ambiguous_streams`].
const AMBIGUOUS: &str = "coterie-ambiguous-streams";
/// Name of the note for [`has_arrays`].
const ARRAYS: &str = "coterie-arrays";
/// Name of the note for [`strictest_requirement`].
const REQUIREMENT: &str = "coterie-requirement";
/// Name of the note for [`has_stripped_streams`].
const STRIPPED: &str = "coterie-stripped-streams";
/// Name of the note that has the definitions of indexes, their synonyms and the dictionaries, as backups do.
pub const INDEXES: &str = "coterie-indexes";

/// The servers that a file is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum Format {
    /// Redis from 7.0 on, and Valkey. Fields of hashes have no expiry.
    #[default]
    Redis7,
    /// Redis from 7.4 on.
    Redis8,
    /// Valkey from 9.0 on.
    Valkey9,
}

/// Reads the tally from the last bytes of a file; `None` if it has none.
pub fn read_tally(end: &[u8]) -> Option<Tally> {
    let rest = &end[memchr::memmem::rfind(end, TALLY.as_bytes())? + TALLY.len()..];
    let (&length, rest) = rest.split_first()?;
    let text = str::from_utf8(rest.get(..length.into())?).ok()?;
    let mut counts = text.split(' ').map(|count| count.parse::<u64>().ok());
    Some(Tally {
        keys: counts.next()??,
        dropped_expiries: counts.next()??,
        unheard: counts.next()??,
    })
}

/// Reads from the last bytes of a file whether it has a stream that Redis 8.8 and Valkey 9.1 need in another encoding
/// than earlier versions.
pub fn has_ambiguous_streams(end: &[u8]) -> bool {
    has_note(AMBIGUOUS, end)
}

/// Reads from the last bytes of a file whether it has arrays, and so needs Redis 8.8.
pub fn has_arrays(end: &[u8]) -> bool {
    has_note(ARRAYS, end)
}

/// Reads from the last bytes of a file whether its format had no room for the receipts or released entries of a stream.
pub fn has_stripped_streams(end: &[u8]) -> bool {
    has_note(STRIPPED, end)
}

/// Reads from the last bytes of a file which of its values needs the latest Redis.
pub fn strictest_requirement(end: &[u8]) -> Option<Requirement> {
    let rest = &end[memchr::memmem::rfind(end, REQUIREMENT.as_bytes())? + REQUIREMENT.len()..];
    postcard::from_bytes(&Reader::new(rest, rest.len()).string().ok()?).ok()
}

fn has_note(name: &str, end: &[u8]) -> bool {
    let mut note = Vec::new();
    put_note(name, "yes", &mut note);
    memchr::memmem::find(end, &note).is_some()
}

/// How keys are written.
#[derive(Clone, Copy)]
pub struct Style {
    /// The servers that they are for.
    pub format: Format,
    /// The newest format of streams that those read.
    pub stream_format: StreamFormat,
    /// See `StreamFormat::needed_by`.
    pub keeps_active_times: bool,
    /// Whether those read the expiry of set members.
    pub keeps_member_expiry: bool,
    /// Reads the hints for eviction.
    pub access: AccessClock,
    /// Keys and fields that have expired at this time are left out, Unix milliseconds.
    pub now_ms: u64,
}

impl Style {
    /// Returns the format of a hash or set with elements that expire. Only Redis has one for such sets.
    pub(crate) fn format_of(&self, kind: Kind) -> Format {
        match kind {
            Kind::Set if self.keeps_member_expiry => Format::Redis8,
            Kind::Set => Format::Redis7,
            _ => self.format,
        }
    }

    /// Appends a key's expiry and its hint for eviction. Returns `false` if the key is left out.
    pub(crate) fn put_head(&self, entry: &Entry, tally: &mut Tally, out: &mut Vec<u8>) -> bool {
        if entry.is_expired(self.now_ms) || entry.is_lapsed(self.now_ms) {
            return false;
        }
        tally.keys += 1;
        if let Some(at) = entry.expire_at() {
            out.push(EXPIRY_MS);
            out.extend_from_slice(&at.to_le_bytes());
        }
        if self.access.counts_uses() {
            out.extend_from_slice(&[FREQUENCY, self.access.frequency(entry.access()) as u8]);
        } else {
            out.push(IDLE);
            put_number(self.access.idle_seconds(entry.access()).into(), out);
        }
        true
    }

    /// Appends a key with its expiry, its hint for eviction and its value.
    pub(crate) fn put_key(
        &self,
        entry: &Entry,
        of_stream: (StreamFormat, Backlen),
        tally: &mut Tally,
        out: &mut Vec<u8>,
    ) {
        if !self.put_head(entry, tally, out) {
            return;
        }
        let start = out.len();
        match entry.next_lapse() {
            Some(_) => {
                let format = self.format_of(entry.kind());
                tally.dropped_expiries += put_expiring(entry, format, self.now_ms, out);
            }
            None => put_value(entry, false, of_stream, out),
        }
        // The name goes between the type and the value.
        let value_end = out.len();
        put_string(entry.key(), out);
        let name_bytes = out.len() - value_end;
        out[start + 1..].rotate_right(name_bytes);
    }
}

/// Appends the type and the value of a hash or set with elements that expire. Returns how many expiries the format has no room for.
pub(crate) fn put_expiring(entry: &Entry, format: Format, now_ms: u64, out: &mut Vec<u8>) -> u64 {
    let (mut all, mut dropped) = (Expiring::new(entry.kind(), format, now_ms), 0);
    entry.for_each_element(|_, _, until| all.count(until));
    out.push(all.kind());
    all.put_head(out);
    entry.for_each_element(|field, value, until| {
        dropped += all.put_field((field, value, until), out)
    });
    dropped
}

/// Encodes such a value in two passes, of which the first counts its fields. Members are fields without values.
pub(crate) struct Expiring {
    is_set: bool,
    format: Format,
    now_ms: u64,
    fields: u64,
    earliest: Option<u64>,
}

impl Expiring {
    pub fn new(kind: Kind, format: Format, now_ms: u64) -> Self {
        Expiring {
            is_set: kind == Kind::Set,
            format,
            now_ms,
            fields: 0,
            earliest: None,
        }
    }

    pub fn count(&mut self, until: Option<u64>) {
        if until.is_none_or(|at| at >= self.now_ms) {
            self.fields += 1;
            let until = until.map(|at| at.min(FIELD_EXPIRY_MAX));
            self.earliest = self.earliest.into_iter().chain(until).min();
        }
    }

    pub fn is_empty(&self) -> bool {
        self.fields == 0
    }

    /// Returns the RDB type.
    pub fn kind(&self) -> u8 {
        match (self.format, self.earliest) {
            (Format::Redis8, Some(_)) if self.is_set => kinds::SET_UNTIL,
            _ if self.is_set => kinds::SET,
            (Format::Redis7, _) | (_, None) => kinds::HASH,
            (Format::Redis8, _) => kinds::HASH_UNTIL,
            (Format::Valkey9, _) => kinds::VALKEY_HASH_UNTIL,
        }
    }

    /// Appends the value up to its first field.
    pub(crate) fn put_head(&self, out: &mut Vec<u8>) {
        if let (Format::Redis8, Some(earliest)) = (self.format, self.earliest) {
            out.extend_from_slice(&earliest.to_le_bytes());
        }
        put_number(self.fields, out);
    }

    /// Appends a field unless it has expired. Returns the number of dropped expiries.
    pub(crate) fn put_field(
        &self,
        (field, value, until): (&[u8], &[u8], Option<u64>),
        out: &mut Vec<u8>,
    ) -> u64 {
        if until.is_some_and(|at| at < self.now_ms) {
            return 0;
        }
        let until = until.map(|at| at.min(FIELD_EXPIRY_MAX));
        if let (Format::Redis8, Some(earliest)) = (self.format, self.earliest) {
            put_number(until.map_or(0, |at| at - earliest + 1), out);
        }
        put_string(field, out);
        if !self.is_set {
            put_string(value, out);
        }
        if self.kind() == kinds::VALKEY_HASH_UNTIL {
            out.extend_from_slice(&until.unwrap_or(u64::MAX).to_le_bytes());
        }
        u64::from(self.format == Format::Redis7 && until.is_some())
    }
}

/// Appends that the next keys are of this database. A file may come back to a database any number of times.
pub fn put_database(database: DatabaseId, out: &mut Vec<u8>) {
    out.push(DATABASE);
    put_number(database.0.into(), out);
}

fn put_note(name: &str, text: impl AsRef<[u8]>, out: &mut Vec<u8>) {
    out.push(NOTE);
    for part in [name.as_bytes(), text.as_ref()] {
        put_number(part.len() as u64, out);
        out.extend_from_slice(part);
    }
}

/// A file that is written piece by piece.
pub struct Envelope {
    checksum: Digest<'static, u64, Table<16>>,
    tally: Tally,
    /// See [`has_ambiguous_streams`].
    pub has_ambiguous_streams: bool,
    /// See [`has_arrays`].
    pub has_arrays: bool,
    /// See [`has_stripped_streams`].
    pub has_stripped_streams: bool,
    strictest: Option<Requirement>,
}

impl Envelope {
    /// Begins a file with the code of some libraries, and any [`INDEXES`]. Also returns its first bytes.
    pub fn begin<'c>(
        format: Format,
        now_ms: u64,
        libraries: impl Iterator<Item = &'c [u8]>,
        indexes: Option<&[u8]>,
    ) -> (Envelope, Vec<u8>) {
        let mut out = match format {
            Format::Redis7 => b"REDIS0010".to_vec(),
            Format::Redis8 => b"REDIS0012".to_vec(),
            Format::Valkey9 => b"VALKEY080".to_vec(),
        };
        put_note("ctime", (now_ms / 1000).to_string(), &mut out);
        if let Some(indexes) = indexes {
            put_note(INDEXES, indexes, &mut out);
        }
        for code in libraries {
            out.push(LIBRARY);
            put_string(code, &mut out);
        }
        let mut envelope = Envelope {
            checksum: CHECKSUM.digest(),
            tally: Tally::default(),
            has_ambiguous_streams: false,
            has_arrays: false,
            has_stripped_streams: false,
            strictest: None,
        };
        envelope.add(&out, Tally::default());
        (envelope, out)
    }

    /// Notes the next piece of the file.
    pub fn add(&mut self, piece: &[u8], tally: Tally) {
        self.checksum.update(piece);
        self.tally.add(tally);
    }

    /// Notes the requirements of some of its keys.
    pub fn require(&mut self, requirements: Vec<Requirement>) {
        let all = requirements.into_iter().chain(self.strictest.take());
        self.strictest = all.max_by_key(|it| (it.oldest_redis.is_none(), it.oldest_redis));
    }

    /// Returns the last bytes of the file, and its tally.
    pub fn end(mut self) -> (Vec<u8>, Tally) {
        let (mut out, tally) = (Vec::new(), self.tally);
        let text = format!(
            "{} {} {}",
            tally.keys, tally.dropped_expiries, tally.unheard
        );
        if let Some(Ok(encoded)) = self.strictest.as_ref().map(postcard::to_vec) {
            put_note(REQUIREMENT, encoded, &mut out);
        }
        if self.has_ambiguous_streams {
            put_note(AMBIGUOUS, "yes", &mut out);
        }
        if self.has_arrays {
            put_note(ARRAYS, "yes", &mut out);
        }
        if self.has_stripped_streams {
            put_note(STRIPPED, "yes", &mut out);
        }
        put_note(TALLY, text, &mut out);
        out.push(END);
        self.checksum.update(&out);
        out.extend_from_slice(&self.checksum.finalize().to_le_bytes());
        (out, tally)
    }
}
