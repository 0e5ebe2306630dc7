//! `MODULE`: this server can't load modules. It lists the built-in features that clients know as modules.

use coterie_executor::node::Node;
use coterie_executor::spec::{CommandSpec, Flags, Handler, Secrets, command, container};
use coterie_executor::{CommandError, CommandResult, Control};

use crate::report::{Field, Value};

const HELP: &[&str] = &[
    "LIST",
    "    List the built-in features that are modules in Redis.",
    "LOAD <path> [<arg> ...]",
    "    An error: this server can't load modules.",
    "LOADEX <path> [[CONFIG NAME VALUE] [CONFIG NAME VALUE]] [ARGS ...]",
    "    Likewise.",
    "UNLOAD <name>",
    "    Likewise.",
];

const NO_MODULES: &str = "This server has no modules: it can't load or unload any. Commands of your own can be functions (FUNCTION LOAD)";

/// Common properties of the subcommands of `MODULE`.
const MODULE: CommandSpec = CommandSpec::NEW.group("server").since("4.0.0");

/// The family's part of the command table.
pub static COMMANDS: &[CommandSpec] = &[container("module", MODULE)
    .summary("Commands about modules, which this server can't load.")
    .subcommands(SUBCOMMANDS)];

const SUBCOMMANDS: &[CommandSpec] = &[
    command("module|help", 2, MODULE)
        .describing_server()
        .handler(Handler::Control(help))
        .summary("Lists the subcommands.")
        .flags(&[Flags::ANYTIME])
        .since("5.0.0"),
    command("module|list", 2, MODULE)
        .describing_server()
        .handler(Handler::Control(list))
        .summary("Lists the built-in features that are modules in Redis.")
        .flags(&[Flags::ADMIN, Flags::NOSCRIPT])
        .tips(&["nondeterministic_output_order"]),
    command("module|load", -3, MODULE)
        .handler(Handler::Control(load))
        .summary("Always an error: modules can't be loaded.")
        .flags(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::NO_ASYNC_LOADING])
        .secrets(Secrets::From(3)),
    command("module|loadex", -3, MODULE)
        .handler(Handler::Control(load))
        .summary("Always an error: modules can't be loaded.")
        .flags(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::NO_ASYNC_LOADING])
        .secrets(Secrets::From(3))
        .since("7.0.0"),
    command("module|unload", 3, MODULE)
        .handler(Handler::Control(refuse))
        .summary("Always an error: modules can't be loaded.")
        .flags(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::NO_ASYNC_LOADING])
        .secrets(Secrets::None),
];

/// The modules that this build stands in for, each with its last version before Redis 8.
const MODULES: &[(&str, u32)] = &[
    #[cfg(feature = "json")]
    ("ReJSON", 20809),
    #[cfg(feature = "search")]
    ("search", 21020),
    #[cfg(feature = "sketches")]
    ("bf", 20807),
    #[cfg(feature = "time-series")]
    ("timeseries", 11206),
];

/// Returns the names and versions of those modules. From Redis 8 on, they have the version of the server.
fn modules(node: &Node) -> impl Iterator<Item = (&'static str, u32)> + use<> {
    let version = node.config.load().redis_version;
    let [_, major, minor, patch] = version.number().to_be_bytes().map(u32::from);
    let own = (major >= 8).then_some(major * 10_000 + minor * 100 + patch);
    MODULES
        .iter()
        .map(move |(name, last)| (*name, own.unwrap_or(*last)))
        // This module is a part of Redis itself, and counts its versions apart.
        .chain(cfg!(feature = "vector-sets").then_some(("vectorset", 1)))
}

fn list(call: &mut Control<'_, '_>) -> CommandResult {
    let modules = Vec::from_iter(modules(call.node));
    call.reply.array(modules.len());
    for (name, version) in modules {
        call.reply.map(4);
        call.reply.bulk(b"name");
        call.reply.bulk(name.as_bytes());
        call.reply.bulk(b"ver");
        call.reply.integer(version.into());
        call.reply.bulk(b"path");
        call.reply.bulk(b"");
        call.reply.bulk(b"args");
        call.reply.array(0);
    }
    Ok(())
}

/// Returns the fields of `INFO modules`.
pub(crate) fn fields(node: &Node) -> Vec<Field> {
    let line = |(name, version)| {
        let text =
            format!("name={name},ver={version},api=1,filters=0,usedby=[],using=[],options=[]");
        Field::new("module", Value::text(text))
    };
    let lines = modules(node).map(line);
    #[cfg(feature = "search")]
    let lines = lines.chain(
        (coterie_indexes::info::fields(node).into_iter())
            .map(|(name, count)| Field::new(name, Value::count(count))),
    );
    lines.collect()
}

/// Clients recognize this failure by Redis' exact words.
fn load(_: &mut Control<'_, '_>) -> CommandResult {
    tracing::warn!("{NO_MODULES}");
    Err(CommandError::line(
        "ERR Error loading the extension. Please check the server logs.",
    ))
}

fn refuse(_: &mut Control<'_, '_>) -> CommandResult {
    Err(CommandError::err(NO_MODULES))
}

fn help(call: &mut Control<'_, '_>) -> CommandResult {
    crate::help::help(call.reply, "MODULE", HELP);
    Ok(())
}
