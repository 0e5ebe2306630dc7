//! `MODULE`: this server has no modules and can't load any.

use crate::executor::spec::{CommandSpec, Docs, Flags, Handler, Secrets};
use crate::executor::{CommandError, CommandResult, Control};

const HELP: &[&str] = &[
    "LIST",
    "    List the modules: always none.",
    "LOAD <path> [<arg> ...]",
    "    An error: this server has no modules.",
    "LOADEX <path> [[CONFIG NAME VALUE] [CONFIG NAME VALUE]] [ARGS ...]",
    "    Likewise.",
    "UNLOAD <name>",
    "    Likewise.",
];

const ADMIN: Flags = Flags::ADMIN.union(Flags::NOSCRIPT);
const CHANGES: Flags = ADMIN.union(Flags::NO_ASYNC_LOADING);

const fn command(
    name: &'static str,
    arity: i32,
    handler: Handler,
    flags: Flags,
    summary: &'static str,
) -> CommandSpec {
    CommandSpec {
        name,
        arity,
        handler,
        flags,
        docs: Docs {
            summary,
            since: "4.0.0",
            group: "server",
            ..Docs::NEW
        },
        ..CommandSpec::NEW
    }
}

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[CommandSpec {
    name: "module",
    arity: -2,
    docs: Docs {
        summary: "Commands about modules, which this server does not have.",
        since: "4.0.0",
        group: "server",
        complexity: "Depends on subcommand.",
        ..Docs::NEW
    },
    subcommands: SUBCOMMANDS,
    ..CommandSpec::NEW
}];

const SUBCOMMANDS: &[CommandSpec] = &[
    CommandSpec {
        docs: Docs {
            summary: "Lists the subcommands.",
            since: "5.0.0",
            group: "server",
            ..Docs::NEW
        },
        ..command(
            "module|help",
            2,
            Handler::Control(help),
            Flags::LOADING.union(Flags::STALE),
            "",
        )
    },
    CommandSpec {
        tips: &["nondeterministic_output_order"],
        ..command(
            "module|list",
            2,
            Handler::Control(list),
            ADMIN,
            "Lists the modules: none.",
        )
    },
    CommandSpec {
        secrets: Secrets::From(3),
        ..command(
            "module|load",
            -3,
            Handler::Control(refuse),
            CHANGES,
            "Always an error: there are no modules.",
        )
    },
    CommandSpec {
        secrets: Secrets::From(3),
        docs: Docs {
            summary: "Always an error: there are no modules.",
            since: "7.0.0",
            group: "server",
            ..Docs::NEW
        },
        ..command("module|loadex", -3, Handler::Control(refuse), CHANGES, "")
    },
    CommandSpec {
        secrets: Secrets::None,
        ..command(
            "module|unload",
            3,
            Handler::Control(refuse),
            CHANGES,
            "Always an error: there are no modules.",
        )
    },
];

fn list(call: &mut Control<'_, '_>) -> CommandResult {
    call.reply.array(0);
    Ok(())
}

fn refuse(_: &mut Control<'_, '_>) -> CommandResult {
    Err(CommandError::line(
        "ERR This server has no modules: it can't load or unload any. Commands of your own can be functions (FUNCTION LOAD)",
    ))
}

fn help(call: &mut Control<'_, '_>) -> CommandResult {
    super::help::help(call.reply, "MODULE", HELP);
    Ok(())
}
