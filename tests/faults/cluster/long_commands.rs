//! A long command is answered through any node, and other requests go on while it is executed and applied.
//!
//! "Meanwhile" is told by the order of replies, not by time.

use std::sync::mpsc::{self, TryRecvError};
use std::time::Duration;

use coterie_harness::{Cluster, Connection, Detection, Link, Reply, Setup, wait_until};

const MEMBERS: i64 = 500_000;
const LONG_READ: &str = "SORT_RO {a}set ALPHA LIMIT 0 1";
const LONG_WRITE: &str = "SUNIONSTORE {a}copy {a}set";
/// Time for a request to reach the leader, where nothing shows that it has.
const ARRIVAL: Duration = Duration::from_millis(700);
/// Rounds of other requests that show that these did not wait: otherwise there would be one.
const ROUNDS_MIN: i64 = 3;

/// Three nodes with one partition and a large set.
struct Scene {
    cluster: Cluster,
    leader: usize,
    follower: usize,
}

fn with_one_partition(nodes: usize) -> Cluster {
    let setup = Setup::new(nodes, Link::Loopback).flag("partitions", "1");
    Cluster::start(setup.flag("threads", "1"))
}

fn add_large_set(cluster: &Cluster, members: i64) {
    let mut client = cluster.client(0);
    for first in (0..members).step_by(10_000) {
        let mut words = vec!["SADD".to_owned(), "{a}set".to_owned()];
        words.extend((first..first + 10_000).map(|n| format!("m{n}")));
        checked(client.call(&words));
    }
}

impl Scene {
    fn new() -> Scene {
        let cluster = with_one_partition(3);
        // Afterwards the partition has an empty second half, as it has on a node to which it has moved.
        for (consistency, merges) in [("available", true), ("strict", false)] {
            cluster.set_policy("1", &format!("consistency {consistency}"));
            cluster.wait_for_eventual_mode(merges);
        }
        add_large_set(&cluster, MEMBERS);
        Scene::of(cluster)
    }

    fn without_data() -> Scene {
        let setup = for_scripts(3).flag("partitions", "1");
        Scene::of(Cluster::start(setup.flag("threads", "1")))
    }

    fn of(cluster: Cluster) -> Scene {
        let mut scene = Scene {
            cluster,
            leader: 0,
            follower: 0,
        };
        scene.settle();
        scene
    }

    /// Waits until all replicas have applied everything, and finds the leader.
    fn settle(&mut self) {
        self.cluster.wait_until_settled(3);
        self.leader = self.cluster.only_leader();
        // Digests of a large set would take seconds.
        let mut writer = self.cluster.client(self.leader);
        let mark = checked(writer.run("INCR mark")).text();
        for mut reader in (0..3).map(|node| self.client(node, "READ one")) {
            wait_until("the mark is applied", || {
                reader.run("GET mark").text() == mark
            });
        }
        self.follower = (self.leader + 1) % 3;
    }

    fn compare_replicas(mut self) {
        self.settle();
        self.cluster.wait_until_replicas_agree(3);
    }

    /// Connects to a node with a setting of `COTERIE.CONSISTENCY`.
    fn client(&self, node: usize, consistency: &str) -> Connection {
        let mut client = self.cluster.client(node);
        assert!(
            client
                .run(&format!("COTERIE.CONSISTENCY {consistency}"))
                .is_ok()
        );
        client
    }
}

fn send(client: &mut Connection, requests: &str) {
    client.send(format!("{requests}\r\n").as_bytes()).unwrap();
}

#[track_caller]
fn checked(reply: Reply) -> Reply {
    assert!(!reply.is_error(""), "{reply}");
    reply
}

/// Returns a request that counts a key up after this many seconds.
fn script(seconds: u32, key: &str) -> String {
    let now = "local now = function() local t = redis.call('TIME') return t[1] + t[2] / 1e6 end";
    let wait = format!("local stop = now() + {seconds} while now() < stop do end");
    format!("EVAL \"{now} {wait} return redis.call('INCR', KEYS[1])\" 1 {key}")
}

