//! Redis and Valkey as replicas of a node with indexes and documents.

use coterie_harness::{Cluster, Options, Program, Server, wait_until};

pub fn replica_of(master: &Server, options: Options) -> Server {
    let replica = Server::start(options.flag("crash-log-enabled", "no"));
    (replica.connect()).expect_ok(&format!("REPLICAOF 127.0.0.1 {}", master.port()));
    replica
}

#[test]
fn replicas_without_the_modules_are_reported_and_not_counted() {
    let master = Server::subject();
    let client = &mut master.connect();
    client.expect_ok("FT.CREATE idx SCHEMA a TAG");
    let reported = |words: &str| {
        master
            .connect()
            .run("INFO replication")
            .text()
            .matches(words)
            .count()
    };
    let mut replicas = Vec::new();
    for program in [Program::Oracle, Program::Redis8, Program::Valkey] {
        replicas.push(replica_of(&master, Options::new(program)));
        wait_until("it is reported", || {
            reported("missing_modules=search") == replicas.len()
        });
    }
    client.expect_ok("SET k v");
    assert_eq!(client.run("COTERIE.WAITREPLICAS 3 0").integer(), Some(3));
    for replica in &replicas {
        assert_eq!(replica.connect().run("GET k").text(), "v");
    }

    client.expect_ok("JSON.SET j $ 1");
    assert_eq!(client.run("COTERIE.WAITREPLICAS 1 200").integer(), Some(0));
    wait_until("all are reported", || {
        reported("missing_modules=json+search") == 3
    });
    let address = format!("127.0.0.1:{}", master.port());
    let doctor = Cluster::ctl_command()
        .args(["doctor", "--address", &address])
        .output();
    let findings = String::from_utf8(doctor.unwrap().stdout).unwrap();
    assert!(findings.contains("json and search"), "{findings}");

    client.run("CLIENT KILL TYPE replica");
    wait_until("the snapshot is refused", || {
        master.log_tail().contains("needs the json module")
    });
    assert_eq!(client.info("sync_partial_ok"), 0);
    wait_until("all have asked twice", || client.info("sync_full") >= 9);
    for replica in &replicas {
        assert_eq!(replica.connect().run("GET k").text(), "v");
    }
}

/// Harmless commands under other names stand in for the search module.
#[test]
fn each_replica_with_the_module_gets_a_definition_once() {
    let master = Server::subject();
    let client = &mut master.connect();
    for line in [
        "FT.CREATE idx SCHEMA a TAG",
        "SELECT 1",
        "FT.CREATE other SCHEMA a TAG",
    ] {
        client.expect_ok(line);
    }
    let mut replicas = Vec::new();
    for program in [Program::Oracle, Program::Redis8, Program::Valkey] {
        let options = Options::new(program)
            .flag("propagation-error-behavior", "panic")
            .flag("rename-command TIME", "FT._LIST")
            .flag("rename-command EXISTS", "FT.CREATE");
        replicas.push(replica_of(&master, options));
        client.run(&format!("COTERIE.WAITREPLICAS {} 0", replicas.len()));
    }
    client.expect_ok("SET k v");
    client.run("COTERIE.WAITREPLICAS 3 0");
    assert!(
        !client
            .run("INFO replication")
            .text()
            .contains("missing_modules")
    );
    for (replica, count) in replicas.iter().zip([1, 1, 2]) {
        let info = replica.connect().run("INFO commandstats keyspace").text();
        let expected = [&format!("cmdstat_exists:calls={count},"), "db1:keys=1"];
        assert!(expected.iter().all(|it| info.contains(it)), "{info}");
    }
}
