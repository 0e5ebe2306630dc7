//! `DEBUG`: tools for tests. `enable-debug-command` sets who may use them.

mod costs;
mod digest;
mod populate;
mod protocol;

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coterie_base::clock::Clock;
use coterie_base::offload::try_offload;
use coterie_config::DebugCommand;
use coterie_disk::wal::checkpoint::Checkpoint;
use coterie_engine::{Scope, Transaction};
use coterie_executor::cold::unreadable;
use coterie_executor::node::Node;
use coterie_executor::node::checkpoints::make_checkpoint_in_turn;
use coterie_executor::node::distributed::Breakpoint;
use coterie_executor::reply::encoded;
use coterie_executor::spec::{CommandSpec, Databases, Flags, Handler, Locks, Secrets, command};
use coterie_executor::{CommandError, Control, Deferred};
use coterie_protocol::text::{parse_f64, parse_i64};
use coterie_protocol::{DatabaseId, PartitionId, ReplyWriter, RespVersion};
use coterie_store::value::module::visit_encoding;
use coterie_store::{Entry, Kind};
use xxhash_rust::xxh3::Xxh3;

use crate::help::{help, wrong_subcommand};
use crate::value::encoding_name;

/// Command table of `DEBUG`.
pub static COMMANDS: &[CommandSpec] = &[command("debug", -2, CommandSpec::NEW)
    .handler(Handler::Deferred(debug))
    .summary("Tools for tests.")
    .flags(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::ANYTIME])
    .locks(Locks::All)
    .databases(Databases::All)
    .secrets(Secrets::None)
    .group("server")
    .complexity("That of the subcommand")
    .for_system()];

const NOT_ALLOWED: &str = "ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", \
    you can run it from a local connection, otherwise you need to set this option in the configuration file, \
    and then restart the server.";

/// Maximum duration of `DEBUG SLEEP`.
const SLEEP_MAX: Duration = Duration::from_secs(365 * 86_400);

type Outcome = Result<Deferred, CommandError>;

fn debug(call: &mut Control<'_, '_>) -> Outcome {
    let allowed = match call.node.config.load().enable_debug_command {
        DebugCommand::No => false,
        DebugCommand::Local => call.session.origin.client.is_local,
        DebugCommand::Yes => true,
    };
    if !allowed {
        return Err(CommandError::line(NOT_ALLOWED));
    }
    let word = call.request.arg(1).to_ascii_lowercase();
    match (&*word, call.request.len()) {
        (b"sleep", 3) => sleep(call),
        (b"object", 3) => object(call),
        (b"set-active-expire", 3) => set_active_expire(call),
        (b"costs", 2) => costs::costs(call),
        (b"digest", 2) => digest::digest(call),
        (b"digest-value", 2..) => digest::digest_values(call),
        (b"reload", 2..) => reload(call),
        (b"protocol", 3) => protocol::protocol(call),
        (b"error", 3) => Err(error(call)),
        (b"cluster-digest", 2 | 3) => cluster_digest(call),
        (b"clock-offset", 3) => clock_offset(call),
        (b"breakpoint", 2) => breakpoint(call),
        (b"breakpoint", 3) => transaction_breakpoint(call),
        (b"spill", 2 | 3) => spill(call),
        (b"switching", 2) if call.transaction.is_none() => switching(call),
        (b"log", 3) => log(call),
        // `POPULATE` runs transactions of its own, one after the other.
        (b"populate", 3..=5) if call.transaction.is_some() => Err(CommandError::line(
            "ERR DEBUG POPULATE can't be part of a transaction",
        )),
        (b"populate", 3..=5) => populate::populate(call),
        (b"panic", 2) => panic!("DEBUG PANIC was called"),
        (b"help", 2) => Ok(answer(call.session.origin.resp, write_help)),
        _ => Err(wrong_subcommand("DEBUG", call.request.arg(1))),
    }
}

