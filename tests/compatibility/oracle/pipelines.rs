//! Pipelines on one key, whose requests share a lock and a record: each still counts as a command of its own.

use std::cell::RefCell;

use coterie_harness::{Connection, Reply, Server, encode_command, wait_until};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::{TestCaseError, TestRunner};

use super::generated::{Command, KEYS, Sequence, command, compare, config, keep_expired, words};

/// Sends commands that are separated by semicolons in one write.
fn pipeline(connection: &mut Connection, lines: &str) -> Vec<Reply> {
    let commands: Vec<_> = lines.split(';').map(|line| words(line.trim())).collect();
    connection.pipeline(&commands)
}

fn info(connection: &mut Connection, name: &str) -> String {
    let text = connection.run("INFO everything").text();
    let value = |line: &str| Some(line.strip_prefix(name)?.strip_prefix(':')?.to_owned());
    text.lines().find_map(value).expect(name)
}

fn logged_bytes(connection: &mut Connection) -> u64 {
    info(connection, "log_bytes_since_checkpoint")
        .parse()
        .unwrap()
}

/// Checks that both servers show the same.
fn on_both<T: PartialEq + std::fmt::Debug>(observe: impl Fn(&Server) -> T) {
    assert_eq!(observe(&Server::subject()), observe(&Server::redis_8()));
}

fn on_one_key(mut command: Command) -> Command {
    if let Some(key) = command.get_mut(1)
        && KEYS.iter().any(|it| it.as_bytes() == key)
    {
        *key = KEYS[0].into();
    }
    command
}

#[test]
fn generated_commands_on_one_key_agree_and_survive_a_kill() {
    let oracle = Server::redis_8();
    let subject = RefCell::new(Server::subject());
    let commands = vec(command().prop_map(on_one_key), 20..80).prop_map(Sequence);
    // A restart takes longer than many sequences.
    let cases = (commands, prop::bool::weighted(0.1));
    let result = TestRunner::new(config()).run(&cases, |(Sequence(commands), is_killed)| {
        let mut subject = subject.borrow_mut();
        let (mut ours, mut theirs) = (subject.connect(), oracle.connect());
        keep_expired(&mut ours);
        keep_expired(&mut theirs);
        compare(&mut ours, &mut theirs, &commands).map_err(TestCaseError::fail)?;
        if is_killed {
            let digest = ours.run("DEBUG DIGEST");
            subject.kill();
            subject.restart();
            prop_assert_eq!(subject.connect().run("DEBUG DIGEST"), digest);
        }
        Ok(())
    });
    result.unwrap_or_else(|failure| panic!("{failure}"));
}

#[test]
fn neighbours_take_less_of_the_log() {
    let server = Server::subject();
    let mut client = server.connect();
    let mut logged = |lines: &str| {
        let before = logged_bytes(&mut client);
        pipeline(&mut client, &[lines; 100].join(";"));
        logged_bytes(&mut client) - before
    };
    let (apart, together) = (logged("INCR a; INCR b"), logged("INCR a; INCR a"));
    assert!(together < apart / 2, "{together} against {apart} bytes");
}

/// The Bloom filter scales, the t-digest compresses, samples expire, and a rule ends each shared record.
#[test]
fn additions_to_sketches_and_series_share_records_and_survive_a_kill() {
    let [mut server, reference] = [(); 2].map(|()| Server::subject());
    for (creation, addition, shares) in [
        ("BF.RESERVE b 0.01 10", "BF.ADD b #", true),
        ("CF.RESERVE c 4096", "CF.ADD c #", true),
        ("CMS.INITBYDIM m 10 2", "CMS.INCRBY m # 1", true),
        ("TOPK.RESERVE k 3 8 2 1", "TOPK.ADD k #", true),
        ("TDIGEST.CREATE d COMPRESSION 10", "TDIGEST.ADD d #", true),
        ("TS.CREATE s RETENTION 50", "TS.ADD s # 1", true),
        (
            "TS.CREATE r; TS.CREATE sums; TS.CREATERULE r sums AGGREGATION sum 10",
            "TS.ADD {r}plain # 1; TS.ADD r # 1",
            false,
        ),
    ] {
        let lines = Vec::from_iter((1..200).map(|it| addition.replace('#', &it.to_string())));
        let lines = lines.join(";");
        let sides = [
            (&server, vec![&*lines]),
            (&reference, lines.split(';').collect()),
        ];
        let [together, apart] = sides.map(|(server, pipelines)| {
            let client = &mut server.connect();
            assert!(pipeline(client, creation).iter().all(Reply::is_ok));
            let before = logged_bytes(client);
            let replies = Vec::from_iter(pipelines.iter().flat_map(|it| pipeline(client, it)));
            (replies, logged_bytes(client) - before)
        });
        assert_eq!(together.0, apart.0, "{addition}");
        assert!(!shares || together.1 < apart.1 * 9 / 10, "{addition}");
    }
    server.kill();
    server.restart();
    let [ours, expected] = [server, reference].map(|it| it.connect().run("DEBUG DIGEST"));
    assert_eq!(ours, expected);
}

#[test]
fn a_blocked_client_is_served_between_neighbours() {
    on_both(|server| {
        let (mut waiter, mut client) = (server.connect(), server.connect());
        waiter.send(&encode_command(&words("BLPOP q 0"))).unwrap();
        wait_until("it waits", || info(&mut client, "blocked_clients") == "1");
        let replies = pipeline(
            &mut client,
            "INCR {q}n; LPUSH q a; LPUSH q b; LPUSH q c; RPOP q",
        );
        (replies, waiter.read())
    });
}

#[test]
fn neighbours_are_counted_one_by_one() {
    on_both(|server| {
        let mut client = server.connect();
        let lines = "CONFIG SET slowlog-log-slower-than 0; GET n; INCR n; GET n; LPOP n; INCR n; GET n; INCR; GET n";
        let replies = pipeline(&mut client, &format!("{lines}; SLOWLOG LEN"));
        let names = [
            "keyspace_hits",
            "keyspace_misses",
            "total_error_replies",
            "rdb_changes_since_last_save",
            "cmdstat_get",
            "cmdstat_incr",
            "cmdstat_lpop",
        ];
        let counters = names.map(|name| {
            let value = info(&mut client, name);
            let timeless = value.split(',').filter(|part| !part.starts_with("usec"));
            Vec::from_iter(timeless.take(3).map(str::to_owned))
        });
        (replies, counters)
    });
}

#[test]
fn a_pipeline_goes_on_behind_a_long_neighbour() {
    on_both(|server| {
        let mut client = server.connect();
        client.call(&[&["RPUSH", "q"][..], &["x"; 20_000]].concat());
        let lines = "LPUSH q a; LPUSH q b; LPOP q 19000; LPUSH q c; LLEN q";
        pipeline(&mut client, lines)
    });
}

#[test]
fn a_memory_limit_holds_within_a_pipeline() {
    let server = Server::subject();
    let mut client = server.connect();
    let used: u64 = info(&mut client, "used_memory").parse().unwrap();
    let limit = format!("CONFIG SET maxmemory {}", used + 8_000_000);
    assert!(client.run(&limit).is_ok());
    let grow = |number| words(&format!("SETRANGE {{t}}{number} 1000000 x"));
    let replies = client.pipeline(&Vec::from_iter((0..30).map(grow)));
    assert!(replies[0].integer().is_some() && replies[29].is_error("OOM"));
}
