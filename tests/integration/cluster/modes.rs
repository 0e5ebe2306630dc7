//! The mode that a new cluster announces: one Redis by default, and a Redis Cluster with `cluster-enabled yes`.

use std::collections::BTreeSet;

use coterie_harness::{Cluster, Connection, Link, Reply, Server, Setup, wait_until};

const KEYS: usize = 200;

/// Starts nodes without the harness' settings for the mode, which it leaves out if there is a file.
fn with_defaults(setup: Setup) -> Cluster {
    let mut cluster = Cluster::empty(setup.flag("config", "/dev/null"));
    cluster.add();
    cluster.add();
    cluster.wait_for_layout("single");
    cluster
}

fn assert_standalone(mut client: Connection) {
    assert_eq!(client.info("cluster_enabled"), 0);
    assert!(client.run("HELLO").to_string().contains("standalone"));
    for line in ["CLUSTER SLOTS", "CLUSTER INFO", "ASKING"] {
        assert!(
            client
                .run(line)
                .is_error("ERR This instance has cluster support")
        );
    }
    assert_eq!(client.info("cluster_known_nodes"), 2);
    assert_eq!(client.info("coterie_partitions_unwritable"), 0);
    client.expect_ok("MSET a 1 b 2");
    assert_eq!(client.run("DBSIZE").integer(), Some(2));
    client.expect_ok("READONLY");
}

#[test]
fn a_new_cluster_is_one_redis_in_every_layout() {
    let cluster = with_defaults(Setup::new(2, Link::Loopback));
    (0..2).for_each(|node| assert_standalone(cluster.client(node)));
    cluster.operate(0, &["cluster", "layout", "sharded"]);
    cluster.wait_for_layout("sharded");
    (0..2).for_each(|node| assert_standalone(cluster.client(node)));
    cluster.operate(1, &["cluster", "status"]);
}

#[test]
fn a_pause_at_any_node_holds_the_writes_of_all() {
    let cluster = with_defaults(Setup::new(2, Link::Loopback));
    for (paused, other) in [(0, 1), (1, 0)] {
        cluster
            .client(paused)
            .expect_ok("CLIENT PAUSE 600000 WRITE");
        let (mut writer, mut admin) = (cluster.client(other), cluster.client(other));
        assert!(admin.info("paused_timeout_milliseconds") > 0);
        writer.send(b"INCR count\r\n").unwrap();
        wait_until("the write is held", || admin.info("blocked_clients") == 1);
        admin.expect_ok("CLIENT UNPAUSE");
        assert_eq!(writer.read().integer(), Some(paused as i64 + 1));
        assert_eq!(
            cluster.client(paused).info("paused_timeout_milliseconds"),
            0
        );
    }
}

#[test]
fn a_kill_at_any_node_ends_the_connections_to_all() {
    let cluster = with_defaults(Setup::new(2, Link::Loopback));
    let mut admin = cluster.client(0);
    admin.expect_ok("ACL SETUSER app on nopass +@all");
    let mut victims = [0, 1, 1].map(|node| cluster.client(node));
    (victims.iter_mut()).for_each(|it| it.expect_ok("AUTH app any"));
    // An id stands for another connection at each node.
    victims[1].expect_ok("CLIENT SETNAME far");
    let id = victims[1].run("CLIENT ID").text();
    let by_id = admin.run(&format!("CLIENT KILL ID {id} NAME far"));
    assert_eq!(by_id.integer(), Some(0));
    assert_eq!(admin.run("CLIENT KILL USER app").integer(), Some(3));
    for mut victim in victims {
        assert!(victim.read_bytes_until(|_| false).1);
    }
}

#[test]
fn a_comparison_finds_the_databases_of_a_spare() {
    let cluster = with_defaults(
        Setup::new(2, Link::Loopback)
            .flag("replicas", "1")
            .flag("layout", "auto"),
    );
    // The second node holds no data, so its `INFO` lists no database.
    let mut client = cluster.client(1);
    client.expect_ok("SELECT 3");
    client.expect_ok("SET key value");
    let empty = Server::subject();
    let sides = [cluster.address(1).port(), empty.port()].map(|it| format!("127.0.0.1:{it}"));
    let compared = Cluster::ctl_command()
        .arg("compare")
        .args([&sides[0], "--address", &sides[1]])
        .output()
        .unwrap();
    let told = String::from_utf8_lossy(&compared.stdout);
    assert!(
        compared.status.code() == Some(2) && told.contains("key"),
        "{compared:?}"
    );
}

