//! Declarations of scripts: the flags in the first line of a text, `#!lua flags=no-writes,allow-oom`, or those of a
//! function.

use coterie_base::text::split_quoted;
use coterie_executor::admission::resources::script_needs_memory;
use coterie_executor::cluster::poses_as_standalone;
use coterie_executor::node::Node;
use coterie_executor::{CommandError, CommandResult};
use coterie_lua::Digest;
use coterie_lua::functions::{FLAGS, FunctionFlags};

/// Declared flags; `None` for a script without a declaration, which may do anything.
pub type Declared = Option<FunctionFlags>;

/// Parses the declaration of a script.
///
/// # Errors
/// The line is invalid.
pub fn declared_by(text: &[u8]) -> Result<Declared, CommandError> {
    if !text.starts_with(b"#!") {
        return Ok(None);
    }
    let Some(end) = text.iter().position(|byte| *byte == b'\n') else {
        return Err(CommandError::line("ERR Invalid script shebang"));
    };
    let words = split_quoted(&text[..end]);
    let words = words.ok_or(CommandError::line("ERR Invalid engine in script shebang"))?;
    let mut words = words.iter().map(Vec::as_slice);
    let engine = words.next().unwrap_or_default();
    if engine != b"#!lua" {
        let text = "ERR Unexpected engine in script shebang: ";
        return Err(CommandError::quoting(text, engine, ""));
    }
    let mut declared = FunctionFlags::empty();
    for word in words {
        let Some(flags) = word.strip_prefix(b"flags=") else {
            let text = "ERR Unknown lua shebang option: ";
            return Err(CommandError::quoting(text, word, ""));
        };
        for flag in flags.split(|byte| *byte == b',') {
            let known = FLAGS.iter().find(|(name, _)| name.as_bytes() == flag);
            match known {
                Some((_, known)) => declared |= *known,
                // With this flag, Upstash locks only a script's keys. That is the default here.
                None if flag.is_empty() || flag == b"allow-key-locking" => {}
                None => {
                    let text = "ERR Unexpected flag in script shebang: ";
                    return Err(CommandError::quoting(text, flag, ""));
                }
            }
        }
    }
    Ok(Some(declared))
}

/// Returns what a script declares, given its text.
pub fn of_text(_: &Node, text: &[u8]) -> Declared {
    declared_by(text).unwrap_or_default()
}

/// Returns what a script declares, given its digest.
pub fn of_digest(node: &Node, digest: &[u8]) -> Declared {
    let text = node.scripts.get(Digest::parse(digest)?)?;
    of_text(node, &text)
}

/// Returns what a function declares, given its name.
pub fn of_function(node: &Node, name: &[u8]) -> Declared {
    let libraries = node.functions.libraries();
    libraries.find(name).map(|(_, function)| function.flags)
}

/// Checks that a script with this declaration may begin. `is_read_only` means that the calling command only reads.
///
/// # Errors
/// The script may not begin.
pub fn admit(node: &Node, declared: Declared, is_read_only: bool) -> CommandResult {
    let Some(flags) = declared else {
        return Ok(());
    };
    let replication = node.replication();
    let is_clustered = || replication.is_some_and(|replication| replication.is_clustered());
    if flags.contains(FunctionFlags::NO_CLUSTER) && is_clustered() && !poses_as_standalone(node) {
        return Err(CommandError::line(
            "ERR Can not run script on cluster, 'no-cluster' flag is set.",
        ));
    }
    if is_read_only && !flags.contains(FunctionFlags::NO_WRITES) {
        return Err(CommandError::line(
            "ERR Can not execute a script with write flag using *_ro command.",
        ));
    }
    if script_needs_memory(declared) && node.is_out_of_memory(&node.config.load()) {
        return Err(CommandError::line(
            "OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'",
        ));
    }
    Ok(())
}
