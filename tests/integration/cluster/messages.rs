//! Published messages, keyspace events and invalidations follow commits, and precede later replies.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coterie_harness::{Cluster, Connection, Link, Protocol, Reply, Setup, wait_until};

fn setup(layout: &str, events: &str) -> Setup {
    Setup::new(3, Link::Loopback)
        .flag("layout", layout)
        .flag("notify-keyspace-events", events)
}

fn resp3(cluster: &Cluster, node: usize) -> Connection {
    let mut client = cluster.client(node);
    client.set_protocol(Protocol::Resp3);
    client.run("HELLO 3");
    client
}

/// Sends commands that are separated by semicolons. Returns their number.
fn send(client: &mut Connection, lines: &str) -> usize {
    client
        .send(format!("{lines};").replace(';', "\r\n").as_bytes())
        .unwrap();
    lines.split(';').count()
}

fn pipeline(client: &mut Connection, lines: &str) -> Reply {
    let mut replies: Vec<_> = (0..send(client, lines)).map(|_| client.read()).collect();
    assert!(!replies.iter().any(|it| it.is_error("")), "{replies:?}");
    replies.pop().unwrap()
}

fn message(listener: &mut Connection) -> String {
    listener.read().items().last().unwrap().text()
}

fn keys() -> impl Iterator<Item = String> {
    (0..12).map(|n| format!("key:{n}"))
}

fn for_keys(command: impl Fn(String) -> String) -> String {
    keys().map(command).collect::<Vec<_>>().join(";")
}

/// A client with a local cache.
struct Caching {
    client: Connection,
    cache: BTreeMap<String, Reply>,
}

impl Caching {
    fn new(cluster: &Cluster, node: usize) -> Self {
        let mut client = resp3(cluster, node);
        client.expect_ok("CLIENT TRACKING ON");
        Caching {
            client,
            cache: BTreeMap::new(),
        }
    }

    fn reply(&mut self) -> Reply {
        loop {
            match self.client.read() {
                Reply::Push(items) if items[1] == Reply::Null => self.cache.clear(),
                Reply::Push(items) => items[1]
                    .items()
                    .iter()
                    .for_each(|key| _ = self.cache.remove(&key.text())),
                reply => return reply,
            }
        }
    }

    fn run(&mut self, lines: &str) {
        (0..send(&mut self.client, lines)).for_each(|_| _ = self.reply());
    }

    fn fill(&mut self) {
        send(&mut self.client, &for_keys(|key| format!("GET {key}")));
        for key in keys() {
            let value = self.reply();
            self.cache.insert(key, value);
        }
    }

    #[track_caller]
    fn assert_empty(&self) {
        assert_eq!(self.cache, BTreeMap::new());
    }
}

#[test]
fn nothing_is_sent_before_its_commit() {
    let mut cluster = Cluster::start(setup("single", "K$"));
    let leader = cluster.only_leader();
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    let (mut writer, mut listener) = (cluster.client(leader), resp3(&cluster, leader));
    listener.run("PSUBSCRIBE *");
    listener.expect_ok("CLIENT TRACKING ON BCAST");
    // The lease of this read lets the leader batch the write.
    writer.run("GET key");
    followers.iter().for_each(|node| cluster.stop(*node));
    send(
        &mut writer,
        "SET key 1;PUBLISH news plain;EVAL \"redis.call('PUBLISH','news','script')\" 0",
    );
    send(&mut writer, "MULTI;PUBLISH news multi;EXEC");
    let early = listener.read_within(Duration::from_millis(200));
    followers.iter().for_each(|node| cluster.cont(*node));
    assert_eq!(early, None);
    assert_eq!(listener.read().items()[0].text(), "invalidate");
    assert_eq!(
        [(); 4].map(|()| message(&mut listener)),
        ["set", "plain", "script", "multi"]
    );
    drop(listener);
    messages_keep_their_order(&cluster, followers[0]);
    invalidations_precede_later_replies(&cluster, followers[1]);
    noloop_skips_only_own_changes(&cluster, leader);
    noloop_skips_only_own_changes(&cluster, followers[0]);
    a_stopping_leader_delivers_its_messages(&mut cluster, leader);
}

fn a_stopping_leader_delivers_its_messages(cluster: &mut Cluster, leader: usize) {
    const MESSAGES: usize = 5000;
    let follower = (leader + 1) % 3;
    let [mut writer, mut listener] = [leader, follower].map(|node| cluster.client(node));
    listener.run("SUBSCRIBE last");
    let script =
        "for n = 1, ARGV[1] do redis.call('PUBLISH', 'last', string.rep(' ', 1000) .. n) end";
    // The follower stalls, and the messages don't fit into its socket.
    cluster.stop(follower);
    writer.call(&["EVAL", script, "0", &MESSAGES.to_string()]);
    send(&mut writer, "SHUTDOWN NOSAVE");
    std::thread::sleep(Duration::from_millis(500));
    cluster.cont(follower);
    cluster.wait_until_exit(leader);
    for number in 1..=MESSAGES {
        assert_eq!(message(&mut listener).trim(), number.to_string());
    }
}

