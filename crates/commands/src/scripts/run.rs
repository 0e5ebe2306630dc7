//! Executes scripts: `EVAL`, `EVALSHA` and their read-only forms.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use coterie_executor::clients::reply_memory::ReplyMemory;
use coterie_executor::forward::scripts::NO_SCRIPT;
use coterie_executor::local::transaction::ClientTransaction;
use coterie_executor::node::Node;
use coterie_executor::reply::limit;
use coterie_executor::{CommandError, table};
use coterie_lua::{Digest, Ended, Interpreter, MayGoOn, Run, digest_of};
use coterie_protocol::text::parse_i64;
use coterie_protocol::{ReplyWriter, Request};
use smallvec::SmallVec;

use super::declaration::{Declared, admit, declared_by};
use super::host::{IS_MOVING, RESTARTED, TransactionHost};

thread_local! {
    /// Interpreter of this thread, unless it is in use.
    static INTERPRETER: RefCell<Option<Box<Interpreter>>> = const { RefCell::new(None) };

    /// The last script that was called with its text, and its digest.
    static LAST: RefCell<Option<(Arc<[u8]>, Digest)>> = const { RefCell::new(None) };
}

/// A script with its digest.
struct Script {
    name: Digest,
    text: Arc<[u8]>,
    /// Whether the node has stored the script.
    is_known: bool,
}

/// `EVAL`
pub fn eval(
    transaction: &mut ClientTransaction<'_>,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> Result<(), CommandError> {
    execute(transaction, request, false, false, out)
}

/// `EVAL_RO`
pub fn eval_ro(
    transaction: &mut ClientTransaction<'_>,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> Result<(), CommandError> {
    execute(transaction, request, false, true, out)
}

/// `EVALSHA`
pub fn evalsha(
    transaction: &mut ClientTransaction<'_>,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> Result<(), CommandError> {
    execute(transaction, request, true, false, out)
}

/// `EVALSHA_RO`
pub fn evalsha_ro(
    transaction: &mut ClientTransaction<'_>,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> Result<(), CommandError> {
    execute(transaction, request, true, true, out)
}

/// Returns the number of keys that a request specifies.
fn count_of_keys(request: Request<'_>) -> Result<usize, CommandError> {
    checked_count(request, CommandError::NotInteger)
}

/// Returns the number of keys that a request specifies. `no_number` is the error if it is not a number.
pub fn checked_count(request: Request<'_>, no_number: CommandError) -> Result<usize, CommandError> {
    let count = parse_i64(request.arg(2)).ok_or(no_number)?;
    if count > request.len() as i64 - 3 {
        return Err(CommandError::line(
            "ERR Number of keys can't be greater than number of args",
        ));
    }
    usize::try_from(count).map_err(|_| CommandError::line("ERR Number of keys can't be negative"))
}

/// Returns the digest of a script. Clients that send whole texts mostly send the same one again, so the last digest is
/// kept.
fn name_of(text: &[u8]) -> Digest {
    LAST.with_borrow(|last| match last {
        Some((known, name)) if known[..] == *text => *name,
        _ => digest_of(text),
    })
}

fn find(node: &Node, request: Request<'_>, is_by_name: bool) -> Result<Script, CommandError> {
    if is_by_name {
        let name = Digest::parse(request.arg(1)).ok_or(NO_SCRIPT)?;
        let text = node.scripts.get(name).ok_or(NO_SCRIPT)?;
        return Ok(Script {
            name,
            text,
            is_known: true,
        });
    }
    let name = name_of(request.arg(1));
    let known = node.scripts.get(name);
    let is_known = known.is_some();
    let text = known.unwrap_or_else(|| request.arg(1).into());
    LAST.set(Some((text.clone(), name)));
    Ok(Script {
        name,
        text,
        is_known,
    })
}

fn execute(
    transaction: &mut ClientTransaction<'_>,
    request: Request<'_>,
    is_by_name: bool,
    is_read_only: bool,
    out: &mut Vec<u8>,
) -> Result<(), CommandError> {
    let node = transaction.node();
    let count = count_of_keys(request)?;
    let Script {
        name,
        text,
        is_known,
    } = find(node, request, is_by_name)?;
    let declared = declared_by(&text)?;
    let words: SmallVec<&[u8], 8> = request.iter().skip(3).collect();
    let (keys, arguments) = words.split_at(count);
    run_in(
        transaction,
        request,
        (declared, is_read_only),
        out,
        |interpreter, may_go_on, host, reply| {
            let run = Run {
                text: &text,
                name,
                keys,
                arguments,
                may_go_on,
            };
            interpreter.run(run, host, reply)
        },
    )?;
    if !is_known {
        node.scripts.add(name, &text, false);
    }
    Ok(())
}

