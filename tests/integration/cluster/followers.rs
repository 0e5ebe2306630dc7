//! A client of a follower is served like one of the leader.

use std::time::Duration;

use coterie_harness::{Cluster, Connection, Link, Protocol, Reply, Setup, wait_until};

fn setup(nodes: usize) -> Setup {
    let setup = Setup::new(nodes, Link::Loopback).flag("layout", "single");
    setup.flag("replicas", &nodes.to_string())
}

/// Returns the leader and the other nodes.
fn roles(cluster: &Cluster) -> (usize, Vec<usize>) {
    let leader = cluster.only_leader();
    (
        leader,
        Vec::from_iter((0..cluster.len()).filter(|it| *it != leader)),
    )
}

/// Returns the reply to a read that the client's node has answered itself. A busy follower may forward some.
fn read_locally(client: &mut Connection, line: &str) -> Reply {
    let mut reply = Reply::Null;
    wait_until(line, || {
        let before = client.info("follower_reads");
        reply = client.run(line);
        client.info("follower_reads") > before
    });
    reply
}

fn lines(all: impl Iterator<Item = String>) -> Vec<Vec<String>> {
    all.map(|it| it.split(' ').map(str::to_owned).collect())
        .collect()
}

#[test]
fn every_replica_reads_the_latest_write() {
    for nodes in [3, 5] {
        let cluster = Cluster::start(setup(nodes));
        let (leader, followers) = roles(&cluster);
        let mut writer = cluster.client(leader);
        for mut reader in followers.iter().map(|it| cluster.client(*it)) {
            for round in 0..100 {
                writer.expect_ok(&format!("MSET a {round} b {round}"));
                let values = reader.run("MGET a b").items();
                assert_eq!(
                    Vec::from_iter(values.iter().map(Reply::text)),
                    [round.to_string(), round.to_string()]
                );
            }
            assert_eq!(read_locally(&mut reader, "GET a").text(), "99");
        }
    }
}

#[test]
fn one_of_five_replicas_answers_a_cluster_client_after_readonly() {
    let cluster = Cluster::start(setup(5).flag("redirect", "moved"));
    let (leader, followers) = roles(&cluster);
    cluster.client(leader).expect_ok("SET key value");
    let mut client = cluster.client(followers[0]);
    assert!(client.run("GET key").is_error("MOVED"));
    client.expect_ok("READONLY");
    wait_until("it answers", || {
        client.run("GET key").bytes() == Some(b"value")
    });
}

#[test]
fn a_pipeline_through_a_follower_reads_its_own_writes() {
    let cluster = Cluster::start(setup(3));
    let mut client = cluster.client(roles(&cluster).1[0]);
    let round = ["GET n", "GET n", "INCR n", "GET n", "PING", "GET n"];
    client.expect_ok("SET n 0");
    for count in 0..100 {
        let replies = client.pipeline(&lines(round.into_iter().map(str::to_owned)));
        let read = [0, 1, 3, 5].map(|it| replies[it].text());
        assert_eq!(
            read,
            [count, count, count + 1, count + 1].map(|it| it.to_string())
        );
    }
}

#[test]
fn a_follower_without_its_leader_answers_no_read() {
    let cluster = Cluster::start(setup(3));
    let (leader, followers) = roles(&cluster);
    let mut client = cluster.client(followers[0]);
    client.expect_ok("SET key value");
    read_locally(&mut client, "GET key");
    [leader, followers[1]]
        .into_iter()
        .for_each(|it| cluster.stop(it));
    client.send(b"GET key\r\n").unwrap();
    let reply = client.read_within(Duration::from_secs(1));
    assert!(matches!(reply, None | Some(Reply::Error(_))), "{reply:?}");
    let mut stale = cluster.client(followers[0]);
    stale.expect_ok("READONLY");
    assert_eq!(stale.run("GET key").text(), "value");
}

