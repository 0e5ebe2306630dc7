//! Logs name the real client, once, whichever node executes its commands, and a full node can be examined.

use coterie_harness::{Cluster, Connection, Link, Reply, Setup, site, wait_until};

use super::reports::{column, report};

/// Returns the address and the name of the client in each entry of any node's log that has this command and key.
fn logged(nodes: &mut [Connection], log: &str, command: [&str; 2]) -> Vec<[String; 2]> {
    let line = format!("COMMANDLOG GET -1 {log}");
    let entries = nodes.iter_mut().flat_map(|it| it.run(&line).items());
    let client = |entry: Reply| {
        let fields = entry.items();
        let words = Vec::from_iter(fields[3].items().iter().map(Reply::text));
        (words[0] == command[0] && words.iter().any(|it| it == command[1]))
            .then(|| [fields[4].text(), fields[5].text()])
    };
    entries.filter_map(client).collect()
}

#[test]
fn logs_name_the_real_client_once() {
    let three = || Setup::new(3, Link::Loopback).flag("partitions", "16");
    for (setup, is_single) in [(three(), true), (three().sharded(), false)] {
        let setup = setup
            .flag("slowlog-log-slower-than", "0")
            .flag("slowlog-max-len", "100000")
            .flag("commandlog-request-larger-than", "1000");
        let cluster = Cluster::start(setup);
        if !is_single {
            cluster.wait_until_all_lead();
        }
        let mut nodes = [0, 1, 2].map(|node| cluster.client(node));
        nodes[0].expect_ok("ACL SETUSER app on nopass ~{k}* +@all");
        // Whichever node leads the keys, two of these clients are elsewhere.
        for node in 0..3 {
            check_client_of(&cluster, node, &mut nodes);
        }
        if is_single {
            let leader = cluster.only_leader();
            let mut client = cluster.client((leader + 1) % 3);
            client.expect_ok("EVAL \"return redis.call('FLUSHDB')\" 0");
            let address = client.local_address().to_string();
            cluster.wait_for_log(leader, &["a script ran flushdb", "default", &address]);
        }
    }
}

fn check_client_of(cluster: &Cluster, node: usize, nodes: &mut [Connection]) {
    let mut client = cluster.client(node);
    let (address, name) = (client.local_address().to_string(), format!("app{node}"));
    let (key, large) = (format!("{{k}}{node}"), "v".repeat(1000));
    // A new name replaces the one that was forwarded before.
    client.expect_ok("SET {k} v");
    client.expect_ok(&format!("CLIENT SETNAME {name}"));
    wait_until("the user is known", || client.run("AUTH app any").is_ok());
    let mut monitors = [0, 1, 2].map(|node| cluster.client(node));
    monitors.iter_mut().for_each(|it| it.expect_ok("MONITOR"));

    client.expect_ok(&format!("SET {key} {large}"));
    client.pipeline(&[vec!["MULTI"], vec!["APPEND", &key, &large], vec!["EXEC"]]);
    // It takes so long that a leader starts it over on another thread.
    let script = "redis.call('STRLEN', KEYS[1]) local denied = redis.pcall('GET', ARGV[1]) \
        for i = 1, 1000000 do end return denied";
    let denied = client.call(&["EVAL", script, "1", &key, &name]);
    assert!(denied.is_error("ERR ACL failure"), "{denied}");

    let once = [[address.clone(), name.clone()]];
    for command in ["SET", "APPEND", "EVAL", "STRLEN"] {
        assert_eq!(logged(nodes, "slow", [command, &key]), once, "{command}");
    }
    for command in ["SET", "APPEND"] {
        let entries = logged(nodes, "large-request", [command, &key]);
        assert_eq!(entries, once, "{command}");
    }
    let denials = nodes.iter_mut().flat_map(|it| it.run("ACL LOG").items());
    let denials = denials.map(|it| Vec::from_iter(it.items().iter().map(Reply::text)).join(" "));
    let own = Vec::from_iter(denials.filter(|it| it.contains(&format!(" name={name} "))));
    assert!(own.len() == 1 && own[0].starts_with("count 1 "), "{own:?}");
    assert!(own[0].contains(&format!(" addr={address} ")), "{own:?}");
    assert!(own[0].contains(" user=app "), "{own:?}");
    for (index, monitor) in monitors.iter_mut().enumerate() {
        nodes[index].run("ECHO end");
        let lines = std::iter::repeat_with(|| monitor.read().text());
        let lines = lines.take_while(|it| !it.contains("\"ECHO\""));
        let shown = Vec::from_iter(lines.filter(|it| it.contains(&key) && !it.contains(" lua] ")));
        let is_named = |line: &String| line.contains(&format!(" {address}] "));
        assert!(shown.iter().all(is_named), "{shown:?}");
        assert!(
            shown.len() == 3 || index != node && shown.is_empty(),
            "{shown:?}"
        );
    }
}

#[test]
fn a_full_node_is_examined_and_avoided_while_another_has_room() {
    let (cluster, sites) = site::cluster("single", 16);
    let is_ready = |node: usize| sites[node].get("/health/ready").status == 200;
    wait_until("all are ready", || (0..3).all(is_ready));
    let mut clients = [0, 1, 2].map(|node| cluster.client(node));
    clients[1].expect_ok("CLIENT SETNAME leaky");
    clients[1].expect_ok("CONFIG SET maxclients 1");
    wait_until("it is avoided", || !is_ready(1));
    assert!(sites[1].get("/health/ready").body.contains("maxclients"));
    assert_eq!(sites[1].get("/health/live").status, 200);

    // Together, these take more than the reserve, so each must return its connection.
    for through in [0, 1, 0, 1] {
        let (code, listed) = report(&cluster, through, "clients");
        assert_eq!(code, 0, "{listed}");
        assert!(column(&listed["clients"], "name").contains(&"leaky".into()));
        let (_, status) = report(&cluster, through, "cluster status");
        assert_eq!(column(&status["nodes"], "unwritable"), [0, 0, 0]);
        let checks = column(&report(&cluster, through, "doctor").1["findings"], "check");
        assert!(checks.contains(&"connections".into()), "{checks:?}");
    }

    for node in [0, 2] {
        clients[node].expect_ok("CONFIG SET maxclients 1");
    }
    assert!((0..3).all(is_ready));
    clients[1].expect_ok("SET k v");
}
