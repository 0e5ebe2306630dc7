//! The RDB file of `SAVE`, `BGSAVE`, save points and `SHUTDOWN`.

use std::path::Path;

use coterie_harness::{Cluster, Connection, Link, Server, Setup, wait_until};

use super::data::run;
use super::tool::{Backup, options, server};

/// Returns whether the RDB file in a directory has a key.
fn is_saved(dir: &Path, key: &str) -> bool {
    let file = std::fs::read(dir.join("dump.rdb")).unwrap_or_default();
    file.windows(key.len()).any(|it| it == key.as_bytes())
}

fn has_status(client: &mut Connection, status: &str) -> bool {
    let info = client.run("INFO persistence").text();
    info.contains(&format!("rdb_last_bgsave_status:{status}"))
}

#[test]
fn bgsave_replaces_an_imported_file_which_no_later_start_loads() {
    let (source, folder) = (server(), Backup::new());
    run(&mut source.connect(), &["SET imported 1", "SAVE"]);
    std::fs::copy(source.dir().join("dump.rdb"), folder.path("dump.rdb")).expect("a saved file");
    let mut server = Server::start(options().dir(&folder.path("")));
    let client = &mut server.connect();
    run(client, &["SET since 1", "DEBUG RELOAD"]);
    let counts = ["rdb_saves", "rdb_changes_since_last_save"];
    assert_eq!(
        counts.map(|it| client.info(it)),
        [0, 1],
        "a checkpoint is no save"
    );
    run(client, &["BGSAVE"]);
    wait_until("it has ended", || {
        client.info("rdb_bgsave_in_progress") == 0
    });
    assert_eq!(counts.map(|it| client.info(it)), [1, 0]);
    let dir = client.run("CONFIG GET dir").items()[1].text();
    assert!(
        ["imported", "since"]
            .iter()
            .all(|it| is_saved(Path::new(&dir), it))
    );

    run(client, &["FLUSHALL"]);
    server.kill();
    server.restart();
    assert_eq!(server.connect().run("DBSIZE").integer(), Some(0));
}

#[test]
fn a_failed_save_keeps_the_file_and_still_makes_a_checkpoint() {
    let server = server();
    let (client, obstacle) = (&mut server.connect(), server.dir().join("dump.rdb.partial"));
    run(client, &["SET earlier 1", "SAVE", "SET later 1"]);
    let (saved, checkpoints) = (client.run("LASTSAVE"), client.info("aof_rewrites"));
    std::fs::create_dir(&obstacle).expect("a folder where the file is to be");
    assert!(
        client
            .run("SAVE")
            .is_error("ERR The RDB file was not replaced")
    );
    assert!(client.run("SHUTDOWN SAVE").is_error("ERR"));
    assert!(has_status(client, "err") && client.run("LASTSAVE") == saved);
    assert_eq!(client.info("aof_rewrites"), checkpoints + 2);
    std::fs::remove_dir(&obstacle).expect("it is empty");

    client.expect_ok("COTERIE.BACKUP LOADING ON");
    for command in ["SAVE", "BGSAVE"] {
        assert!(
            client
                .run(command)
                .is_error("ERR The RDB file is not written")
        );
    }
    assert!(is_saved(&server.dir(), "earlier") && !is_saved(&server.dir(), "later"));
    run(client, &["COTERIE.BACKUP LOADING OFF", "SAVE"]);
    assert!(has_status(client, "ok") && is_saved(&server.dir(), "later"));
}

#[test]
fn a_file_of_redis_is_kept_once() {
    let (server, original) = (server(), b"REDIS0009\xff\0\0\0\0\0\0\0\0");
    std::fs::write(server.dir().join("dump.rdb"), original).expect("a file");
    run(&mut server.connect(), &["SAVE", "SAVE"]);
    let paths = server
        .dir()
        .read_dir()
        .expect("a folder")
        .flatten()
        .map(|it| it.path());
    let kept = paths.filter(|it| it.to_string_lossy().contains("dump.rdb."));
    assert_eq!(Vec::from_iter(kept.flat_map(std::fs::read)), [original]);
}

#[test]
fn bgrewriteaof_is_refused_beside_a_file_of_redis() {
    let server = server();
    std::fs::write(server.dir().join("appendonly.aof"), "").expect("a file");
    assert!(
        server
            .connect()
            .run("BGREWRITEAOF")
            .is_error("ERR Coterie does not update")
    );
}

#[test]
fn save_points_and_shutdowns_write_the_file() {
    let mut server = server();
    run(
        &mut server.connect(),
        &["SET periodic 1", "CONFIG SET save '1 1'"],
    );
    wait_until("it is saved", || is_saved(&server.dir(), "periodic"));
    for (key, points, command, saves) in [
        ("key-1", "", "SHUTDOWN", false),
        ("key-2", "", "SHUTDOWN SAVE", true),
        ("key-3", "", "SHUTDOWN SAVE FORCE", true),
        ("key-4", "3600 1", "SHUTDOWN NOSAVE", false),
        ("key-5", "3600 1", "SHUTDOWN", true),
    ] {
        let client = &mut server.connect();
        run(
            client,
            &[
                &format!("CONFIG SET save '{points}'"),
                &format!("SET {key} 1"),
            ],
        );
        assert!(client.try_run(command).is_err() && server.wait_exit().success());
        assert_eq!(
            is_saved(&server.dir(), key),
            saves,
            "{command} with {points:?}"
        );
        server.restart();
    }
}

#[test]
fn any_node_of_a_cluster_saves_all_keys() {
    let setup = Setup::new(3, Link::Loopback).sharded();
    let mut cluster = Cluster::start(setup.flag("save", "3600 1"));
    let keys = Vec::from_iter((100..200).map(|it| format!("key-{it}")));
    for (node, keys) in keys.chunks(50).enumerate() {
        let client = &mut cluster.client(0);
        keys.iter()
            .for_each(|key| client.expect_ok(&format!("SET {key} 1")));
        match node {
            0 => client.expect_ok("SAVE"),
            _ => cluster.terminate(node),
        }
        assert!(keys.iter().all(|key| is_saved(&cluster.dir(node), key)));
    }
}