#[test]
fn the_leader_learns_which_keys_are_read_at_followers() {
    let cluster = Cluster::start(
        setup(3)
            .flag("maxmemory-policy", "allkeys-lfu")
            .flag("lfu-log-factor", "0"),
    );
    let (leader, followers) = roles(&cluster);
    let (mut leader, mut follower) = (cluster.client(leader), cluster.client(followers[0]));
    leader.expect_ok("MSET hot 1 cold 1");
    for _ in 0..20 {
        read_locally(&mut follower, "GET hot");
    }
    let mut uses = |key| leader.run(&format!("OBJECT FREQ {key}")).integer().unwrap();
    wait_until("the uses are reported", || uses("hot") >= uses("cold") + 20);
}

#[test]
fn a_script_is_killed_through_the_node_that_it_was_sent_to() {
    let cluster = Cluster::start(setup(3));
    let follower = roles(&cluster).1[0];
    let (mut client, mut other) = (cluster.client(follower), cluster.client(follower));
    assert!(other.run("SCRIPT KILL").is_error("NOTBUSY"));
    client
        .send(b"EVAL \"redis.call('SET', KEYS[1], 1) while true do end\" 1 key\r\n")
        .unwrap();
    wait_until("the script is killed", || other.run("SCRIPT KILL").is_ok());
    let reply = client.read();
    assert!(reply.to_string().contains("killed"), "{reply}");
    assert_eq!(other.run("GET key"), Reply::Null);
}

#[test]
fn a_long_forwarded_script_takes_effect_once() {
    // On a busy machine, the script gets little of a core.
    let cluster = Cluster::start(setup(3).flag("lua-time-limit", "600000"));
    let mut client = cluster.client(roles(&cluster).1[0]);
    let script =
        "for i = 1, 20000 do redis.call('INCR', KEYS[1]) end return redis.call('GET', KEYS[1])";
    let call = vec!["EVAL", script, "1", "n"];
    let replies = client.pipeline(&[call.clone(), vec!["INCR", "n"], call]);
    assert_eq!([replies[0].text(), replies[2].text()], ["20000", "40001"]);
}

#[test]
fn the_keys_that_a_script_reads_are_tracked_on_every_node() {
    let cluster = Cluster::start(setup(3));
    for node in 0..3 {
        let mut client = Connection::open_at(cluster.address(node), Protocol::Resp3).unwrap();
        client.expect_ok("CLIENT TRACKING on");
        let key = format!("undeclared:{node}");
        let script = "return redis.call('GET', ARGV[1])";
        assert_eq!(
            client.call(&["EVAL", script, "1", "declared", &key]),
            Reply::Null
        );
        cluster
            .client((node + 1) % 3)
            .expect_ok(&format!("SET {key} 1"));
        let told = client.read().to_string();
        assert!(told.contains("invalidate") && told.contains(&key), "{told}");
    }
}

#[test]
fn settings_that_govern_data_take_effect_through_a_follower() {
    let cluster = Cluster::start(setup(3));
    let (leader, followers) = roles(&cluster);
    let mut client = cluster.client(followers[0]);
    client.expect_ok("CONFIG SET hash-max-listpack-entries 1 maxmemory-policy allkeys-lfu");
    client.run("HSET hash a 1 b 2");
    assert_eq!(client.run("OBJECT ENCODING hash").text(), "hashtable");
    assert!(client.run("OBJECT FREQ hash").integer().is_some());
    let policy = cluster.client(leader).run("CONFIG GET maxmemory-policy");
    assert!(policy.to_string().contains("allkeys-lfu"), "{policy}");
}

