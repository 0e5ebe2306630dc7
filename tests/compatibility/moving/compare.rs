//! `coterie-ctl compare` between real servers.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use coterie_harness::{Cluster, Link, Options, Program, Server, Setup, free_port, wait_until};
use serde_json::Value;

use super::churn::info;
use super::specimen::{assert_says, ctl, import, options, run, saved, write_small};

fn compare(source: u16, target: u16, flags: &[&str]) -> (i32, String) {
    let words = ["compare", &format!("127.0.0.1:{source}"), "--settle", "200"];
    ctl(&[&words, flags].concat(), target)
}

#[test]
fn each_kind_of_difference_is_named() {
    let source = Server::start(Options::new(Program::Redis8));
    let target = Server::start(options());
    let (mut old, mut new) = (source.connect(), target.connect());
    write_small(&mut old);
    run(
        &mut old,
        &["PFADD sketch a b", "SET near 1 PXAT 4000000000000"],
    );
    assert_says(import(&saved(&source), &[], target.port()), 0, &[]);
    run(
        &mut new,
        &["PFCOUNT sketch", "PEXPIREAT near 4000000000900"],
    );
    assert_says(
        compare(source.port(), target.port(), &[]),
        0,
        &["All keys are equal"],
    );

    let changes = [
        ("DEL plain", "plain", "only in the source"),
        ("SET extra 1", "extra", "only in the target"),
        ("SET words 1", "words", "type: set and string"),
        ("LSET list 1 3", "list", "contents"),
        ("ZINCRBY ranks 1 a", "ranks", "contents"),
        ("PFADD sketch c", "sketch", "contents"),
        ("XSETID empty 5-5", "empty", "contents"),
        ("XACK stream group 1-1", "stream", "consumer groups"),
        ("HEXPIRE hash 1000 FIELDS 1 two", "hash", "expiry of fields"),
        ("PERSIST lasting", "lasting", "expires only in the source"),
        (
            "PEXPIREAT near 4000000001001",
            "near",
            "expiry: 1001 ms apart",
        ),
    ];
    run(&mut new, &changes.map(|(line, ..)| line));
    let (code, text) = compare(source.port(), target.port(), &["--json"]);
    assert_eq!(code, 2, "{text}");
    let report: Value = serde_json::from_str(&text).expect("JSON");
    let named = report["databases"][0]["keys"].as_array().expect("keys");
    for (_, key, what) in changes {
        let is_it = |it: &Value| it["key"] == key && it["difference"] == what;
        assert!(named.iter().any(is_it), "{key}: {text}");
    }
    assert_eq!(named.len(), changes.len(), "{text}");
    assert_eq!(report["databases"][1]["differing"], 0);

    run(&mut new, &["FUNCTION FLUSH"]);
    run(
        &mut old,
        &[
            "ACL SETUSER reader on >secret ~* +@all",
            "ACL SETUSER default off",
        ],
    );
    assert_says(
        compare(source.port(), target.port(), &[]),
        1,
        &["--source-password"],
    );
    let login = ["--source-user", "reader", "--source-password", "secret"];
    assert_says(
        compare(source.port(), target.port(), &login),
        2,
        &["function libraries differ"],
    );
    assert_says(
        compare(target.port(), target.port(), &[]),
        1,
        &["the same server"],
    );
}

#[test]
fn keys_that_change_meanwhile_are_looked_at_again() {
    let (source, target) = (Server::oracle(), Server::start(options()));
    let (mut old, mut new) = (source.connect(), target.connect());
    run(&mut old, &["SET late 1"]);
    let address = format!("127.0.0.1:{}", source.port());
    let compare = |settle: &str| ctl(&["compare", &address, "--settle", settle], target.port());
    let mut looks = || {
        let info = old.run("INFO commandstats").text();
        let calls = info.split("cmdstat_dump:calls=").nth(1);
        calls
            .and_then(|it| it.split(',').next()?.parse().ok())
            .unwrap_or(0)
    };
    // The target's first keys arrive after the first look.
    std::thread::scope(|scope| {
        let compared = scope.spawn(|| compare("6000"));
        wait_until("it is looked at again", || looks() >= 2);
        run(&mut new, &["SET late 1"]);
        assert_says(compared.join().unwrap(), 0, &["equal"]);
    });
    let is_over = AtomicBool::new(false);
    run(&mut new, &["SET late 0"]);
    let said = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(SeqCst) {
                run(&mut old, &["INCR late"]);
                std::thread::sleep(std::time::Duration::from_millis(5));
            }
        });
        let said = compare("3000");
        is_over.store(true, SeqCst);
        said
    });
    assert_says(said, 3, &["\"late\"", "(changing)"]);
}

