//! Generated command sequences, run on both servers; the replies and then the whole keyspaces must agree.

mod commands;

use std::cell::RefCell;
use std::fmt;

use coterie_harness::scripts::paired;
use coterie_harness::{Connection, Protocol, Reply, Server, encode_command, escape};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::{Config, TestCaseError, TestRunner};

pub use commands::{command, join, key, one, word};

pub type Command = Vec<Vec<u8>>;

/// A sequence of commands, which prints as lines.
#[derive(Clone)]
pub struct Sequence(pub Vec<Command>);

impl fmt::Debug for Sequence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0
            .iter()
            .try_for_each(|command| write!(f, "\n  {}", show(command)))
    }
}

/// Number of sequences that are tried unless `PROPTEST_CASES` says otherwise, as in the soak tier.
const DEFAULT_CASES: u32 = 60;
pub const KEYS: [&str; 6] = ["k0", "k1", "k2", "{t}a", "{t}b", ""];
const DATABASES: [&str; 4] = ["0", "1", "2", "15"];

pub fn config() -> Config {
    let cases = std::env::var("PROPTEST_CASES")
        .ok()
        .and_then(|text| text.parse().ok());
    Config {
        cases: cases.unwrap_or(DEFAULT_CASES),
        failure_persistence: None,
        max_shrink_iters: 2000,
        // The number of rejected cases grows with the number of cases, which has no limit.
        max_global_rejects: u32::MAX,
        ..Config::default()
    }
}

/// Returns the configuration for a follower, whose cases cost more.
pub fn fewer_cases() -> Config {
    Config {
        cases: config().cases.div_ceil(5),
        ..config()
    }
}

#[test]
fn fuzz_sequences_resp2() {
    compare_sequences(Server::subject(), Protocol::Resp2, config());
}

#[test]
fn fuzz_sequences_resp3() {
    compare_sequences(Server::subject(), Protocol::Resp3, config());
}

#[test]
fn fuzz_sequences_through_a_follower() {
    compare_sequences(Server::follower(), Protocol::Resp3, fewer_cases());
}

fn compare_sequences(subject: Server, protocol: Protocol, config: Config) {
    let oracle = Server::redis_8();
    let ours = RefCell::new(subject.connect_as(protocol));
    let theirs = RefCell::new(oracle.connect_as(protocol));
    keep_expired(&mut subject.leader().connect());
    keep_expired(&mut theirs.borrow_mut());
    let mut runner = TestRunner::new(config);
    let strategy = vec(command(), 1..40).prop_map(Sequence);
    let result = runner.run(&strategy, |Sequence(commands)| {
        compare(&mut ours.borrow_mut(), &mut theirs.borrow_mut(), &commands)
            .map_err(TestCaseError::fail)
    });
    if let Err(failure) = result {
        panic!("{failure}");
    }
    subject.check_cold_reads();
}

/// Turns off active expiry: `DBSIZE` counts expired keys until they are removed, which two servers would do at
/// different moments.
pub fn keep_expired(connection: &mut Connection) {
    let reply = connection.run("DEBUG SET-ACTIVE-EXPIRE 0");
    assert!(reply.is_ok(), "{reply}");
}

pub fn compare(
    ours: &mut Connection,
    theirs: &mut Connection,
    commands: &[Command],
) -> Result<(), String> {
    let mut sequence: Vec<Command> = vec![words("FLUSHALL"), words("SELECT 0")];
    sequence.extend_from_slice(commands);
    sequence.extend(state_commands());
    let bytes: Vec<u8> = sequence
        .iter()
        .flat_map(|command| encode_command(command))
        .collect();
    ours.send(&bytes).map_err(|e| e.to_string())?;
    theirs.send(&bytes).map_err(|e| e.to_string())?;
    let mut differences = Vec::new();
    for command in &sequence {
        let (their, their_bytes) = theirs.read_raw().map_err(|e| format!("oracle: {e}"))?;
        let (our, our_bytes) = ours
            .read_raw()
            .map_err(|e| format!("{}: {e}", show(command)))?;
        if !agree(command, (&our, &our_bytes), (&their, &their_bytes)) {
            differences.push(format!(
                "{}\n  oracle:  {their}\n  subject: {our}",
                show(command)
            ));
        }
    }
    if differences.is_empty() {
        Ok(())
    } else {
        Err(format!("\n{}\n", differences.join("\n")))
    }
}

/// Returns commands that read everything that a sequence left behind, in each database.
pub fn state_commands() -> Vec<Command> {
    let mut sequence = Vec::new();
    for database in DATABASES {
        sequence.push(vec![b"SELECT".to_vec(), database.into()]);
        sequence.push(words("KEYS *"));
        for key in KEYS {
            for read in ["TYPE", "GET", "HGETALL", "PTTL", "OBJECT ENCODING"] {
                let mut command = words(read);
                command.push(key.into());
                sequence.push(command);
            }
            sequence.push(join(vec![one("LRANGE"), vec![key.into()], words("0 -1")]));
            sequence.push(join(vec![one("XRANGE"), vec![key.into()], words("- +")]));
            sequence.push(join(vec![words("XINFO GROUPS"), vec![key.into()]]));
            sequence.push(join(vec![words("XINFO STREAM"), vec![key.into()]]));
            sequence.push(join(vec![one("XPENDING"), vec![key.into(), b"g".to_vec()]]));
            sequence.push(join(vec![
                one("ZRANGE"),
                vec![key.into()],
                words("0 -1 WITHSCORES"),
            ]));
        }
        // Counts expired keys until they are looked up, which has happened by now.
        sequence.push(words("DBSIZE"));
    }
    sequence
}

