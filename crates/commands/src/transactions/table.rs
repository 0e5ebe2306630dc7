//! Table of the transaction commands.

use coterie_executor::distributed::{self, message, participant};
use coterie_executor::spec::exec_conditions::CONDITION_COMMAND;
use coterie_executor::spec::{
    Argument, Categories, CommandSpec, Flags, Handler, KEYS, KeyFlags, KeySpec, Keys, Locks, Parts,
    block, command, one_of, string,
};

use super::{cluster, conditions, discard, exec, multi, unwatch, watch};

/// Common properties of the transaction commands.
const TRANSACTION: CommandSpec = CommandSpec::NEW
    .flags(&[Flags::NOSCRIPT])
    .group("transactions");

/// A command that a client calls to build or end a transaction.
const FOR_CLIENT: CommandSpec = TRANSACTION
    .flags(&[Flags::ANYTIME])
    .categories(&[Categories::TRANSACTION]);

/// A command for the messages of distributed transactions.
const TWO_PHASE: CommandSpec = TRANSACTION
    .handler(Handler::Data(participant::handle))
    .flags(&[
        Flags::UNLOGGED,
        Flags::ALLOW_BUSY,
        Flags::INTERNAL,
        Flags::TWO_PHASE,
    ])
    .locks(Locks::KeysWithUndo)
    .positions(Keys::Range {
        first: 2,
        last: -1,
        step: 1,
    })
    .complexity("That of the transaction's commands");

/// The key of a condition, which no key specification describes.
const CHECKED: Argument = Argument::new("key", "key");
const COMPARED: &[Argument] = &[CHECKED, string("value")];
const CONDITIONS: &[Argument] = &[
    block("ifeq", COMPARED).after("IFEQ"),
    block("ifne", COMPARED).after("IFNE"),
    block("nx", &[CHECKED]).after("NX"),
    block("xx", &[CHECKED]).after("XX"),
];

/// `MULTI` and related commands.
pub static COMMANDS: &[CommandSpec] = &[
    command("multi", 1, FOR_CLIENT)
        .with_stale_users()
        .handler(Handler::Control(multi))
        .summary("Begins a transaction: commands are queued until EXEC executes them.")
        .flags(&[Flags::FAST, Flags::ALLOW_BUSY, Flags::REFUSES_MULTI])
        .since("1.2.0"),
    command("exec", -1, FOR_CLIENT)
        .handler(Handler::Transaction(exec::exec))
        .summary("Executes the commands queued since MULTI, unless a watched key was changed or a condition fails.")
        .flags(&[Flags::SKIP_SLOWLOG, Flags::ENDS_MULTI])
        .since("1.2.0")
        .complexity("That of the transaction's commands")
        .arguments(&[one_of("condition", CONDITIONS).since("9.2.0").zero_or_more()]),
    command("discard", 1, FOR_CLIENT)
        .with_stale_users()
        .handler(Handler::Control(discard))
        .summary("Drops the commands queued since MULTI, and the watched keys.")
        .flags(&[Flags::FAST, Flags::ALLOW_BUSY, Flags::ENDS_MULTI])
        .since("2.0.0")
        .complexity("O(N) for N queued commands"),
    command("watch", -2, FOR_CLIENT)
        .with_stale_users()
        .handler(Handler::Transaction(watch))
        .summary("Watches keys: the next EXEC does nothing if one of them is changed before it.")
        .flags(&[Flags::FAST, Flags::ALLOW_BUSY, Flags::REFUSES_MULTI])
        .keys(&[KeySpec::rest(KeyFlags::RO.union(KeyFlags::METADATA), 1)])
        .since("2.2.0")
        .complexity("O(1) for each key")
        .arguments(&[KEYS]),
    command("unwatch", 1, FOR_CLIENT)
        .with_stale_users()
        .handler(Handler::Control(unwatch))
        .summary("Stops watching all keys.")
        .flags(&[Flags::FAST, Flags::ALLOW_BUSY])
        .since("2.2.0"),
    command(message::STAGE, -2, TWO_PHASE)
        .summary("Internal: a step of a distributed transaction.")
        .flags(&[Flags::READONLY, Flags::BEFORE_WRITE]),
    command(message::LOG, -2, TWO_PHASE)
        .summary("Internal: a phase of two-phase commit.")
        .flags(&[Flags::WRITE])
        .awaits(message::awaited_by),
    command(message::GROW, -2, TWO_PHASE)
        .summary("Internal: a phase of two-phase commit that needs memory.")
        .flags(&[Flags::GROWS])
        .awaits(message::awaited_by),
    command(message::AWAIT, -3, TRANSACTION)
        .handler(Handler::Data(distributed::handle_await))
        .summary("Internal: waits until a key has data.")
        .flags(&[
            Flags::READONLY,
            Flags::BLOCKING,
            Flags::UNLOGGED,
            Flags::ALLOW_BUSY,
            Flags::INTERNAL,
            Flags::BEFORE_WRITE,
            Flags::TWO_PHASE,
        ])
        .locks(Locks::KeysWithUndo)
        .positions(Keys::FIRST)
        .complexity("That of the transaction's commands"),
    command(
        coterie_executor::session::multi::TRANSACTION_COMMAND,
        -2,
        TRANSACTION,
    )
    .handler(Handler::Transaction(cluster::execute_request))
    .summary("Internal: a transaction that another node sends.")
    .flags(&[Flags::WRITE, Flags::UNLOGGED, Flags::INTERNAL])
    .positions(Keys::Range {
        first: 2,
        last: -1,
        step: 1,
    })
    .complexity("That of the transaction's commands"),
    command(distributed::SEEN, -2, TRANSACTION)
        .handler(Handler::Data(cluster::seen))
        .summary("Internal: the states of keys that another node watches.")
        .flags(&[
            Flags::READONLY,
            Flags::UNLOGGED,
            Flags::INTERNAL,
            Flags::BEFORE_WRITE,
        ])
        .positions(Keys::ALL)
        .parts(Parts::Values)
        .complexity("O(1) for each key"),
    command(CONDITION_COMMAND, -3, TRANSACTION)
        .handler(Handler::Data(conditions::condition))
        .summary("Internal: whether a condition of EXEC holds.")
        .flags(&[
            Flags::READONLY,
            Flags::UNLOGGED,
            Flags::INTERNAL,
            Flags::BEFORE_WRITE,
        ])
        .positions(Keys::Range {
            first: 2,
            last: 2,
            step: 1,
        })
        .since("9.2.0"),
];
