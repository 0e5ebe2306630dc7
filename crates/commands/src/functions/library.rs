//! Loads function libraries: parses the line that names them, and runs their code, which registers functions.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use coterie_base::text::split_quoted;
use coterie_executor::CommandError;
use coterie_executor::node::Node;
use coterie_lua::functions::{FLAGS, Function, FunctionFlags, Library};
use coterie_lua::{BAD_NAME, Host, Interpreter, LogLevel, Registered, is_name};
use coterie_protocol::{Request, RespVersion};
use coterie_rdb::functions::decode;

use crate::scripts::{log, with_interpreter};

/// Time limit for loading a library.
pub const LOADED_WITHIN: Duration = Duration::from_millis(500);
/// Time limit for a library that is agreed or saved. It has met the other limit once, and a stall must not lose it.
pub const ACCEPTED_WITHIN: Duration = Duration::from_secs(30);

/// Interface to the server while a library is loaded. Only logging is available.
struct Silent;

impl Host for Silent {
    fn call(&mut self, _: Request<'_>, _: RespVersion, _: &mut Vec<u8>) {
        debug_assert!(false, "hidden from libraries");
    }

    fn may_call(&mut self, _: Request<'_>) -> Option<bool> {
        None
    }

    fn log(&mut self, level: LogLevel, text: &[u8]) {
        log(level, text);
    }
}

/// Compiles a library. Its code is run to learn which functions it registers.
///
/// # Errors
/// The library can't be loaded.
pub fn compile(code: &[u8], within: Duration) -> Result<Library, CommandError> {
    let name = name_of(code)?;
    let mut library = Library::new(&name, code, Vec::new());
    library.functions = with_interpreter(|interpreter| load(interpreter, &library, within))??;
    if library.functions.is_empty() {
        return Err(CommandError::line("ERR No functions registered"));
    }
    Ok(library)
}

/// Checks that `FUNCTION LOAD` can compile a library.
///
/// # Errors
/// It can't.
pub fn check_library(code: &[u8]) -> Result<(), CommandError> {
    compile(code, LOADED_WITHIN).map(drop)
}

/// Loads a library into an interpreter. Returns the functions that it registers.
///
/// # Errors
/// The library can't be loaded.
pub fn load(
    interpreter: &mut Interpreter,
    library: &Library,
    within: Duration,
) -> Result<Vec<Function>, CommandError> {
    let is_flag = |word: &[u8]| FLAGS.iter().any(|(name, _)| name.as_bytes() == word);
    let registered = interpreter
        .load(library.id, &library.code, is_flag, within, &mut Silent)
        .map_err(CommandError::err)?;
    Ok(registered.into_iter().map(function).collect())
}

fn function(registered: Registered) -> Function {
    let has = |flag: &str| registered.flags.iter().any(|word| word == flag.as_bytes());
    let flags = FLAGS.iter().filter(|(name, _)| has(name));
    Function {
        flags: flags.fold(FunctionFlags::empty(), |flags, (_, flag)| flags | *flag),
        name: registered.name,
        description: registered.description,
    }
}

/// Returns the name in the first line of a library's code: `#!lua name=…`.
fn name_of(code: &[u8]) -> Result<Vec<u8>, CommandError> {
    if !code.starts_with(b"#!") {
        return Err(CommandError::line("ERR Missing library metadata"));
    }
    let end = code.iter().position(|byte| *byte == b'\n');
    let words = end.and_then(|end| split_quoted(&code[2..end]));
    let words = words.ok_or(CommandError::line("ERR Invalid library metadata"))?;
    let mut words = words.iter().map(Vec::as_slice);
    let engine = words.next().unwrap_or_default();
    let mut name = None;
    for word in words {
        match word.split_at_checked(5) {
            Some((key, _)) if key.eq_ignore_ascii_case(b"name=") && name.is_some() => {
                return Err(CommandError::line(
                    "ERR Invalid metadata value, name argument was given multiple times",
                ));
            }
            Some((key, value)) if key.eq_ignore_ascii_case(b"name=") => name = Some(value),
            _ => {
                let text = "ERR Invalid metadata value given: ";
                return Err(CommandError::quoting(text, word, ""));
            }
        }
    }
    let name = name.ok_or(CommandError::line("ERR Library name was not given"))?;
    if !is_name(name) {
        return Err(CommandError::err(BAD_NAME));
    }
    if !engine.eq_ignore_ascii_case(b"lua") {
        return Err(CommandError::quoting("ERR Engine '", engine, "' not found"));
    }
    Ok(name.to_vec())
}

/// Returns the libraries of a payload. Conflicts between them are only found when they are added.
///
/// # Errors
/// The payload is damaged, or one of its libraries can't be loaded.
pub fn libraries_of(payload: &[u8]) -> Result<Vec<Library>, CommandError> {
    let codes = decode(payload).map_err(CommandError::err)?;
    codes
        .iter()
        .map(|code| compile(code, LOADED_WITHIN))
        .collect()
}

/// Loads the libraries that are saved in the data directory.
///
/// # Errors
/// The file can't be read, or a library in it can't be loaded. The node must not start then, because it would lose the
/// library.
pub fn open(node: &Arc<Node>) -> io::Result<()> {
    let directory = node.config.load().dir.clone();
    let unreadable = |error: CommandError| {
        let text = format!("the file `functions` of the data directory: {error}");
        io::Error::new(io::ErrorKind::InvalidData, text)
    };
    let mut changes = Vec::new();
    for change in node.functions.open(&directory)? {
        let library = change
            .code
            .as_deref()
            .map(|code| compile(code, ACCEPTED_WITHIN))
            .transpose();
        changes.push((change, library.map_err(unreadable)?));
    }
    node.functions.merge(changes);
    Ok(())
}
