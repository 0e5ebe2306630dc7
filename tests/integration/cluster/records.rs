//! A record is as large as its change, and still gives replicas the leader's data, versions and replies.

use coterie_harness::{Cluster, Connection, Link, Options, Program, Server, Setup, wait_until};
use coterie_protocol::internal::execute::ExecuteHead;
use coterie_protocol::internal::request_id::{self, RequestId};
use coterie_protocol::internal::{Service, client};
use coterie_protocol::{DatabaseId, OwnedRequest};

use crate::native::call_as_client;

const VALUE_BYTES: usize = 4000;
const SMALL_RECORD: u64 = 700;

/// Commands that fill a key, and a write that returns large values from it. `@` stands for the key, and `%` begins a large value.
#[rustfmt::skip]
const READS: &[(&str, &str)] = &[
    ("SET @ %a", "GETEX @ EX 9000"),
    ("SET @ %a", "GETDEL @"),
    ("SET @ %a", "SET @ b GET"),
    ("RPUSH @ %a", "RPOP @"),
    ("RPUSH @ %a b", "LPOP @"),
    ("RPUSH @ %a %b %c %d", "RPOP @ 3"),
    ("HSET @ a %a b %b", "HGETEX @ EX 9000 FIELDS 1 b"),
    ("HSET @ a %a b %b", "HGETDEL @ FIELDS 1 b"),
    ("XADD @ 1 f %a | XADD @ 2 f %b | XGROUP CREATE @ g 0", "EVAL return(redis.call('XREADGROUP','GROUP','g','c','STREAMS','@','>')) 1 @"),
    ("XADD @ 1 f %a | XADD @ 2 f %b | XGROUP CREATE @ g 0 | XREADGROUP GROUP g c STREAMS @ >", "XCLAIM @ g d 0 2"),
    ("XADD @ 1 f %a | XADD @ 2 f %b | XGROUP CREATE @ g 0 | XREADGROUP GROUP g c STREAMS @ >", "XAUTOCLAIM @ g d 0 0"),
    ("HSET @ a %a b %b", "EVAL return{redis.call('HGETALL','@'),redis.call('HINCRBY','@','n',1)} 1 @"),
    ("HSET @ a %a b %b c %c d %d e %e", "EVAL return{redis.call('HGET','@','c'),redis.call('HINCRBY','@','n',1)} 1 @"),
    ("RPUSH @ %a %b %c", "EVAL return{redis.call('LRANGE','@',0,1),redis.call('LTRIM','@',2,-1)} 1 @"),
    ("SADD @ %a %b", "EVAL return{redis.call('SMEMBERS','@'),redis.call('DEL','@')} 1 @"),
];

/// Returns a cluster, its leader and a follower.
fn three_nodes() -> (Cluster, usize, usize) {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("partitions", "4"));
    let leader = cluster.only_leader();
    (cluster, leader, (leader + 1) % 3)
}

fn words(line: &str) -> Vec<String> {
    let expand = |word: &str| {
        word.strip_prefix('%')
            .map_or(word.into(), |it| it.repeat(VALUE_BYTES))
    };
    line.split(' ').map(expand).collect()
}

/// Sends commands as a pipeline, and expects no error.
fn run(client: &mut Connection, lines: &str) {
    for reply in client.pipeline(&Vec::from_iter(lines.split(" | ").map(words))) {
        assert!(
            !reply.is_error("") && !reply.items().iter().any(|it| it.is_error("")),
            "{lines}: {reply}"
        );
    }
}

/// Returns by how many bytes some work grows a node's log.
fn logged(node: &mut Connection, work: impl FnOnce(&mut Connection)) -> u64 {
    let before = node.info("log_bytes_since_checkpoint");
    work(node);
    node.info("log_bytes_since_checkpoint") - before
}

/// Returns the first of a block of request ids.
fn issue(cluster: &Cluster, node: usize) -> RequestId {
    let call = request_id::issue_call(DatabaseId(0));
    let (_, issued) =
        call_as_client(cluster.cluster_address(node), Service::Client, &call).unwrap();
    request_id::read_issued(&issued).unwrap()
}

/// Sends a write with an id, which only a native client can choose.
fn send(cluster: &Cluster, node: usize, id: RequestId, line: &str) -> String {
    let mut body = request_id::tags(&[Some(id)]);
    body.extend(client::begin_execute(&ExecuteHead::default()));
    client::add_request(OwnedRequest::new(&words(line)).request(), &mut body);
    let (_, answer) =
        call_as_client(cluster.cluster_address(node), Service::Client, &body).unwrap();
    String::from_utf8_lossy(client::read_executed(&answer).unwrap().1).into_owned()
}

fn fail_over(cluster: &mut Cluster, leader: usize, follower: usize) {
    cluster.wait_until_replicas_agree(3);
    cluster.kill(leader);
    wait_until("a new leader", || {
        cluster.client(follower).run("SET elected 1").is_ok()
    });
}

fn crash_all(cluster: &mut Cluster) {
    cluster
        .running()
        .into_iter()
        .for_each(|node| cluster.kill(node));
    (0..3).for_each(|node| cluster.restart(node));
    cluster.wait_until_formed();
}

