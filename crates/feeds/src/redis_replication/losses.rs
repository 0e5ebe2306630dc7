//! Names the module data and other state of a source that a migration leaves behind.

use coterie_protocol::Request;
use coterie_rdb::file::{Item, NO_EVICT};

use super::definitions::DICTIONARIES;

const OLD_RULES: &str = "TSDB-TYPE rules";
/// The first encoding in which the destination of a compaction rule names its source. A rule needs that, also in Redis.
const SERIES_WITH_SOURCES: u16 = 2;

/// Returns the name of the module, or of the other state, that an item has and that is not loaded with it.
pub fn name_in<'i>(item: &'i Item<'_>) -> Option<&'i str> {
    match item {
        Item::ModuleData(name) => Some(name),
        Item::Key(key) => {
            let (name, _) = key
                .module_encoding()
                .filter(|it| it.1 < SERIES_WITH_SOURCES)?;
            (name == "TSDB-TYPE").then_some(OLD_RULES)
        }
        _ => None,
    }
}

/// Returns the name of the state that a command changes, if it changes only state that is left behind.
pub fn name_in_command(request: Request<'_>) -> Option<&'static str> {
    request
        .get(0)?
        .eq_ignore_ascii_case(b"bless")
        .then_some(NO_EVICT)
}

/// Returns what to tell of such state, if there is more to it than the name of a module.
pub fn explanation(name: &str) -> Option<&'static str> {
    Some(match name {
        NO_EVICT => {
            "Keys that BLESS has protected with NO-EVICT arrive without that protection, and may be evicted."
        }
        OLD_RULES => {
            "Series of RedisTimeSeries 1.0 and 1.2 arrive without their compaction rules. Repeat TS.CREATERULE for any."
        }
        DICTIONARIES => {
            "Spelling dictionaries (scdtype00) can't be read from files. Repeat FT.DICTADD for any, or copy them from a \
             running server with coterie-ctl import --indexes-from and --dictionary."
        }
        _ => return None,
    })
}
