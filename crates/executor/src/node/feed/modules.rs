//! Finds out whether a replica has a module. Its handshake does not tell, and it goes on after a command that fails.
//!
//! A *probe* asks for three acknowledgements, the second in a transaction with a command of the module. A replica that does
//! not know the command discards the transaction, and so acknowledges the first and third offsets with none between.

use super::{Chunk, Writer};

/// A module that replicas may need.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Module {
    Json,
    Search,
}

impl Module {
    pub fn name(self) -> &'static str {
        match self {
            Module::Json => "json",
            Module::Search => "search",
        }
    }

    /// Returns a command of the module that changes nothing.
    fn command(self) -> &'static [&'static [u8]] {
        match self {
            Module::Json => &[b"JSON.TYPE", b"coterie:probe"],
            Module::Search => &[b"FT._LIST"],
        }
    }

    /// Returns whether a command of a master's stream only belongs to a probe.
    pub fn is_probe(name: &[u8]) -> bool {
        [Module::Json, Module::Search]
            .iter()
            .any(|it| it.command()[0] == name)
    }

    /// Returns what a replica lacks without it.
    pub fn contents(self) -> &'static str {
        match self {
            Module::Json => "JSON documents",
            Module::Search => "indexes",
        }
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
        writer.command(module.command());
        ask(&mut writer);
        writer.command(&[b"EXEC"]);
        let failure = [first, ask(&mut writer)];
        (Probe { module, failure }, writer.take())
    }
}