/// Returns a cluster in which a [`script`] of some seconds outlasts the failure timeout, and that of a request.
fn for_scripts(nodes: usize) -> Setup {
    let setup = Setup::new(nodes, Link::Loopback).detection(Detection::Moderate);
    setup
        .flag("write-timeout-ms", "1000")
        .flag("lua-time-limit", "60000")
}

/// Repeats some work, with the number of its round, until a client has its next reply. Returns that reply.
fn meanwhile(long: &mut Connection, mut work: impl FnMut(i64)) -> Reply {
    let mut rounds = 0;
    loop {
        if let Some(reply) = long.read_within(Duration::from_millis(1)) {
            assert!(rounds > ROUNDS_MIN, "only {rounds} rounds before {reply}");
            return checked(reply);
        }
        rounds += 1;
        work(rounds);
    }
}

/// Counts up a key of the long command's partition.
fn count(client: &mut Connection, round: i64) {
    if round == 1 {
        checked(client.run("DEL {a}n"));
    }
    assert_eq!(checked(client.run("INCR {a}n")).integer(), Some(round));
}

#[test]
fn other_keys_are_written_beside_a_long_read_and_read_beside_a_long_write() {
    let mut scene = Scene::new();
    for is_forwarded in [false, true] {
        scene.settle();
        let node = [scene.leader, scene.follower][usize::from(is_forwarded)];
        let [mut long, mut other, mut writer] = [(); 3].map(|()| scene.cluster.client(node));
        send(&mut long, LONG_READ);
        let first = meanwhile(&mut long, |round| count(&mut other, round));
        assert_eq!(first.items()[0].text(), "m0");

        checked(other.run("MSET {a}kept 1 {a}n 0"));
        checked(other.run("SET {a}brief 1 PX 100"));
        send(&mut long, &format!("{LONG_WRITE}\r\nSCARD {{a}}copy"));
        let stored = meanwhile(&mut long, |round| {
            if round == ROUNDS_MIN {
                send(&mut writer, "INCR {a}n\r\nINCR {a}n");
            }
            let values = checked(other.run("MGET {a}kept {a}brief"));
            assert_eq!(values.items()[0].text(), "1");
        });
        assert_eq!(stored.integer(), Some(MEMBERS));
        assert_eq!(checked(long.read()).integer(), Some(MEMBERS));
        assert_eq!(checked(writer.read()).integer(), Some(1));
        assert_eq!(checked(writer.read()).integer(), Some(2));
    }
    scene.compare_replicas();
}

#[test]
fn replicas_acknowledge_later_changes_while_they_apply_a_long_one() {
    let mut scene = Scene::new();
    let scored = "ZUNIONSTORE {a}scored 1 {a}set";
    // The second is a short record.
    for (write, last) in [
        (scored, "8"),
        ("ZREMRANGEBYRANK {a}scored 50000 450000", "9"),
    ] {
        scene.settle();
        let mut writer = scene.client(scene.leader, "WRITE all");
        let mut reader = scene.client(scene.follower, "READ one");
        let mut bystander = scene.cluster.client(scene.follower);
        checked(writer.run(write));
        // The same key is changed again before the first change is applied.
        checked(writer.call(&["ZADD", "{a}scored", last, "last"]));
        send(&mut reader, "ZSCORE {a}scored last");
        let score = meanwhile(&mut reader, |round| {
            assert_eq!(bystander.run("PING").text(), "PONG");
            count(&mut writer, round)
        });
        assert_eq!(score.text(), last);
    }
    scene.compare_replicas();
}

#[test]
fn what_is_acknowledged_and_not_yet_applied_survives_kills() {
    let mut scene = Scene::new();
    for kills_all in [false, true] {
        scene.settle();
        let mut writer = scene.client(scene.leader, "WRITE all");
        let mut saver = scene.cluster.client(scene.follower);
        checked(writer.run(LONG_WRITE));
        checked(writer.run("SREM {a}copy m1 m2"));
        checked(saver.run("BGSAVE"));
        (1..=20).for_each(|round| count(&mut writer, round));
        let victims = match kills_all {
            true => vec![0, 1, 2],
            false => vec![scene.leader],
        };
        let (cluster, follower) = (&mut scene.cluster, scene.follower);
        victims.iter().for_each(|node| cluster.kill(*node));
        // With their leader gone, the replicas have to do without it.
        let (before, after) = victims.split_at(victims.len() - 1);
        before.iter().for_each(|node| cluster.restart(*node));
        let mut client = cluster.client(if kills_all { 0 } else { follower });
        wait_until("a node answers", || !client.run("GET {a}n").is_error(""));
        cluster.restart(after[0]);
        scene.settle();
        assert_eq!(checked(client.run("GET {a}n")).text(), "20");
        let members = checked(client.run("SCARD {a}copy"));
        assert_eq!(members.integer(), Some(MEMBERS - 2));
    }
    scene.compare_replicas();
}

