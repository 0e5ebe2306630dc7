//! Time series move between Redis and a sharded cluster, with their rules and open buckets.

use std::sync::mpsc::{TryRecvError, channel};

use coterie_harness::scripts::Script;
use coterie_harness::{Cluster, Connection, Link, Program, Server, Setup};

use super::{follow, info, run_all, settle, source, switch};

const AGGREGATORS: [&str; 8] = [
    "sum", "avg", "min", "range", "first", "last", "count", "twa",
];

fn redis() -> Server {
    Server::start(Script::with_modules(source(Program::Redis8)))
}

fn sharded() -> Setup {
    Setup::new(3, Link::Loopback)
        .flag("partitions", "8")
        .sharded()
}

/// Gives each aggregator a rule with a closed and an open bucket. Half of the destinations are renamed.
fn fill(client: &mut Connection, prefix: &str) {
    for (index, aggregator) in AGGREGATORS.iter().enumerate() {
        let (key, suffix) = (format!("{prefix}:{aggregator}"), ["new", "old"][index % 2]);
        run_all(client, &format!(
            "TS.CREATE {key}\nTS.CREATE {key}:{suffix}\nTS.CREATERULE {key} {key}:{suffix} AGGREGATION {aggregator} 8
             TS.MADD {key} 0 1 {key} 4 3 {key} 8 5\nRENAME {key}:{suffix} {key}:new\nTS.ADD {key} 12 9"
        ));
    }
}

/// Closes the open buckets on two servers that no longer replicate.
fn assert_rules_agree(mut clients: [&mut Connection; 2]) {
    for prefix in ["copied", "streamed"] {
        for aggregator in AGGREGATORS {
            let [one, other] = clients.each_mut().map(|client| {
                run_all(client, &format!("TS.ADD {prefix}:{aggregator} 16 1"));
                client.run(&format!("TS.RANGE {prefix}:{aggregator}:new - +"))
            });
            assert_eq!(one, other, "{prefix}:{aggregator}");
            assert_eq!(one.items().len(), 2);
        }
    }
}

#[test]
#[ignore = "needs the modules of Redis: tests/run modules"]
fn rules_move_into_a_sharded_cluster_even_if_it_redirects() {
    let redis = redis();
    let cluster = Cluster::start(sharded().flag("redirect", "moved"));
    let (from, to) = (&mut redis.connect(), &mut cluster.client(0));
    fill(from, "copied");
    follow(to, redis.port());
    fill(from, "streamed");
    settle(from, to);
    switch(to);
    to.expect_ok("CONFIG SET redirect proxy");
    assert_rules_agree([from, to]);
}

#[test]
#[ignore = "needs the modules of Redis: tests/run modules"]
fn rules_move_out_of_a_sharded_cluster() {
    let redis = redis();
    let cluster = Cluster::start(sharded());
    let (from, to) = (&mut cluster.client(0), &mut redis.connect());
    fill(from, "copied");
    follow(to, cluster.address(0).port());
    fill(from, "streamed");
    assert_eq!(from.run("COTERIE.WAITREPLICAS 1 0").integer(), Some(1));
    switch(to);
    assert_rules_agree([from, to]);
}

#[test]
#[ignore = "needs the modules of Redis: tests/run modules"]
fn rules_that_are_created_during_full_syncs_reach_old_and_new_replicas() {
    let replicas = [(); 6].map(|()| redis());
    let cluster = Cluster::start(sharded());
    std::thread::scope(|scope| {
        let _writers = [0, 1, 2].map(|node| {
            let (mut client, (running, stop)) = (cluster.client(node), channel::<()>());
            scope.spawn(move || {
                for number in (0..).take_while(|_| stop.try_recv() == Err(TryRecvError::Empty)) {
                    let lines = "TS.CREATE s#\nTS.CREATE d#\nTS.CREATERULE s# d# AGGREGATION sum 8\nTS.ADD s# 1 1";
                    run_all(&mut client, &lines.replace('#', &format!("{node}:{number}")));
                }
            });
            running
        });
        for replica in &replicas {
            let to = &mut replica.connect();
            to.expect_ok("CONFIG SET propagation-error-behavior panic");
            follow(to, cluster.address(0).port());
        }
    });
    let from = &mut cluster.client(0);
    assert_eq!(from.run("COTERIE.WAITREPLICAS 6 0").integer(), Some(6));
    let destinations = from.run("KEYS d*");
    assert!(!destinations.items().is_empty());
    for to in &mut Vec::from_iter(replicas.iter().map(Server::connect)) {
        for key in destinations.items().iter().map(|it| it.text()) {
            let open_bucket = to.run(&format!("TS.GET {key} LATEST"));
            assert_eq!(open_bucket.items().len(), 2, "{key}");
        }
    }
}

