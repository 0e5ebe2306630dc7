//! Secondary indexes in real servers. `crates/search` tests the query language; these test the rules Q1 to Q10.

mod access;
mod altered;
mod budget;
mod catalog;
mod cluster;
mod cold;
mod copies;
mod cursors;
mod doctor;
mod failover;
mod items;
mod legacy;
mod lexicon;
mod limits;
mod memory;
mod queued;
mod restart;
mod series;
mod skipped;
mod snapshots;
mod temporary;
mod tenants;
mod transactions;
mod writes;

use coterie_harness::{Connection, Options, Program, Reply, Server};

/// An index over the hashes `doc:*`.
const CREATE: &str = "FT.CREATE idx PREFIX 1 doc: SCHEMA n NUMERIC SORTABLE tag TAG text TEXT";

fn options() -> Options {
    Options::new(Program::Subject).flag("partitions", "16")
}

/// Starts a server with that index.
fn indexed(options: Options) -> (Server, Connection) {
    let server = Server::start(options);
    let mut client = server.connect();
    client.expect_ok(CREATE);
    (server, client)
}

/// Runs commands, none of which may fail.
#[track_caller]
fn run(client: &mut Connection, lines: &[&str]) {
    for line in lines {
        let reply = client.run(line);
        assert!(!reply.is_error(""), "{line}: {reply}");
    }
}

#[track_caller]
fn refuses(client: &mut Connection, line: &str, words: &str) {
    let reply = client.run(line);
    let is_refused = reply.is_error("") && reply.text().contains(words);
    assert!(is_refused, "{line}: {reply}");
}

/// Writes `doc:0` and so on in one pipeline. Each has its number, and the tag `even` or `odd`.
fn fill(client: &mut Connection, count: usize) {
    let write = |number: usize| {
        let tag = ["even", "odd"][number % 2];
        let line = format!("HSET doc:{number} n {number} tag {tag} text word{number}");
        Vec::from_iter(line.split(' ').map(str::to_owned))
    };
    let replies = client.pipeline(&Vec::from_iter((0..count).map(write)));
    assert!(replies.iter().all(|it| it.integer().is_some()));
}

/// Returns the texts of a reply and of all its parts, separated by spaces.
fn flat(reply: &Reply) -> String {
    match reply {
        Reply::Array(_) | Reply::Map(_) | Reply::Set(_) => {
            Vec::from_iter(reply.items().iter().map(flat)).join(" ")
        }
        other => other.text(),
    }
}

/// Returns the total and the keys that a query finds in `idx`, in the order of `n`.
fn found(client: &mut Connection, query: &str) -> String {
    flat(&client.run(&format!(
        "FT.SEARCH idx '{query}' NOCONTENT SORTBY n DIALECT 2"
    )))
}

#[track_caller]
fn total(client: &mut Connection, query: &str) -> i64 {
    let reply = client.run(&format!("FT.SEARCH idx '{query}' LIMIT 0 0 DIALECT 2"));
    let total = reply.items().first().and_then(Reply::integer);
    total.unwrap_or_else(|| panic!("{query}: {reply}"))
}

/// Returns a field of `FT.INFO idx`.
#[track_caller]
fn info(client: &mut Connection, field: &str) -> String {
    let reply = client.run("FT.INFO idx");
    let items = reply.items();
    let pair = items.chunks(2).find(|pair| pair[0].text() == field);
    flat(&pair.unwrap_or_else(|| panic!("no {field} in {reply}"))[1])
}
