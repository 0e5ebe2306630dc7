//! Finds out whether a replica has a module. Its handshake does not tell, and it goes on after a command that fails.
//!
//! A *probe* asks for three acknowledgements, the second in a transaction with a command of the module. A replica that does
//! not know the command discards the transaction, and so acknowledges the first and third offsets with none between.

use coterie_rdb::{module_type, module_version};

use super::{Chunk, Writer};

/// Stands for the name of a missing key in the command of a probe.
const KEY: &[u8] = b"<key>";

/// A module that replicas may need.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Module {
    name: &'static str,
    contents: &'static str,
    /// One of its commands that changes nothing, and never fails.
    command: &'static [&'static [u8]],
    /// The names of its data types.
    types: &'static [&'static str],
}

const MODULES: [Module; 9] = [
    Module::SEARCH,
    Module::SERIES_WITH_IGNORE,
    Module::SERIES_WITH_NAN,
    Module {
        name: "json",
        contents: "JSON documents",
        command: &[b"JSON.TYPE", KEY],
        types: &["ReJSON-RL"],
    },
    Module {
        name: "bf",
        contents: "filters and sketches",
        command: &[b"CF.EXISTS", KEY, KEY],
        types: &[
            "MBbloom--",
            "MBbloomCF",
            "CMSk-TYPE",
            "TopK-TYPE",
            "TDIS-TYPE",
        ],
    },
    Module {
        name: "timeseries",
        contents: "time series",
        command: &[b"TS.QUERYINDEX", b"coterie=probe"],
        types: &["TSDB-TYPE"],
    },
    Module {
        name: "vectorset",
        contents: "vector sets",
        command: &[b"VCARD", KEY],
        types: &["vectorset"],
    },
    // Valkey's search module lacks them.
    Module {
        name: "suggestions",
        contents: "suggestions",
        command: &[b"FT.SUGLEN", KEY],
        types: &["trietype0"],
    },
    // They are built into Redis 8.8, but any other server lacks them in the same way.
    Module {
        name: "array",
        contents: "arrays",
        command: &[b"ARLEN", KEY],
        types: &["array"],
    },
];

impl Module {
    pub const SEARCH: Module = Module {
        name: "search",
        contents: "indexes",
        command: &[b"FT._LIST"],
        types: &[],
    };

    /// These two need no probe: a replica lacks one once the stream has left out an expiry.
    pub(super) const FIELD_EXPIRY: Module = Module {
        name: "field-expiry",
        contents: "expiry of hash fields",
        command: &[],
        types: &[],
    };
    pub(super) const MEMBER_EXPIRY: Module = Module {
        name: "member-expiry",
        contents: "expiry of set members",
        command: &[],
        types: &[],
    };

    // These versions of the module brought no command, so the probes use one of the Redis that they came with.
    pub(super) const SERIES_WITH_IGNORE: Module = Module {
        name: "timeseries-1.12",
        contents: "time series with IGNORE",
        command: &[b"HTTL", KEY, b"FIELDS", b"1", b"field"],
        types: &[],
    };
    pub(super) const SERIES_WITH_NAN: Module = Module {
        name: "timeseries-8.6",
        contents: "time series with NaN, countnan or countall",
        command: &[b"HOTKEYS", b"GET"],
        types: &[],
    };

    /// Returns the one that has a data type.
    pub fn of_type(name: &str) -> Option<Module> {
        MODULES.into_iter().find(|it| it.types.contains(&name))
    }

    /// Returns those that the `RESTORE` of a payload needs.
    pub(super) fn of_payload(payload: &[u8]) -> impl Iterator<Item = Module> {
        let name = module_type(payload);
        let version = match name.as_deref().zip(module_version(payload)) {
            Some(("TSDB-TYPE", 8)) => Some(Module::SERIES_WITH_IGNORE),
            Some(("TSDB-TYPE", 9)) => Some(Module::SERIES_WITH_NAN),
            _ => None,
        };
        name.as_deref()
            .and_then(Module::of_type)
            .into_iter()
            .chain(version)
    }

    pub fn name(self) -> &'static str {
        self.name
    }

    /// Returns whether a replica without it lacks data.
    pub fn has_types(self) -> bool {
        self != Module::SEARCH
    }

    /// Returns whether it stands for a later version of another.
    pub fn is_version(self) -> bool {
        [Module::SERIES_WITH_IGNORE, Module::SERIES_WITH_NAN].contains(&self)
    }

    /// Returns whether a command of a master's stream only belongs to a probe.
    pub fn is_probe(name: &[u8]) -> bool {
        MODULES.iter().any(|it| it.command[0] == name)
    }

    /// Returns what a replica lacks without it.
    pub fn contents(self) -> &'static str {
        self.contents
    }
}

pub(super) struct Probe {
    pub module: Module,
    /// The successive acknowledgements of a replica without the module.
    pub failure: [u64; 2],
}

impl Probe {
    /// Returns a probe that begins at an offset, and its commands.
    pub fn at(offset: u64, module: Module) -> (Probe, Chunk) {
        let mut writer = Writer::default();
        let ask = |writer: &mut Writer| {
            let acknowledged = offset + writer.len() as u64;
            writer.command(&[b"REPLCONF", b"GETACK", b"*"]);
            acknowledged
        };
        // A replica also acknowledges unasked, mostly at the end of a chunk.
        writer.command(&[b"PING"]);
        let first = ask(&mut writer);
        writer.command(&[b"MULTI"]);
        // A user's key of another type would make the command fail, which a replica logs as critical.
        let key = format!(
            "coterie:probe:{:016x}",
            coterie_base::test_hooks::random_range(0..u64::MAX)
        );
        let words = module
            .command
            .iter()
            .map(|&it| if it == KEY { key.as_bytes() } else { it });
        writer.command(&Vec::from_iter(words));
        ask(&mut writer);
        writer.command(&[b"EXEC"]);
        let failure = [first, ask(&mut writer)];
        (Probe { module, failure }, writer.take())
    }
}