/// Whether the replies to a command agree, except for permitted differences.
pub fn agree(
    command: &Command,
    (our, our_bytes): (&Reply, &[u8]),
    (their, their_bytes): (&Reply, &[u8]),
) -> bool {
    let is = |name: &str| command[0] == name.as_bytes();
    if is("HRANDFIELD") && command.len() == 2 {
        // Any field may be returned.
        return our.kind() == their.kind();
    }
    // Fields of a hash have no order.
    let has_pairs = command
        .iter()
        .any(|word| word.eq_ignore_ascii_case(b"WITHVALUES"));
    if is("HGETALL") || is("HSCAN") || is("HRANDFIELD") && has_pairs {
        return paired(our.clone()) == paired(their.clone());
    }
    if is("OBJECT") && *our == Reply::Bulk(b"listpack".to_vec()) {
        // Redis may keep a larger encoding than a hash needs: in a copy, and after a value that was not set.
        let names: [&[u8]; 3] = [b"listpack", b"hashtable", b"skiplist"];
        return matches!(their, Reply::Bulk(name) if names.contains(&&**name));
    }
    if is("OBJECT") && our.text() == "embstr" {
        // Redis does not embed a string that has moved to a shorter key.
        return matches!(&*their.text(), "embstr" | "raw");
    }
    if is("XINFO") {
        // Streams are stored in another way here.
        return without(our, &["radix-tree-"]) == without(their, &["radix-tree-"]);
    }
    let completes_id = command.iter().any(|word| word.ends_with(b"-*"));
    if is("XADD") && completes_id && their.is_error("ERR Elements are too large to be stored") {
        // No sequence number is left. Redis chooses between two errors by an `errno` that earlier calls have left behind.
        return our.is_error("ERR The ID specified in XADD is equal or smaller than the target");
    }
    if ["KEYS", "HKEYS", "HVALS", "HRANDFIELD"]
        .iter()
        .any(|name| is(name))
    {
        return our.clone().sorted() == their.clone().sorted();
    }
    let seconds = is("TTL") || is("EXPIRETIME");
    if (seconds || is("PTTL") || is("PEXPIRETIME"))
        && let (Reply::Integer(our @ 0..), Reply::Integer(their @ 0..)) = (our, their)
    {
        // Two servers set a relative expiry at different moments.
        return our.abs_diff(*their) <= if seconds { 5 } else { 5000 };
    }
    let name = command[0].to_ascii_uppercase();
    let has_doubles = matches!(
        &name[..],
        [b'Z', ..] | [b'B', b'Z', ..] | [b'G', b'E', b'O', ..]
    );
    if has_doubles && has_long_number(their) {
        return by_value(our) == by_value(their);
    }
    our_bytes == their_bytes
}

/// Redis' algorithm, Grisu2, misses the shortest or the nearest digits of about one in a thousand such numbers.
fn has_long_number(reply: &Reply) -> bool {
    match reply {
        Reply::Array(items) => items.iter().any(has_long_number),
        Reply::Double(number) => number.to_string().len() >= 15,
        other => by_value(other) != *other,
    }
}

/// Returns a reply with the values of long numbers in place of their digits.
fn by_value(reply: &Reply) -> Reply {
    match reply {
        Reply::Array(items) => Reply::Array(items.iter().map(by_value).collect()),
        Reply::Bulk(text) if text.len() >= 15 => {
            reply.text().parse().map_or(reply.clone(), Reply::Double)
        }
        other => other.clone(),
    }
}

/// Returns a reply of XINFO without the fields that have one of these prefixes.
fn without(reply: &Reply, prefixes: &[&str]) -> Reply {
    let is_left_out = |name: &Reply| prefixes.iter().any(|it| name.text().starts_with(it));
    match reply {
        Reply::Array(items) if items.first() == Some(&Reply::Bulk(b"length".to_vec())) => {
            let pairs = items.chunks(2).filter(|pair| !is_left_out(&pair[0]));
            Reply::Array(pairs.flatten().cloned().collect())
        }
        Reply::Map(pairs) => {
            let pairs = pairs.iter().filter(|(name, _)| !is_left_out(name));
            Reply::Map(pairs.cloned().collect())
        }
        other => other.clone(),
    }
}

pub fn words(line: &str) -> Command {
    line.split(' ')
        .map(|word| word.as_bytes().to_vec())
        .collect()
}

pub fn show(command: &Command) -> String {
    command
        .iter()
        .map(|word| format!("\"{}\"", escape(word)))
        .collect::<Vec<_>>()
        .join(" ")
}
