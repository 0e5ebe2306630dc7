//! The standby's data: each change once, through failures on both sides, and no half transaction.

use coterie_harness::{Authority, Cluster, Connection, Reply, free_port, wait_until};

use super::{assert_same, caught_up, client, encrypted, follow, setup, side};
use crate::cluster::two_phase::{pause, texts};

/// One of each of the four partitions, in their order.
const KEYS: [&str; 4] = ["b", "c", "d", "a"];

#[track_caller]
fn play(client: &mut Connection, lines: &str) {
    for line in lines.split("; ") {
        let reply = client.run(line);
        assert!(!reply.is_error(""), "{line}: {reply:?}");
    }
}

/// Edits values of all types in all partitions, also across them.
fn write(side: &Cluster, round: usize) {
    let mut client = client(side);
    for key in KEYS {
        let lines = format!(
            "APPEND {key} {round}; RPUSH l{{{key}}} x y {round}; LTRIM l{{{key}}} 1 -1; HINCRBY h{{{key}}} f 1; \
             ZADD z{{{key}}} {round} m{round}; XADD x{{{key}}} * f v; SADD s{{{key}}} {round}; EXPIRE s{{{key}}} 9000"
        );
        play(&mut client, &lines);
    }
    play(
        &mut client,
        "LMOVE l{a} l{b} LEFT RIGHT; COPY l{c} copy{c} DB 3 REPLACE",
    );
}

/// Returns how often the standby has begun to copy partitions.
fn copies(standby: &Cluster) -> usize {
    (0..standby.len())
        .map(|node| {
            standby
                .log(node)
                .matches("copying partitions from the primary")
                .count()
        })
        .sum()
}

fn wait_until_writable(side: &Cluster) {
    for key in KEYS {
        wait_until("the partition has a leader", || {
            client(side).run(&format!("SET probe{{{key}}} 1")).is_ok()
        });
    }
}

fn promote(standby: &Cluster, primary: &mut Cluster) {
    // A survivor could end a transaction that the test has paused.
    primary
        .running()
        .into_iter()
        .for_each(|node| primary.stop(node));
    primary
        .running()
        .into_iter()
        .for_each(|node| primary.kill(node));
    standby.operate(standby.running()[0], &["region", "promote"]);
}

#[test]
fn a_server_follows_over_tls_with_cold_values_and_by_the_clock_of_its_primary() {
    let (authority, ports) = (Authority::new("ours"), [free_port(), free_port()]);
    let identity = authority.issue("node");
    let [mut primary, mut standby] = ports.map(|port| {
        let setup = encrypted(&identity, &[port]);
        Cluster::start(setup.flag("disk-tier", "yes").flag("maxmemory", "1gb"))
    });
    write(&primary, 0);
    play(&mut client(&primary), "SETRANGE a 600000 end; DEBUG SPILL");
    play(
        &mut client(&standby),
        &format!("COTERIE.REGION FOLLOW localhost {}", ports[0]),
    );
    caught_up(&primary);
    let before = copies(&standby);
    assert!(before > 0);
    assert!(client(&primary).info("total_net_output_bytes") < 300_000);
    assert!(
        client(&primary)
            .run("COTERIE.REGIONLINK HELLO x")
            .is_error("ERR Malformed")
    );
    assert!(
        client(&standby)
            .run("COTERIE.APPLY x a")
            .is_error("ERR This command can only")
    );

    play(&mut client(&standby), "DEBUG SPILL");
    write(&primary, 1);
    caught_up(&primary);
    play(&mut client(&standby), "DEBUG RELOAD");
    standby.kill(0);
    // By the standby's clock, the key and the field expire between these edits.
    play(
        &mut client(&primary),
        "MULTI; HSET kept f 1; PEXPIRE kept 1; HPEXPIRE kept 1 FIELDS 1 f; HSET kept g 2; PERSIST kept; \
         HPERSIST kept FIELDS 1 f; EXEC; SWAPDB 3 4; SELECT 5; MSET a 1 b 2; FLUSHDB",
    );
    primary.kill(0);
    primary.restart(0);
    standby.restart(0);
    write(&primary, 2);
    caught_up(&primary);
    assert_eq!(texts(&client(&standby).run("HMGET kept f g")), "1 2");
    assert_same(&primary, &standby);

    let (mut writer, mut reader) = (client(&primary), client(&standby));
    play(
        &mut writer,
        "DEBUG SET-ACTIVE-EXPIRE 0; SELECT 6; SET due 1 PX 1",
    );
    caught_up(&primary);
    reader.expect_ok("SELECT 6");
    wait_until("the key is hidden", || reader.run("GET due") == Reply::Null);
    assert_eq!(reader.run("DBSIZE"), Reply::Integer(1));
    writer.expect_ok("DEBUG SET-ACTIVE-EXPIRE 1");
    wait_until("the primary removes it", || {
        reader.run("DBSIZE") == Reply::Integer(0)
    });
    assert_eq!(copies(&standby), before);

    standby.kill(0);
    play(
        &mut client(&primary),
        "CONFIG SET change-log-size 0; DEL kept; CONFIG SET change-log-size 1gb",
    );
    standby.restart(0);
    caught_up(&primary);
    assert_same(&primary, &standby);
}

