//! Calls compute functions: `ITEM.CALL` and `ITEM.CALL_RO`.

use coterie_executor::local::transaction::ClientTransaction;
use coterie_executor::{CommandError, CommandResult};
use coterie_lua::{Computation, Ended, Host, LogLevel};
use coterie_protocol::{Request, RespVersion};
use coterie_store::{Entry, Weighed};

use super::selection::Selection;
use super::{Words, functions};
use crate::scripts::run_in;

const TOO_LARGE: &[u8] = b"COMPUTE The result is larger than a reply may be";
/// Walking an item in Lua takes about as long as copying this many elements into a reply.
const ELEMENTS_PER_ITEM: usize = 8;

/// `ITEM.CALL`
pub fn call(
    transaction: &mut ClientTransaction<'_>,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> CommandResult {
    compute(transaction, request, false, out)
}

/// `ITEM.CALL_RO`
pub fn call_ro(
    transaction: &mut ClientTransaction<'_>,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> CommandResult {
    compute(transaction, request, true, out)
}

fn compute(
    transaction: &mut ClientTransaction<'_>,
    request: Request<'_>,
    is_read_only: bool,
    out: &mut Vec<u8>,
) -> CommandResult {
    let (node, name, key) = (transaction.node(), request.arg(1), request.arg(2));
    let (selection, arguments) = parse(request)?;
    let libraries = node.functions.libraries();
    let (script, id) = functions::find(&libraries, name)?;
    let (after, limit) = (selection.after, selection.limit.unwrap_or(usize::MAX));
    allow_walk(transaction, key, &selection, limit)?;
    let options = selection.fixed_options();
    let computation = Computation {
        id,
        name,
        script,
        key,
        options: &options,
        after,
        limit,
        arguments: &arguments,
    };
    let (_running, mut failure) = (node.functions.note(name, request), None);
    run_in(
        transaction,
        request,
        (None, is_read_only),
        out,
        |interpreter, may_go_on, host, reply| {
            let mut host = ComputeHost {
                host,
                is_of_command: false,
            };
            match interpreter.compute(&computation, may_go_on, &mut host, reply) {
                Err(ended) if ended.is_stopped => return Err(ended),
                Err(ended) => failure = Some(host.error_line(ended)),
                Ok(()) => failure = reply.has_overflowed().then(|| TOO_LARGE.to_vec()),
            }
            Ok(())
        },
    )?;
    match failure {
        None => Ok(()),
        Some(line) if is_read_only => Err(CommandError::Bytes(line)),
        // This rolls the transaction back.
        Some(line) => Err(CommandError::Stopped(line)),
    }
}

fn parse(request: Request<'_>) -> Result<(Selection<'_>, Vec<&[u8]>), CommandError> {
    let mut words = Words { request, at: 3 };
    let mut selection = Selection::parse(&mut words)?;
    if !words.accept("ARGS") {
        words.expect_end()?;
    }
    // The item without a range key describes the whole, and rarely has the shape of the others.
    selection.from = selection.from.max(Some(&b"\0"[..]));
    Ok((selection, request.iter().skip(words.at).collect()))
}

/// Makes a long command of a call with many items, before it has walked any.
fn allow_walk(
    transaction: &mut ClientTransaction<'_>,
    key: &[u8],
    selection: &Selection<'_>,
    limit: usize,
) -> CommandResult {
    let database = transaction.session().origin.database;
    // The coordinator of a distributed transaction has no data, and a thread for each script.
    if transaction.remote.is_some() {
        return Ok(());
    }
    transaction.load(key)?;
    if let Some(hash) = transaction.data().find(database, key).and_then(Entry::hash) {
        let count = hash.count_at_most(&selection.range()).min(limit);
        let bytes = count * hash.element_bytes();
        transaction
            .offload_policy()
            .allow_elements(count * ELEMENTS_PER_ITEM)?;
        transaction.offload_policy().allow_bytes(bytes)?;
    }
    Ok(())
}

/// Leaves the counting of a function's error to the executor, which gets it with its final code.
struct ComputeHost<'h> {
    host: &'h mut dyn Host,
    /// Whether the error is the reply of a command.
    is_of_command: bool,
}

impl ComputeHost<'_> {
    /// Returns an error with the code `COMPUTE`, unless a command has given it a more specific one.
    fn error_line(&self, ended: Ended) -> Vec<u8> {
        match ended.text.strip_prefix(b"ERR ") {
            None if self.is_of_command => ended.text,
            text => [&b"COMPUTE "[..], text.unwrap_or(&ended.text)].concat(),
        }
    }
}

impl Host for ComputeHost<'_> {
    fn call(&mut self, request: Request<'_>, resp: RespVersion, out: &mut Vec<u8>) {
        self.host.call(request, resp, out);
    }

    fn may_call(&mut self, request: Request<'_>) -> Option<bool> {
        self.host.may_call(request)
    }

    fn failed(&mut self, _: &[u8], is_new: bool) {
        self.is_of_command = !is_new;
    }

    fn log(&mut self, level: LogLevel, text: &[u8]) {
        self.host.log(level, text);
    }
}
