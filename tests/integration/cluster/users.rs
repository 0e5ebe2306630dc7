//! Users, libraries and cluster-wide settings are agreed, and the same on every node.

use std::fs;
use std::thread;

use coterie_harness::{Cluster, Link, Reply, Setup, wait_until};

const LIBRARY: &str = "#!lua name=lib\nredis.register_function('one', function() return 1 end)";

fn setup(nodes: usize) -> Setup {
    Setup::new(nodes, Link::Loopback).flag("partitions", "4")
}

fn change(cluster: &Cluster, node: usize, line: &str) {
    let reply = cluster.client(node).run(line);
    assert!(!reply.is_error(""), "{line}: {reply}");
}

/// Makes the first change after a node has died or come back. It is repeated during an election, so it must be idempotent.
fn change_after_fault(cluster: &Cluster, node: usize, line: &str) {
    cluster.eventually(|| {
        let reply = cluster.client(node).run(line);
        if reply.is_error("CLUSTERDOWN") || reply.is_error("NOQUORUM") {
            return Err(reply.to_string());
        }
        assert!(!reply.is_error(""), "{line}: {reply}");
        Ok(())
    });
}

fn admits(cluster: &Cluster, node: usize, login: &str) -> bool {
    cluster.client(node).run(&format!("AUTH {login}")).is_ok()
}

fn setting(cluster: &Cluster, node: usize, name: &str) -> String {
    let reply = cluster.client(node).run(&format!("CONFIG GET {name}"));
    reply.items()[1].text()
}

#[test]
fn a_blocked_client_gets_no_data_after_its_permission_is_revoked() {
    let cluster = Cluster::start(setup(2));
    change(&cluster, 0, "ACL SETUSER worker on nopass ~* +@all");
    // One waits at the key's leader, and one through the other node.
    let workers = [0, 1].map(|node| {
        let mut worker = cluster.client(node);
        worker.expect_ok("AUTH worker any");
        worker.send(b"BLPOP jobs 0\r\n").expect("it is open");
        worker
    });
    let queued = |node| cluster.client(node).info("clients_in_queues");
    wait_until("both wait", || queued(0) + queued(1) == 2);
    change(&cluster, 0, "ACL SETUSER worker resetkeys");
    change(&cluster, 0, "RPUSH jobs one");
    for mut worker in workers {
        assert_eq!(
            worker.read().text(),
            "-NOPERM No permissions to access a key"
        );
    }
    assert_eq!(cluster.client(0).run("LPOP jobs").text(), "one");
}

#[test]
fn a_change_is_on_every_node_when_it_is_answered() {
    let cluster = Cluster::start(setup(3));
    change(
        &cluster,
        1,
        "ACL SETUSER alice on >wonder ~a:* +@all -time -@geo",
    );
    change(&cluster, 2, "CONFIG SET busy-reply-threshold 77 hz 33");
    for node in 0..3 {
        let mut client = cluster.client(node);
        assert!(client.run("AUTH alice wonder").is_ok());
        assert!(client.run("GET b").is_error("NOPERM"));
        let listed = client.run("ACL LIST").items()[0].text();
        assert!(listed.ends_with("+@all -time -@geo"), "{listed}");
        let refusal = client.call(&["EVAL", "return redis.pcall('time')", "1", "a:1"]);
        assert!(refusal.text().contains("User alice has no"), "{refusal}");
        assert_eq!(setting(&cluster, node, "lua-time-limit"), "77");
        assert_eq!(setting(&cluster, node, "hz") == "33", node == 2);
    }
    // Programs that send a change to each node go on working.
    for line in [
        "ACL SETUSER alice <wonder >land",
        "CONFIG SET redirect moved",
    ] {
        (0..3).for_each(|node| change(&cluster, node, line));
    }
    let mut client = cluster.client(0);
    for bad in [
        "ACL SETUSER alice off <typo",
        "CONFIG SET redirect proxy hz x",
    ] {
        let words: Vec<&str> = bad.split(' ').collect();
        assert!(client.call(&words).is_error("ERR"));
    }
    assert_eq!(setting(&cluster, 1, "redirect"), "moved");

    let mut elsewhere = cluster.client(2);
    for client in [&mut client, &mut elsewhere] {
        assert!(client.run("AUTH alice land").is_ok());
    }
    assert_eq!(client.run("ACL DELUSER alice"), Reply::Integer(1));
    assert!(client.is_closed() && elsewhere.is_closed());
    assert!((0..3).all(|node| !admits(&cluster, node, "alice land")));
}