#[test]
fn a_follower_with_many_threads_applies_a_batch_in_parallel() {
    let mut cluster = Cluster::start(setup(3).flag("threads", "4"));
    let (leader, followers) = roles(&cluster);
    let mut client = cluster.client(leader);
    let resyncs = client.info("resync_full");
    // A connected follower would get batches as small as the leader happens to read the pipeline.
    cluster.kill(followers[0]);
    for round in 0..10 {
        let write = |n: usize| match n % 5 {
            0 => format!("MSET left:{n} {round} right:{n} {round}"),
            1 => format!("RPUSH list:{} {n}", n % 7),
            2 => format!("ZADD set:{} {n} {round}:{n}", n % 7),
            3 => format!("ZREMRANGEBYRANK set:{} 0 -20", n % 7),
            _ => format!("SET key:{n} {round} EX 1000"),
        };
        let replies = client.pipeline(&lines((0..1000).map(write)));
        assert!(!replies.iter().any(|it| it.is_error("")));
    }
    cluster.restart(followers[0]);
    cluster.wait_until_replicas_agree(3);
    assert!(
        cluster
            .threads(followers[0])
            .contains(&"apply-0".to_owned())
    );
    // Its log has what it has applied.
    cluster.kill(followers[0]);
    cluster.restart(followers[0]);
    cluster.wait_until_replicas_agree(3);
    assert_eq!(client.info("resync_full"), resyncs);
}

#[test]
fn transactions_are_shown_and_counted_at_the_node_of_their_client() {
    let cluster = Cluster::start(setup(3));
    let (leader, followers) = roles(&cluster);
    for (node, first) in [
        (leader, "PING"),
        (followers[0], "PING"),
        (followers[1], "WATCH n"),
    ] {
        let [mut client, mut monitor] = [node; 2].map(|it| cluster.client(it));
        client.run("DEL n");
        monitor.expect_ok("MONITOR");
        let changes = client.info("rdb_changes_since_last_save");
        // The second transaction has to see the first, although neither has its reply yet.
        let pipeline = [
            first,
            "MULTI",
            "INCR n",
            "LPUSH n x",
            "EXEC",
            "MULTI",
            "INCR n",
            "EXEC",
        ];
        let replies = client.pipeline(&lines(pipeline.map(String::from).into_iter()));
        assert!(
            replies[4].items()[1].is_error("WRONGTYPE"),
            "{}",
            replies[4]
        );
        assert_eq!(replies[7].items()[0].integer(), Some(2));
        for name in ["INCR", "LPUSH", "EXEC"] {
            while !monitor.read().text().contains(&format!("] \"{name}\"")) {}
        }
        let statistics = client.run("INFO commandstats errorstats").text();
        for count in ["incr:calls=2,", "exec:calls=2,", "WRONGTYPE:count=1"] {
            assert!(statistics.contains(count), "{count}: {statistics}");
        }
        wait_until("the changes are counted", || {
            client.info("rdb_changes_since_last_save") > changes
        });
    }
}

/// Returns the commands that a monitor shows before the next `ECHO`. Those of scripts begin with `lua`.
fn shown_before_echo(monitor: &mut Connection) -> Vec<String> {
    let names = std::iter::repeat_with(|| {
        let line = monitor.read().text();
        let name = line.split('"').nth(1).unwrap();
        match line.contains(" [0 lua] ") {
            true => format!("lua {name}"),
            false => name.to_owned(),
        }
    });
    names.take_while(|it| it != "ECHO").collect()
}

#[test]
fn the_commands_of_a_script_are_shown_at_the_node_of_its_client() {
    let cluster = Cluster::start(setup(3));
    let (_, followers) = roles(&cluster);
    let [mut client, mut monitor] = [followers[0]; 2].map(|it| cluster.client(it));
    let [mut other, mut other_monitor] = [followers[1]; 2].map(|it| cluster.client(it));
    monitor.expect_ok("MONITOR");
    other_monitor.expect_ok("MONITOR");
    let script = "return redis.call('SET', KEYS[1], ARGV[1])";
    let eval = |value| vec!["EVAL", script, "1", "k", value];
    let (unbatched, too_long_to_show) = ("x".repeat(600 << 10), "\0".repeat(1 << 20));
    for (requests, expected) in [
        (vec![eval("v")], "EVAL, lua SET"),
        (vec![eval(&too_long_to_show)], "EVAL"),
        (vec![eval(&unbatched)], "EVAL, lua SET"),
        (
            vec![vec!["MULTI"], eval("v"), vec!["EXEC"]],
            "MULTI, EVAL, EXEC, lua SET",
        ),
    ] {
        client.pipeline(&requests);
        client.run("ECHO end");
        let mut shown = shown_before_echo(&mut monitor);
        // A slow script starts over on another thread.
        shown.dedup_by(|next, last| next == last && last.starts_with("lua"));
        assert_eq!(shown.join(", "), expected);
    }
    other.run("ECHO end");
    assert_eq!(shown_before_echo(&mut other_monitor).join(", "), "");
}