/// Runs Lua code in a transaction, with this thread's interpreter. The code may do what it declares, but must not write if it
/// is read-only. If it fails, its error is the reply.
///
/// # Errors
/// The code may not begin, or its changes must be undone because it was stopped or has to be restarted.
pub fn run_in(
    transaction: &mut ClientTransaction<'_>,
    request: Request<'_>,
    (declared, is_read_only): (Declared, bool),
    out: &mut Vec<u8>,
    run: impl FnOnce(
        &mut Interpreter,
        MayGoOn,
        &mut TransactionHost<'_, '_>,
        &mut ReplyWriter<'_>,
    ) -> Result<(), Ended>,
) -> Result<(), CommandError> {
    let (node, config) = (transaction.node(), transaction.config());
    admit(node, declared, is_read_only)?;
    let is_out_of_memory = node.is_out_of_memory(config);
    let limit = Duration::from_millis(config.lua_time_limit.max(1));
    let watched = node.scripts.watch(limit);
    let excused = transaction.remote.as_ref().map(|it| it.excused());
    IS_MOVING.set(false);
    let moves_at = transaction.moves_at;
    let may_go_on: MayGoOn = std::rc::Rc::new(move || {
        if IS_MOVING.get() || moves_at.is_some_and(|at| Instant::now() >= at) {
            IS_MOVING.set(true);
            Err(RESTARTED)
        } else {
            watched.may_go_on(excused.as_ref().map_or(Duration::ZERO, |it| it.get()))
        }
    });
    let mut interpreter = interpreter()?;
    let (database, resp) = (
        transaction.session().origin.database,
        transaction.session().origin.resp,
    );
    let watch = may_go_on.clone();
    let (start, room) = (out.len(), transaction.replies().room());
    let pool = node.engine.working_memory();
    // The replies of its commands have a buffer of their own.
    let mut memory = std::mem::replace(
        &mut transaction.session().outstanding.memory,
        ReplyMemory::new(pool),
    );
    let mut host =
        TransactionHost::new(transaction, declared, is_read_only, is_out_of_memory, watch);
    let mut reply = ReplyWriter::with_limit(out, resp, room).within(&mut memory);
    let ended = interpreter.within(pool, |it| run(it, may_go_on, &mut host, &mut reply));
    let has_overflowed = reply.has_overflowed();
    let ended = memory
        .take_refusal()
        .filter(|_| has_overflowed)
        .map_or(ended, Err);
    let (given_up, has_failed) = (host.given_up.take(), host.has_failed);
    let given_up = given_up.or_else(|| IS_MOVING.get().then(|| transaction.restart_offloaded()));
    put_back(interpreter);
    transaction.session().outstanding.memory = memory;
    // `SELECT` in a script applies only to the rest of the script.
    transaction.session().origin.database = database;
    if has_failed && let Ok(command) = table::lookup(request) {
        let counters = node.statistics.command(command.index);
        counters.failed.fetch_add(1, Relaxed);
    }
    given_up.map_or(Ok(()), Err)?;
    match ended.map_err(|refusal| transaction.abort_for_memory(refusal.into()))? {
        Err(ended) if ended.is_stopped => Err(CommandError::Stopped(ended.text)),
        Err(ended) => {
            // As in Redis, the changes made before the error remain.
            ReplyWriter::new(out, resp).error(ended.text);
            Ok(())
        }
        Ok(()) if has_overflowed => {
            limit::replace(out, start);
            Ok(())
        }
        Ok(()) => Ok(()),
    }
}

/// Takes this thread's interpreter, or creates one.
fn interpreter() -> Result<Box<Interpreter>, CommandError> {
    match INTERPRETER.take() {
        Some(interpreter) => {
            interpreter.refresh_version().map_err(CommandError::err)?;
            Ok(interpreter)
        }
        None => Interpreter::new().map(Box::new).map_err(CommandError::err),
    }
}

fn put_back(interpreter: Box<Interpreter>) {
    if !interpreter.is_spent() {
        INTERPRETER.set(Some(interpreter));
    }
}

/// Uses this thread's interpreter outside a transaction.
///
/// # Errors
/// There is not enough memory for an interpreter.
pub fn with_interpreter<R>(use_it: impl FnOnce(&mut Interpreter) -> R) -> Result<R, CommandError> {
    let mut interpreter = interpreter()?;
    let result = use_it(&mut interpreter);
    put_back(interpreter);
    Ok(result)
}

/// Compiles a script to check it.
///
/// # Errors
/// The declaration is invalid, or the text is not valid Lua.
pub fn compile(text: &[u8], name: Digest) -> Result<(), CommandError> {
    declared_by(text)?;
    let compiled = with_interpreter(|interpreter| interpreter.compile(text, name))?;
    compiled.map_err(CommandError::Bytes)
}