#[test]
fn libraries_are_flushed_and_restored_on_every_node() {
    let cluster = Cluster::start(setup(2));
    let call = |words: &[&str]| cluster.client(0).call(words);
    assert_eq!(
        call(&["FUNCTION", "LOAD", "REPLACE", LIBRARY]).text(),
        "lib"
    );
    let mut client = cluster.client(1);
    let dump = client.run("FUNCTION DUMP");
    assert!(call(&["FUNCTION", "LOAD", LIBRARY]).is_error("ERR Library 'lib' already"));
    let large = format!("{LIBRARY}\n--{}", "x".repeat(2 << 20));
    let refused = call(&["FUNCTION", "LOAD", "REPLACE", &large]);
    assert!(
        refused.is_error("ERR a cluster's users, function libraries and"),
        "{refused}"
    );
    assert!(call(&["FUNCTION", "FLUSH"]).is_ok());
    assert!(client.run("FCALL one 0").is_error("ERR Function not found"));
    let restore = [
        b"FUNCTION",
        &b"RESTORE"[..],
        dump.bytes().unwrap(),
        b"FLUSH",
    ];
    let restored = client.call(&restore);
    assert!(restored.is_ok(), "{restored}");
    assert_eq!(cluster.client(0).run("FCALL one 0"), Reply::Integer(1));
}

#[test]
fn concurrent_changes_of_one_user_all_take_effect() {
    let cluster = Cluster::start(setup(3));
    let rule = |node, number| format!("~{node}:{number}:*");
    thread::scope(|scope| {
        for node in 0..3 {
            let mut client = cluster.client(node);
            scope.spawn(move || {
                for number in 0..8 {
                    let line = format!("ACL SETUSER shared {}", rule(node, number));
                    client.expect_ok(&line);
                }
            });
        }
    });
    for asked in 0..3 {
        let user = cluster.client(asked).run("ACL GETUSER shared").to_string();
        for (node, number) in (0..3).flat_map(|node| (0..8).map(move |number| (node, number))) {
            assert!(user.contains(&rule(node, number)), "{user}");
        }
    }
}

#[test]
fn nodes_that_were_away_catch_up_and_a_minority_changes_nothing() {
    let mut cluster = Cluster::start(setup(3));
    change(&cluster, 0, "ACL SETUSER old on >word");
    cluster.kill(2);
    change_after_fault(&cluster, 0, "ACL DELUSER old");
    change(&cluster, 1, "ACL SETUSER new on >word");
    change(&cluster, 1, "CONFIG SET notify-keyspace-events Kg");
    cluster.restart(2);
    cluster.eventually(|| match setting(&cluster, 2, "notify-keyspace-events") {
        events if events == "gK" => Ok(()),
        other => Err(other),
    });
    assert!(admits(&cluster, 2, "new word") && !admits(&cluster, 2, "old word"));

    // Alone, a node has only its disk to ask.
    (0..3).for_each(|node| cluster.kill(node));
    cluster.restart(0);
    assert!(admits(&cluster, 0, "new word") && !admits(&cluster, 0, "old word"));
    assert_eq!(setting(&cluster, 0, "notify-keyspace-events"), "gK");
    let refused = cluster.client(0).run("ACL DELUSER new");
    assert!(refused.is_error("CLUSTERDOWN No majority"), "{refused}");
    cluster.restart(1);
    change_after_fault(&cluster, 0, "ACL SETUSER later");
    assert!(admits(&cluster, 0, "new word") && admits(&cluster, 1, "new word"));
}

#[test]
fn a_leader_without_its_majority_leaves_nothing_for_later() {
    // The first node founds the consensus, and leads it.
    let mut cluster = Cluster::start(setup(3));
    (1..3).for_each(|node| cluster.kill(node));
    let refused = cluster.client(0).run("ACL SETUSER ghost on >word");
    assert!(refused.is_error("CLUSTERDOWN No majority"), "{refused}");
    cluster.restart(1);
    change_after_fault(&cluster, 0, "ACL SETUSER later");
    assert!((0..2).all(|node| !admits(&cluster, node, "ghost word")));
}

#[test]
fn nodes_that_join_a_single_server_get_what_commands_made_there() {
    let mut cluster = Cluster::start(setup(1));
    change(&cluster, 0, "ACL SETUSER early on >word");
    change(&cluster, 0, "CONFIG SET lua-time-limit 99");
    let loaded = cluster.client(0).call(&["FUNCTION", "LOAD", LIBRARY]);
    assert_eq!(loaded.text(), "lib");
    let late = cluster.add();
    assert!(admits(&cluster, late, "early word"));
    assert_eq!(setting(&cluster, late, "lua-time-limit"), "99");
    assert_eq!(cluster.client(late).run("FCALL one 0"), Reply::Integer(1));
}

#[test]
fn the_file_of_one_node_applies_there_until_the_cluster_agrees_otherwise() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("users.acl");
    fs::write(&file, "user kept on >word\nuser fired on >word\n").unwrap();
    let mut cluster = Cluster::start(setup(2).node_flag(1, "aclfile", file.to_str().unwrap()));
    change(&cluster, 0, "ACL SETUSER made on >word");
    change(&cluster, 0, "ACL DELUSER fired");
    cluster.kill(1);
    cluster.restart(1);
    cluster.wait_for_log(1, &["overrides", "user 'fired'"]);
    cluster.wait_for_log(1, &["aclfile lacks", "'made'"]);
    let admitted = |node| {
        ["kept", "fired", "made"].map(|name| admits(&cluster, node, &format!("{name} word")))
    };
    assert_eq!(admitted(0), [false, false, true]);
    assert_eq!(admitted(1), [true, false, true]);

    fs::write(&file, "user kept on >word\nuser fired nonsense\n").unwrap();
    assert!(cluster.client(1).run("ACL LOAD").is_error("ERR"));
    assert_eq!(admitted(0), [false, false, true]);
    fs::write(&file, "user kept on >word\n").unwrap();
    cluster.wait_until_settled(2);
    change_after_fault(&cluster, 1, "ACL LOAD");
    assert_eq!([admitted(0), admitted(1)], [[true, false, false]; 2]);
}

