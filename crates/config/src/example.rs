//! Texts made from the table: `--help`, `--version` and `--print-default-config`.

use coterie_base::redis_version::REDIS_VERSION;

use crate::ephemeral::has_redis_name;
use crate::kind::Kind;
use crate::parameter::{self, Change, Parameter};
use crate::table::CLUSTER_ENABLED;
use crate::toml_file::toml_value;

/// Line length of the texts, in columns.
const WIDTH: usize = 100;

/// Returns the text of `--version`.
pub(crate) fn version() -> String {
    let own = format!("coterie {}\n", coterie_base::version::description());
    match has_redis_name() {
        // Scripts take the first number, or the third word.
        true => format!("Redis server v={REDIS_VERSION} bits={} {own}", usize::BITS),
        false => own,
    }
}

/// Returns the text of `--help`.
pub(crate) fn help() -> String {
    let mut text = String::from(
        "A Redis-compatible, durable, distributed key-value database.\n\n\
         Usage: coterie [FILE] [--name value]... [-]\n\n\
         Each source of settings overrides the one before: the defaults, a file, environment\n\
         variables (COTERIE_TCP_BACKLOG for --tcp-backlog), these flags, and CONFIG SET.\n\
         Files and flags of redis-server are accepted too. Those without an effect are listed in the log.\n\n\
         \x20 --config FILE\n\
         \x20       A TOML, YAML or redis.conf file to read; also as the first argument, or in COTERIE_CONFIG.\n\
         \x20       As first or last argument, - reads the standard input after it.\n\
         \x20 --include FILE\n\
         \x20       An additional file, applied at its position among the flags.\n\
         \x20 --check-config\n\
         \x20       Check the settings and the files that they name, without opening the data or a port.\n\
         \x20 --print-default-config\n\
         \x20       Print a TOML file with all settings, their documentation and defaults.\n\
         \x20 --version, -v\n\
         \x20       Print the version.\n\
         \x20 --help, -h\n\
         \x20       Print this help.\n\n\
         COTERIE_LOG holds a filter of log messages that overrides --loglevel (\"info,coterie=debug\").\n",
    );
    for_each_group(|group, parameters| {
        text += &format!("\n{group}\n");
        for parameter in parameters {
            text += &format!("  --{} VALUE\n", parameter.name);
            let mut body = format!(
                "{} Accepts {}. Default: {:?}.",
                parameter.summary(),
                parameter.kind.accepted(),
                parameter.default
            );
            for alias in parameter.aliases {
                body += &format!(" Also as --{}.", alias.name);
            }
            text += &wrapped(&body, "        ");
        }
    });
    text
}

/// Returns the text of `--print-default-config`.
pub(crate) fn text() -> String {
    let mut text = String::from(
        "# Settings of a Coterie server, with their defaults.\n\
         #\n\
         # Copy only those that you change, so that the others follow the defaults of later versions.\n\
         # Environment variables (COTERIE_TCP_BACKLOG) and flags (--tcp-backlog) override a file.\n",
    );
    for_each_group(|group, parameters| {
        let rule = "#".repeat(8);
        text += &format!("\n{rule} {group} {rule}\n");
        for parameter in parameters {
            text += "\n";
            text += &wrapped(&parameter.summary(), "# ");
            let change = match parameter.change {
                Change::AtStart | Change::Settled => "Read at start.",
                Change::Live => "CONFIG SET changes it at run time.",
                Change::ClusterWide => "CONFIG SET changes it at run time, for the whole cluster.",
            };
            let mut accepted = match parameter.kind {
                Kind::Bool => "true or false".to_owned(),
                kind => kind.accepted(),
            };
            if let Some(first) = accepted.get_mut(..1) {
                first.make_ascii_uppercase();
            }
            text += &wrapped(&format!("{accepted}. {change}"), "# ");
            let value = toml_value(&parameter.kind, parameter.default);
            if parameter.name == CLUSTER_ENABLED {
                text += "# ";
            }
            text += &format!("{} = {value}\n", parameter.name);
        }
    });
    text
}

/// Calls `visit` with each group and its parameters, in the order of the table. Parameters without an effect and those
/// for tests are left out.
fn for_each_group(mut visit: impl FnMut(&str, &[&'static Parameter])) {
    let parameters: Vec<&Parameter> = parameter::all()
        .filter(|parameter| parameter.is_documented())
        .collect();
    for group in parameters.chunk_by(|left, right| left.group == right.group) {
        visit(group[0].group, group);
    }
}

/// Breaks a text into lines of at most `WIDTH` columns, each after `indent`.
fn wrapped(text: &str, indent: &str) -> String {
    let mut lines = String::new();
    let mut line = String::new();
    for word in text.split_whitespace() {
        if !line.is_empty() && indent.len() + line.len() + 1 + word.len() > WIDTH {
            lines += &format!("{indent}{line}\n");
            line.clear();
        }
        if !line.is_empty() {
            line.push(' ');
        }
        line += word;
    }
    lines + &format!("{indent}{line}\n")
}