#[test]
#[ignore = "needs the modules of Redis: tests/run modules"]
fn rules_reach_a_replica_whatever_else_their_transaction_does() {
    // In each history, `#s` ends with a rule for `#d`. `RULE` lacks only the duration.
    const HISTORIES: [&str; 6] = [
        "TS.CREATE #s; MULTI; TS.CREATE #d; RULE 8; TS.ADD #s 1 1; EXEC",
        "TS.CREATE #d; MULTI; TS.CREATE #s; RULE 8; TS.ADD #s 1 1; EXEC",
        "TS.CREATE #s; TS.CREATE #d; MULTI; RULE 8; TS.MADD #s 1 1 #s 9 1; TS.DEL #d - +; EXEC",
        "TS.CREATE #s; TS.CREATE #d; RULE 4; TS.DELETERULE #s #d; RULE 8",
        "TS.CREATE #s; TS.CREATE #d; RULE 4; MULTI; TS.DELETERULE #s #d; RULE 8; EXEC",
        "TS.CREATE #s; TS.CREATE #d; TS.CREATE #e; RULE 8; MULTI; TS.CREATERULE #s #e AGGREGATION max 8
         TS.MADD #s 1 1 #s 9 1; TS.DEL #d - +; EXEC; TS.DELETERULE #s #e",
    ];
    let redis = redis();
    let (single, cluster) = (Server::subject(), Cluster::start(sharded()));
    let masters = [
        (single.connect(), single.port()),
        (cluster.client(0), cluster.address(0).port()),
    ];
    for (mut from, port) in masters {
        let (to, numbers) = (&mut redis.connect(), 0..4 * HISTORIES.len());
        follow(to, port);
        for (number, history) in numbers.clone().zip(HISTORIES.iter().cycle()) {
            let lines = format!("{history}; TS.ADD #s 17 2")
                .replace(" RULE", " TS.CREATERULE #s #d AGGREGATION sum");
            run_all(
                &mut from,
                &lines.replace('#', &number.to_string()).replace(';', "\n"),
            );
        }
        assert_eq!(from.run("COTERIE.WAITREPLICAS 1 0").integer(), Some(1));
        switch(to);
        for number in numbers {
            let [ours, theirs] = [&mut from, &mut *to].map(|client| {
                run_all(client, &format!("TS.ADD {number}s 25 3"));
                ["d", "e"].map(|key| client.run(&format!("TS.RANGE {number}{key} - +")))
            });
            assert_eq!(ours, theirs, "history {number}");
        }
    }
}

#[test]
#[ignore = "needs the modules of Redis: tests/run modules"]
fn increments_without_a_timestamp_keep_their_total_and_are_reported() {
    let redis = redis();
    let target = Server::subject();
    let (from, to) = (&mut redis.connect(), &mut target.connect());
    follow(to, redis.port());
    for _ in 0..20 {
        run_all(
            from,
            "TS.INCRBY n 1\nTS.ADD n * 7 ON_DUPLICATE LAST\nTS.DECRBY n 2 TIMESTAMP *",
        );
    }
    settle(from, to);
    let (theirs, ours) = (from.run("TS.GET n").items(), to.run("TS.GET n").items());
    assert!(ours[0].integer() <= theirs[0].integer());
    assert_eq!(ours[1], theirs[1]);
    assert_eq!(info(to, "master_estimated_timestamps"), "40");
}