/// Returns a reply that is already complete.
fn answer(resp: RespVersion, write: impl FnOnce(&mut ReplyWriter<'_>)) -> Deferred {
    Box::pin(ready(encoded(resp, write)))
}

fn ok(resp: RespVersion) -> Deferred {
    answer(resp, |reply| reply.ok())
}

/// `DEBUG CLOCK-OFFSET`: lets the system's clock jump, as this node sees it.
fn clock_offset(call: &mut Control<'_, '_>) -> Outcome {
    const DAY_MS: u64 = 86_400_000;
    let offset_ms = parse_i64(call.request.arg(2)).filter(|ms| ms.unsigned_abs() <= DAY_MS);
    let Clock::Steady(clock) = call.node.clock() else {
        return Err(CommandError::line("ERR This node's clock can't be set"));
    };
    clock.offset_ms.store(
        offset_ms.ok_or(CommandError::NotInteger)?,
        Ordering::Relaxed,
    );
    Ok(ok(call.session.origin.resp))
}

/// `DEBUG BREAKPOINT`: pauses the next long command until this connection is closed.
fn breakpoint(call: &mut Control<'_, '_>) -> Outcome {
    let origin = &call.session.origin;
    call.node
        .long_commands
        .set_breakpoint(Arc::downgrade(&origin.client));
    Ok(ok(origin.resp))
}

/// `DEBUG BREAKPOINT phase`: the same for the next distributed transaction that this node coordinates.
fn transaction_breakpoint(call: &mut Control<'_, '_>) -> Outcome {
    let point = match &call.request.arg(2).to_ascii_lowercase()[..] {
        b"executed" => Breakpoint::Executed,
        b"prepared" => Breakpoint::Prepared,
        b"decided" => Breakpoint::Decided,
        _ => return Err(CommandError::Syntax),
    };
    let owner = Arc::downgrade(&call.session.origin.client);
    *call.node.distributed.breakpoint.lock() = Some((point, owner as _));
    Ok(ok(call.session.origin.resp))
}

/// `DEBUG SLEEP`: delays only this connection. An invalid number counts as 0, as in Redis.
fn sleep(call: &mut Control<'_, '_>) -> Outcome {
    let seconds = parse_f64(call.request.arg(2)).unwrap_or(0.0);
    let duration = Duration::try_from_secs_f64(seconds.max(0.0)).unwrap_or(SLEEP_MAX);
    let reply = ok(call.session.origin.resp);
    if duration.is_zero() {
        return Ok(reply);
    }
    Ok(Box::pin(async move {
        tokio::time::sleep(duration.min(SLEEP_MAX)).await;
        reply.await
    }))
}

/// Offloads a subcommand that may have to read cold values under its locks. Returns whether it may.
fn allow_reads(call: &Control<'_, '_>) -> Result<bool, CommandError> {
    let may_read = call.node.engine.store().may_have_stubs();
    if may_read {
        call.session.offload_policy.allow_files()?;
    }
    Ok(may_read)
}

/// Returns the entry of a key with its value, after [`allow_reads`].
fn peek<'t>(
    transaction: &'t mut Transaction<'_>,
    database: DatabaseId,
    key: &[u8],
) -> Result<Option<&'t Entry>, CommandError> {
    transaction.read_under_locks();
    transaction
        .load(database, key)
        .map_err(|error| unreadable(key, error))?;
    Ok(transaction.peek(database, key))
}

fn switching(call: &mut Control<'_, '_>) -> Outcome {
    let engine = &call.node.engine;
    let closed = engine.store().ids().map(|id| engine.modes_in(id).1);
    let count = closed.filter(|databases| !databases.is_empty()).count();
    Ok(answer(call.session.origin.resp, |reply| {
        reply.integer(count as i64)
    }))
}

