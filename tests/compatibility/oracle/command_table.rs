//! The command table as clients see it: `COMMAND INFO` and `COMMAND DOCS`, field by field.

use std::collections::BTreeMap;

use coterie_harness::scripts::report;
use coterie_harness::{Connection, Options, Program, Protocol, Reply, Server};

/// Beginnings of the names of commands that may be missing: vector sets (in upper case), and the tools of Redis' own failover and
/// slot migration. Subcommands are written `container|name`.
const LEFT_OUT: &[&str] = &[
    "V",
    "failover",
    "restore-asking",
    "trimslots",
    "cluster|migration",
    "cluster|syncslots",
];

/// Commands and their fields that differ, and why.
const INTENDED: &[(&[&str], &[&str], &str)] = &[
    (
        &["replicaof", "slaveof"],
        &["arity", "flags"],
        "they take options, and are refused in transactions",
    ),
    (&["exec"], &["arity"], "it takes Valkey's conditions"),
    (
        &["move", "sismember"],
        &["arity"],
        "they take the options of Valkey 9.2",
    ),
    (
        &["subscribe", "psubscribe", "ssubscribe"],
        &["flags"],
        "clients may subscribe when memory is full, as in Redis 8.2.3",
    ),
    (
        &["wait", "waitaof"],
        &["flags", "ACL categories"],
        "users without @blocking keep them",
    ),
];

/// Returns the names of all commands of Redis that this server must have.
fn commands() -> Vec<String> {
    let names = Server::redis_8().connect().run("COMMAND LIST").items();
    let mut names: Vec<_> = names.iter().map(Reply::text).collect();
    names.retain(|name| !LEFT_OUT.iter().any(|start| name.starts_with(start)));
    assert!(names.len() > 350);
    names
}

const FIELDS: [&str; 9] = [
    "name",
    "arity",
    "flags",
    "first key",
    "last key",
    "step",
    "ACL categories",
    "tips",
    "key specifications",
];

#[test]
fn command_info_resp2() {
    compare_info(Protocol::Resp2);
}

#[test]
fn command_info_resp3() {
    compare_info(Protocol::Resp3);
}

fn compare_info(protocol: Protocol) {
    let names = commands();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    compare_rows(&names, Program::Redis8, protocol);
}

/// Compares what `COMMAND INFO` says of these commands with a reference.
pub fn compare_rows(names: &[&str], reference: Program, protocol: Protocol) {
    let (subject, oracle) = (Server::subject(), Server::start(Options::new(reference)));
    let (mut ours, mut theirs) = (subject.connect_as(protocol), oracle.connect_as(protocol));
    let mut differences = Vec::new();
    for name in names {
        let our = info(&mut ours, name);
        let their = info(&mut theirs, name);
        assert!(!their.is_empty(), "the oracle doesn't know {name}");
        if our.is_empty() {
            differences.push(format!("{name}: not in the table"));
            continue;
        }
        for (index, field) in FIELDS.iter().enumerate() {
            let (our, their) = (our.get(index), their.get(index));
            let differs = our.is_none()
                || our.map(Reply::kind) != their.map(Reply::kind)
                || comparable(our) != comparable(their);
            let is_intended = INTENDED
                .iter()
                .any(|(names, fields, _)| names.contains(name) && fields.contains(field));
            if differs != is_intended {
                differences.push(format!(
                    "{name}: {field}\n  oracle:  {}\n  subject: {}",
                    show(their),
                    show(our)
                ));
            }
        }
    }
    report(&differences);
}

/// Returns the fields of a command's entry; empty if there is no such command.
fn info(connection: &mut Connection, name: &str) -> Vec<Reply> {
    let reply = connection.call(&["COMMAND", "INFO", name]);
    reply.items().first().map(Reply::items).unwrap_or_default()
}

/// Returns a field in a fixed order, without the notes of key specifications, which have our own wording.
fn comparable(field: Option<&Reply>) -> Option<Reply> {
    field.map(|field| without_remarks(field.clone()).sorted())
}

fn without_remarks(reply: Reply) -> Reply {
    let is_notes = |reply: &Reply| *reply == Reply::Bulk(b"notes".to_vec());
    let each = |items: Vec<Reply>| items.into_iter().map(without_remarks).collect();
    match reply {
        Reply::Array(mut items) => {
            if let Some(at) = items.iter().position(is_notes) {
                items.remove(at + 1);
            }
            Reply::Array(each(items))
        }
        Reply::Set(items) => Reply::Set(each(items)),
        Reply::Map(pairs) => Reply::Map(
            pairs
                .into_iter()
                .filter(|(key, _)| !is_notes(key))
                .map(|(key, value)| (key, without_remarks(value)))
                .collect(),
        ),
        other => other,
    }
}

fn show(field: Option<&Reply>) -> String {
    field.map_or_else(|| "missing".to_owned(), ToString::to_string)
}

#[test]
fn command_lists_agree_with_command_info() {
    let subject = Server::subject();
    let mut connection = subject.connect();
    let all = connection.run("COMMAND").items();
    let count = connection.run("COMMAND COUNT").integer();
    assert_eq!(count, i64::try_from(all.len()).ok());
    let mut names: Vec<_> = all.iter().map(|entry| entry.items()[0].text()).collect();
    let mut listed: Vec<_> = connection
        .run("COMMAND LIST")
        .items()
        .iter()
        .map(Reply::text)
        .filter(|name| !name.contains('|'))
        .collect();
    names.sort();
    listed.sort();
    assert_eq!(names, listed);
    let commands = commands();
    for container in [
        "client", "cluster", "config", "object", "command", "memory", "slowlog", "latency",
    ] {
        let entry = info(&mut connection, container);
        let subcommands: Vec<_> = entry[9]
            .items()
            .iter()
            .map(|entry| entry.items()[0].text())
            .collect();
        let expected: Vec<_> = commands
            .iter()
            .filter(|name| name.starts_with(&format!("{container}|")))
            .collect();
        for name in expected {
            assert!(
                subcommands.iter().any(|have| have == name),
                "{container} lacks {name}: {subcommands:?}"
            );
        }
    }
}

#[test]
fn command_docs() {
    let (subject, oracle) = (Server::subject(), Server::redis_8());
    let (mut ours, mut theirs) = (subject.connect(), oracle.connect());
    let mut differences = Vec::new();
    for name in &commands() {
        let our = docs(&mut ours, name);
        let their = docs(&mut theirs, name);
        for field in ["since", "group"] {
            let (our, their) = (
                our.get(field).map(Reply::text),
                their.get(field).map(Reply::text),
            );
            if our != their {
                differences.push(format!(
                    "{name}: {field}: oracle {their:?}, subject {our:?}"
                ));
            }
        }
        if our
            .get("summary")
            .is_none_or(|summary| summary.text().is_empty())
        {
            differences.push(format!("{name}: no summary"));
        }
    }
    report(&differences);
}

fn docs(connection: &mut Connection, name: &str) -> BTreeMap<String, Reply> {
    let reply = connection.call(&["COMMAND", "DOCS", name]).items();
    let fields = reply.get(1).map(Reply::items).unwrap_or_default();
    (fields.as_chunks().0.iter())
        .map(|[name, value]| (name.text(), value.clone()))
        .collect()
}