/// It can't tell whether the others have failed, or go on writing without it.
fn an_isolated_node_flushes_caches(cluster: &mut Cluster) {
    let mut reader = Caching::new(cluster, 0);
    reader.fill();
    (1..3).for_each(|node| cluster.stop(node));
    (1..3).for_each(|node| cluster.kill(node));
    assert_eq!(reader.client.read().items()[1], Reply::Null);
}

#[test]
fn several_leaders_deliver_like_one() {
    let mut cluster = Cluster::start(setup("sharded", "K$"));
    subscribers_are_counted(&cluster);
    messages_keep_their_order(&cluster, 1);
    invalidations_precede_later_replies(&cluster, 2);
    errors_count_at_the_clients_node(&cluster);
    noloop_skips_only_own_changes(&cluster, 1);
    no_stale_value_stays_cached(&cluster);
    an_isolated_node_flushes_caches(&mut cluster);
}

fn errors_count_at_the_clients_node(cluster: &Cluster) {
    let mut client = cluster.client(0);
    for key in keys() {
        client.expect_ok(&format!("SET {key} text"));
        assert!(client.run(&format!("LPOP {key}")).is_error("WRONGTYPE"));
        pipeline(&mut client, &format!("MULTI;RPOP {key};EXEC"));
    }
    let info = client.run("INFO errorstats commandstats").text();
    assert!(info.contains("errorstat_WRONGTYPE:count=24\r"), "{info}");
    let pops = info.lines().find(|it| it.starts_with("cmdstat_lpop:"));
    assert!(pops.unwrap().contains("failed_calls=12"), "{info}");
}

fn subscribers_are_counted(cluster: &Cluster) {
    let mut listeners = [0, 1].map(|node| cluster.client(node));
    for listener in &mut listeners {
        pipeline(listener, "SUBSCRIBE room;PSUBSCRIBE r*;SSUBSCRIBE shard");
    }
    let mut client = cluster.client(2);
    assert_eq!(
        client.run("PUBSUB NUMSUB room").items()[1].integer(),
        Some(2)
    );
    assert_eq!(
        client.run("PUBSUB SHARDNUMSUB shard").items()[1].integer(),
        Some(2)
    );
    assert_eq!(
        client.run("PUBSUB CHANNELS r*").items(),
        [Reply::Bulk(b"room".into())]
    );
    assert_eq!(client.run("PUBSUB NUMPAT").integer(), Some(1));
    listeners[0].run("UNSUBSCRIBE");
    assert_eq!(client.run("PUBLISH room x").integer(), Some(3));
    assert_eq!(client.run("SPUBLISH shard x").integer(), Some(2));
    for key in keys() {
        let script = "return redis.call('PUBLISH', 'room', 'x')";
        assert_eq!(client.call(&["EVAL", script, "1", &key]).integer(), Some(3));
    }
    assert_eq!(
        pipeline(&mut client, "MULTI;DEL key;PUBLISH room x;EXEC").items()[1].integer(),
        Some(3)
    );
    client.expect_ok("CONFIG SET redirect moved");
    assert_eq!(client.run("PUBSUB NUMPAT").integer(), Some(0));
    client.expect_ok("CONFIG SET redirect proxy");
    drop(listeners);
    wait_until("they are gone", || {
        client.run("PUBLISH room x").integer() == Some(0)
    });
}

fn messages_keep_their_order(cluster: &Cluster, node: usize) {
    let [mut writer, mut listener, mut reader] =
        [0, 1, 2].map(|step| cluster.client((node + step) % 3));
    for key in keys() {
        listener.run(&format!("SUBSCRIBE __keyspace@0__:{key}"));
        writer.expect_ok(&format!("SET {key} 1"));
        assert_eq!(listener.run("UNSUBSCRIBE").items()[0].text(), "message");
        assert_eq!(listener.read().items()[0].text(), "unsubscribe");
    }
    listener.run("SUBSCRIBE news");
    for round in keys() {
        let count = send(
            &mut writer,
            &(for_keys(|key| format!("SET {key} {round}")) + ";PUBLISH news written"),
        );
        assert_eq!(message(&mut listener), "written");
        assert_eq!(reader.run(&format!("GET {round}")).text(), round);
        (0..count).for_each(|_| _ = writer.read());
    }
    let script = "\"redis.call('INCR',KEYS[1]) redis.call('PUBLISH','news',KEYS[1])\"";
    pipeline(
        &mut writer,
        &for_keys(|key| format!("PUBLISH news {key};EVAL {script} 1 n:{key}")),
    );
    for key in keys() {
        assert_eq!(
            [(); 2].map(|()| message(&mut listener)),
            [key.clone(), format!("n:{key}")]
        );
    }
}