#[test]
fn replies_that_are_not_logged_survive_a_failover_and_a_restart() {
    let (mut cluster, leader, follower) = three_nodes();
    let (mut id, mut client) = (issue(&cluster, follower), cluster.client(leader));
    let mut sent = Vec::new();
    for (index, (fill, read)) in READS.iter().enumerate() {
        let [fill, read, overwrite] =
            [*fill, *read, "SET @ later"].map(|it| it.replace('@', &format!("key:{index}")));
        run(&mut client, &fill);
        let mut reply = String::new();
        let bytes = logged(&mut client, |_| reply = send(&cluster, follower, id, &read));
        assert!(
            reply.len() > VALUE_BYTES && bytes < SMALL_RECORD,
            "{read}: {bytes} bytes for {reply:.80}"
        );
        run(&mut client, &overwrite);
        sent.push((id, read, reply));
        id.number += 1;
    }
    let retry_all = |cluster: &Cluster| {
        for (index, (mut id, read, reply)) in sent.iter().cloned().enumerate() {
            id.is_resent = true;
            assert_eq!(send(cluster, follower, id, &read), reply, "{read}");
            assert_eq!(
                cluster
                    .client(follower)
                    .run(&format!("GET key:{index}"))
                    .text(),
                "later"
            );
        }
    };
    fail_over(&mut cluster, leader, follower);
    retry_all(&cluster);
    crash_all(&mut cluster);
    retry_all(&cluster);
    // Nobody can ask a native client whether it has its replies.
    assert!(cluster.client(follower).info("working_memory_reply") > 0);
}

/// Keys with large values, and the ids of the requests that take them.
struct Jobs(Vec<(RequestId, String)>);

impl Jobs {
    fn create(cluster: &Cluster, node: usize, count: usize, bytes: usize) -> Jobs {
        let (mut id, mut client) = (issue(cluster, node), cluster.client(node));
        Jobs(Vec::from_iter((0..count).map(|index| {
            let value = format!("{index:04}").repeat(bytes / 4);
            run(&mut client, &format!("SET job:{index} {value}"));
            id.number += 1;
            (id, format!("${bytes}\r\n{value}\r\n"))
        })))
    }

    /// Expects the value of each, however often it is called.
    fn take(&mut self, cluster: &Cluster, node: usize) {
        for (index, (id, expected)) in self.0.iter_mut().enumerate() {
            let reply = send(cluster, node, *id, &format!("GETDEL job:{index}"));
            assert!(reply == *expected, "job {index}: {reply:.80}");
            id.is_resent = true;
        }
    }
}

#[test]
fn replies_that_exceed_working_memory_survive_a_failover_and_a_restart() {
    let setup = Setup::new(3, Link::Loopback).flag("partitions", "16");
    let mut cluster = Cluster::start(setup.flag("max-working-memory", "8mb"));
    let leader = cluster.only_leader();
    let follower = (leader + 1) % 3;
    let mut jobs = Jobs::create(&cluster, leader, 160, 60_000);
    let wait_for_spills = |cluster: &Cluster| {
        wait_until("the replies keep to their share", || {
            (0..3).all(|node| cluster.client(node).info("working_memory_reply") <= 2 << 20)
        });
    };
    jobs.take(&cluster, leader);
    wait_for_spills(&cluster);
    fail_over(&mut cluster, leader, follower);
    jobs.take(&cluster, follower);
    crash_all(&mut cluster);
    wait_for_spills(&cluster);
    jobs.take(&cluster, follower);
}

#[test]
fn replies_survive_a_checkpoint_that_lacks_their_values() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("partitions", "1"));
    let leader = cluster.only_leader();
    // These keys make the scan last for several requests.
    let ballast = Vec::from_iter((0..20_000).map(|it| format!("{it} x")));
    for pairs in ballast.chunks(500) {
        run(
            &mut cluster.client(leader),
            &format!("MSET {}", pairs.join(" ")),
        );
    }
    let mut jobs = Jobs::create(&cluster, leader, 100, 1000);
    let mut nodes = [0, 1, 2].map(|node| cluster.client(node));
    nodes.iter_mut().for_each(|it| run(it, "BGSAVE"));
    jobs.take(&cluster, leader);
    wait_until("the checkpoints end", || {
        nodes
            .iter_mut()
            .all(|it| it.info("rdb_bgsave_in_progress") == 0)
    });
    crash_all(&mut cluster);
    jobs.take(&cluster, leader);
    assert_eq!(cluster.client(leader).run("DBSIZE").integer(), Some(20_000));
}