#[test]
fn lag_is_no_difference() {
    let redis = || Options::new(Program::Oracle).flag("repl-diskless-sync-delay", "0");
    for pair in [[redis(), options()], [options(), redis()]] {
        let [master, replica] = pair.map(Server::start);
        let (mut writer, mut reader) = (master.connect(), replica.connect());
        run(
            &mut reader,
            &[&format!("REPLICAOF 127.0.0.1 {}", master.port())],
        );
        wait_until("the link is up", || {
            info(&mut reader, "master_link_status") == "up"
        });
        run(&mut reader, &["CLIENT PAUSE 600000 WRITE"]);
        write_small(&mut writer);
        // The offset of Coterie trails its writes until then. Redis refuses the command.
        writer.run("COTERIE.WAITREPLICAS 0 0");
        let (master, replica) = (master.port(), replica.port());
        for (source, target, samples) in [(master, replica, "1000"), (replica, master, "0")] {
            let flags = ["--lag-timeout", "0", "--samples", samples];
            assert_says(compare(source, target, &flags), 3, &["has not caught up"]);
        }
        std::thread::scope(|scope| {
            run(&mut reader, &["CONFIG RESETSTAT"]);
            let compared = scope.spawn(|| compare(master, replica, &["--lag-timeout", "600000"]));
            wait_until("it has seen differences", || {
                reader
                    .run("INFO commandstats")
                    .text()
                    .contains("cmdstat_dump")
            });
            run(&mut reader, &["CLIENT UNPAUSE"]);
            assert_says(compared.join().unwrap(), 0, &["All keys are equal"]);
        });
    }
}

#[test]
fn a_replica_that_has_caught_up_can_differ() {
    let (master, replica) = (Server::start(options()), Server::oracle());
    let client = &mut replica.connect();
    run(client, &[&format!("REPLICAOF 127.0.0.1 {}", master.port())]);
    wait_until("the link is up", || {
        info(client, "master_link_status") == "up"
    });
    run(client, &["CONFIG SET replica-read-only no", "SET stray 1"]);
    assert_says(compare(master.port(), replica.port(), &[]), 2, &["stray"]);
}

/// Starts two masters of a Redis Cluster.
fn redis_cluster() -> [Server; 2] {
    let buses = [free_port(), free_port()].map(|port| port.to_string());
    let masters = [0, 1].map(|index| {
        let options = Options::new(Program::Oracle).flag("cluster-enabled", "yes");
        Server::start(options.flag("cluster-port", &buses[index]))
    });
    let meet = format!("CLUSTER MEET 127.0.0.1 {} {}", masters[1].port(), buses[1]);
    run(
        &mut masters[1].connect(),
        &["CLUSTER ADDSLOTSRANGE 8001 16383"],
    );
    run(
        &mut masters[0].connect(),
        &["CLUSTER ADDSLOTSRANGE 0 8000", &meet],
    );
    wait_until("the cluster is whole", || {
        let is_ok = |it: &Server| it.connect().run("CLUSTER INFO").text().contains("state:ok");
        masters.iter().all(is_ok)
    });
    masters
}

#[test]
fn clusters_are_compared_by_samples_or_whole() {
    let setup = Setup::new(2, Link::Loopback).flag("partitions", "16");
    let cluster = Cluster::start(setup.flag("redirect", "moved"));
    let masters = redis_cluster();
    let (whole, mut clients) = (Server::oracle(), masters.each_ref().map(Server::connect));
    clients.iter_mut().for_each(|client| {
        let writes: Vec<_> = (0..300)
            .map(|it| vec!["SET".to_owned(), format!("key:{it}"), format!("value:{it}")])
            .collect();
        // Each master takes its own keys.
        client.pipeline(&writes);
    });
    run(&mut whole.connect(), &["DEBUG POPULATE 300"]);
    let (source, target) = (masters[0].port(), cluster.address(0).port());
    assert_says(import(&saved(&whole), &[], target), 0, &["300 keys"]);
    let sampled = ["--samples", "20"];
    assert_says(
        compare(source, target, &sampled),
        0,
        &["Counts and samples are equal"],
    );
    assert_says(
        compare(source, target, &["--all"]),
        0,
        &["All keys are equal"],
    );

    for client in &mut clients {
        client.run("DEL key:7");
    }
    assert_says(
        compare(source, target, &["--samples", "0"]),
        2,
        &["299", "300"],
    );
    assert_says(
        compare(source, target, &["--all"]),
        2,
        &["\"key:7\"  only in the target"],
    );
    assert_says(
        compare(target, source, &["--all"]),
        2,
        &["\"key:7\"  only in the source"],
    );
}
