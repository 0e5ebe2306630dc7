//! Programs that are configured for Sentinel, and what they ask.

use std::collections::BTreeMap;
use std::process::Command;

use coterie_harness::{
    Cluster, Connection, Link, Options, Program, Protocol, Reply, Server, Setup, free_port,
    wait_until,
};

use super::packages::{node_script, python_script, run_script};

/// Runs a script that has a node killed, which it names by its port.
fn survives_a_kill(script: impl Fn() -> Command) {
    for protocol in ["2", "3"] {
        let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("partitions", "16"));
        let addresses = [0, 1, 2].map(|node| cluster.address(node));
        let list = addresses.map(|it| it.to_string()).join(",");
        run_script(script().args([&list, protocol]), |line| {
            let mut nodes = addresses.iter();
            let node = nodes.position(|it| line == format!("kill {}", it.port()));
            node.map(|node| cluster.kill(node)).is_some()
        });
        assert_eq!(cluster.running(), [1, 2]);
    }
}

#[test]
fn redis_py_goes_on_after_a_kill() {
    survives_a_kill(|| python_script("failover.py"));
}

#[test]
fn ioredis_goes_on_after_a_kill() {
    survives_a_kill(|| node_script("failover.mjs"));
}

fn texts(reply: &Reply) -> Vec<String> {
    reply.items().iter().map(Reply::text).collect()
}

fn fields(reply: &Reply) -> BTreeMap<String, String> {
    let texts = texts(reply);
    let pairs = texts.as_chunks::<2>().0.iter().cloned();
    pairs.map(|[name, value]| (name, value)).collect()
}

/// Returns an address as `+switch-master` has it.
fn place(cluster: &Cluster, node: usize) -> String {
    let address = cluster.address(node);
    format!("{} {}", address.ip(), address.port())
}

fn wait_for_master(cluster: &Cluster, asked: usize, wanted: &str) {
    cluster.eventually(|| {
        let mut client = cluster.client(asked);
        let named = texts(&client.run("SENTINEL GET-MASTER-ADDR-BY-NAME any")).join(" ");
        (named == wanted).then_some(()).ok_or(named)
    });
}

#[test]
fn nodes_agree_on_the_master_and_announce_the_next() {
    let setup = Setup::new(3, Link::Loopback)
        .sharded()
        .flag("partitions", "16")
        .flag("sentinel-master-name", "orders");
    let mut cluster = Cluster::start(setup);
    for node in 0..3 {
        wait_for_master(&cluster, node, &place(&cluster, 0));
    }
    let using = |node: usize, library: &str| {
        let mut client = cluster.client(node);
        client.expect_ok(&format!("CLIENT SETINFO LIB-NAME {library}"));
        client
    };
    for (node, library, role) in [
        (0, "predis", "master"),
        (1, "predis", "slave"),
        (2, "predis(laravel_v12)", "slave"),
        (1, "phpredis", "master"),
    ] {
        let mut client = using(node, library);
        wait_until(library, || texts(&client.run("ROLE"))[0] == role);
    }
    let mut predis = using(2, "predis");
    let mut listener = cluster.client(2);
    listener.run("SUBSCRIBE +switch-master");
    cluster.kill(0);
    let switch = format!("orders {} {}", place(&cluster, 0), place(&cluster, 1));
    assert_eq!(texts(&listener.read())[1..], ["+switch-master", &switch]);
    wait_for_master(&cluster, 1, &place(&cluster, 1));
    let mut client = cluster.client(2);
    let flags = |reply: Reply| -> Vec<String> {
        let each = reply.items().into_iter();
        each.map(|it| fields(&it)["flags"].clone()).collect()
    };
    let replicas = flags(client.run("SENTINEL REPLICAS orders"));
    assert_eq!(replicas, ["s_down,slave,disconnected", "slave"]);
    let quorum = client.run("SENTINEL CKQUORUM orders").text();
    assert!(quorum.starts_with("OK 2 usable"), "{quorum}");

    assert!(
        client
            .run("INFO replication")
            .text()
            .contains("role:master")
    );

    // A node without the others sends nobody to itself.
    cluster.kill(1);
    cluster.wait_until_seen_down(1);
    wait_for_master(&cluster, 2, "");
    let masters = flags(client.run("SENTINEL MASTERS"));
    assert_eq!(masters, ["s_down,master,disconnected"]);
    assert!(client.run("SENTINEL CKQUORUM orders").is_error("NOQUORUM"));
    let named = predis.run("SENTINEL GET-MASTER-ADDR-BY-NAME orders");
    assert!(named.is_error("IDONTKNOW"), "{named}");
    // Load balancers drop it, and supervisors leave it running.
    let info = client.run("INFO replication").text();
    assert!(!info.contains("role:master") && info.contains("master_link_status:down"));
    assert_eq!(texts(&client.run("ROLE"))[0], "slave");
    assert_eq!(client.run("PING").text(), "PONG");
    cluster.restart(1);
    wait_until("it serves", || texts(&client.run("ROLE"))[0] == "master");
}

fn assert_role(cluster: &Cluster, node: usize, role: &str) {
    let mut client = cluster.client(node);
    wait_until(role, || texts(&client.run("ROLE"))[0] == role);
    let info = client.run("INFO").text();
    assert!(info.contains(&format!("role:{role}")));
    assert_eq!(
        fields(&client.run("HELLO"))["role"],
        role.replace("slave", "replica")
    );
}

