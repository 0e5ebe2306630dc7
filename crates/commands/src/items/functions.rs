//! `ITEM.FUNCTION`: keeps each compute function as a function library, so that it is saved, agreed and exported like one.
//!
//! The script is the description of the library's only function. There it is a string, not code, and Redis and earlier
//! versions can load the library.

use std::sync::Arc;

use coterie_executor::reply::OK;
use coterie_executor::{CommandError, CommandResult, Control, Deferred};
use coterie_lua::functions::{Libraries, Library};
use coterie_lua::is_name;

use super::quoted;
use crate::functions::{LOADED_WITHIN, change_libraries, compile_library};
use crate::help;
use crate::scripts::with_interpreter;

const PREFIX: &[u8] = b"coterie_compute_";
const NAME_BYTES_MAX: usize = 128;
/// Even with every byte escaped, the library fits into one change that a cluster agrees on.
const SCRIPT_BYTES_MAX: usize = 256 << 10;

fn library_name(name: &[u8]) -> Vec<u8> {
    [PREFIX, name].concat()
}

fn library_code(name: &[u8], script: &[u8]) -> String {
    let mut literal = String::with_capacity(script.len());
    for &byte in script {
        match byte {
            b' '..=b'~' if !b"\"\\".contains(&byte) => literal.push(byte.into()),
            _ => literal += &format!("\\{byte:03}"),
        }
    }
    let name = library_name(name).escape_ascii().to_string();
    format!(
        "#!lua name={name}\nredis.register_function{{function_name='{name}', description=\"{literal}\", \
         callback=function() return redis.error_reply('ERR Call compute functions with ITEM.CALL') end}}\n"
    )
}

fn script_of(library: &Library) -> Option<&[u8]> {
    library.functions.first()?.description.as_deref()
}

/// Returns the script of a compute function, and the id of its library.
pub(super) fn find<'l>(
    libraries: &'l Libraries,
    name: &[u8],
) -> Result<(&'l [u8], u64), CommandError> {
    let library = libraries.get(&library_name(name));
    library
        .and_then(|it| Some((script_of(it)?, it.id)))
        .ok_or_else(|| {
            CommandError::Line(
                format!("NOFUNCTION There is no compute function {}", quoted(name)).into(),
            )
        })
}

/// `ITEM.FUNCTION SET`
pub fn set(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let (name, script) = (call.request.arg(2), call.request.arg(3));
    if name.len() > NAME_BYTES_MAX || !is_name(name) {
        return Err(CommandError::err(format_args!(
            "The name of a compute function has 1 to {NAME_BYTES_MAX} letters, digits and underscores"
        )));
    }
    if script.len() > SCRIPT_BYTES_MAX {
        return Err(CommandError::err(format_args!(
            "The script of a compute function has at most {SCRIPT_BYTES_MAX} bytes"
        )));
    }
    if script.starts_with(b"#!") {
        return Err(CommandError::line(
            "ERR A compute function takes no '#!' line. To forbid writes, call it with ITEM.CALL_RO or an HTTP GET",
        ));
    }
    with_interpreter(|it| it.compile_uncached(script).map(drop))?.map_err(CommandError::Bytes)?;
    let library = Arc::new(compile_library(
        library_code(name, script).as_bytes(),
        LOADED_WITHIN,
    )?);
    change_libraries(call, OK.into(), move |_, libraries| {
        libraries.add(library.clone(), true).map_err(|_| {
            CommandError::line("ERR Another function has this name, if case is ignored")
        })
    })
}

/// `ITEM.FUNCTION DEL`
pub fn delete(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let name = call.request.arg(2).to_vec();
    change_libraries(call, OK.into(), move |_, libraries| {
        find(libraries, &name)?;
        libraries
            .remove(&library_name(&name))
            .map_err(CommandError::err)
    })
}

/// `ITEM.FUNCTION GET`
pub fn get(call: &mut Control<'_, '_>) -> CommandResult {
    match find(&call.node.functions.libraries(), call.request.arg(2)) {
        Ok((script, _)) => call.reply.bulk(script),
        Err(_) => call.reply.null(),
    }
    Ok(())
}

/// `ITEM.FUNCTION LIST`
pub fn list(call: &mut Control<'_, '_>) -> CommandResult {
    let libraries = call.node.functions.libraries();
    let described = libraries.iter().filter(|it| script_of(it).is_some());
    let names = Vec::from_iter(described.filter_map(|it| it.name.strip_prefix(PREFIX)));
    call.reply.array(names.len());
    names.iter().for_each(|name| call.reply.bulk(name));
    Ok(())
}

/// `ITEM.FUNCTION HELP`
pub fn help(call: &mut Control<'_, '_>) -> CommandResult {
    let lines = [
        "SET <name> <script>",
        "    Create or replace a compute function, on all nodes.",
        "GET <name>",
        "    Return the script of a compute function.",
        "DEL <name>",
        "    Delete a compute function, on all nodes.",
        "LIST",
        "    Return the names of all compute functions.",
    ];
    help::help(call.reply, "ITEM.FUNCTION", &lines);
    Ok(())
}
