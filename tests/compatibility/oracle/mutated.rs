//! Mutated protocol bytes: both servers send the same replies, and neither stalls nor crashes.

use coterie_harness::{Protocol, Server, encode_command, escape};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::{TestCaseError, TestRunner};

use super::generated::{Sequence, command, config, keep_expired};

/// A change to a valid stream.
#[derive(Clone, Debug)]
enum Mutation {
    Replace(prop::sample::Index, u8),
    Insert(prop::sample::Index, u8),
    Remove(prop::sample::Index),
    Truncate(prop::sample::Index),
}

fn mutation() -> impl Strategy<Value = Mutation> {
    // No NUL: in an inline command Redis doesn't find the line's end behind one, and waits for ever.
    let byte = prop_oneof![
        3 => prop::sample::select(&b"*$\r\n0123456789-+: \"'"[..]),
        1 => 1u8..=255,
    ];
    prop_oneof![
        3 => (any::<prop::sample::Index>(), byte.clone()).prop_map(|(at, byte)| Mutation::Replace(at, byte)),
        2 => (any::<prop::sample::Index>(), byte).prop_map(|(at, byte)| Mutation::Insert(at, byte)),
        2 => any::<prop::sample::Index>().prop_map(Mutation::Remove),
        1 => any::<prop::sample::Index>().prop_map(Mutation::Truncate),
    ]
}

fn apply(mut bytes: Vec<u8>, mutations: &[Mutation]) -> Vec<u8> {
    for mutation in mutations {
        if bytes.is_empty() {
            break;
        }
        match mutation {
            Mutation::Replace(at, byte) => {
                let at = at.index(bytes.len());
                bytes[at] = *byte;
            }
            Mutation::Insert(at, byte) => bytes.insert(at.index(bytes.len()), *byte),
            Mutation::Remove(at) => {
                bytes.remove(at.index(bytes.len()));
            }
            Mutation::Truncate(at) => bytes.truncate(at.index(bytes.len())),
        }
    }
    bytes
}

/// Names, or parts of them, of commands whose replies differ between servers or from moment to moment, or that could
/// block for ever. Streams that contain one anywhere are rejected, as they would hide what this test is about;
/// mutations can turn other names into these.
const UNSTEADY: [&[u8]; 33] = [
    b"bgrewriteaof",
    b"bgsave",
    b"blmpop",
    b"blpop",
    b"brpop",
    b"bzmpop",
    b"bzpop",
    b"client",
    b"cluster",
    b"command",
    b"config",
    b"debug",
    b"hello",
    b"hgetall",
    b"hkeys",
    b"hrandfield",
    b"hvals",
    b"info",
    b"keys",
    b"lastsave",
    b"latency",
    b"lolwut",
    b"memory",
    b"monitor",
    b"object",
    b"randomkey",
    b"role",
    b"scan",
    b"shutdown",
    b"slowlog",
    b"sync",
    b"time",
    b"ttl",
];

#[test]
fn fuzz_mutated_frames() {
    let (subject, oracle) = (Server::subject(), Server::redis_8());
    for server in [&subject, &oracle] {
        keep_expired(&mut server.connect_as(Protocol::Resp2));
    }
    // Otherwise a flush blocks its client, which Redis drops at the end of the stream.
    oracle
        .connect()
        .expect_ok("CONFIG SET lazyfree-lazy-user-flush yes");
    // A mutation may produce the name of a command that only the oracle has.
    let known = command_names(&subject);
    let foreign: Vec<_> = command_names(&oracle)
        .into_iter()
        .filter(|name| !known.contains(name))
        .collect();
    let mut runner = TestRunner::new(config());
    let strategy = (
        vec(command(), 1..6).prop_map(Sequence),
        vec(mutation(), 1..4),
    );
    let result = runner.run(&strategy, |(Sequence(commands), mutations)| {
        let is_steady = |bytes: &[u8]| !UNSTEADY.iter().any(|name| contains(bytes, name));
        let commands = commands.iter().map(|command| encode_command(command));
        let valid = commands
            .filter(|bytes| is_steady(bytes))
            .flatten()
            .collect();
        let bytes = apply(valid, &mutations);
        if bytes.contains(&0) {
            return Err(TestCaseError::reject("a NUL byte"));
        }
        if foreign.iter().any(|name| contains(&bytes, name)) {
            return Err(TestCaseError::reject("a command that only Redis has"));
        }
        if contains(&bytes, b"xadd") && contains(&bytes, b"$1\r\n*") {
            return Err(TestCaseError::reject("an id from the clock"));
        }
        if !is_steady(&bytes) {
            return Err(TestCaseError::reject("a command whose replies differ"));
        }
        let (ours, theirs) = (answer(&subject, &bytes), answer(&oracle, &bytes));
        prop_assert!(
            ours == theirs,
            "sent {}\n  oracle:  {}\n  subject: {}",
            escape(&bytes),
            escape(&theirs),
            escape(&ours)
        );
        Ok(())
    });
    if let Err(failure) = result {
        panic!("{failure}");
    }
}

/// Returns the names of a server's commands, in lower case.
fn command_names(server: &Server) -> Vec<Vec<u8>> {
    let reply = server.connect_as(Protocol::Resp2).run("COMMAND LIST");
    let names = reply.items();
    assert!(!names.is_empty(), "{reply:?}");
    names
        .iter()
        .filter_map(|name| Some(name.bytes()?.to_ascii_lowercase()))
        .collect()
}

/// Whether these bytes contain a name, given in lower case, in any letter case.
fn contains(bytes: &[u8], name: &[u8]) -> bool {
    bytes
        .windows(name.len())
        .any(|window| window.eq_ignore_ascii_case(name))
}

/// Returns everything that the server sends back for these bytes, followed by the end of the stream.
fn answer(server: &Server, bytes: &[u8]) -> Vec<u8> {
    let mut connection = server.connect_as(Protocol::Resp2);
    assert!(connection.run("FLUSHALL").is_ok());
    // The server may hang up before it has read everything.
    let _ = connection.send(bytes);
    connection.shutdown_write();
    let (received, closed) = connection.read_bytes_until(|_| false);
    assert!(
        closed,
        "the server doesn't hang up after the end of the stream"
    );
    received
}
