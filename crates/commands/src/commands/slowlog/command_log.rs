//! `COMMANDLOG`: the slow log, and two like it for large requests and large replies.

use super::{parse_count, write_newest};
use crate::commands::help;
use crate::executor::spec::{Argument, CommandSpec, Databases, Docs, Flags, Handler, Secrets};
use crate::executor::{CommandError, CommandResult, Control};
use crate::node::Node;
use crate::node::slowlog::SlowLog;

const DOCS: Docs = Docs {
    since: "8.1.0",
    group: "server",
    ..Docs::NEW
};

const SUBCOMMAND: CommandSpec = CommandSpec {
    arity: 3,
    flags: Flags::ADMIN.union(Flags::LOADING).union(Flags::STALE),
    secrets: Secrets::None,
    ..CommandSpec::NEW
};

const TYPE: Argument = Argument::one_of(
    "type",
    &[
        Argument::word("slow", "SLOW"),
        Argument::word("large-request", "LARGE-REQUEST"),
        Argument::word("large-reply", "LARGE-REPLY"),
    ],
);

/// `COMMANDLOG` and its subcommands.
pub static COMMANDS: &[CommandSpec] = &[CommandSpec {
    name: "commandlog",
    arity: -2,
    docs: Docs {
        summary: "Manages the logs of slow commands, large requests and large replies.",
        complexity: "Depends on subcommand.",
        ..DOCS
    },
    subcommands: SUBCOMMANDS,
    ..CommandSpec::NEW
}];

static SUBCOMMANDS: &[CommandSpec] = &[
    CommandSpec {
        name: "commandlog|get",
        arity: 4,
        handler: Handler::Control(get),
        tips: &["request_policy:all_nodes", "nondeterministic_output"],
        // It shows the keys in other clients' requests.
        databases: Databases::All,
        docs: Docs {
            summary: "Lists the latest commands of a log.",
            complexity: "O(N), N being the number of entries returned",
            arguments: &[Argument::new("count", "integer"), TYPE],
            ..DOCS
        },
        ..SUBCOMMAND
    },
    CommandSpec {
        name: "commandlog|help",
        arity: 2,
        handler: Handler::Control(help),
        flags: Flags::LOADING.union(Flags::STALE),
        docs: Docs {
            summary: "Lists the subcommands.",
            ..DOCS
        },
        ..SUBCOMMAND
    },
    CommandSpec {
        name: "commandlog|len",
        handler: Handler::Control(len),
        tips: &[
            "request_policy:all_nodes",
            "response_policy:agg_sum",
            "nondeterministic_output",
        ],
        docs: Docs {
            summary: "Counts the commands in a log.",
            arguments: &[TYPE],
            ..DOCS
        },
        ..SUBCOMMAND
    },
    CommandSpec {
        name: "commandlog|reset",
        handler: Handler::Control(reset),
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        docs: Docs {
            summary: "Empties a log.",
            complexity: "O(N), N being the number of entries in the log",
            arguments: &[TYPE],
            ..DOCS
        },
        ..SUBCOMMAND
    },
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
