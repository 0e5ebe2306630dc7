//! Access to values by their type.

use coterie_config::Config;
use coterie_executor::CommandError;
use coterie_rdb::listpack_bytes;
use coterie_store::effect::StringEncoding;
use coterie_store::{Entry, HashView, Kind, ListView, SetView, SortedSetView, StreamView};

/// Length of a key and its string together up to which Redis 8 keeps both in one cache line.
const EMBEDDED_BYTES_MAX: usize = 41;
/// Size of a listpack without elements.
const EMPTY_LISTPACK_BYTES: u64 = 7;

/// Returns the entry if it holds a string; an error if it holds another type.
pub fn string_of(entry: Option<&Entry>) -> Result<Option<&Entry>, CommandError> {
    match entry {
        Some(entry) if entry.value_type() != Kind::String => Err(CommandError::WrongType),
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

/// Returns the entry's hash; an error if it holds another type.
#[inline]
pub fn hash_of(entry: Option<&Entry>) -> Result<Option<HashView<'_>>, CommandError> {
    match entry.map(|entry| entry.hash().filter(|_| !entry.has_siblings())) {
        Some(None) => Err(CommandError::WrongType),
        found => Ok(found.flatten()),
    }
}

views! {
    set_of, SetView, set, "set";
    sorted_set_of, SortedSetView, sorted_set, "sorted set";
    list_of, ListView, list, "list";
    stream_of, StreamView, stream, "stream";
}

/// Returns the name of a value's type, as `TYPE` reports it.
pub fn kind_name(entry: &Entry) -> &'static str {
    entry.value_type().name()
}

/// Returns the encoding that Redis would use for a value, as `OBJECT ENCODING` reports it.
pub fn encoding_name(entry: &Entry, config: &Config) -> &'static str {
    let is_7_0 = config.redis_version.is_before_7_2();
    match entry.value_type().kind() {
        _ if let Some(tag) = entry.module_tag() => tag
            .data_type()
            .and_then(|it| it.native())
            .map_or("raw", |it| it.encoding),
        Kind::String => {
            let is_long = entry.key().len() + entry.value().len() > EMBEDDED_BYTES_MAX;
            match entry.encoding() {
                StringEncoding::Embedded if is_long && !is_7_0 => "raw",
                _ if entry.has_siblings() => "raw",
                encoding => encoding.name(),
            }
        }
        Kind::Hash => match entry.hash().filter(|hash| is_compact(*hash, config)) {
            Some(hash) if hash.has_expiring_fields() && !is_7_0 => "listpackex",
            Some(_) => "listpack",
            None => "hashtable",
        },
        Kind::Set => match entry.set() {
            Some(set) if set.has_expiring_members() && !is_7_0 => {
                match fits_set_listpack(set, config) {
                    true => "listpackex",
                    false => "hashtable",
                }
            }
            Some(set) if is_compact_set(set, config) => "intset",
            Some(set) if is_listpack_set(set, config) => "listpack",
            _ => "hashtable",
        },
        Kind::SortedSet => match entry.sorted_set() {
            Some(set) if is_compact_sorted_set(set, config) => "listpack",
            _ => "skiplist",
        },
        Kind::List => match entry.list() {
            Some(list) if !is_7_0 && may_fit_listpack(entry) && fits_listpack(list, config) => {
                "listpack"
            }
            _ => "quicklist",
        },
        Kind::Stream => "stream",
    }
}

/// Returns whether a key is a list whose encoding depends on its elements, which must then be loaded.
pub(crate) fn may_fit_listpack(entry: &Entry) -> bool {
    // The largest listpack has 64 KiB.
    entry.kind() == Kind::List && entry.cold_page_bytes() <= 1 << 20
}

/// Returns whether a list fits into one listpack now.
fn fits_listpack(list: ListView<'_>, config: &Config) -> bool {
    let (length_max, bytes_max): (usize, u64) = match config.list_max_listpack_size {
        length @ 0.. => (length.max(1) as usize, 8192),
        class => (usize::MAX, 2048 << class.unsigned_abs().min(5)),
    };
    let mut sizes = list.values().map(|value| listpack_bytes(&value));
    let room = bytes_max - EMPTY_LISTPACK_BYTES;
    list.len() <= length_max && sizes.try_fold(room, u64::checked_sub).is_some()
}

/// Returns whether Redis would encode a set that is no intset as a listpack: it has never had many members or a long one.
pub fn is_listpack_set(set: SetView<'_>, config: &Config) -> bool {
    !config.redis_version.is_before_7_2() && !set.is_of_integers() && fits_set_listpack(set, config)
}

fn fits_set_listpack(set: SetView<'_>, config: &Config) -> bool {
    set.peak_len() as u64 <= config.set_max_listpack_entries
        && set.longest_bytes() as u64 <= config.set_max_listpack_value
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
