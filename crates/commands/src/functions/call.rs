//! Calls functions: `FCALL`, `FCALL_RO`.

use coterie_executor::CommandError;
use coterie_executor::local::transaction::ClientTransaction;
use coterie_lua::{Ended, Host};
use coterie_protocol::Request;

use super::library::{LOADED_WITHIN, load};
use crate::scripts::{checked_count, run_in};

/// `FCALL`
pub fn fcall(
    transaction: &mut ClientTransaction<'_>,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> Result<(), CommandError> {
    call(transaction, request, false, out)
}

/// `FCALL_RO`
pub fn fcall_ro(
    transaction: &mut ClientTransaction<'_>,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> Result<(), CommandError> {
    call(transaction, request, true, out)
}

fn call(
    transaction: &mut ClientTransaction<'_>,
    request: Request<'_>,
    is_read_only: bool,
    out: &mut Vec<u8>,
) -> Result<(), CommandError> {
    let node = transaction.node().clone();
    let libraries = node.functions.libraries();
    let found = libraries.find(request.arg(1));
    let (library, function) = found.ok_or(CommandError::line("ERR Function not found"))?;
    let no_number = CommandError::line("ERR Bad number of keys provided");
    let count = checked_count(request, no_number)?;
    let words: Vec<&[u8]> = request.iter().skip(3).collect();
    let noted = node.functions.note(&function.name, request);
    let ran = run_in(
        transaction,
        request,
        (Some(function.flags), is_read_only),
        out,
        |interpreter, may_go_on, host, reply| {
            if !interpreter.has_library(library.id) {
                // Only another thread's interpreter has loaded the library so far.
                load(interpreter, library, LOADED_WITHIN).map_err(|error| {
                    let text = error.to_line().into_owned();
                    host.failed(&text, true);
                    Ended {
                        text,
                        is_stopped: false,
                    }
                })?;
            }
            let function = (library.id, &function.name[..]);
            interpreter.call(function, words.split_at(count), may_go_on, host, reply)
        },
    );
    drop(noted);
    ran
}
