//! Rolling upgrades from earlier versions.

mod load;
mod rollback;

use std::fs;

use coterie_client::{Client, Commands, Error};
use coterie_harness::{
    DEADLINE, Fault, NativeProxy, Options, Program, Server, free_port, wait_until,
};

use crate::torture::{figures, survive};

/// Returns the path of an earlier server, which `tests/run` has built.
fn server_in(variable: &str) -> String {
    std::env::var(variable)
        .unwrap_or_else(|_| panic!("{variable} names no server: use tests/run faults"))
}

/// Returns the options of an earlier server with few partitions.
fn older(variable: &str) -> Options {
    let mut options = Options::new(Program::Subject).flag("partitions", "4");
    options.executable = Some(server_in(variable));
    options
}

fn joining(options: Options, to: &Server) -> Options {
    options.flag("join", &format!("127.0.0.1:{}", to.port()))
}

/// Starts two nodes of an earlier version, and upgrades the first.
fn mixed_pair(variable: &str) -> (Server, Server) {
    let mut first = Server::start(older(variable));
    first.connect().expect_ok("SET key before");
    let second = Server::start(joining(older(variable), &first));
    wait_for(&first, "CLUSTER INFO", "cluster_size:2");
    wait_for(&first, "CLUSTER INFO", "moving_partitions:0");
    upgrade(&mut first);
    wait_for(&first, "GET key", "before");
    (first, second)
}

fn assert_refuses(server: &Server, variable: &str) {
    let log = Server::try_start(joining(older(variable), server))
        .err()
        .expect("a refusal");
    assert!(log.contains("upgrade it first"), "{log}");
}

fn upgrade_under_load(variable: &str) {
    let older = server_in(variable);
    let text = survive("upgrade", &format!("--rounds 3 --older {older}"));
    assert_eq!(figures(&text, "upgrade ")[0], 3);
}

#[test]
fn a_cluster_of_the_last_release_is_upgraded() {
    upgrade_under_load("COTERIE_TEST_LAST_RELEASE");
}

#[test]
fn a_cluster_of_data_format_8_is_upgraded() {
    upgrade_under_load("COTERIE_TEST_FORMAT_8");
}

#[test]
fn a_cluster_of_data_format_4_is_upgraded() {
    upgrade_under_load("COTERIE_TEST_OLDER");
}

#[tokio::test]
async fn the_native_client_sends_no_write_twice_to_an_older_server() {
    let port = free_port();
    let mut older = Options::new(Program::Subject).flag("cluster-port", &port.to_string());
    older.executable = Some(server_in("COTERIE_TEST_OLDER"));
    let _server = Server::start(older);
    let proxy = NativeProxy::start([([127, 0, 0, 1], port).into()]);
    let options = coterie_client::Options::new(proxy.seeds())
        .deadline(DEADLINE)
        .broken_after(DEADLINE);
    let database = Client::connect(options).await.unwrap().database(0);
    database.set("k", "v").await.unwrap();
    proxy.inject(Fault::LostReply);
    let deleted = database.delete("k").await;
    assert!(matches!(deleted, Err(Error::Unknown(_))), "{deleted:?}");
    assert_eq!(database.get("k").await.unwrap(), None);
}

/// Repeats a command until its reply contains a text.
fn wait_for(server: &Server, line: &str, text: &str) {
    wait_until(line, || {
        let reply = server.connect().run(line);
        // The display of a long string is shortened.
        reply.text().contains(text) || reply.to_string().contains(text)
    });
}

fn load(server: &Server, name: &str) {
    let code =
        format!("#!lua name={name}\nredis.register_function('{name}', function() return 77 end)");
    assert_eq!(
        server.connect().call(&["FUNCTION", "LOAD", &code]).text(),
        name
    );
}

fn format_of(server: &Server) -> String {
    let text = fs::read_to_string(server.dir().join("FORMAT")).unwrap();
    text.lines().nth(1).unwrap().to_owned()
}

fn upgrade(server: &mut Server) {
    server.kill();
    server.restart_with(|options| options.executable = None);
}