fn invalidations_precede_later_replies(cluster: &Cluster, node: usize) {
    let (mut reader, mut writer) = (Caching::new(cluster, node), cluster.client((node + 1) % 3));
    let writes = for_keys(|key| format!("SET {key} new"));
    reader.fill();
    for key in keys() {
        reader.client.expect_ok(&format!("SET {key} own"));
        reader.run("PING");
        assert!(!reader.cache.contains_key(&key));
    }
    for change in [writes.as_str(), "FLUSHALL"] {
        reader.fill();
        reader.run(&format!("{change};PING"));
        reader.assert_empty();
        reader.fill();
        pipeline(&mut writer, change);
        reader.run("GET other");
        reader.assert_empty();
    }
    for queue in 0..6 {
        reader.fill();
        send(&mut reader.client, &format!("BLPOP queue:{queue} 0"));
        wait_until("it is blocked", || {
            cluster.client(node).info("blocked_clients") == 1
        });
        let count = send(&mut writer, &format!("{writes};RPUSH queue:{queue} job"));
        reader.reply();
        reader.assert_empty();
        (0..count).for_each(|_| _ = writer.read());
    }
}

fn noloop_skips_only_own_changes(cluster: &Cluster, node: usize) {
    let [mut own, mut other] = [(); 2].map(|()| Caching::new(cluster, node));
    own.client.expect_ok("CLIENT TRACKING ON NOLOOP");
    for change in ["SET k own;GET k", "MULTI;SET k own;GET k;EXEC"] {
        own.fill();
        other.fill();
        own.run(&for_keys(|key| change.replace('k', &key)));
        own.run("PING");
        assert_eq!(own.cache.len(), keys().count(), "{change}");
        other.run("PING");
        other.assert_empty();
        other.run(&for_keys(|key| format!("SET {key} other")));
        own.run("PING");
        own.assert_empty();
    }
}

/// An invalidation that overtook the reply with the old value would leave that in the cache.
fn no_stale_value_stays_cached(cluster: &Cluster) {
    let (mut reader, mut writer) = (Caching::new(cluster, 0), cluster.client(1));
    for round in 0..20 {
        let count = send(&mut writer, &for_keys(|key| format!("SET {key} {round}")));
        reader.fill();
        (0..count).for_each(|_| _ = writer.read());
        reader.run("PING");
        assert!(
            reader
                .cache
                .values()
                .all(|it| it.text() == round.to_string()),
            "{:?}",
            reader.cache
        );
    }
    reader.run("READONLY");
    reader.fill();
    pipeline(&mut writer, &for_keys(|key| format!("DEL {key}")));
    wait_until("the follower's values are invalidated", || {
        reader.run("PING");
        reader.cache.is_empty()
    });
}

#[test]
fn a_failover_loses_no_expiry_and_leaves_no_cache_stale() {
    fail_over("single");
    fail_over("sharded");
}

fn fail_over(layout: &str) {
    const TIMERS: usize = 60;
    let mut cluster = Cluster::start(setup(layout, "Ex"));
    let leader = (0..3)
        .max_by_key(|node| cluster.statistic(*node, "led_partitions"))
        .unwrap();
    let survivors = [(leader + 1) % 3, (leader + 2) % 3];
    let [_doomed, mut listener] = [leader, survivors[0]].map(|node| {
        let mut listener = cluster.client(node);
        listener.run("SUBSCRIBE __keyevent@0__:expired");
        listener
    });
    let mut reader = Caching::new(&cluster, survivors[1]);
    reader.fill();
    let timers: Vec<_> = (0..TIMERS)
        .map(|n| format!("SET {n} 1 PX {}", 1 + 20 * n))
        .collect();
    let mut writer = cluster.client(leader);
    pipeline(&mut writer, &timers.join(";"));
    // Some events are sent, some wait for their commit when the leader dies, and some are not due yet.
    let mut heard = BTreeSet::from([message(&mut listener)]);
    survivors.iter().for_each(|node| cluster.stop(*node));
    std::thread::sleep(Duration::from_millis(400));
    cluster.kill(leader);
    survivors.iter().for_each(|node| cluster.cont(*node));
    while heard.len() < TIMERS {
        assert!(heard.insert(message(&mut listener)), "a duplicate");
    }
    assert_eq!(listener.run("PING").items()[0].text(), "pong");
    wait_until("the cache is flushed", || {
        reader.run("PING");
        reader.cache.is_empty()
    });
    let count = |cluster: &Cluster, node| {
        cluster
            .client(node)
            .run("PUBSUB NUMSUB __keyevent@0__:expired")
            .items()[1]
            .integer()
    };
    assert_eq!(count(&cluster, survivors[1]), Some(1));
    cluster.restart(leader);
    wait_until("all count the survivor's subscriber", || {
        (0..3).all(|node| count(&cluster, node) == Some(1))
    });
}

