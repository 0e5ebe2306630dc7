//! Redis and Valkey as replicas of a node, and of a cluster.

use coterie_harness::{
    Cluster, Connection, Detection, Link, Options, Program, Server, Setup, wait_until,
};

use super::churn::{Churn, LIBRARY, info, run, wait_until_equal};

pub struct Replica {
    server: Server,
    client: Connection,
    has_field_expiry: bool,
}

impl Replica {
    /// Starts a replica that stops at the first command of its master that fails.
    pub fn of(program: Program, port: u16) -> Replica {
        let options = Options::new(program).flag("propagation-error-behavior", "panic");
        let server = Server::start(options.flag("crash-log-enabled", "no"));
        let mut client = server.connect();
        run(&mut client, &[&format!("REPLICAOF 127.0.0.1 {port}")]);
        Replica {
            server,
            client,
            has_field_expiry: program != Program::Oracle,
        }
    }

    pub fn wait_until_up(&mut self) {
        wait_until("the link is up", || {
            info(&mut self.client, "master_link_status") == "up"
        });
    }

    #[track_caller]
    pub fn wait_until_like(&mut self, master: &mut Connection) {
        self.wait_until_up();
        wait_until_equal(master, &mut self.client, self.has_field_expiry);
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.server.log_tail());
        }
    }
}

fn master() -> Server {
    Server::start(Options::new(Program::Subject).flag("partitions", "16"))
}

#[test]
fn replicas_of_each_kind_get_every_change_of_a_node() {
    let master = master();
    let client = &mut master.connect();
    // Redis 7.0 goes first, while no field expires.
    let mut churn = Churn::new(master.connect(), true).without_field_expiry();
    run(client, &["DEBUG POPULATE 500 key 6000", LIBRARY]);
    churn.write(30);
    let mut replicas = Vec::new();
    churn.during(|| {
        replicas.push(Replica::of(Program::Oracle, master.port()));
        replicas[0].wait_until_up();
    });
    let mut churn = Churn::new(master.connect(), true);
    churn.write(30);
    churn.during(|| {
        let programs = [Program::Redis8, Program::Valkey];
        replicas.extend(programs.map(|program| Replica::of(program, master.port())));
        replicas.iter_mut().for_each(Replica::wait_until_up);
    });
    let large = format!("SET large {} EX 9000", "x".repeat(1_500_000));
    let steps: [&[&str]; 5] = [
        // A transaction that meets a large value is rolled back, and executed again on another thread.
        &[
            &large,
            "MULTI",
            "RPUSH once a",
            "DEL key:5",
            "GET large",
            "EXEC",
        ],
        &[
            "MULTI",
            "SET a 1",
            "SWAPDB 0 1",
            "SET b 2",
            "FLUSHDB",
            "SET c 3",
            "EXEC",
            "FUNCTION FLUSH",
        ],
        &["FLUSHALL", LIBRARY],
        &[
            "CONFIG SET maxmemory-policy allkeys-random maxmemory 1",
            "CONFIG SET maxmemory 0",
        ],
        &[
            "ITEM.BATCH 2 cart order PUT a 1 NX PUT a 2 EX 9000",
            "ITEM.FUNCTION SET copy \"put_item('b', next_item().data)\"",
            "ITEM.CALL copy cart",
            "ITEM.DEL cart a",
        ],
    ];
    for step in steps {
        (replicas.iter_mut()).for_each(|it| it.wait_until_like(client));
        run(client, step);
        churn.write(30);
    }
    assert_eq!(client.run("WAIT 2 0").integer(), Some(2));
    assert_eq!(client.run("ROLE").items()[2].items().len(), 3);
    assert_eq!(info(client, "sync_full"), "3");
    for replica in &mut replicas {
        replica.wait_until_like(client);
        assert_eq!(
            info(&mut replica.client, "master_replid"),
            info(client, "master_replid")
        );
        wait_until("the offsets agree", || {
            info(&mut replica.client, "slave_repl_offset") == info(client, "master_repl_offset")
        });
    }
}

