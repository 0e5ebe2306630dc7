//! Generated transactions of two connections, run on both servers: the replies and the remaining data must agree.

use std::fmt;

use coterie_harness::{Connection, Options, Program, Protocol, Reply, Server};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, TestCaseError, TestRunner};

use super::generated::{
    Command, agree, command, config, fewer_cases, keep_expired, show, state_commands, words,
};

/// Keys of different partitions: a new key in the partition of an absent one may, rarely, make that one count as
/// changed.
const WATCHED: [&str; 3] = ["k0", "k1", "k2"];

/// A command, and which of the two connections sends it.
#[derive(Clone)]
struct Step(usize, Command);

impl fmt::Debug for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\n  {}: {}", self.0, show(&self.1))
    }
}

fn step() -> impl Strategy<Value = Step> {
    let keys = vec(select(&WATCHED[..]), 1..3);
    let control = prop_oneof![
        3 => Just(words("MULTI")),
        4 => Just(words("EXEC")),
        1 => Just(words("DISCARD")),
        1 => Just(words("UNWATCH")),
        1 => Just(words("PING")),
        4 => keys.prop_map(|keys| words(&format!("WATCH {}", keys.join(" ")))),
    ];
    // Errors of these commands quote an argument. Within an array, it can be decoded only if it is text.
    let command = command().prop_filter("a readable reply", |command| {
        let is_text = |word: &Vec<u8>| std::str::from_utf8(word).is_ok();
        command.iter().all(is_text)
            || !command[0]
                .to_ascii_uppercase()
                .windows(6)
                .any(|w| w == b"EXPIRE")
    });
    let command = prop_oneof![2 => control, 3 => command];
    (prop::bool::weighted(0.25), command).prop_map(|(other, command)| Step(other.into(), command))
}

/// Transaction state of a connection.
#[derive(Default)]
struct Progress {
    watches: bool,
    queued: Vec<Command>,
}

/// One server with its two connections.
struct Side {
    connections: [Connection; 2],
}

impl Side {
    fn new(server: &Server, protocol: Protocol) -> Self {
        let connect = || server.connect_as(protocol);
        Side {
            connections: [connect(), connect()],
        }
    }

    fn call(&mut self, who: usize, command: &Command) -> Result<(Reply, Vec<u8>), String> {
        self.connections[who]
            .try_call_raw(command)
            .map_err(|e| format!("{}: {e}", show(command)))
    }
}

fn is(command: &Command, name: &str) -> bool {
    command[0].eq_ignore_ascii_case(name.as_bytes())
}

/// Compares the replies to one command; those in a reply to `EXEC` according to the commands that they belong to.
fn is_same(
    command: &Command,
    queued: &[Command],
    ours: &(Reply, Vec<u8>),
    theirs: &(Reply, Vec<u8>),
) -> bool {
    match (&ours.0, &theirs.0) {
        (Reply::Array(our), Reply::Array(their))
            if is(command, "EXEC") && our.len() == queued.len() && their.len() == queued.len() =>
        {
            let agrees = |((our, their), command): ((&Reply, &Reply), &Command)| {
                // The bytes of single replies within an array aren't available: their values are compared.
                let bytes = |same: bool| if same { &b"same"[..] } else { b"other" };
                agree(command, (our, bytes(true)), (their, bytes(our == their)))
            };
            our.iter().zip(their).zip(queued).all(agrees)
        }
        _ => agree(command, (&ours.0, &ours.1), (&theirs.0, &theirs.1)),
    }
}

fn compare(ours: &mut Side, theirs: &mut Side, steps: &[Step]) -> Result<(), String> {
    let both = |line: &str| [Step(0, words(line)), Step(1, words(line))];
    let begin = ["DISCARD", "UNWATCH", "SELECT 0", "FLUSHALL"]
        .map(both)
        .concat();
    let end = [both("DISCARD"), both("UNWATCH")].concat();
    let read = state_commands().into_iter().map(|command| Step(0, command));
    let all = begin
        .into_iter()
        .chain(steps.to_vec())
        .chain(end)
        .chain(read);
    let mut progress = [Progress::default(), Progress::default()];
    for Step(who, mut command) in all {
        let swaps = |command: &Command| is(command, "SWAPDB");
        let other_watches = progress[1 - who].watches;
        if other_watches || progress[who].watches {
            // A change of a stream's groups changes the stream here; in Redis it doesn't, as far as `WATCH` is
            // concerned.
            let groups = ["XGROUP", "XACK", "XCLAIM", "XAUTOCLAIM", "XREADGROUP"];
            // Two swaps of the same databases cancel each other out, which Redis doesn't notice. Setting a bit to the
            // value that it has makes the key an edited string, which counts as a change here.
            if swaps(&command)
                || is(&command, "SETBIT")
                || groups.iter().any(|name| is(&command, name))
            {
                command = words("PING");
            } else if is(&command, "EXEC") && progress[who].queued.iter().any(swaps) {
                command = words("DISCARD");
            }
        }
        let our = ours.call(who, &command)?;
        let their = theirs.call(who, &command)?;
        let progress = &mut progress[who];
        if !is_same(&command, &progress.queued, &our, &their) {
            return Err(format!(
                "\n{who}: {}\n  oracle:  {}\n  subject: {}\n",
                show(&command),
                their.0,
                our.0
            ));
        }
        if our.0.text() == "QUEUED" {
            progress.queued.push(command);
        } else if is(&command, "EXEC") || is(&command, "DISCARD") {
            // Without `MULTI` they fail, and end no `WATCH`.
            progress.watches &= matches!(our.0, Reply::Error(_));
            progress.queued.clear();
        } else if is(&command, "MULTI") && our.0.is_ok() {
            progress.queued.clear();
        } else if is(&command, "WATCH") && our.0.is_ok() {
            progress.watches = true;
        }
    }
    Ok(())
}

fn compare_transactions(subject: Server, protocol: Protocol, config: Config) {
    let oracle = Server::redis_8();
    keep_expired(&mut subject.leader().connect());
    keep_expired(&mut oracle.connect_as(protocol));
    let mut runner = TestRunner::new(config);
    let result = runner.run(&vec(step(), 1..60), |steps| {
        let mut ours = Side::new(&subject, protocol);
        let mut theirs = Side::new(&oracle, protocol);
        compare(&mut ours, &mut theirs, &steps).map_err(TestCaseError::fail)
    });
    if let Err(failure) = result {
        panic!("{failure}");
    }
    subject.check_cold_reads();
}

#[test]
fn fuzz_transactions_resp2() {
    compare_transactions(Server::subject(), Protocol::Resp2, config());
}

#[test]
fn fuzz_transactions_resp3() {
    compare_transactions(Server::subject(), Protocol::Resp3, config());
}

#[test]
fn fuzz_transactions_through_a_follower() {
    // With fewer partitions, one of the watched keys shares its partition with the empty key.
    let options = Options::new(Program::Subject).flag("partitions", "64");
    compare_transactions(
        Server::start(options.follower()),
        Protocol::Resp3,
        fewer_cases(),
    );
}
