//! Shows the value of a key to an index, as it is at a time.

use coterie_executor::{CommandError, cold};
use coterie_protocol::PartitionId;
use coterie_search::{Content, Extract, HashFields, Index, Source, Stamp};
use coterie_store::partition::pinned::UnreadableKey;
use coterie_store::value::cold::ColdError;
use coterie_store::{Entry, HashView, Kind, ValueType};

use crate::labels::Tags;

pub type Key = Box<[u8]>;

/// The fields of a hash that have not expired.
struct LiveFields<'e> {
    hash: HashView<'e>,
    now_ms: u64,
}

impl LiveFields<'_> {
    fn is_live(&self, field: &[u8]) -> bool {
        self.hash
            .expire_at(field)
            .is_none_or(|at| at >= self.now_ms)
    }
}

impl HashFields for LiveFields<'_> {
    fn get(&self, field: &[u8], found: &mut dyn FnMut(&[u8])) {
        if let Some(value) = self.hash.value(field).filter(|_| self.is_live(field)) {
            found(&value);
        }
    }

    fn for_each(&self, visit: &mut dyn FnMut(&[u8], &[u8])) {
        let live = self.hash.pairs().filter(|(field, _)| self.is_live(field));
        live.for_each(|(field, value)| visit(&field, &value));
    }
}

/// Returns whether an entry has the type that an index reads. This reads no cold value.
pub fn has_type(entry: &Entry, source: Source) -> bool {
    entry.value_type() == value_type(source)
}

pub fn value_type(source: Source) -> ValueType {
    match source {
        Source::Json => ValueType::Module(coterie_json::JsonType::TAG),
        Source::Labels => ValueType::Module(coterie_series::Series::TAG),
        Source::Hash | Source::Item => Kind::Hash.into(),
    }
}

/// Calls `read` with the value of an entry, which must not be cold. Returns `None` for another type, and for a hash whose
/// fields have all expired.
pub fn with_content<R>(
    entry: &Entry,
    source: Source,
    now_ms: u64,
    read: impl FnOnce(Content<'_>) -> R,
) -> Option<R> {
    if !has_type(entry, source) || entry.is_lapsed(now_ms) {
        return None;
    }
    match entry.module() {
        Some(value) if source == Source::Labels => {
            Some(read(Content::Hash(&Tags(value.downcast()?))))
        }
        Some(value) => Some(read(Content::Json(value.downcast()?))),
        None => {
            let hash = entry.hash()?;
            Some(read(Content::Hash(&LiveFields { hash, now_ms })))
        }
    }
}

/// Returns the error for a cold value that could not be read, as other commands word it.
pub fn unreadable(key: &[u8], error: &UnreadableKey) -> CommandError {
    let cause = match error.is_damaged() {
        true => ColdError::Damaged,
        false => ColdError::Unavailable(error.to_string()),
    };
    cold::unreadable(key, cause)
}

/// Returns the value of a field that has not expired. The entry must not be cold.
pub fn live_field(entry: &Entry, field: &[u8], now_ms: u64) -> Option<Vec<u8>> {
    let (hash, mut value) = (entry.hash()?, None);
    LiveFields { hash, now_ms }.get(field, &mut |it| value = Some(it.to_vec()));
    value
}

pub fn stamp(id: PartitionId, entry: &Entry) -> Stamp {
    Stamp {
        partition: id.0,
        version: entry.version().0,
        // A key still exists in the millisecond of its expiry.
        expires_at: entry.expire_at().map(|at| at.saturating_add(1)),
    }
}

/// Gives an index the values of a document, or removes one that has none.
pub fn index_extract(index: &mut Index, name: &[u8], values: Option<(Stamp, Extract)>) {
    match values {
        None => _ = index.remove(name),
        Some((stamp, extract)) if index.touch(name, extract.fingerprint(), stamp) => {}
        Some((stamp, extract)) => index.put(name, stamp, index.definition().analyze(extract)),
    }
}