fn cluster_digest(call: &mut Control<'_, '_>) -> Outcome {
    allow_reads(call)?;
    let store = call.node.engine.store();
    let count = store.layout().count();
    let asked = match call.request.get(2) {
        None => 0..count,
        Some(number) => parse_i64(number)
            .and_then(|number| u16::try_from(number).ok())
            .filter(|number| *number < count)
            .map(|number| number..number + 1)
            .ok_or(CommandError::NotInteger)?,
    };
    let (mut digest, mut failure) = (Xxh3::new(), None);
    for number in asked {
        call.view()
            .look_at_all(PartitionId(number), &mut |partition| {
                // A node without eventually consistent data may lack that subpartition, so empty buckets don't count.
                for (number, bucket) in partition.tree().iter().enumerate() {
                    if *bucket != 0 {
                        digest.update(&(number as u64).to_le_bytes());
                        digest.update(&bucket.to_le_bytes());
                    }
                }
                if partition.is_linearizable_replica() {
                    match digest::digest_of_partition(partition, call.now_ms) {
                        Ok(keys) => digest.update(&keys.to_le_bytes()),
                        Err(error) => failure = Some(error),
                    }
                }
            });
    }
    failure.map_or(Ok(()), Err)?;
    let text = format!("{:016x}", digest.digest());
    Ok(answer(call.session.origin.resp, |reply| {
        reply.bulk(text.as_bytes())
    }))
}

fn object(call: &mut Control<'_, '_>) -> Outcome {
    allow_reads(call)?;
    let key = call.request.arg(2);
    let moment = call.node.moment(&call.node.config.load());
    let database = call.session.origin.database;
    let text = if let Some(transaction) = call.transaction.as_deref_mut() {
        describe(transaction, database, key, call.node)?
    } else {
        let payload = &mut call.session.payload;
        let mut transaction = call.node.engine.begin(Scope::Key(key), moment, payload);
        describe(&mut transaction, database, key, call.node)?
    };
    Ok(answer(call.session.origin.resp, |reply| reply.simple(text)))
}

fn describe(
    transaction: &mut Transaction<'_>,
    database: DatabaseId,
    key: &[u8],
    node: &Node,
) -> Result<String, CommandError> {
    let clock = transaction.moment().access;
    let entry = peek(transaction, database, key)?.ok_or(CommandError::NoSuchKey)?;
    let mut serialized = 0;
    match entry.value_type().kind() {
        _ if let Some(value) = entry.module() => visit_encoding(value, |it| serialized += it.len())
            .map_err(|error| unreadable(key, error))?,
        Kind::String => serialized = serialized_length(entry.value()),
        _ => entry
            .try_for_each_element(|element, value, _| {
                serialized += serialized_length(element) + serialized_length(value);
            })
            .map_err(|error| unreadable(key, error))?,
    }
    Ok(format!(
        "Value at:{:p} refcount:1 encoding:{} serializedlength:{} lru:{} lru_seconds_idle:{}",
        entry.address(),
        encoding_name(entry, &node.config.load()),
        serialized,
        entry.access(),
        clock.idle_seconds(entry.access()),
    ))
}

/// Returns the length of a text as the log encodes it: its length in groups of seven bits, then the bytes.
fn serialized_length(bytes: &[u8]) -> usize {
    bytes.len().max(1).ilog2() as usize / 7 + 1 + bytes.len()
}

fn set_active_expire(call: &mut Control<'_, '_>) -> Outcome {
    let on = parse_i64(call.request.arg(2)).unwrap_or(0) != 0;
    call.node
        .active_expire
        .store(on, std::sync::atomic::Ordering::Relaxed);
    Ok(ok(call.session.origin.resp))
}