#[test]
fn an_expiry_outlasts_a_successor_that_hands_over_before_it_sends_the_event() {
    const ZONES: [&str; 3] = ["east", "west", "north"];
    let setup = (0..3).fold(setup("single", "Ex"), |it, node| {
        it.node_flag(node, "zone", ZONES[node])
    });
    let partitions = setup.partitions();
    let cluster = Cluster::start(setup);
    let (mut last, mut listener) = (cluster.client(2), cluster.client(2));
    let hand_over_to = |node: usize| {
        cluster
            .client(node)
            .expect_ok(&format!("CONFIG SET leader-zone {}", ZONES[node]));
        wait_until("the zone leads", || {
            cluster.statistic(node, "led_partitions") == Some(partitions)
        });
    };
    listener.run("SUBSCRIBE __keyevent@0__:expired");
    // Keeps the first two leaders from sending the events.
    for node in 0..2 {
        cluster.client(node).expect_ok("DEBUG SET-ACTIVE-EXPIRE 0");
    }
    for node in 0..2 {
        hand_over_to(node);
        last.expect_ok(&format!("SET {{t}}{node} 1 PX 1"));
        wait_until("the last node has removed the key", || {
            last.run("INCR {t}");
            last.info("expired_keys") > node as u64
        });
    }
    hand_over_to(2);
    assert_eq!(message(&mut listener), "{t}0");
    assert_eq!(message(&mut listener), "{t}1");
}

#[test]
fn a_burst_of_expiries_is_retained_until_it_is_delivered_and_survives_a_failover() {
    const TIMERS: u64 = 1500;
    const ALWAYS_RETAINED_BYTES: u64 = 4 << 20;
    let mut cluster = Cluster::start(setup("single", "Ex"));
    let leader = (0..3)
        .max_by_key(|node| cluster.statistic(*node, "led_partitions"))
        .unwrap();
    let mut followers = [1, 2].map(|next| cluster.client((leader + next) % 3));
    let (mut writer, mut listener) = (cluster.client(leader), cluster.client((leader + 1) % 3));
    listener.run("SUBSCRIBE __keyevent@0__:expired");

    // A key that is replaced before the followers have removed it is retained too.
    followers
        .iter_mut()
        .for_each(|it| it.expect_ok("DEBUG SET-ACTIVE-EXPIRE 0"));
    writer.expect_ok("SET replaced 1 PX 1");
    let mut heard = BTreeSet::from([message(&mut listener)]);
    writer.expect_ok("SET replaced 2");
    for follower in &mut followers {
        wait_until("it is retained", || {
            follower.info("retained_expired_bytes") > 0
        });
        follower.expect_ok("DEBUG SET-ACTIVE-EXPIRE 1");
    }
    for (end, fails) in [(TIMERS, false), (2 * TIMERS, true)] {
        // The followers remove the keys as writes advance the time, before the leader has sent any event.
        writer.expect_ok("DEBUG SET-ACTIVE-EXPIRE 0");
        let timers = (end - TIMERS..end).map(|n| format!("SET {{t}}{n:04000} 1 PX 1"));
        pipeline(&mut writer, &Vec::from_iter(timers).join(";"));
        wait_until("the followers have removed the keys", || {
            writer.run("INCR {t}");
            followers
                .iter_mut()
                .all(|it| it.info("expired_keys") == end)
        });
        assert!(followers[1].info("retained_expired_bytes") > ALWAYS_RETAINED_BYTES);
        if fails {
            cluster.kill(leader);
        } else {
            writer.expect_ok("DEBUG SET-ACTIVE-EXPIRE 1");
        }
        for _ in 0..TIMERS {
            assert!(heard.insert(message(&mut listener)), "a duplicate");
        }
        wait_until("the followers forget the delivered events", || {
            followers
                .iter_mut()
                .all(|it| it.info("retained_expired_bytes") <= ALWAYS_RETAINED_BYTES)
        });
    }
    assert_eq!(listener.run("PING").items()[0].text(), "pong");
}
