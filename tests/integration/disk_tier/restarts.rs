//! Checkpoints and restarts with cold values, and data directories that have lost some.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use coterie_harness::{Cluster, Connection, Link, Server, Setup};

use super::{damage, noise, reads, spill, tiered, tiered_cluster};
use crate::backup::tool::assert_fails;

fn write(client: &mut Connection, words: &str, seed: u64) {
    let mut command = Vec::from_iter(words.split(' ').map(Vec::from));
    command.push(noise(seed, 20_000));
    assert!(!client.call(&command).is_error(""), "{words}");
}

fn restart(server: &mut Server) -> Connection {
    server.kill();
    server.restart();
    server.connect()
}

fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|it| it.unwrap().path());
    paths
        .filter(|path| path.extension().is_some_and(|it| it == extension))
        .collect()
}

fn wal(server: &Server, words: &str) -> Output {
    let mut command = Cluster::ctl_command();
    command
        .arg("wal")
        .args(words.split(' '))
        .arg(server.dir())
        .output()
        .unwrap()
}

#[test]
fn checkpoints_and_restarts_leave_cold_values_alone() {
    let mut server = Server::start(tiered());
    let mut client = server.connect();
    let commands = "SET a,SET b,SET c,SET d,HSET h f,SADD s,ZADD z 1,RPUSH l,XADD x 1-1 f";
    (0..)
        .zip(commands.split(','))
        .for_each(|(seed, words)| write(&mut client, words, seed));
    spill(&mut client);
    client.expect_ok("DEBUG RELOAD");
    client.expect_ok("DEBUG RELOAD");
    assert_eq!(reads(&mut client), 0);
    assert!(files(&server.dir(), "ckpt")[0].metadata().unwrap().len() < 20_000);
    for line in ["DEL a", "SET b new", "EXPIRE c 100000", "APPEND d more"] {
        assert!(!client.run(line).is_error(""));
    }
    let digest = client.run("DEBUG DIGEST").text();

    let mut client = restart(&mut server);
    assert_eq!(reads(&mut client), 1, "only APPEND needs its value");
    assert_eq!(client.run("DEBUG DIGEST").text(), digest);

    server.kill();
    server.restart_with(|options| {
        options.flags = vec![("disk-tier".into(), "no".into())];
    });
    assert_eq!(server.connect().run("DEBUG DIGEST").text(), digest);
}

#[test]
fn stubs_of_an_eventually_consistent_database_keep_their_stamps() {
    let mut cluster = Cluster::start(tiered_cluster(Setup::new(2, Link::Loopback)));
    cluster.set_policy("0", "consistency available");
    cluster.wait_for_eventual_mode(true);
    let mut client = cluster.client(1);
    write(&mut client, "SET a", 1);
    write(&mut client, "SET b", 2);
    client.run("EXPIRE b 100000");
    cluster.wait_until_replicas_agree(2);
    spill(&mut client);
    client.expect_ok("DEBUG RELOAD");
    cluster.kill(0);
    cluster.kill(1);
    cluster.restart(1);
    assert_eq!(cluster.client(1).info("disk_tier_keys"), 2);
    assert_eq!(cluster.client(1).info("disk_tier_spilled_values"), 0);
    cluster.restart(0);
    cluster.wait_until_replicas_agree(2);
    assert!(cluster.client(1).run("GET b").bytes() == Some(&noise(2, 20_000)));
}

#[test]
fn lost_values_are_reported_and_can_be_given_up() {
    let mut server = Server::start(tiered().flag("log-segment-size", "1mb"));
    let (mut client, values) = (server.connect(), server.dir().join("values"));
    write(&mut client, "SET edited", 1);
    write(&mut client, "SET lost", 2);
    spill(&mut client);
    client.expect_ok("DEBUG RELOAD");
    client.run("APPEND edited more");
    server.kill();
    let first = files(&values, "values").remove(0);
    assert!(wal(&server, "check --values").status.success());
    damage(&server.dir(), &noise(1, 32));
    assert!(wal(&server, "check").status.success());
    assert_fails(&wal(&server, "check --values"), "no valid record");

    server.restart();
    let mut client = server.connect();
    write(&mut client, "SET kept", 3);
    spill(&mut client);
    client.expect_ok("DEBUG RELOAD");
    server.kill();
    fs::remove_file(&first).unwrap();
    let log = server.try_restart_with(|_| {}).unwrap_err();
    assert!(
        log.contains(first.to_str().unwrap()) && log.contains("wal repair"),
        "{log}"
    );
    assert_fails(&wal(&server, "check --json"), "the file is missing");
    assert!(wal(&server, "repair --yes").status.success());

    server.restart();
    server.connect().expect_ok("DEBUG RELOAD");
    let mut client = restart(&mut server);
    for key in ["edited", "lost"] {
        let reply = client.run(&format!("GET {key}"));
        assert!(
            reply.is_error("DAMAGED") && reply.text().contains(key),
            "{reply}"
        );
    }
    assert!(client.run("GET kept").bytes() == Some(&noise(3, 20_000)));

    server.kill();
    let count = files(&values, "values").len();
    fs::write(&files(&server.dir(), "ckpt")[0], "damaged").unwrap();
    assert!(wal(&server, "repair --yes").status.success());
    server.restart();
    assert_eq!(files(&values, "removed").len(), count);
}