#[test]
fn forwarded_replies_are_neither_logged_nor_kept() {
    let (cluster, leader, follower) = three_nodes();
    let mut client = cluster.client(leader);
    run(
        &mut client,
        "SET page %abcdefghij | RPUSH jobs %a %b %c %d | XADD events 1 f %a | XGROUP CREATE events g 0",
    );
    for lines in [
        "LPOP jobs | LPOP jobs",
        "BLPOP jobs 0",
        "XREADGROUP GROUP g c STREAMS events >",
        "MULTI | GET page | EXPIRE page 9000 | EXEC",
        "EVAL return(redis.call('GET','page')) 1 page | SET page b NX GET | GETDEL page",
    ] {
        let bytes = logged(&mut client, |_| run(&mut cluster.client(follower), lines));
        assert!(bytes < SMALL_RECORD, "{lines}: {bytes} bytes");
    }
    cluster.wait_until_replicas_agree(3);
    wait_until("the replies are freed", || {
        (0..3).all(|node| cluster.client(node).info("working_memory_reply") == 0)
    });
}

/// Writes `item` after temporary keys in its own partition, and in others.
const TEMPORARY: &str = "MULTI | SET a %a | RPUSH {item}b %a %b | HSET item f 1 | SADD c %a b c | SELECT 1 | SET a kept | SELECT 0 \
    | DEL a {item}b c | HSET item g 2 | SET c kept | EXEC";

#[test]
fn small_changes_give_replicas_the_same_values_and_versions() {
    let (mut cluster, leader, follower) = three_nodes();
    let mut client = cluster.client(leader);
    run(
        &mut client,
        "PFADD all x | PFDEBUG TODENSE all | PFADD few k l m n o p | SET bits %a | SETBIT one 9000 1 | HSET h a %a b %b",
    );
    for lines in [
        "PFADD all a b c d e f g h i j",
        "PFMERGE all few",
        "HEXPIRE h 9000 FIELDS 2 a b | HPERSIST h FIELDS 1 b",
        "BITOP OR bits bits one",
        "BITFIELD bits SET u8 0 1 SET u8 30000 1 | SETBIT far 800000 1 | SETRANGE far 200000 x",
        "EVAL redis.call('BITOP','NOT','t','bits');return{redis.call('BITCOUNT','t'),redis.call('DEL','t')} 2 t bits",
        TEMPORARY,
    ] {
        let bytes = logged(&mut client, |it| run(it, lines));
        assert!(bytes < SMALL_RECORD, "{lines}: {bytes} bytes");
    }
    assert_eq!(client.run("PFCOUNT all").integer(), Some(17));
    let reads = [
        "ITEM.GET item f",
        "MGET all bits t a c",
        "HMGET h a b",
        "HPEXPIRETIME h FIELDS 2 a b",
    ]
    .map(words);
    let before = client.pipeline(&reads);
    fail_over(&mut cluster, leader, follower);
    assert_eq!(cluster.client(follower).pipeline(&reads), before);
}

#[test]
fn temporary_keys_are_noticed_though_they_are_not_logged() {
    let options = Options::new(Program::Subject).flag("partitions", "4");
    let mut server = Server::start(options.flag("notify-keyspace-events", "KA"));
    let [mut client, mut watcher, mut subscriber] = [(); 3].map(|()| server.connect());
    watcher.expect_ok("WATCH a");
    subscriber.run("SUBSCRIBE __keyspace@0__:a");
    assert!(logged(&mut client, |it| run(it, TEMPORARY)) < SMALL_RECORD);
    assert_eq!(
        [(); 2].map(|()| subscriber.read().items()[2].text()),
        ["set", "del"]
    );
    run(&mut watcher, "MULTI | SET c lost | EXEC");
    assert_eq!(client.run("GET c").text(), "kept");

    let reads = ["ITEM.GET item f", "MGET a c", "DBSIZE", "SELECT 1", "GET a"].map(words);
    let before = client.pipeline(&reads);
    server.kill();
    server.restart();
    assert_eq!(server.connect().pipeline(&reads), before);

    // The change feed has every change.
    server
        .connect()
        .expect_ok("CONFIG SET change-log-size 16mb");
    assert!(
        logged(&mut server.connect(), |it| run(
            it,
            "MULTI | SET a %a | DEL a | EXEC"
        )) > VALUE_BYTES as u64
    );
}

#[test]
fn large_replies_survive_a_failover() {
    let (mut cluster, leader, follower) = three_nodes();
    let (mut id, mut client) = (issue(&cluster, follower), cluster.client(leader));
    // Together, their replies exceed what a partition keeps of small ones.
    let writes = [
        ("RPUSH {k}list", "LPOP {k}list"),
        ("SET {k}string", "GETDEL {k}string"),
        ("SADD {k}set", "SPOP {k}set"),
        ("ZADD {k}zset 1", "ZPOPMIN {k}zset 2"),
        (
            "SET {k}read",
            "EVAL return{redis.call('GETDEL',KEYS[1])} 1 {k}read",
        ),
    ];
    let value = "x".repeat(900_000);
    for (fill, _) in writes {
        run(&mut client, &format!("{fill} {value}"));
    }
    let sent = writes.map(|(_, take)| {
        id.number += 1;
        let reply = send(&cluster, follower, id, take);
        assert!(reply.contains(&value), "{take}: {reply:.80}");
        (id, take, reply)
    });
    fail_over(&mut cluster, leader, follower);
    for (mut id, take, first) in sent {
        id.is_resent = true;
        let reply = send(&cluster, follower, id, take);
        assert!(reply == first, "{take}: {reply:.80}");
    }
}