#[test]
fn a_pause_of_writes_lets_reading_transactions_and_scripts_pass() {
    let cluster = Cluster::start(setup(3));
    let (leader, followers) = roles(&cluster);
    let [mut admin, mut writer] = [leader, followers[0]].map(|it| cluster.client(it));
    admin.expect_ok("SET k 1");
    admin.expect_ok("CLIENT PAUSE 600000 WRITE");
    for mut client in [leader, followers[0]].map(|it| cluster.client(it)) {
        for first in ["PING", "WATCH k"] {
            let pipeline = [first, "MULTI", "GET k", "EXEC"].map(String::from);
            let replies = client.pipeline(&lines(pipeline.into_iter()));
            assert_eq!(replies[3].items()[0].text(), "1");
        }
        let script = "#!lua flags=no-writes\nreturn redis.call('GET', KEYS[1])";
        assert_eq!(client.call(&["EVAL", script, "1", "k"]).text(), "1");
    }
    writer.expect_ok("MULTI");
    writer.run("INCR k");
    writer.send(b"EXEC\r\n").unwrap();
    assert_eq!(writer.read_within(Duration::from_millis(200)), None);
    admin.expect_ok("CLIENT UNPAUSE");
    assert_eq!(writer.read().items()[0].integer(), Some(2));
}

#[test]
fn blocked_clients_cause_no_traffic() {
    const CLIENTS: u64 = 200;
    let cluster = Cluster::start(setup(3));
    let (leader, followers) = roles(&cluster);
    let mut workers = Vec::from_iter((0..CLIENTS).map(|_| cluster.client(followers[0])));
    for worker in &mut workers {
        worker.send(b"BRPOP jobs 0\r\n").unwrap();
    }
    let mut observer = cluster.client(followers[0]);
    wait_until("all wait", || observer.info("blocked_clients") == CLIENTS);
    wait_until("less than one message for each", || {
        let before = observer.info("total_net_repl_output_bytes");
        // Longer than the leader keeps a place that nobody asks about.
        std::thread::sleep(Duration::from_millis(3200));
        observer.info("total_net_repl_output_bytes") - before < 70 * CLIENTS
    });
    (cluster.client(leader)).run(&format!("LPUSH jobs{}", " job".repeat(workers.len())));
    for worker in &mut workers {
        assert_eq!(worker.read().items()[1].text(), "job");
    }
}

#[test]
fn watching_and_reading_transactions_keep_their_place_in_a_pipeline() {
    let cluster = Cluster::start(setup(3));
    let (leader, followers) = roles(&cluster);
    let steps = [
        ("DEL n w,WATCH w,MULTI,INCR n,EXEC", Some(1)),
        // Each `EXEC` ends the watch, whether it succeeds or not.
        ("INCR w,MULTI,INCR n,EXEC", Some(2)),
        ("WATCH w,INCR w,MULTI,INCR n,EXEC", None),
        ("MULTI,INCR n,EXEC", Some(3)),
        ("WATCH w,INCR w,MULTI,EXISTS n,EXEC", None),
        ("DEL w,MULTI,EXISTS n w,EXEC", Some(1)),
        ("SELECT 1,WATCH w,INCR w,SELECT 0,MULTI,INCR n,EXEC", None),
    ];
    for node in [leader, followers[0]] {
        let requests = steps
            .iter()
            .flat_map(|it| it.0.split(','))
            .map(String::from);
        let mut replies = cluster.client(node).pipeline(&lines(requests)).into_iter();
        for (step, expected) in steps {
            let reply = replies.nth(step.matches(',').count()).unwrap();
            assert!(!reply.is_error(""), "{step}: {reply}");
            assert_eq!(
                reply.items().first().and_then(|it| it.integer()),
                expected,
                "{step}"
            );
        }
    }
}