#[test]
fn a_sharded_standby_outlasts_nodes_of_both_sides_and_completes_a_grouped_record() {
    let (mut primary, mut standby) = (side(3), Cluster::start(setup(3).sharded()));
    write(&primary, 0);
    follow(&standby, &primary);
    let before = copies(&standby);
    write(&primary, 1);
    primary.kill(0);
    wait_until_writable(&primary);
    write(&primary, 2);
    standby.kill(standby.only_leader());
    write(&primary, 3);
    caught_up(&primary);
    assert_same(&primary, &standby);
    assert_eq!(copies(&standby), before);

    // One leader refuses its share of a record, while the other applies its own.
    let keys = client(&standby).run("DBSIZE");
    let mut full = standby.client(standby.running()[1]);
    full.expect_ok("CONFIG SET maxmemory 1 maxmemory-policy allkeys-lru");
    client(&primary).expect_ok("MSET a new b new c new d new");
    let applied = || {
        KEYS.iter()
            .filter(|key| client(&standby).run(&format!("GET {key}")).text() == "new")
            .count()
    };
    wait_until("part of the record is applied", || applied() > 0);
    assert!(applied() < KEYS.len());
    assert_eq!(client(&standby).run("DBSIZE"), keys);
    full.expect_ok("CONFIG SET maxmemory-policy noeviction");
    promote(&standby, &mut primary);
    assert_eq!(applied(), KEYS.len());
}

#[test]
fn a_full_standby_still_applies_deletes() {
    let (primary, standby) = (side(1), side(1));
    write(&primary, 0);
    follow(&standby, &primary);
    client(&standby).expect_ok("CONFIG SET maxmemory 1");
    play(&mut client(&primary), "DEL a; HDEL h{a} f; FLUSHALL");
    caught_up(&primary);
    assert_eq!(client(&standby).run("DBSIZE"), Reply::Integer(0));
}

#[test]
fn a_promotion_commits_decided_transactions_and_aborts_the_others() {
    let (mut primary, mut standby) = (Cluster::start(setup(2).sharded()), side(1));
    client(&primary).expect_ok("MSET a 0 b 0 c 0 d 0 1{a} 0 1{b} 0");
    let _copied = pause(&primary, "DECIDED", &["INCR 1{a}", "INCR 1{b}"]);
    follow(&standby, &primary);
    // Its home stages so much that it decides after the others. The first one has only its votes.
    let large = format!("SET 2{{b}} {}", "x".repeat(100_000));
    let _decided = pause(&primary, "DECIDED", &["INCR a", "INCR b", &large]);
    let _prepared = pause(&primary, "PREPARED", &["INCR c", "INCR d"]);
    caught_up(&primary);
    let values = |side: &Cluster| texts(&client(side).run("MGET 1{a} 1{b} a b c d"));
    assert_eq!(values(&standby), "0 0 0 1 0 0");
    play(&mut client(&standby), "DEBUG RELOAD");
    standby.kill(0);
    standby.restart(0);
    promote(&standby, &mut primary);
    assert_eq!(values(&standby), "1 1 1 1 0 0");
    client(&standby).expect_ok("MSET a 2 b 2 c 2 d 2");
}

#[test]
fn eventually_consistent_databases_are_followed_in_both_directions() {
    let (primary, standby) = (side(2), Cluster::start(setup(2).sharded()));
    primary.set_policy("DEFAULT", "CONSISTENCY available");
    primary.wait_for_eventual_mode(true);
    let write = |side: &Cluster| {
        for (node, key) in KEYS.iter().enumerate() {
            play(
                &mut side.client(node % 2),
                &format!("INCR {key}; RPUSH l{{{key}}} x; HINCRBY h{{{key}}} f 1"),
            );
        }
    };
    write(&primary);
    follow(&standby, &primary);
    standby.wait_for_eventual_mode(true);
    write(&primary);
    standby.operate(0, &["region", "switchover"]);
    write(&standby);
    for key in KEYS {
        wait_until("all writes have come back", || {
            let lines = [
                format!("GET {key}"),
                format!("LLEN l{{{key}}}"),
                format!("HGET h{{{key}}} f"),
            ];
            lines
                .iter()
                .all(|line| client(&primary).run(line).text() == "3")
        });
    }
}

#[test]
fn an_eventually_consistent_cluster_can_follow_a_standalone_server() {
    let (cluster, server) = (side(2), side(1));
    cluster.set_policy("DEFAULT", "CONSISTENCY available");
    cluster.wait_for_eventual_mode(true);
    play(&mut client(&cluster), "SET a 1; SET b 1; SET c 1");
    follow(&server, &cluster);
    server.operate(0, &["region", "switchover"]);
    play(&mut client(&server), "APPEND a 2; DEL b");
    cluster.wait_for_eventual_mode(false);
    caught_up(&server);
    let before = copies(&cluster);
    play(&mut client(&server), "APPEND a 3");
    caught_up(&server);
    assert_same(&server, &cluster);
    assert_eq!(copies(&cluster), before);
}

#[test]
fn a_standby_checks_the_name_in_the_certificate_of_its_primary() {
    let (authority, ports) = (Authority::new("ours"), [free_port(), free_port()]);
    let identity = authority.issue("node");
    let [primary, standby] = ports.map(|port| Cluster::start(encrypted(&identity, &[port])));
    let (mut here, line) = (
        client(&standby),
        format!("COTERIE.REGION FOLLOW 127.0.0.1 {}", ports[0]),
    );
    here.expect_ok("CONFIG SET tls-replication-server-name east.example");
    let refusal = here.run(&line);
    assert!(
        refusal.is_error("") && refusal.text().contains("east.example"),
        "{refusal}"
    );
    here.expect_ok("CONFIG SET tls-replication-server-name localhost");
    here.expect_ok(&line);
    caught_up(&primary);
}