fn redis_cluster() -> Cluster {
    let setup = Setup::new(3, Link::Loopback)
        .sharded()
        .flag("redirect", "auto");
    Cluster::start(setup.flag("notify-keyspace-events", "E$xhT"))
}

/// Sends a command for each key to all nodes, of which only its master executes it.
fn for_each_key(cluster: &Cluster, command: &str) {
    let mut clients = [0, 1, 2].map(|node| cluster.client(node));
    for key in 0..KEYS {
        let line = command.replace('#', &key.to_string());
        let replies = clients.each_mut().map(|it| it.run(&line));
        assert_eq!(
            replies.iter().filter(|it| it.is_error("MOVED")).count(),
            2,
            "{replies:?}"
        );
    }
}

fn count(cluster: &Cluster, nodes: &[usize]) -> Option<i64> {
    (nodes
        .iter()
        .map(|it| cluster.client(*it).run("DBSIZE").integer()))
    .sum()
}

fn scan(cluster: &Cluster, nodes: &[usize]) -> Vec<String> {
    let mut keys = Vec::new();
    for mut client in nodes.iter().map(|it| cluster.client(*it)) {
        let mut cursor = "0".to_owned();
        loop {
            let reply = client.call(&["SCAN", &cursor]).items();
            keys.extend(reply[1].items().iter().map(Reply::text));
            cursor = reply[0].text();
            if cursor == "0" {
                break;
            }
        }
    }
    keys
}

#[test]
fn cluster_clients_get_each_event_once() {
    let cluster = redis_cluster();
    let channels = [
        "__keyevent@0__:set",
        "__keyevent@0__:expired",
        "__subkeyevent@0__:hset",
    ];
    let mut listeners = [0, 1, 2].map(|node| cluster.client(node));
    for (listener, channel) in (0..3).flat_map(|it| channels.map(|channel| (it, channel))) {
        listeners[listener].call(&["SUBSCRIBE", channel]);
    }
    for_each_key(&cluster, "SET timer:# 1 PX 1");
    for_each_key(&cluster, "HSET hash:# field 1");
    wait_until("the keys have expired", || {
        count(&cluster, &[0, 1, 2]) == Some(KEYS as i64)
    });

    let mut events = Vec::new();
    for listener in &mut listeners {
        // The reply follows all messages that any node has for this subscriber.
        let mut words = listener.run("PING").items();
        while words[0].text() == "message" {
            events.push([1, 2].map(|at| words[at].text()));
            words = listener.read().items();
        }
    }
    assert_eq!(BTreeSet::from_iter(&events).len(), 3 * KEYS);
    assert_eq!(events.len(), 3 * KEYS);
}

#[test]
fn a_scan_and_a_flush_are_complete_with_the_masters_from_before_a_node_returned() {
    let mut cluster = redis_cluster();
    for_each_key(&cluster, "SET key:# 1");
    assert_eq!(count(&cluster, &[0, 1, 2]), Some(KEYS as i64));
    assert_eq!(scan(&cluster, &[0, 1, 2]).len(), KEYS);

    cluster.kill(2);
    wait_until("the others have its slots", || {
        count(&cluster, &[0, 1]) == Some(KEYS as i64)
    });
    cluster.restart(2);
    cluster.wait_until_settled(3);
    wait_until("it has its slots back", || {
        count(&cluster, &[0, 1, 2]) == Some(KEYS as i64)
    });

    assert_eq!(BTreeSet::from_iter(scan(&cluster, &[0, 1])).len(), KEYS);
    let ranked = cluster.operate(0, &["keys", "big"]);
    assert!(ranked.contains(&format!("of {KEYS} keys")), "{ranked}");
    (0..2).for_each(|node| cluster.client(node).expect_ok("FLUSHALL"));
    assert_eq!(count(&cluster, &[0, 1, 2]), Some(0));
}
