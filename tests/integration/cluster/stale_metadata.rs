//! A node that was away does not answer from the aliases, functions and users that it had before.

use coterie_client::{Client, Commands};
use coterie_grpc::{CoterieClient, GetRequest, message};
use coterie_harness::{Cluster, Connection, Detection, Link, Setup, api, wait_until};
use tokio::runtime::Runtime;
use tonic::transport::Endpoint;

use crate::native_users::at;

fn setup() -> Setup {
    let setup = Setup::new(3, Link::Loopback).flag("partitions", "2");
    setup.flag("layout", "single")
}

fn load_version(client: &mut Connection, version: u8) {
    let code = format!(
        "#!lua name=app\nredis.register_function('version', function() return {version} end)"
    );
    let reply = client.call(&["FUNCTION", "LOAD", "REPLACE", &code]);
    assert_eq!(reply.text(), "app");
}

/// Returns a client of the first node.
fn deploy(cluster: &Cluster) -> Connection {
    cluster.wait_for_log(0, &["3 nodes vote on the topology"]);
    let mut client = cluster.client(0);
    for index in ["old", "new"] {
        client.expect_ok(&format!(
            "FT.CREATE {index} PREFIX 1 {index}: SCHEMA {index} TAG"
        ));
    }
    client.expect_ok("FT.ALIASADD shop old");
    for user in ["fired", "demoted"] {
        client.expect_ok(&format!("ACL SETUSER {user} on >word ~* +@all"));
    }
    load_version(&mut client, 1);
    client
}

#[test]
fn requests_that_reach_a_frozen_node_see_the_changes_that_it_has_missed() {
    // Outside Linux, nodes need a secret to reconnect once there is a password.
    let setup = setup().flag("cluster-secret", "sixteen bytes or more");
    let (cluster, apis) = api::cluster(setup.detection(Detection::Moderate));
    let (mut admin, runtime) = (deploy(&cluster), Runtime::new().unwrap());
    let mut clients = [(); 4].map(|()| cluster.client(2));
    for client in &mut clients {
        client.expect_ok("AUTH demoted word");
    }
    let options = at(cluster.address(2).port()).user("demoted", "word");
    let native = runtime.block_on(Client::connect(options)).unwrap();

    cluster.stop(2);
    admin.expect_ok("FT.ALIASUPDATE shop new");
    assert_eq!(admin.run("ACL DELUSER fired").integer(), Some(1));
    admin.expect_ok("ACL SETUSER demoted -echo");
    admin.expect_ok("ACL SETUSER hired on >word ~* +@all");
    admin.expect_ok("CONFIG SET requirepass secret");
    load_version(&mut admin, 2);

    let expected = [
        ("FT.EXPLAIN shop @new:{x}", "TAG:@new"),
        ("FUNCTION LIST WITHCODE", "return 2"),
        ("AUTH fired word", "WRONGPASS"),
        ("ECHO hello", "NOPERM"),
        ("PING", "NOAUTH"),
    ];
    let mut clients = Vec::from_iter(clients.into_iter().chain([cluster.client(2)]));
    for (client, (line, _)) in clients.iter_mut().zip(expected) {
        client.send(format!("{line}\r\n").as_bytes()).unwrap();
    }
    let requests = [("fired", 401), ("hired", 200)].map(|(user, status)| {
        let mut connection = apis[2].connect();
        connection.send(
            &apis[2]
                .as_user(user, "word")
                .encode("POST", "/", br#"["ECHO","hello"]"#),
        );
        (connection, status)
    });
    let endpoint = Endpoint::from_shared(apis[2].url()).unwrap();
    let mut grpc = CoterieClient::new(runtime.block_on(endpoint.connect()).unwrap());
    let get =
        runtime.spawn(async move { grpc.get(message!(GetRequest { key: "k".into() })).await });
    let echo = runtime.spawn(async move { native.database(0).command(&["ECHO", "hello"]).await });
    cluster.cont(2);

    for (client, (line, part)) in clients.iter_mut().zip(expected) {
        let reply = client.read().to_string();
        assert!(reply.contains(part), "{line}: {reply}");
    }
    for (mut connection, status) in requests {
        assert_eq!(connection.read().status, status);
    }
    let refusal = runtime.block_on(get).unwrap().unwrap_err();
    assert_eq!(refusal.code(), tonic::Code::Unauthenticated);
    let refusal = runtime.block_on(echo).unwrap().unwrap_err().to_string();
    assert!(refusal.contains("no permissions"), "{refusal}");
}

#[test]
fn a_restarted_node_catches_up_first_and_alone_serves_only_what_may_be_stale() {
    let mut cluster = Cluster::start(setup());
    let mut admin = deploy(&cluster);
    cluster.set_policy("1", "consistency available");
    cluster.wait_for_eventual_mode(true);
    cluster.kill(2);
    assert_eq!(admin.run("ACL DELUSER fired").integer(), Some(1));
    load_version(&mut admin, 2);
    // Without its leader, Raft delivers nothing for a while.
    cluster.kill(0);
    cluster.restart(2);
    let mut client = cluster.client(2);
    assert!(client.run("AUTH fired word").is_error("WRONGPASS"));

    cluster.kill(1);
    wait_until("the lease has run out", || {
        client.run("FT.EXPLAIN shop *").is_error("CLUSTERDOWN")
    });
    client.expect_ok("AUTH demoted word");
    let findings = cluster.ctl(2, &["doctor", "--json"]).stdout;
    assert!(String::from_utf8_lossy(&findings).contains("cluster recover"));
    client.expect_ok("SELECT 1");
    client.expect_ok("SET key value");
    assert_eq!(client.run("FCALL version 1 key").integer(), Some(2));
}
