//! With `layout single`, three nodes answer as one server, and their replicas keep transactions whole.

use coterie_harness::{Cluster, Link, Setup};

fn cluster() -> Cluster {
    Cluster::start(Setup::new(3, Link::Loopback).flag("layout", "single"))
}

/// Requests whose keys are in several partitions or databases, or are not named. Bars separate the words.
const REQUESTS: &str = "\
FLUSHALL
MSET|weight:a|2|weight:b|1|text|ohmytext|other|mynewtext
MSETNX|new|1|text|2
MGET|weight:a|new|weight:b
RPUSH|list|a|b|a
LMOVE|list|moved|LEFT|LEFT
SORT|list|BY|weight:*|GET|weight:*|STORE|sorted
BLPOP|empty|sorted|0
RENAME|moved|renamed
LCS|text|other
EVAL|return #redis.call('KEYS', '*')|0
EVAL|for i = 1, 50 do redis.call('INCRBY', 'n' .. i, i) end return redis.call('DBSIZE')|0
EVAL|return redis.call('GET', 'weight:' .. redis.call('LPOP', KEYS[1]))|1|list
EVAL|redis.call('SELECT', 2) redis.call('SET', 'two', 2) return redis.call('SWAPDB', 2, 3)|0
SELECT|3
WATCH|two|absent
SELECT|0
WATCH|text
MULTI
INCR|n1
LCS|text|other|LEN
SELECT|3
PING
KEYS|*
FLUSHDB
EVAL|return redis.call('SET', 'three', 3)|0
DBSIZE
EXEC
WATCH|absent
SELECT|0
WATCH|text
APPEND|text|!
MULTI
INCR|n2
EXEC
SWAPDB|0|3
MGET|three|n2
SWAPDB|3|0
DEL|n1|n3|n5|absent
MGET|three|n2";

#[test]
fn every_node_answers_as_a_standalone_server() {
    let (alone, cluster) = (Cluster::start(Setup::new(1, Link::Loopback)), cluster());
    for node in 0..3 {
        let (mut expected, mut client) = (alone.client(0), cluster.client(node));
        for line in REQUESTS.lines() {
            let words = Vec::from_iter(line.split('|'));
            let reply = expected.call(&words);
            assert!(!reply.is_error(""), "{line}: {reply:?}");
            assert_eq!(client.call(&words), reply, "{line} at node {node}");
        }
    }
    cluster.wait_until_replicas_agree(3);
}

fn mset(count: usize, value: &str) -> Vec<String> {
    let pairs = (0..count).flat_map(|key| [format!("key:{key}"), value.to_owned()]);
    std::iter::once("MSET".to_owned()).chain(pairs).collect()
}

#[test]
fn transactions_outlast_a_failover_a_checkpoint_and_a_restart_of_all() {
    let mut cluster = cluster();
    let first = cluster.only_leader();
    let mut client = cluster.client((first + 1) % 3);
    // So many keys that followers apply them on another thread.
    assert!(client.call(&mset(17_000, "1")).is_ok());
    client.expect_ok("SAVE");
    cluster.kill(first);
    assert!(client.call(&mset(300, "2")).is_ok());
    client.expect_ok("SWAPDB 0 1");
    cluster.restart(first);
    cluster.wait_until_replicas_agree(3);
    (0..3).for_each(|node| cluster.kill(node));
    (0..3).for_each(|node| cluster.restart(node));
    cluster.wait_until_all_lead();
    cluster.wait_until_replicas_agree(3);
    let sum = "redis.call('SELECT', 1) local sum = 0
        for _, key in ipairs(redis.call('KEYS', '*')) do sum = sum + redis.call('GET', key) end return sum";
    assert_eq!(
        cluster.client(first).call(&["EVAL", sum, "0"]).integer(),
        Some(17_300)
    );
}

#[test]
fn a_client_that_waits_for_several_keys_is_served_by_the_next_leader() {
    let mut cluster = cluster();
    let leader = cluster.only_leader();
    let mut waiting = cluster.client((leader + 1) % 3);
    waiting.send(b"BRPOP critical default low 0\r\n").unwrap();
    cluster.eventually(
        || match cluster.client((leader + 1) % 3).info("blocked_clients") {
            0 => Err("nobody waits".to_owned()),
            _ => Ok(()),
        },
    );
    cluster.kill(leader);
    assert_eq!(
        cluster
            .client((leader + 2) % 3)
            .run("LPUSH low job")
            .integer(),
        Some(1)
    );
    assert!(
        waiting
            .read()
            .items()
            .iter()
            .map(|it| it.text())
            .eq(["low", "job"])
    );
}

#[test]
fn an_incremental_backup_has_transactions_over_partitions() {
    let (cluster, folder) = (cluster(), tempfile::tempdir().unwrap());
    let path = folder.path().to_str().unwrap();
    cluster.operate(0, &["backup", path]);
    let mut client = cluster.client(1);
    assert!(client.call(&mset(100, "v")).is_ok());
    client.expect_ok("SWAPDB 0 1");
    assert!(client.call(&mset(30, "v")).is_ok());
    cluster.operate(0, &["backup", path]);
    let restored = Cluster::start(Setup::new(1, Link::Loopback));
    restored.operate(0, &["restore", path]);
    let mut client = restored.client(0);
    assert_eq!(client.run("DBSIZE").integer(), Some(30));
    client.expect_ok("SELECT 1");
    assert_eq!(client.run("DBSIZE").integer(), Some(100));
}

#[test]
fn the_leader_executes_a_scan_once() {
    let cluster = cluster();
    let mut client = cluster.client(cluster.only_leader());
    client.expect_ok("SET key v");
    for line in ["dbsize", "keys *", "randomkey", "scan 0"] {
        assert!(!client.run(line).is_error(""), "{line}");
        let once = format!("cmdstat_{}:calls=1,", line.split(' ').next().unwrap());
        let counts = client.run("INFO commandstats").text();
        assert!(counts.contains(&once), "{line}: {counts}");
    }
}

#[test]
fn watch_at_the_leader_waits_only_for_changes_of_its_partition() {
    const ROUNDS: usize = 100;
    let cluster = cluster();
    let mut client = cluster.client(cluster.only_leader());
    // Returns the number of transactions that have taken effect, and of the writes to the socket.
    let mut repeat = |lines: &str| {
        client.expect_ok("SET n 0");
        let round = lines.split('|').map(|it| Vec::from_iter(it.split(' ')));
        let requests = Vec::from_iter(std::iter::repeat_n(round, ROUNDS).flatten());
        let before = client.info("total_writes_processed");
        let replies = client.pipeline(&requests);
        assert!(!replies.iter().any(|it| it.is_error("")), "{replies:?}");
        let writes = client.info("total_writes_processed") - before;
        (client.run("GET n").text().parse::<usize>().unwrap(), writes)
    };
    let (done, writes) = repeat("WATCH other|MULTI|INCR n|EXEC");
    assert_eq!(done, ROUNDS);
    assert!(writes < ROUNDS as u64 / 2, "{writes}");
    assert_eq!(repeat("WATCH n|MULTI|INCR n|EXEC").0, ROUNDS);
    assert_eq!(repeat("WATCH other|INCR other|MULTI|INCR n|EXEC").0, 0);
}