#[test]
fn a_new_replica_gets_a_large_key_while_writes_go_on() {
    let mut cluster = with_one_partition(2);
    add_large_set(&cluster, 4 * MEMBERS);
    cluster.set_detection(Detection::Moderate);
    let mut client = cluster.client(0);
    let (joining, is_joining) = mpsc::channel::<()>();
    let counting = std::thread::spawn(move || {
        let rounds = (1..).take_while(|_| is_joining.try_recv() == Err(TryRecvError::Empty));
        rounds.for_each(|round| count(&mut client, round))
    });
    cluster.add();
    cluster.wait_until_formed();
    drop(joining);
    counting.join().expect("no write has failed");
    cluster.set_detection(Detection::Generous);
    Scene::of(cluster).compare_replicas();
}

#[test]
fn a_script_may_take_longer_than_the_time_limit_and_holds_up_no_other_partition() {
    let setup = for_scripts(3);
    let width = 16_384 / setup.partitions() as i64;
    let cluster = Cluster::start(setup);
    let mut client = cluster.client(0);
    let mut partition = |key: &str| {
        let slot = client.call(&["CLUSTER", "KEYSLOT", key]).integer();
        slot.expect("a slot") / width
    };
    let own = partition("a");
    let keys = (0..20).map(|number| format!("k{number}"));
    let keys: Vec<String> = keys.filter(|key| partition(key) != own).collect();
    // Two of the three forward it.
    for node in 0..3 {
        let [mut long, mut other] = [(); 2].map(|()| cluster.client(node));
        let counter = format!("{{a}}{node}");
        send(
            &mut long,
            &format!("{}\r\nINCR {counter}", script(4, &counter)),
        );
        let first = meanwhile(&mut long, |round| {
            let key = &keys[round as usize % keys.len()];
            checked(other.call(&["INCR", key]));
        });
        assert_eq!(first.integer(), Some(1));
        assert_eq!(checked(long.read()).integer(), Some(2));
    }
}

/// The leader hears nobody for a moment. It would give the partition up, were it not for the lock.
#[test]
fn a_leader_does_not_fall_silent_over_the_lock_of_a_script() {
    let scene = Scene::without_data();
    let (cluster, leader) = (&scene.cluster, scene.leader);
    let mut long = cluster.client(leader);
    send(&mut long, &script(6, "a"));
    std::thread::sleep(ARRIVAL);
    let others = [1, 2].map(|step| (leader + step) % 3);
    others.iter().for_each(|node| cluster.stop(*node));
    std::thread::sleep(Detection::Moderate.timeout() + Duration::from_millis(300));
    others.iter().for_each(|node| cluster.cont(*node));
    checked(long.read());
    assert_eq!(
        others.map(|node| cluster.statistic(node, "led_partitions")),
        [Some(0); 2]
    );
}

/// A node that is not heard any more may have told its client of a failure. A flush must not come long after that.
#[test]
fn a_flush_that_has_waited_for_a_script_is_executed_only_if_its_node_is_heard() {
    let mut scene = Scene::without_data();
    // The leader must not take the other node's timeout to be as long as its own.
    scene.cluster.set_detection(Detection::Generous);
    for is_frozen in [false, true] {
        scene.settle();
        let (cluster, origin) = (&scene.cluster, scene.follower);
        let [mut long, mut flusher] = [(); 2].map(|()| cluster.client(origin));
        let mut reader = cluster.client(scene.leader);
        checked(reader.run("SET kept 1"));
        send(&mut long, &script(4, "a"));
        std::thread::sleep(ARRIVAL);
        send(&mut flusher, "FLUSHDB");
        std::thread::sleep(ARRIVAL);
        match is_frozen {
            true => cluster.stop(origin),
            false => assert!(checked(flusher.read()).is_ok()),
        }
        // The first waits for the script.
        let kept = [0, 200].map(|pause_ms| {
            std::thread::sleep(Duration::from_millis(pause_ms));
            reader.run("EXISTS kept")
        });
        cluster.cont(origin);
        assert_eq!(kept[1].integer(), Some(is_frozen.into()), "{kept:?}");
    }
}