#[test]
fn majority_writes_become_strict_once_the_last_node_is_upgraded() {
    let mut older = Options::new(Program::Subject)
        .flag("partitions", "4")
        .flag("read-quorum", "1");
    older.executable = Some(server_in("COTERIE_TEST_OLDER"));
    let mut first = Server::start(older.clone());
    first.connect().expect_ok("SET key kept");
    let mut second = Server::start(older.flag("join", &format!("127.0.0.1:{}", first.port())));
    wait_for(&second, "INFO stats", "merging_partitions:4");
    upgrade(&mut first);
    wait_for(&first, "COTERIE.POLICY GET 0", "available");
    wait_for(&first, "CLUSTER INFO", "answers=1");
    for setting in ["leader-zone west", "change-log-size 1gb"] {
        let refusal = first.connect().run(&format!("CONFIG SET {setting}"));
        assert!(refusal.is_error("ERR A node runs"), "{refusal}");
    }
    let refusal = first.connect().run(&format!(
        "COTERIE.REGION FOLLOW 127.0.0.1 {}",
        second.port()
    ));
    assert!(
        refusal.text().contains("Start, upgrade or remove"),
        "{refusal}"
    );
    upgrade(&mut second);
    for server in [&first, &second] {
        wait_for(server, "COTERIE.POLICY GET 0", "strict");
        wait_for(server, "GET key", "kept");
    }
}

#[test]
fn users_are_agreed_once_the_last_node_is_upgraded() {
    let mut older = Options::new(Program::Subject).flag("partitions", "4");
    older.executable = Some(server_in("COTERIE_TEST_WITHOUT_AGREED_USERS"));
    let mut first = Server::start(older.clone());
    let mut second = Server::start(older.flag("join", &format!("127.0.0.1:{}", first.port())));
    load(&first, "before");
    let format = format_of(&first);

    upgrade(&mut first);
    assert_ne!(format_of(&first), format);
    first.connect().expect_ok("ACL SETUSER between");
    load(&first, "between");
    wait_for(&second, "FCALL between 0", "77");
    // The older node still follows the topology, so there is nothing in the log that it can't read.
    first
        .connect()
        .run("COTERIE.POLICY SET 1 durability always");
    wait_for(&second, "COTERIE.POLICY GET 1", "always");
    assert_eq!(second.connect().run("ACL USERS").items().len(), 1);

    upgrade(&mut second);
    wait_for(&second, "ACL USERS", "between");
    wait_for(&second, "ACL SETUSER after", "OK");
    wait_for(&first, "ACL USERS", "after");

    // Without its file and without the other node, it has them from the topology alone.
    first.kill();
    second.kill();
    fs::remove_file(first.dir().join("functions")).unwrap();
    first.restart();
    assert!(
        first
            .connect()
            .run("ACL USERS")
            .to_string()
            .contains("between")
    );
    assert!(
        first
            .connect()
            .run("FUNCTION LIST")
            .to_string()
            .contains("before")
    );
}

#[test]
fn a_cluster_with_an_older_node_stays_sharded_until_its_operator_changes_that() {
    let (first, mut second) = mixed_pair("COTERIE_TEST_OLDER");
    let refusal = first.connect().run("COTERIE.LAYOUT SET single");
    assert!(refusal.is_error("ERR Node"), "{refusal}");
    upgrade(&mut second);
    wait_for(&second, "INFO cluster", "cluster_layout_configured:sharded");
    wait_for(&second, "COTERIE.LAYOUT SET single", "OK");
    wait_for(&first, "INFO cluster", "cluster_layout:single");
    assert_refuses(&second, "COTERIE_TEST_OLDER");
}

#[test]
fn siblings_wait_for_the_last_upgrade_and_then_keep_older_nodes_out() {
    const TURN_ON: &str = "COTERIE.POLICY SET 0 consistency available conflicts siblings";
    let refusal = Server::subject().connect().run(TURN_ON);
    assert!(
        refusal.is_error("ERR This server is standalone"),
        "{refusal}"
    );
    let (first, mut second) = mixed_pair("COTERIE_TEST_OLDER");
    let refusal = first.connect().run(TURN_ON);
    assert!(refusal.is_error("ERR Node"), "{refusal}");

    upgrade(&mut second);
    wait_until("the link to the upgraded node", || {
        first.connect().run(TURN_ON).integer().is_some()
    });
    wait_for(&second, "SIBLINGS.GET key", "before");
    assert_refuses(&first, "COTERIE_TEST_OLDER");
}

