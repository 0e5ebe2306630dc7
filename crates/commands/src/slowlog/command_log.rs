//! `COMMANDLOG`: the slow log, and two like it for large requests and large replies.

use coterie_executor::node::Node;
use coterie_executor::spec::{
    Argument, CommandSpec, Databases, Flags, Handler, Secrets, command, container, integer, one_of,
    word,
};
use coterie_executor::telemetry::slowlog::SlowLog;
use coterie_executor::{CommandError, CommandResult, Control};

use super::{parse_count, write_newest};
use crate::help;

const TYPE: Argument = one_of(
    "type",
    &[
        word("slow", "SLOW"),
        word("large-request", "LARGE-REQUEST"),
        word("large-reply", "LARGE-REPLY"),
    ],
);

/// Common properties of the subcommands of `COMMANDLOG`.
const COMMANDLOG: CommandSpec = CommandSpec::NEW
    .flags(&[Flags::ANYTIME])
    .secrets(Secrets::None)
    .group("server")
    .since("8.1.0");

/// A subcommand on one of the logs.
const PART: CommandSpec = COMMANDLOG.flags(&[Flags::ADMIN]);

/// `COMMANDLOG` and its subcommands.
pub static COMMANDS: &[CommandSpec] = &[container("commandlog", COMMANDLOG)
    .summary("Manages the logs of slow commands, large requests and large replies.")
    .subcommands(SUBCOMMANDS)];

static SUBCOMMANDS: &[CommandSpec] = &[
    command("commandlog|get", 4, PART)
        .describing_server()
        .for_other_consoles()
        .handler(Handler::Control(get))
        .summary("Lists the latest commands of a log.")
        // It shows the keys in other clients' requests.
        .databases(Databases::All)
        .tips(&["request_policy:all_nodes", "nondeterministic_output"])
        .complexity("O(N), N being the number of entries returned")
        .arguments(&[integer("count"), TYPE]),
    command("commandlog|help", 2, COMMANDLOG)
        .describing_server()
        .handler(Handler::Control(help))
        .summary("Lists the subcommands."),
    command("commandlog|len", 3, PART)
        .describing_server()
        .handler(Handler::Control(len))
        .summary("Counts the commands in a log.")
        .tips(&[
            "request_policy:all_nodes",
            "response_policy:agg_sum",
            "nondeterministic_output",
        ])
        .arguments(&[TYPE]),
    command("commandlog|reset", 3, PART)
        .handler(Handler::Control(reset))
        .summary("Empties a log.")
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .complexity("O(N), N being the number of entries in the log")
        .arguments(&[TYPE]),
];

fn named<'n>(node: &'n Node, word: &[u8]) -> Result<&'n SlowLog, CommandError> {
    match word.to_ascii_lowercase().as_slice() {
        b"slow" => Ok(&node.slow_log),
        b"large-request" => Ok(&node.large_requests),
        b"large-reply" => Ok(&node.large_replies),
        _ => Err(CommandError::err(
            "type should be one of the following: slow, large-request, large-reply",
        )),
    }
}

fn get(call: &mut Control<'_, '_>) -> CommandResult {
    let count = parse_count(call.request.arg(2))?;
    write_newest(named(call.node, call.request.arg(3))?, count, call.reply);
    Ok(())
}

fn len(call: &mut Control<'_, '_>) -> CommandResult {
    let log = named(call.node, call.request.arg(2))?;
    call.reply.integer(log.len() as i64);
    Ok(())
}

fn reset(call: &mut Control<'_, '_>) -> CommandResult {
    named(call.node, call.request.arg(2))?.clear();
    call.reply.ok();
    Ok(())
}

fn help(call: &mut Control<'_, '_>) -> CommandResult {
    help::help(
        call.reply,
        "COMMANDLOG",
        &[
            "GET <count> (SLOW|LARGE-REQUEST|LARGE-REPLY)",
            "    List the newest <count> commands of a log (-1 for all): id, Unix time,",
            "    microseconds or bytes, arguments, address and name of the client.",
            "LEN (SLOW|LARGE-REQUEST|LARGE-REPLY)",
            "    Count the commands that a log keeps.",
            "RESET (SLOW|LARGE-REQUEST|LARGE-REPLY)",
            "    Forget them.",
        ],
    );
    Ok(())
}
