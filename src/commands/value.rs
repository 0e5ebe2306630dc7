//! Access to values by their type.

use super::error::CommandError;
use crate::config::Config;
use crate::store::{Entry, HashView, Kind, ListView, SetView, SortedSetView, StreamView};

/// Returns the entry if it holds a string; an error if it holds another type.
pub fn string_of(entry: Option<&Entry>) -> Result<Option<&Entry>, CommandError> {
    match entry {
        Some(entry) if entry.kind() != Kind::String => Err(CommandError::WrongType),
        entry => Ok(entry),
    }
}

/// Functions that return the view of an entry of a certain type; an error if it holds another type.
macro_rules! views {
    ($($name:ident, $view:ident, $of:ident, $what:literal;)*) => {
        $(
            #[doc = concat!("Returns the entry's ", $what, "; an error if it holds another type.")]
            #[inline]
            pub fn $name(entry: Option<&Entry>) -> Result<Option<$view<'_>>, CommandError> {
                match entry.map(Entry::$of) {
                    Some(None) => Err(CommandError::WrongType),
                    found => Ok(found.flatten()),
                }
            }
        )*
    };
}

views! {
    hash_of, HashView, hash, "hash";
    set_of, SetView, set, "set";
    sorted_set_of, SortedSetView, sorted_set, "sorted set";
    list_of, ListView, list, "list";
    stream_of, StreamView, stream, "stream";
}

/// Returns the name of a value's type, as `TYPE` reports it.
pub fn kind_name(entry: &Entry) -> &'static str {
    match entry.kind() {
        Kind::String => "string",
        Kind::Hash => "hash",
        Kind::Set => "set",
        Kind::SortedSet => "zset",
        Kind::List => "list",
        Kind::Stream => "stream",
    }
}

/// Returns the encoding that Redis would use for a value, as `OBJECT ENCODING` reports it.
pub fn encoding_name(entry: &Entry, config: &Config) -> &'static str {
    let compact = |is_compact, compact, large| if is_compact { compact } else { large };
    match entry.kind() {
        Kind::String => entry.encoding().name(),
        Kind::Hash => {
            let is_compact = entry.hash().is_some_and(|hash| is_compact(hash, config));
            compact(is_compact, "listpack", "hashtable")
        }
        Kind::Set => {
            let is_compact = entry.set().is_some_and(|set| is_compact_set(set, config));
            compact(is_compact, "intset", "hashtable")
        }
        Kind::SortedSet => {
            let set = entry.sorted_set();
            let is_compact = set.is_some_and(|set| is_compact_sorted_set(set, config));
            compact(is_compact, "listpack", "skiplist")
        }
        Kind::List => "quicklist",
        Kind::Stream => "stream",
    }
}

/// Returns whether Redis would encode a hash as a listpack: it has never had many fields or a long one.
pub fn is_compact(hash: HashView<'_>, config: &Config) -> bool {
    hash.peak_len() as u64 <= config.hash_max_listpack_entries
        && hash.longest_bytes() as u64 <= config.hash_max_listpack_value
}

/// Returns whether Redis would encode a set as an intset: it has never had many members, or one that is no integer.
pub fn is_compact_set(set: SetView<'_>, config: &Config) -> bool {
    set.is_of_integers() && set.peak_len() as u64 <= config.set_max_intset_entries
}

/// Returns whether Redis would encode a sorted set as a listpack: it has never had many members or a long one.
pub fn is_compact_sorted_set(set: SortedSetView<'_>, config: &Config) -> bool {
    set.peak_len() as u64 <= config.zset_max_listpack_entries
        && set.longest_bytes() as u64 <= config.zset_max_listpack_value
}