#[test]
fn passwords_reach_other_nodes_as_hashes_only() {
    const PASSWORD: &str = "in-the-clear";
    let cluster = Cluster::start(setup(2).flag("loglevel", "debug"));
    change(
        &cluster,
        1,
        &format!("ACL SETUSER bob on >{PASSWORD} +@all"),
    );
    let mut client = cluster.client(1);
    let words = ["CONFIG", "SET", "requirepass", PASSWORD];
    assert!(client.call(&words).is_ok());
    let listed = client.run("ACL LIST").items()[0].text();
    let hash = &listed.split('#').nth(1).expect("a password")[..64];
    for node in 0..2 {
        let mut client = cluster.client(node);
        assert!(client.run("PING").is_error("NOAUTH"));
        assert!(client.run(&format!("AUTH {PASSWORD}")).is_ok());
        let stored = fs::read(cluster.dir(node).join("topology/log")).unwrap();
        let stored = String::from_utf8_lossy(&stored);
        assert!(stored.contains(hash) && !stored.contains(PASSWORD));
        let told = ["COTERIE.TOPOLOGY", "CLUSTER INFO", "INFO everything"];
        let told = told.map(|line| client.run(line).to_string()).concat() + &cluster.log(node);
        assert!(!told.contains(hash) && !told.contains(PASSWORD));
    }
}

#[test]
fn a_password_in_the_flags_of_a_node_is_not_lost_to_an_open_default_user() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("users.acl");
    fs::write(&file, "user kept on >word\n").unwrap();
    let mut cluster = Cluster::start(setup(2).node_flag(0, "aclfile", file.to_str().unwrap()));
    change(&cluster, 0, "ACL SETUSER default -flushall");
    let shown = |cluster: &Cluster| cluster.client(1).run("ACL GETUSER default").to_string();
    wait_until("the rule", || shown(&cluster).contains("-flushall"));
    *cluster.setup_mut() = setup(2).node_flag(2, "requirepass", "word");
    // The usual wait for a node needs one without a password.
    let new = cluster.spawn_new();
    let ping = || {
        cluster
            .try_client(new)
            .and_then(|mut it| it.try_run("PING"))
    };
    wait_until("the node answers", || ping().is_ok());
    assert!(ping().unwrap().is_error("NOAUTH"));
    let mut client = cluster.client(new);
    assert!(client.run("AUTH word").is_ok());
    assert!(client.run("FLUSHALL").is_error("NOPERM"));

    change_after_fault(&cluster, 0, "ACL LOAD");
    wait_until("the loaded user", || admits(&cluster, new, "kept word"));
    assert!(ping().unwrap().is_error("NOAUTH"));
    let words = ["CONFIG", "SET", "requirepass", ""];
    assert!(client.call(&words).is_ok());
    assert_eq!(ping().unwrap().text(), "PONG");
}

#[test]
fn a_refused_join_leaves_a_single_server_as_it_was() {
    let mut cluster = Cluster::start(setup(1));
    change(&cluster, 0, "ACL SETUSER passing on >word");
    *cluster.setup_mut() = setup(1).flag("partitions", "8");
    let log = cluster.try_add().unwrap_err();
    assert!(log.contains("partitions"), "{log}");
    *cluster.setup_mut() = setup(1);
    cluster.terminate(0);
    cluster.restart(0);
    assert!(!admits(&cluster, 0, "passing word"));
}

#[test]
fn a_transaction_sees_its_own_changes() {
    let cluster = Cluster::start(setup(2));
    change(&cluster, 0, "ACL SETUSER begun");
    let mut client = cluster.client(1);
    let limit = "5001";
    let replies = client.pipeline(&[
        vec!["MULTI"],
        vec!["FUNCTION", "LOAD", "REPLACE", LIBRARY],
        vec!["FCALL", "one", "0"],
        vec!["FCALL", "one", "1", "key"],
        vec!["CONFIG", "SET", "lua-time-limit", limit],
        vec!["CONFIG", "GET", "lua-time-limit"],
        vec!["EXEC"],
    ]);
    let reply = &replies[6];
    assert!(!reply.is_error(""), "{reply}");
    let items = reply.items();
    assert_eq!(items[1], Reply::Integer(1), "{reply}");
    assert_eq!(items[2], Reply::Integer(1), "{reply}");
    assert_eq!(items[4].items()[1].text(), limit);
}
