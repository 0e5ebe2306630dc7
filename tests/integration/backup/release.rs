//! A backup releases the WAL that no destination needs any more, and with it the values that were deleted.

use std::path::Path;

use coterie_harness::{Cluster, Connection, Link, Server, Setup, wait_until};

use super::data::{digest, moment, run};
use super::tool::{Backup, number, options};
use crate::disk_tier::has_bytes;

const SECRET: &str = "a-secret-of-a-former-customer";

/// Writes more than the open segment and the recycled ones hold.
fn write_on(client: &mut Connection) {
    let filler = "x".repeat(700_000);
    for _ in 0..9 {
        assert!(client.call(&["SET", "filler", &filler]).is_ok());
    }
}

fn delete_a_secret(client: &mut Connection) {
    run(client, &[&format!("SET customer {SECRET}"), "DEL customer"]);
    write_on(client);
}

/// Overwrites the segments that a checkpoint releases. Returns whether the secret is still in a file.
fn outlasts_a_checkpoint(client: &mut Connection, dir: &Path) -> bool {
    run(client, &["SAVE"]);
    write_on(client);
    has_bytes(dir, SECRET.as_bytes())
}

#[test]
fn a_deleted_value_leaves_the_disk_once_both_destinations_have_it() {
    let options = options().flag("partitions", "2");
    let mut server = Server::start(options.flag("log-segment-size", "1mb"));
    let backups = [Backup::new(), Backup::new()];
    for backup in &backups {
        backup.run("backup", server.port());
    }
    run(&mut server.connect(), &[&format!("SET order {SECRET}")]);
    let (time_ms, before_deletion) = (moment(), digest(&mut server.connect()));
    run(&mut server.connect(), &["DEL order"]);
    write_on(&mut server.connect());
    for backup in &backups {
        server.kill();
        server.restart();
        assert!(outlasts_a_checkpoint(&mut server.connect(), &server.dir()));
        backup.run("backup", server.port());
    }
    assert!(!outlasts_a_checkpoint(&mut server.connect(), &server.dir()));
    for backup in &backups {
        let restored = backup.restored(&format!("restore --until {time_ms}"));
        assert_eq!(digest(&mut restored.connect()), before_deletion);
    }
}

#[test]
fn a_deleted_value_leaves_the_disks_of_all_replicas() {
    let setup = Setup::new(3, Link::Loopback).flag("partitions", "2");
    let cluster = Cluster::start(setup.flag("log-segment-size", "1mb"));
    let (backup, port) = (Backup::new(), cluster.address(0).port());
    backup.run("backup", port);
    delete_a_secret(&mut cluster.client(0));
    backup.run("backup", port);
    for node in 0..3 {
        // A node also keeps its WAL until it has heard of the others' progress.
        wait_until("the secret is gone", || {
            !outlasts_a_checkpoint(&mut cluster.client(node), &cluster.dir(node))
        });
    }
    assert_eq!(number(&backup.run("backup", port), "bases"), 0);
}