#[test]
fn replicas_get_the_marks_of_streams_that_their_xsetid_refuses() {
    let master = master();
    let client = &mut master.connect();
    let programs = [Program::Oracle, Program::Redis8, Program::Valkey];
    let mut replicas = programs.map(|program| Replica::of(program, master.port()));
    replicas.iter_mut().for_each(Replica::wait_until_up);
    client.expect_ok("CONFIG SET redis-version 7.0.15");
    let lowered = ["XADD x 9-5 f v", "XDEL x 9-5", "XSETID x 9-1"];
    let steps: [&[&str]; 7] = [
        // The last ID is below a deleted one, which Redis 7.0 allows, but not in one command.
        &lowered,
        &["XADD x 9-2 f v", "XADD x 9-3 f v", "XDEL x 9-2"],
        &["XSETID x 9-3 MAXDELETEDID 1-1"],
        &["DEL x", "XADD x 9-5 f v", "XDEL x 9-5"],
        &["XSETID x 9-1 MAXDELETEDID 1-1"],
        &["DEL x"],
        &[&["MULTI"], &lowered[..], &["XADD x 9-2 f v", "EXEC"]].concat(),
    ];
    for step in steps {
        run(client, step);
        (replicas.iter_mut()).for_each(|it| it.wait_until_like(client));
    }
    assert_eq!(info(client, "sync_full"), "3");
}

#[test]
fn a_replica_goes_on_from_the_backlog_and_wait_counts_it() {
    let master = master();
    let client = &mut master.connect();
    let mut replica = Replica::of(Program::Oracle, master.port());
    replica.wait_until_up();
    run(client, &["SELECT 1", "RPUSH list a"]);
    assert_eq!(client.run("WAIT 1 0").integer(), Some(1));
    let line = format!("ip=127.0.0.1,port={},state=online", replica.server.port());
    assert!(info(client, "slave0").starts_with(&line));
    assert_eq!(client.run("CLIENT KILL TYPE replica").integer(), Some(1));
    run(client, &["RPUSH list b"]);
    wait_until("it is back", || info(client, "sync_partial_ok") == "1");
    assert_eq!(client.run("WAIT 1 0").integer(), Some(1));
    run(&mut replica.client, &["SELECT 1"]);
    assert_eq!(replica.client.run("LLEN list").integer(), Some(2));
    assert_eq!(
        client.run("WAIT 2 1").integer().map(|it| it < 2),
        Some(true)
    );
    assert_eq!(info(client, "sync_full"), "1");
    let mut stranger = master.connect();
    let beyond = format!("PSYNC {} 999999999", info(client, "master_replid"));
    assert!(stranger.run(&beyond).text().starts_with("FULLRESYNC"));
}

/// Becomes a replica by hand, without any `REPLCONF`. Returns when the copy is read.
fn listen(master: &Server) -> Connection {
    let mut listener = master.connect();
    listener.send(b"SYNC\r\n").expect("it is sent");
    let is_whole = |bytes: &[u8]| {
        let head = bytes
            .trim_ascii_start()
            .split_inclusive(|byte| *byte == b'\n')
            .next();
        let head = String::from_utf8_lossy(head.unwrap_or_default());
        let length = head
            .strip_prefix('$')
            .and_then(|it| it.trim().parse::<usize>().ok());
        length.is_some_and(|length| bytes.trim_ascii_start().len() == head.len() + length)
    };
    assert!(is_whole(&listener.read_bytes_until(is_whole).0));
    listener
}

#[test]
fn the_stream_has_changes_and_not_whole_values() {
    let master = master();
    let client = &mut master.connect();
    run(
        client,
        &[
            "CONFIG SET repl-ping-replica-period 9000",
            "RPUSH l a b c",
            "XADD x 1-1 f v",
            "XGROUP CREATE x g $",
        ],
    );
    let mut listener = listen(&master);
    let told = [
        ("LPUSH l x y", "SELECT 0, LPUSH l x y"),
        ("RPOPLPUSH l m", "MULTI, RPUSH m c, RPOP l, EXEC"),
        ("XADD x 2-* f v", "XADD x 2-0 f v"),
        (
            "XREADGROUP GROUP g c STREAMS x >",
            "MULTI, XGROUP CREATECONSUMER x g c, XCLAIM x g c 0 2-0, XGROUP SETID x g 2-0, EXEC",
        ),
        ("XACK x g 2-0", "XACK x g 2-0"),
        ("XADD x IDMP producer message * f v", "XADD x"),
        ("INCR n", "SET n 1"),
        ("PEXPIRE n 50", "PEXPIREAT n, DEL n"),
        ("CONFIG SET repl-ping-replica-period 1", "PING"),
    ];
    for (line, expected) in told {
        run(client, &[line]);
        let mut expected: Vec<&str> = expected.split(", ").collect();
        // Commands on different keys or attributes may come in any order.
        while !expected.is_empty() {
            let words: Vec<String> = listener.read().items().iter().map(|it| it.text()).collect();
            let found = expected
                .iter()
                .position(|it| words.join(" ").starts_with(it));
            expected.remove(found.unwrap_or_else(|| panic!("{line} has sent {words:?}")));
        }
    }
}

