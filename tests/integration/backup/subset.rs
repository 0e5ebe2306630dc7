//! Restores of single keys and prefixes into a server that is in use.

use coterie_harness::Server;
use coterie_harness::visible::{Snapshot, fill};

use super::data::{moment, run};
use super::tool::{Backup, number, options, small_server};

#[test]
fn only_the_chosen_keys_change() {
    let (server, backup) = (small_server(), Backup::new());
    let (port, client) = (server.port(), &mut server.connect());
    backup.run("backup", port);
    fill(client);
    let (original, time_ms) = (Snapshot::take(client), moment());
    for select in ["SELECT 3", "SELECT 0"] {
        run(
            client,
            &[
                select,
                "DEL product:1 list",
                "HSET product:2 wrong 1",
                "SET product:new 1",
                "SET string other",
            ],
        );
    }
    run(
        client,
        &[
            "FUNCTION FLUSH",
            "ACL DELUSER app",
            "CONFIG SET maxmemory-samples 5",
        ],
    );
    backup.run("backup", port);
    let damaged = Snapshot::take(client);

    backup.refuses(
        "restore --only-key list",
        port,
        "no such keys in database 0",
    );
    let until = format!("restore --until {time_ms}");
    backup.warns(
        &format!("{until} --only-key list --only-key str"),
        port,
        "Nothing was restored for \"str\"",
    );
    let report = backup.run(
        &format!("{until} --only-prefix product: --database 3"),
        port,
    );
    assert_eq!(number(&report, "keys"), 2);
    let now = Snapshot::take(client);
    let changed = now.differences(&damaged);
    assert_eq!(
        changed,
        [
            "index catalog of database 3",
            "index products of database 3",
            "key list of database 0",
            "key product:1 of database 3",
            "key product:2 of database 3"
        ]
    );
    assert!(
        !now.differences(&original)
            .iter()
            .any(|it| changed.contains(it))
    );
    for wrong in [
        "restore --database 3",
        "restore --only-key list --users all",
    ] {
        let said = String::from_utf8(backup.output(wrong, port).stderr).expect("text");
        assert!(said.contains("Usage:"), "{wrong}: {said}");
    }
}

#[test]
fn a_key_that_has_expired_does_not_delete_its_successor() {
    let (server, backup) = (small_server(), Backup::new());
    let (port, client) = (server.port(), &mut server.connect());
    run(
        client,
        &["DEBUG CLOCK-OFFSET -3600000", "SET session old EX 600"],
    );
    backup.run("backup", port);
    run(client, &["DEBUG CLOCK-OFFSET 0", "SET session new"]);
    backup.refuses("restore --only-key session", port, "have expired");
    assert_eq!(client.run("GET session").text(), "new");
}

#[test]
fn keys_need_room_unless_a_cache_may_evict() {
    let server = Server::start(options().flag("partitions", "2").flag("maxmemory", "32mb"));
    let (port, client, backup) = (server.port(), &mut server.connect(), Backup::new());
    let value = "x".repeat(100_000);
    for key in 0..150 {
        client.call(&["SET", &format!("old:{key}"), &value]);
    }
    backup.run("backup", port);
    // They would not fit twice.
    let line = "restore --only-prefix old:";
    backup.run(line, port);

    run(client, &["FLUSHALL", "SET old:0 live"]);
    for key in 0..150 {
        client.call(&["SET", &format!("new:{key}"), &value]);
    }
    let evicting = format!("{line} --allow-eviction");
    backup.refuses(line, port, "Nothing was written");
    backup.refuses(&evicting, port, "Nothing was written");
    run(client, &["CONFIG SET maxmemory-policy allkeys-lru"]);
    backup.refuses(line, port, "Nothing was written");
    assert_eq!(client.run("DBSIZE").integer(), Some(151));
    assert_eq!(client.run("GET old:0").text(), "live");
    backup.warns(&evicting, port, "has evicted");
}

#[test]
fn the_other_end_of_a_compaction_rule_is_named() {
    let (server, backup) = (small_server(), Backup::new());
    run(
        &mut server.connect(),
        &[
            "TS.CREATE t:raw",
            "TS.CREATE t:sum",
            "TS.CREATERULE t:raw t:sum AGGREGATION sum 10",
        ],
    );
    backup.run("backup", server.port());
    let restore =
        |prefix| backup.remarks(&format!("restore --only-prefix {prefix}"), server.port());
    assert!(restore("t:raw").contains("rule with \"t:sum\""));
    assert!(restore("t:sum").contains("rule with \"t:raw\""));
    assert!(!restore("t:").contains("rule"));
}