/// Where replicas merge, a write has no id by which later ones could declare it over.
#[test]
fn a_write_without_an_id_is_not_executed_long_after_its_node_fell_silent() {
    let setup = for_scripts(2).flag("partitions", "1");
    let cluster = Cluster::start(setup.flag("replicas", "1").flag("sloppy-quorum", "yes"));
    let holder = *cluster.try_holders(0).unwrap()[0].first().unwrap();
    let origin = 1 - holder;
    wait_until("the database merges", || {
        cluster.statistic(holder, "merging_partitions") == Some(1)
    });
    let (mut writer, mut reader) = (cluster.client(origin), cluster.client(holder));
    wait_until("a write is forwarded", || writer.run("SET k old").is_ok());
    send(&mut writer, &format!("{}\r\nSET k late", script(3, "a")));
    std::thread::sleep(ARRIVAL);
    cluster.stop(origin);
    // The first waits for the script.
    let values = [0, 200].map(|pause_ms| {
        std::thread::sleep(Duration::from_millis(pause_ms));
        reader.run("GET k")
    });
    cluster.cont(origin);
    assert_eq!(values[1].text(), "old", "{values:?}");
}

/// A script of the leader's own client is not known as a long command.
#[test]
fn a_leader_does_not_fall_silent_when_a_forwarded_request_meets_its_script() {
    let mut scene = Scene::without_data();
    for request in ["LPOP {a}list 1", "BLPOP {a}list 0"] {
        scene.settle();
        let [mut long, mut other] =
            [scene.leader, scene.follower].map(|node| scene.cluster.client(node));
        checked(long.run("RPUSH {a}list job"));
        send(&mut long, &script(4, "a"));
        std::thread::sleep(ARRIVAL);
        let (popped, counted) = (other.run(request), long.read());
        checked(counted);
        assert_eq!(checked(popped).items().last().unwrap().text(), "job");
    }
}

#[test]
fn long_reads_are_not_executed_while_their_node_takes_no_replies() {
    let scene = Scene::without_data();
    let (cluster, origin) = (&scene.cluster, scene.follower);
    let hits = || cluster.statistic(scene.leader, "keyspace_hits").unwrap();
    let mut reader = cluster.client(origin);
    checked(reader.run("SETRANGE large 3000000 x"));
    let at_first = hits();
    send(&mut reader, &["GET large"; 2000].join("\r\n"));
    wait_until("the reads begin", || hits() > at_first);
    cluster.stop(origin);
    let before = hits();
    std::thread::sleep(Duration::from_secs(1));
    let executed = hits() - before;
    cluster.cont(origin);
    // Eleven replies fill the link's buffer, and a few more the sockets.
    assert!(executed < 40, "{executed} replies were built");
    assert!(before - at_first < 1900, "too few reads were left");
}

#[test]
fn a_large_element_is_taken_once_through_any_node() {
    let (cluster, value) = (with_one_partition(3), "x".repeat(1_100_000));
    for mut client in (0..3).map(|node| cluster.client(node)) {
        assert_eq!(client.call(&["RPUSH", "{a}1", &value]).integer(), Some(1));
        for line in [
            "LMOVE {a}1 {a}2 LEFT LEFT",
            "BLMOVE {a}2 {a}3 LEFT LEFT 0",
            "LPOP {a}3",
        ] {
            assert!(client.run(line).bytes() == Some(value.as_bytes()), "{line}");
        }
        assert_eq!(client.run("EXISTS {a}1 {a}2 {a}3").integer(), Some(0));
    }
}
