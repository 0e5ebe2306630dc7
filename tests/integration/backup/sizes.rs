//! What a server holds can be restored with its settings.

use coterie_harness::{Cluster, Connection, Link, Server, Setup, wait_until};

use super::clusters::agreed_digest;
use super::data::{digest, moment, run};
use super::tool::{Backup, number, options};

/// Returns text that `DUMP` can't compress.
fn noise(bytes: usize) -> String {
    (0..bytes / 32)
        .map(|_| format!("{:032x}", rand::random::<u128>()))
        .collect()
}

/// Writes a value of each type whose payload is above 1 MiB.
fn write_large_values(client: &mut Connection) {
    let mut write = |line: &str, last: &str| {
        let reply = client.call(&Vec::from_iter(line.split(' ').chain([last])));
        assert!(!reply.is_error(""), "{line}: {reply}");
    };
    write("SET string", &noise(1 << 20));
    write("JSON.SET document $", "[]");
    for (number, bytes) in [300_000, 1 << 20, 300_000].into_iter().enumerate() {
        let (text, field) = (noise(bytes), format!("HSET hash {number}"));
        for line in [
            &field[..],
            "SADD set",
            "ZADD sorted 1.5",
            "RPUSH list",
            "XADD stream * field",
        ] {
            write(line, &text);
        }
        write("JSON.ARRAPPEND document $", &format!("{:?}", &text[2..]));
    }
    run(
        client,
        &["EXPIRE set 100000", "HEXPIRE hash 100000 FIELDS 1 1"],
    );
}

#[test]
fn values_may_be_larger_than_an_argument() {
    let start = || {
        Server::start(
            options()
                .flag("partitions", "1")
                .flag("proto-max-bulk-len", "1mb"),
        )
    };
    let (original, target, backup) = (start(), start(), Backup::new());
    write_large_values(&mut original.connect());
    backup.run("backup", original.port());
    backup.run("restore", target.port());
    assert_eq!(
        digest(&mut target.connect()),
        digest(&mut original.connect())
    );

    // An eventually consistent database stores its collections differently.
    let cluster = Cluster::start(
        Setup::new(2, Link::Loopback)
            .flag("partitions", "1")
            .flag("proto-max-bulk-len", "1mb"),
    );
    cluster.set_policy("0", "consistency available");
    cluster.wait_for_eventual_mode(true);
    let (port, again) = (cluster.address(0).port(), Backup::new());
    backup.run("restore", port);
    agreed_digest(&cluster);
    again.run("backup", port);
    run(&mut target.connect(), &["FLUSHALL"]);
    assert_eq!(number(&again.run("restore", target.port()), "keys"), 7);
}

#[test]
fn a_hash_in_parts_outlasts_most_of_its_fields() {
    let start = || Server::start(options().flag("partitions", "1"));
    let (original, target, backup) = (start(), start(), Backup::new());
    let (client, value) = (&mut original.connect(), "x".repeat(300_000));
    for field in ["a", "b", "c", "lasting", "x", "y", "z"] {
        client.call(&["HSET", "hash", field, &value]);
    }
    run(
        client,
        &[&format!(
            "HPEXPIREAT hash {} FIELDS 6 a b c x y z",
            moment() + 600_000
        )],
    );
    backup.run("backup", original.port());
    run(&mut target.connect(), &["DEBUG CLOCK-OFFSET 3600000"]);
    backup.run("restore", target.port());
    assert_eq!(
        target.connect().run("HKEYS hash").to_string(),
        r#"["lasting"]"#
    );
}

#[test]
fn a_full_server_fits_into_an_equal_one_and_a_smaller_cache_evicts() {
    let folder = tempfile::tempdir().expect("a folder");
    let start = |size| {
        let aclfile = folder.path().join(size);
        std::fs::write(&aclfile, "").expect("a file");
        let options = options().flag("aclfile", &aclfile.to_string_lossy());
        Server::start(options.flag("partitions", "4").flag("maxmemory", size))
    };
    let (original, backup) = (start("32mb"), Backup::new());
    let (client, value) = (&mut original.connect(), "x".repeat(20_000));
    let keys = (0..)
        .take_while(|key: &u32| client.call(&["SET", &key.to_string(), &value]).is_ok())
        .count();
    run(client, &["ACL SETUSER app on >secret"]);
    backup.run("backup", original.port());
    // The overhead of two servers is never quite the same. This leaves most of the restore's tolerance for that.
    let equal = start("32512kb");
    assert_eq!(
        number(&backup.run("restore", equal.port()), "keys"),
        keys as u64
    );
    wait_until("maxmemory holds again", || {
        // These take far less than the headroom.
        let mut client = equal.connect();
        (0..100).any(|key| {
            client
                .call(&["SET", &format!("more {key}"), &value])
                .is_error("OOM")
        })
    });

    // This one holds all keys only while the headroom lasts.
    backup.warns("restore", start("28mb").port(), "too small for its");

    let cache = start("16mb");
    run(
        &mut cache.connect(),
        &["CONFIG SET maxmemory-policy allkeys-lru"],
    );
    backup.warns("restore", cache.port(), "The target has evicted");
    assert_eq!(
        cache
            .connect()
            .run("EXISTS coterie:unfinished-restore")
            .integer(),
        Some(0)
    );
    cache.connect().expect_ok("AUTH app secret");
}

#[test]
fn a_backup_names_a_value_that_is_too_large_to_restore() {
    let setup = Setup::new(2, Link::Loopback).flag("partitions", "1");
    let cluster = Cluster::start(setup.flag("client-query-buffer-limit", "1mb"));
    cluster.set_policy("1", "consistency available");
    cluster.wait_for_eventual_mode(true);
    let (port, client, backup) = (
        cluster.address(0).port(),
        &mut cluster.client(0),
        Backup::new(),
    );
    let mut write = |select| {
        client.expect_ok(select);
        for index in ["0", "1", "2", "3"] {
            client.call(&["XADD", "stream", "*", "field", &noise(400_000)]);
            client.call(&["ARSET", "array", index, &noise(400_000)]);
        }
    };
    write("SELECT 0");
    backup.run("backup", port);
    write("SELECT 1");
    backup.warns("backup", port, "\"stream\" of database 1");
    backup.warns("backup", port, "\"array\" of database 1");
}