#[test]
fn scattered_removals_have_a_replica_search_its_list_once() {
    let master = master();
    let client = &mut master.connect();
    let mut replica = Replica::of(Program::Oracle, master.port());
    replica.wait_until_up();
    let push = |key: &str, rounds: usize| {
        let values: String = (0..rounds).map(|it| format!(" {it} a b b")).collect();
        format!("RPUSH {key}{values} end")
    };
    run(client, &[&push("l", 50), &push("m", 50), &push("n", 9000)]);
    let both = ["LREM m 9 a", "LREM m -9 a", "LREM m 0 25", "LREM l 0 25"];
    let steps: [(&[&str], &str); 5] = [
        (&["LREM l 0 a"], "cmdstat_lrem:calls=1,"),
        (&["LREM l -70 b"], "cmdstat_lrem:calls=1,"),
        // A removal between earlier ones, and one from another list, begin anew.
        (
            &[&["MULTI"], &both[..], &["EXEC"]].concat(),
            "cmdstat_lrem:calls=3,",
        ),
        // Near both ends, two searches are shorter than one.
        (
            &["MULTI", "LREM n 1 a", "LREM n -1 a", "EXEC"],
            "cmdstat_lrem:calls=2,",
        ),
        (&["LREM n 0 b"], "cmdstat_restore:calls=1,"),
    ];
    for (step, calls) in steps {
        assert_eq!(client.run("WAIT 1 0").integer(), Some(1));
        run(&mut replica.client, &["CONFIG RESETSTAT"]);
        run(client, step);
        assert_eq!(client.run("WAIT 1 0").integer(), Some(1));
        let counted = replica.client.run("INFO commandstats").text();
        assert!(counted.contains(calls), "{step:?}: {counted}");
        replica.wait_until_like(client);
    }
    assert_eq!(info(client, "sync_full"), "1");
}

