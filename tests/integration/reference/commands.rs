//! Generates `commands.md` from the command table.

use std::collections::BTreeMap;

use coterie_executor::{Argument, CommandSpec, Flags, Handler, Keys, table};

/// Returns the commands and subcommands that clients can call, by the name that they type.
pub fn callable() -> BTreeMap<String, &'static CommandSpec> {
    coterie_commands::table::register();
    let specs = table::all().iter().map(|command| command.spec);
    specs
        .filter(|spec| !spec.flags.contains(Flags::INTERNAL))
        .filter(|spec| !matches!(spec.handler, Handler::Container))
        .map(|spec| (spec.name.to_uppercase().replace('|', " "), spec))
        .collect()
}

/// Formats an argument in the notation of Redis' manual.
fn syntax(argument: &Argument) -> String {
    let has = |flag| argument.flags.contains(&flag);
    let parts: Vec<_> = argument.arguments.iter().map(syntax).collect();
    let is_bracketed = has("optional") && !has("multiple") && argument.token.is_empty();
    let value = match argument.kind {
        "pure-token" => String::new(),
        "block" => parts.join(" "),
        "oneof" if is_bracketed => parts.join(" | "),
        "oneof" => format!("<{}>", parts.join(" | ")),
        _ => argument.name.to_owned(),
    };
    let mut text = format!("{} {value}", argument.token).trim().to_owned();
    if has("multiple") && argument.kind == "oneof" {
        text += " ...";
    } else if has("multiple") {
        let repeated = if has("multiple_token") { &text } else { &value };
        text = format!("{text} [{repeated} ...]");
    }
    if has("optional") {
        format!("[{text}]")
    } else {
        text
    }
}

/// Returns how a cluster treats a command, in the terms that the page defines.
fn in_cluster(spec: &CommandSpec) -> &'static str {
    let is_routed = matches!(
        spec.handler,
        Handler::Data(_) | Handler::Script(_) | Handler::Transaction(_)
    );
    // The default is to refuse a command that spans partitions.
    let can_split = spec.parts != CommandSpec::NEW.parts;
    let has_many_keys = match spec.keys {
        Keys::None => false,
        Keys::Range { first, last, .. } => usize::try_from(last) != Ok(first),
        Keys::Found(_) => true,
    };
    match spec.handler {
        Handler::Data(_) if spec.locks.is_all() && !can_split => "refused",
        _ if spec.locks.is_all() && spec.flags.intersects(Flags::READONLY | Flags::WRITE) => {
            "all keys"
        }
        _ if can_split => "split",
        _ if is_routed && has_many_keys => "atomic",
        _ => "",
    }
}

fn row(name: &str, spec: &CommandSpec) -> String {
    let mut words = vec![name.to_owned()];
    words.extend(spec.docs.arguments.iter().map(syntax));
    // The table describes no arguments for `DEBUG` and a few others that take some.
    if words.len() == 1 && spec.arity < 0 && spec.subcommands.is_empty() && name != "QUIT" {
        words.push("[arg ...]".into());
    }
    let usage = words.join(" ").replace('|', r"\|");
    format!(
        "| `{usage}` | {} | {} |\n",
        spec.docs.summary,
        in_cluster(spec)
    )
}

fn heading(group: &str) -> String {
    match group {
        "generic" => "Keys".into(),
        "geo" => "Geospatial".into(),
        "hyperloglog" => "HyperLogLog".into(),
        "bf" => "Bloom filter".into(),
        "cf" => "Cuckoo filter".into(),
        "cms" => "Count-min sketch".into(),
        "tdigest" => "T-digest".into(),
        "timeseries" => "Time series".into(),
        "topk" => "Top-k".into(),
        "json" => "JSON".into(),
        "pubsub" => "Pub/sub".into(),
        _ => group[..1].to_uppercase() + &group[1..].replace('-', " "),
    }
}

#[test]
fn the_page_is_current() {
    let mut groups = BTreeMap::<String, String>::new();
    for (name, spec) in callable() {
        if !name.starts_with("COTERIE") && !name.ends_with(" HELP") {
            *groups.entry(heading(spec.docs.group)).or_default() += &row(&name, spec);
        }
    }
    let mut page = String::new();
    for (heading, rows) in groups {
        page += &format!(
            "\n## {heading}\n\n| Command | Description | In a cluster |\n| --- | --- | --- |\n{rows}"
        );
    }
    super::assert_current("commands.md", &page);
}