#[test]
fn with_a_sentinel_port_nodes_have_the_roles_that_it_names() {
    let ports = [(); 3].map(|()| free_port());
    let setup = (0..3).fold(Setup::new(3, Link::Loopback).sharded(), |setup, node| {
        setup.node_flag(node, "sentinel-port", &ports[node].to_string())
    });
    let mut cluster = Cluster::start(setup);
    let mode = |cluster: &Cluster| fields(&cluster.client(1).run("HELLO"))["mode"].clone();
    assert_eq!(mode(&cluster), "cluster");
    cluster.client(1).expect_ok("CONFIG SET cluster-enabled no");
    assert_eq!(mode(&cluster), "standalone");
    let connect = || Connection::open(ports[2], Protocol::Resp2).expect("a connection");
    let (mut sentinel, mut listener) = (connect(), connect());
    let mut listed = |what| {
        Vec::from_iter(
            sentinel
                .call(&["SENTINEL", what, "any"])
                .items()
                .iter()
                .map(fields),
        )
    };
    wait_until("the ports are known", || listed("SENTINELS").len() == 2);
    assert_eq!(listed("SENTINELS")[1]["port"], ports[1].to_string());
    assert_eq!(
        listed("REPLICAS")[0]["name"],
        cluster.address(1).to_string()
    );
    for (node, role) in ["master", "slave", "slave"].into_iter().enumerate() {
        assert_role(&cluster, node, role);
        cluster.client(node).expect_ok("SET key value");
    }
    for line in ["GET key", "SHUTDOWN", "PUBLISH a b", "MULTI"] {
        assert!(listener.run(line).is_error("ERR unknown command"), "{line}");
    }

    listener.run("PSUBSCRIBE ?s[wd]*");
    let forged = cluster.client(2).run("PUBLISH +switch-master forged");
    assert_eq!(forged.integer(), Some(0));
    cluster.kill(0);
    let (old, new) = (place(&cluster, 0), place(&cluster, 1));
    assert_eq!(texts(&listener.read())[3], format!("mymaster {old} {new}"));
    let down = format!("slave {} {old} @ mymaster {new}", cluster.address(0));
    assert_eq!(texts(&listener.read())[2..], ["+sdown", &down]);
    assert_role(&cluster, 1, "master");
    let marked = listed("REPLICAS")
        .into_iter()
        .map(|it| it.contains_key("s-down-time"));
    assert!(marked.eq([true, false]));
}

#[test]
fn clients_are_sent_away_from_a_node_that_is_drained() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("partitions", "16"));
    let mut listener = cluster.client(0);
    listener.run("SUBSCRIBE +switch-master");
    let drain = format!("COTERIE.NODE DRAIN {}", cluster.node_id(0));
    assert!(cluster.client(0).run(&drain).integer().is_some());
    // It names the oldest other node, or the new leader if that is known by then.
    let switches =
        [1, 2].map(|to| format!("mymaster {} {}", place(&cluster, 0), place(&cluster, to)));
    let switch = &texts(&listener.read())[2];
    assert!(switches.contains(switch), "{switch}");
}

#[test]
fn a_server_alone_is_its_own_master() {
    let server = Server::subject();
    let mut client = server.connect();
    let address = texts(&client.run("SENTINEL GET-MASTER-ADDR-BY-NAME any"));
    assert_eq!(address, ["127.0.0.1", &server.port().to_string()]);
    let master = fields(&client.run("SENTINEL MASTER any"));
    assert_eq!([&master["name"], &master["flags"]], ["any", "master"]);
    assert_eq!(master["runid"], client.run("SENTINEL MYID").text());
    for others in ["REPLICAS", "SLAVES", "SENTINELS"] {
        let reply = client.call(&["SENTINEL", others, "any"]);
        assert_eq!(reply, Reply::Array(Vec::new()));
    }
    assert!(
        client
            .run("CONFIG SET sentinel-master-name \"a b\"")
            .is_ok()
    );
    let masters = client.run("SENTINEL MASTERS").items();
    let names: Vec<_> = masters
        .iter()
        .map(|it| fields(it)["name"].clone())
        .collect();
    assert_eq!(names, ["a", "b"]);
    let refusal = client.run("SENTINEL failover any");
    assert!(refusal.is_error("ERR SENTINEL FAILOVER is not supported"));
    assert!(client.run("SENTINEL x").is_error("ERR unknown subcommand"));
    assert!(client.run("SENTINEL MASTER").is_error("ERR wrong number"));
    assert!(texts(&client.run("SENTINEL HELP")).contains(&"MASTERS".to_owned()));
}

#[test]
fn questions_need_the_password_or_a_rule_that_opens_them() {
    let server = Server::start(Options::new(Program::Subject).flag("requirepass", "hidden"));
    let mut owner = server.connect();
    assert!(owner.run("SENTINEL MASTERS").is_error("NOAUTH"));
    assert!(owner.run("AUTH hidden").is_ok());
    let app = owner.run("ACL SETUSER app on >secret ~* +@all -@dangerous");
    assert!(app.is_ok());
    let page = include_str!("../../../docs/guides/sentinel.md");
    let mut quoted = page.split('`');
    let rule = quoted.find(|it| it.starts_with("ACL SETUSER default"));
    assert!(owner.run(rule.expect("the page has the rule")).is_ok());

    let mut anyone = server.connect_as(Protocol::Resp3);
    assert_eq!(anyone.run("SENTINEL MASTERS").items().len(), 1);
    for line in ["GET k", "PUBLISH +switch-master x", "SUBSCRIBE news"] {
        assert!(anyone.run(line).is_error("NOPERM"), "{line}");
    }
    let subscribed = anyone.run("SUBSCRIBE +switch-master +replica-reconf-done");
    assert_eq!(texts(&subscribed)[0], "subscribe");
    let mut app = server.connect();
    assert!(app.run("AUTH app secret").is_ok());
    assert!(app.run("SENTINEL MASTERS").is_error("NOPERM"));
}