#[test]
fn a_replica_that_does_not_read_is_dropped() {
    let master = master();
    let client = &mut master.connect();
    run(
        client,
        &[r#"CONFIG SET client-output-buffer-limit "replica 4mb 0 0""#],
    );
    let _listener = listen(&master);
    assert_eq!(info(client, "connected_slaves"), "1");
    let line = format!("SET a {}", "x".repeat(200_000));
    wait_until("it is dropped", || {
        run(client, &[&line]);
        info(client, "connected_slaves") == "0"
    });
}

#[test]
fn a_replica_that_acknowledges_nothing_is_not_counted_and_is_dropped() {
    let master = master();
    let client = &mut master.connect();
    let _listener = listen(&master);
    let _silent = silent(master.connect());
    run(client, &["SET a 1"]);
    for line in ["WAIT 1 100", "COTERIE.WAITREPLICAS 1 100"] {
        assert_eq!(client.run(line).integer(), Some(0), "{line}");
    }
    assert_eq!(info(client, "connected_slaves"), "2");
    run(client, &["CONFIG SET repl-timeout 1"]);
    // After `SYNC` no acknowledgements are due.
    wait_until("one is dropped", || info(client, "connected_slaves") == "1");
}

/// Becomes a replica as `redis-cli --replica` does, which acknowledges the end of the copy and nothing else.
fn listen_without_keys(master: &Server) -> Connection {
    let mut listener = master.connect();
    run(&mut listener, &[r#"REPLCONF rdb-filter-only """#]);
    assert!(
        listener
            .run("SYNC")
            .is_error("ERR Filtered replica requires EOF")
    );
    run(&mut listener, &["REPLCONF capa eof"]);
    listener.send(b"SYNC\r\n").expect("it is sent");
    let is_whole = |bytes: &[u8]| {
        let marked = bytes.strip_prefix(b"$EOF:");
        let parts = marked.and_then(|it| it.split_at_checked(40));
        parts.is_some_and(|(mark, rest)| rest.ends_with(mark))
    };
    assert!(is_whole(&listener.read_bytes_until(is_whole).0));
    listener.send(b"REPLCONF ACK 0\r\n").expect("it is sent");
    listener
}

/// Becomes a replica by `PSYNC` that acknowledges nothing.
fn silent(mut connection: Connection) -> Connection {
    let reply = connection.run("PSYNC ? -1");
    assert!(reply.text().starts_with("FULLRESYNC"), "{reply:?}");
    connection
}

/// Reads the stream up to a word. Returns `false` if it ends before.
fn is_sent(replica: &mut Connection, word: &str) -> bool {
    let has_word = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains(word);
    has_word(&replica.read_bytes_until(has_word).0)
}

#[test]
fn a_tool_that_wants_only_the_stream_gets_it_and_owes_nothing() {
    let master = master();
    let client = &mut master.connect();
    run(client, &["SET old 1"]);
    let mut listener = listen_without_keys(&master);
    assert_eq!(client.run("COTERIE.WAITREPLICAS 1 100").integer(), Some(0));
    run(client, &["CONFIG SET repl-timeout 1"]);
    // The tool is silent for longer than two replicas in turn are put up with.
    for _ in 0..2 {
        assert!(silent(master.connect()).read_bytes_until(|_| false).1);
    }
    run(client, &["SET later 1"]);
    assert!(is_sent(&mut listener, "later"));
}

#[test]
fn the_stream_goes_on_while_clients_are_paused() {
    let master = master();
    let client = &mut master.connect();
    let mut listener = listen(&master);
    run(
        client,
        &[
            "CONFIG SET repl-ping-replica-period 1",
            "CLIENT PAUSE 9000000 ALL",
        ],
    );
    listener.send(b"REPLCONF ACK 0\r\n").expect("it is sent");
    for _ in 0..3 {
        assert_eq!(listener.read().items()[0].text(), "PING");
    }
}

/// Writes to two databases. Returns the command that counts the acknowledged keys of each, and their number.
fn write_keys(writer: &mut Connection, prefix: &str) -> [(String, i64); 2] {
    [0, 1].map(|database| {
        run(writer, &[&format!("SELECT {database}")]);
        let keys: Vec<String> = (0..100).map(|it| format!("{prefix}:{it}")).collect();
        let writes: Vec<_> = keys.iter().map(|key| vec!["SET", key, "1"]).collect();
        for reply in writer.pipeline(&writes) {
            assert!(reply.is_ok(), "{reply}");
        }
        (format!("EXISTS {}", keys.join(" ")), keys.len() as i64)
    })
}

/// Checks that the replica has all acknowledged writes as soon as the barrier has answered.
fn check_barrier(replica: &mut Replica, master: &mut Connection, writer: &mut Connection) {
    replica.wait_until_up();
    let written = write_keys(writer, "cut");
    assert_eq!(master.run("COTERIE.WAITREPLICAS 1 0").integer(), Some(1));
    for (database, (exists, count)) in written.into_iter().enumerate() {
        replica.client.run(&format!("SELECT {database}"));
        assert_eq!(replica.client.run(&exists).integer(), Some(count));
    }
}

#[test]
fn only_administrators_may_become_replicas() {
    let master = master();
    let client = &mut master.connect();
    assert!(
        client
            .run("REPLCONF colour red")
            .is_error("ERR Unrecognized")
    );
    assert!(
        client
            .run("COTERIE.FEED x")
            .is_error("ERR This command can only")
    );
    run(
        client,
        &["ACL SETUSER app on nopass ~* +@all -@admin", "AUTH app x"],
    );
    for line in ["SYNC", "PSYNC ? -1", "REPLCONF capa eof"] {
        assert!(client.run(line).is_error("NOPERM"), "{line}");
    }
}

#[test]
fn a_replica_follows_a_cluster_that_loses_a_node() {
    follow_a_cluster("single");
    follow_a_cluster("sharded");
}

fn follow_a_cluster(layout: &str) {
    let setup = Setup::new(3, Link::Loopback)
        .flag("layout", layout)
        .flag("partitions", "16");
    let mut cluster = Cluster::start(setup);
    let client = &mut cluster.client(0);
    run(
        client,
        &["COTERIE.POLICY SET 1 consistency available", LIBRARY],
    );
    cluster.wait_for_eventual_mode(true);
    cluster.wait_until_all_lead();
    let mut churn = Churn::new(cluster.client(1), false);
    churn.write(4);
    let mut replica = Replica::of(Program::Redis8, cluster.address(0).port());
    for first in ["PING", "FLUSHALL"] {
        replica.wait_until_up();
        let id = info(&mut replica.client, "master_replid");
        client.run(first);
        churn.write(3);
        replica.wait_until_like(client);
        // A new copy would hide what the stream lacks.
        assert_eq!(info(&mut replica.client, "master_replid"), id);
    }
    assert_eq!(client.run("WAIT 2 0").integer(), Some(2));
    let writer = &mut cluster.client(2);
    churn.during(|| check_barrier(&mut replica, client, writer));
    cluster.kill(2);
    churn.write(2);
    replica.wait_until_like(client);
    let unproven = client.run("COTERIE.WAITREPLICAS 1 0");
    assert!(unproven.is_error("ERR A node that holds"), "{unproven:?}");
    super::export::tells_of_a_node_that_is_away(cluster.address(1).port(), client);
    super::migrate::moves_keys(client);
}

#[test]
fn a_node_that_stops_hands_its_last_writes_to_its_replica() {
    let mut master = master();
    let mut replica = Replica::of(Program::Oracle, master.port());
    replica.wait_until_up();
    let mut client = master.connect();
    run(&mut client, &["CONFIG SET shutdown-timeout 80"]);
    let last = format!("{}SHUTDOWN\r\n", "INCR last\r\n".repeat(1000));
    client.send(last.as_bytes()).expect("it is sent");
    assert!(master.wait_exit().success());
    assert_eq!(replica.client.run("GET last").text(), "1000");
}

#[test]
fn a_stop_waits_neither_for_listeners_nor_for_replicas_that_leave() {
    let mut master = master();
    let mut client = master.connect();
    run(&mut client, &["CONFIG SET shutdown-timeout 9000"]);
    let (_listener, mut leaving) = (listen(&master), silent(master.connect()));
    client.send(b"SHUTDOWN\r\n").expect("it is sent");
    assert!(is_sent(&mut leaving, "GETACK"));
    drop(leaving);
    assert!(master.wait_exit().success());
}

#[test]
fn a_stop_takes_in_acknowledgements_while_clients_are_paused() {
    let mut master = master();
    let mut replica = Replica::of(Program::Oracle, master.port());
    replica.wait_until_up();
    let lines = [
        "CONFIG SET shutdown-timeout 9000",
        "SET last write",
        "CLIENT PAUSE 9000000 ALL",
    ];
    run(&mut master.connect(), &lines);
    assert!(master.terminate().success());
    assert_eq!(replica.client.run("GET last").text(), "write");
}

/// Starts three nodes with one partition and a database that merges. Returns them, the leader and another node.
fn merging_cluster() -> (Cluster, usize, usize) {
    let setup = Setup::new(3, Link::Loopback).flag("shutdown-timeout", "9000");
    let cluster = Cluster::start(setup.flag("partitions", "1").detection(Detection::Moderate));
    run(
        &mut cluster.client(0),
        &["COTERIE.POLICY SET 1 consistency available"],
    );
    cluster.wait_for_eventual_mode(true);
    let leader = cluster.only_leader();
    (cluster, leader, (leader + 1) % 3)
}

/// Attaches a replica that acknowledges nothing, as soon as the node can make a copy.
fn silent_at(cluster: &Cluster, node: usize) -> Connection {
    let mut replica = cluster.client(node);
    wait_until("a copy begins", || {
        replica = cluster.client(node);
        replica.run("PSYNC ? -1").text().starts_with("FULLRESYNC")
    });
    replica
}

#[test]
fn a_stop_waits_for_replicas_while_another_node_is_away() {
    let (mut cluster, leader, other) = merging_cluster();
    cluster.kill(other);
    cluster.wait_until_seen_down(other);
    let mut replica = silent_at(&cluster, leader);
    let mut client = cluster.client(leader);
    client.send(b"SHUTDOWN\r\n").expect("it is sent");
    assert!(is_sent(&mut replica, "GETACK"));
    drop(replica);
    cluster.wait_until_exit(leader);
}

#[test]
fn a_copy_that_is_refused_leaves_the_stream_to_the_others() {
    let (cluster, leader, other) = merging_cluster();
    let mut replica = silent_at(&cluster, leader);
    let (mut late, mut writer) = (cluster.client(leader), cluster.client(leader));
    cluster.stop(other);
    let refusal = late.run("PSYNC ? -1");
    assert!(refusal.is_error("NOMASTERLINK"), "{refusal}");
    cluster.cont(other);
    writer.expect_ok("SET later 1");
    assert!(is_sent(&mut replica, "later"));
}