/// `DEBUG RELOAD`: makes a checkpoint unless `NOSAVE` is given, and verifies the last one by reading it. The data in
/// memory stays as it is, so the options of Redis for replacing it have no effect.
fn reload(call: &mut Control<'_, '_>) -> Outcome {
    let is = |option: &[u8], word: &str| option.eq_ignore_ascii_case(word.as_bytes());
    let mut save = true;
    for option in call.request.iter().skip(2) {
        if is(option, "nosave") {
            save = false;
        } else if !is(option, "merge") && !is(option, "noflush") {
            return Err(CommandError::line(
                "ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.",
            ));
        }
    }
    let node = call.node.clone();
    let directory = node.config.load().dir.clone();
    Ok(call.defer_ok(async move {
        if save {
            make_checkpoint_in_turn(&node)
                .await
                .map_err(CommandError::err)?;
        }
        let verify = move || match Checkpoint::open_latest(&directory)? {
            Some(checkpoint) => checkpoint.verify(),
            None => Ok(0),
        };
        let verified = try_offload(verify).await.map_err(CommandError::err)?;
        verified.map(drop).map_err(CommandError::err)
    }))
}

/// `DEBUG SPILL`: moves all values or one to disk. In a transaction, that happens after its end.
fn spill(call: &mut Control<'_, '_>) -> Outcome {
    let (engine, database) = (call.node.engine.clone(), call.session.origin.database);
    if !engine.tiering().is_on() {
        return Err(CommandError::line("ERR DEBUG SPILL needs disk-tier yes"));
    }
    let key = call.request.get(2).map(<[u8]>::to_vec);
    let work = move || match key {
        Some(key) => engine.spill_key(database, &key),
        None => engine.spill_all(),
    };
    Ok(call.defer_ok(async move {
        let spilled = try_offload(work).await.map_err(CommandError::err)?;
        spilled.map_err(|it| CommandError::err(format_args!("values can't be moved to disk: {it}")))
    }))
}

fn error(call: &mut Control<'_, '_>) -> CommandError {
    CommandError::Bytes(call.request.arg(2).to_vec())
}

fn log(call: &mut Control<'_, '_>) -> Outcome {
    let message = String::from_utf8_lossy(call.request.arg(2));
    tracing::warn!("DEBUG LOG: {message}");
    Ok(ok(call.session.origin.resp))
}

fn write_help(reply: &mut ReplyWriter<'_>) {
    help(
        reply,
        "DEBUG",
        &[
            "BREAKPOINT",
            "    Pause the next long command, with its locks, until this connection is closed.",
            "BREAKPOINT <EXECUTED|PREPARED|DECIDED>",
            "    Pause the next distributed transaction of this node in that phase, likewise.",
            "CLOCK-OFFSET <milliseconds>",
            "    Shift the system time that this node sees, by a day at most.",
            "CLUSTER-DIGEST [<partition>]",
            "    A checksum of what this node replicates, or of one partition: the same on its replicas.",
            "COSTS",
            "    Counters of memory, log and traffic. Peaks are those since the last call.",
            "DIGEST",
            "    A checksum of all keys and values, the same after a restart.",
            "DIGEST-VALUE <key> [<key> ...]",
            "    A checksum of each of these values.",
            "ERROR <string>",
            "    Answer with this error.",
            "LOG <message>",
            "    Write a message to the log.",
            "OBJECT <key>",
            "    Tell how a key is kept.",
            "PANIC",
            "    Break the handler of this command: the connection ends, the server goes on.",
            "POPULATE <count> [<prefix>] [<size>]",
            "    Create <count> strings named <prefix>:<number> ('key' if not given), of <size> bytes.",
            "PROTOCOL <type>",
            "    Answer with a value of this type: string, integer, double, bignum, null, array, set, map,",
            "    attrib, push, verbatim, true, false.",
            "RELOAD [MERGE] [NOFLUSH] [NOSAVE]",
            "    Make a checkpoint and read it back. The data in memory stays.",
            "SET-ACTIVE-EXPIRE <0|1>",
            "    Turn the removal of expired keys that nobody asks for off or on.",
            "SLEEP <seconds>",
            "    Let this connection wait; others go on.",
            "SPILL [<key>]",
            "    Move all values, or one, to the disk tier.",
            "SWITCHING",
            "    Count the partitions here in which a database is changing its consistency.",
        ],
    );
}