/// Version 0.1.11 carries expired keys over, whose deadlines would then apply to later increments.
#[test]
fn a_database_begins_to_merge_once_the_last_node_is_upgraded() {
    let (first, mut second) = mixed_pair("COTERIE_TEST_FORMAT_11");
    wait_for(&first, "COTERIE.LAYOUT SET sharded", "OK");
    let mut client = first.connect();
    wait_until("each node leads half", || {
        client.info("led_partitions") == 2
    });
    let reply = client.run("COTERIE.POLICY SET 0 consistency available");
    assert!(reply.integer().is_some(), "{reply}");
    wait_until("the warning", || {
        first.log_tail().contains("remain linearizable")
    });
    assert!(client.info("merging_partitions") < 4);

    upgrade(&mut second);
    for server in [&first, &second] {
        wait_for(server, "INFO stats", "merging_partitions:4");
        wait_for(server, "GET key", "before");
    }
}

#[test]
fn a_node_without_module_values_does_not_join_during_an_upgrade() {
    let (first, _second) = mixed_pair("COTERIE_TEST_FORMAT_11");
    first.connect().expect_ok("JSON.SET document $ 1");
    assert_refuses(&first, "COTERIE_TEST_FORMAT_8");
}

#[test]
fn an_upgrade_keeps_the_reported_version_of_redis() {
    let reports = |server: &Server, version: &str| {
        let mut client = server.connect();
        assert!(
            client
                .run("INFO server")
                .text()
                .contains(&format!("redis_version:{version}"))
        );
        assert_eq!(
            client.run("CONFIG GET redis-version").items()[1].text(),
            version
        );
    };
    let mut first = Server::start(older("COTERIE_TEST_FORMAT_8"));
    for _ in 0..2 {
        upgrade(&mut first);
        reports(&first, "8.2.3");
        first.connect().expect_ok("COTERIE.UPGRADE FINALIZE");
    }
    first.kill();
    first.restart_with(|it| it.flags.push(("redis-version".into(), "8.8.0".into())));
    reports(&first, "8.8.0");
    first.kill();
    first.restart_with(|it| drop(it.flags.pop()));
    let second = Server::start(joining(
        Options::new(Program::Subject).flag("partitions", "4"),
        &first,
    ));
    reports(&second, "8.2.3");
    wait_for(&second, "CONFIG SET redis-version 8.8.0", "OK");
    upgrade(&mut first);
    wait_for(&first, "INFO server", "redis_version:8.8.0");
}

#[test]
fn an_older_node_is_filled_with_long_lists_and_streams() {
    let (first, second) = mixed_pair("COTERIE_TEST_OLDER");
    let (mut client, mut reads) = (first.connect(), Vec::new());
    wait_until("the upgraded node leads", || {
        client.info("led_partitions") > 0
    });
    // Each tag is in another partition.
    for tag in ["a", "b", "c", "d"] {
        let (list, stream) = (format!("{{{tag}}}list"), format!("{{{tag}}}stream"));
        for index in 100..300 {
            let value = index.to_string().repeat(3000);
            client.call(&["RPUSH", &list, &value]);
            client.call(&["XADD", &stream, "*", "field", &value]);
        }
        client.run(&format!("EXPIRE {list} 1000"));
        client.expect_ok(&format!("XGROUP CREATE {stream} group 0"));
        client.run(&format!(
            "XREADGROUP GROUP group reader COUNT 3 STREAMS {stream} >"
        ));
        reads.extend([
            format!("LRANGE {list} 0 -1"),
            format!("PEXPIRETIME {list}"),
            format!("XRANGE {stream} - +"),
            format!("XPENDING {stream} group"),
        ]);
    }
    let expected = Vec::from_iter(reads.iter().map(|it| client.run(it)));
    let copies = client.info("resync_full");

    // Only a node of its own version admits it.
    let third = Server::start(joining(older("COTERIE_TEST_OLDER"), &second));
    wait_for(&third, "CLUSTER INFO", "cluster_size:3");
    wait_for(&third, "CLUSTER INFO", "moving_partitions:0");
    let mut local = third.connect();
    local.expect_ok("COTERIE.CONSISTENCY READ one");
    wait_until("the copy", || {
        client.info("resync_full") > copies
            && Vec::from_iter(reads.iter().map(|it| local.run(it))) == expected
    });
}
