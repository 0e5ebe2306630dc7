//! Replies to `SENTINEL` have the types and fields of those of `redis-server --sentinel`.

use std::fs;
use std::path::Path;

use coterie_harness::{
    Cluster, Connection, Link, Options, Program, Protocol, Reply, Server, Setup, free_port,
    wait_until,
};

/// Starts a real sentinel that watches a master.
fn sentinel(directory: &Path, name: &str, master: &Server) -> Server {
    let file = directory.join(name);
    let watch = format!("sentinel monitor mymaster 127.0.0.1 {} 1\n", master.port());
    fs::write(&file, watch).expect("a file");
    // The file has to be the first argument, before those that every server of the tests gets.
    let script = format!("exec \"$0\" '{}' \"$@\" --sentinel", file.display());
    Server::start(Options::new(Program::Redis8).launcher(&["sh", "-c", &script]))
}

/// Returns the types in a reply, and the names of its fields. Of a list of instances, the first stands for all.
fn shape(reply: &Reply) -> String {
    let items = reply.items();
    let inner: Vec<String> = match items.first() {
        Some(first @ (Reply::Array(_) | Reply::Map(_))) => vec![shape(first)],
        _ if items.len() > 2 => {
            let pairs = items.as_chunks::<2>().0.iter();
            let field = |[name, value]: &[Reply; 2]| format!("{}: {}", name.text(), value.kind());
            let mut fields: Vec<String> = pairs.map(field).collect();
            fields.sort();
            fields
        }
        _ => items.iter().map(shape).collect(),
    };
    format!("{}({})", reply.kind(), inner.join(", "))
}

#[test]
fn replies_have_the_shapes_of_a_real_sentinel() {
    let directory = tempfile::tempdir().expect("a directory");
    let (master, replica) = (Server::oracle(), Server::oracle());
    let follow = format!("REPLICAOF 127.0.0.1 {}", master.port());
    assert!(replica.connect().run(&follow).is_ok());
    wait_until("the master knows its replica", || {
        let info = master.connect().run("INFO replication").text();
        info.contains("connected_slaves:1")
    });
    let real = sentinel(directory.path(), "one.conf", &master);
    let _other = sentinel(directory.path(), "other.conf", &master);
    let cluster = Cluster::start(Setup::new(2, Link::Loopback).flag("partitions", "16"));
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        let mut ours = Connection::open_at(cluster.address(1), protocol).expect("a connection");
        let mut theirs = real.connect_as(protocol);
        for question in [
            "MYID",
            "MASTERS",
            "MASTER mymaster",
            "GET-MASTER-ADDR-BY-NAME mymaster",
            "CKQUORUM mymaster",
            "REPLICAS mymaster",
            "SLAVES mymaster",
            "SENTINELS mymaster",
        ] {
            let line = format!("SENTINEL {question}");
            // Sentinels take seconds to find the replica and each other.
            cluster.eventually(
                || match [&mut ours, &mut theirs].map(|it| shape(&it.run(&line))) {
                    [our, their] if our == their => Ok(()),
                    [our, their] => Err(format!("{line}\n  oracle:  {their}\n  subject: {our}")),
                },
            );
        }
    }
}

#[test]
fn the_sentinel_port_describes_itself_as_a_real_sentinel_does() {
    let (directory, port) = (tempfile::tempdir().expect("a directory"), free_port());
    let node =
        Server::start(Options::new(Program::Subject).flag("sentinel-port", &port.to_string()));
    let real = sentinel(directory.path(), "one.conf", &node);
    for protocol in Protocol::BOTH {
        let [ours, theirs] = [port, real.port()].map(|port| {
            let mut client = Connection::open(port, protocol).expect("a connection");
            let info = client.run("INFO").text();
            // A busy machine puts the real one into its TILT mode.
            let parts = ["#", "redis_mode:", "sentinel_masters:", "master0:"];
            let lines = info
                .lines()
                .filter(|line| parts.iter().any(|it| line.starts_with(it)));
            let lines = Vec::from_iter(lines.map(str::to_owned));
            (lines, client.run("ROLE"), shape(&client.run("HELLO")))
        });
        assert_eq!(ours, theirs);
    }
}
