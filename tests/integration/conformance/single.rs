//! Module values on one server.

use coterie_harness::{Cluster, Connection, Reply, Server, cold, split_line};

use super::{assert_edited, create, edit, editing, for_each_key, read, run};
use crate::backup::data::{digest, moment};
use crate::backup::tool::{Backup, options, server};

/// These types come back from Redis' encoding with the same contents in another layout, and so with another digest.
const REPACKED_IN_RDB: [&str; 3] = ["TopK-TYPE", "TDIS-TYPE", "TSDB-TYPE"];

fn with_disk_tier() -> Server {
    Server::start(options().flag("disk-tier", "yes").flag("maxmemory", "1gb"))
}

fn spill(client: &mut Connection) {
    client.expect_ok("DEBUG SPILL");
}

#[test]
fn the_log_and_checkpoints_keep_each_edit_once() {
    let mut server = server();
    create(&mut server.connect());
    for (round, saves) in [false, true, false, true].into_iter().enumerate() {
        let client = &mut server.connect();
        let before = (read(client), digest(client));
        edit(client);
        assert!(read(client) != before.0 && digest(client) != before.1);
        if saves {
            client.expect_ok("SAVE");
        }
        client.expect_ok("MULTI");
        edit(client);
        client.run("EXEC");
        server.kill();
        server.restart();
        assert_edited(&mut server.connect(), 2 * round + 2);
    }
}

#[test]
fn cold_values_are_read_edited_copied_and_recovered() {
    let mut server = with_disk_tier();
    let client = &mut server.connect();
    create(client);
    spill(client);
    for_each_key(|key, sample, _| assert_eq!(run(client, "TYPE @", key).text(), sample.name));
    assert_edited(client, 0);
    assert!(cold::reads(client) > 0);
    spill(client);
    edit(client);
    spill(client);
    for_each_key(|key, _, _| _ = run(client, "RENAME @ other:@", key));
    spill(client);
    for_each_key(|key, _, _| _ = run(client, "COPY other:@ @", key));
    spill(client);
    client.expect_ok("SAVE");
    // Recovery has to load the values for these.
    edit(client);
    server.kill();
    server.restart();
    assert_edited(&mut server.connect(), 2);
}

/// Runs a command in a script that then asks for too much memory, which it reaches only if the command has succeeded.
fn roll_back(client: &mut Connection, command: &str, key: &str) {
    let mut words = split_line(&command.replace('@', key)).expect("a command");
    if words[0] != b"EVAL" {
        let script = ["EVAL", "redis.call(unpack(ARGV))", "1", key];
        words.splice(..0, script.map(Vec::from));
    }
    words[1].extend(b" return string.rep('x', 600000000)");
    let before = digest(client);
    let reply = client.call(&words);
    assert!(
        reply
            .text()
            .contains("memory; its changes were rolled back"),
        "{command:.80}: {reply}"
    );
    assert_eq!(digest(client), before, "{command:.80}");
}

#[test]
fn a_change_that_is_rolled_back_leaves_no_trace() {
    let mut server = with_disk_tier();
    let client = &mut server.connect();
    for_each_key(|key, _, creation| roll_back(client, creation, key));
    create(client);
    for_each_key(|key, sample, creation| {
        for edit in sample.edits {
            roll_back(client, edit, key);
            run(client, edit, key);
        }
        for command in ["DEL @", "SET @ text"] {
            roll_back(client, command, key);
        }
        if !super::sketches::needs_missing_key(creation) {
            roll_back(client, creation, key);
        }
        spill(client);
        roll_back(client, sample.edits[0], key);
    });
    assert_edited(client, 1);
    server.kill();
    server.restart();
    assert_edited(&mut server.connect(), 1);
}

/// Such a checkpoint has some of the edits that the log has after it.
#[test]
fn edits_during_a_checkpoint_are_kept_once() {
    let mut server = server();
    create(&mut server.connect());
    let times = editing(server.connect(), || server.connect().expect_ok("SAVE"));
    server.kill();
    server.restart();
    assert_edited(&mut server.connect(), times);
}

#[test]
fn migrate_moves_the_value() {
    let (source, target) = (server(), server());
    let client = &mut source.connect();
    create(client);
    edit(client);
    for_each_key(|key, _, _| {
        run(
            client,
            &format!("MIGRATE 127.0.0.1 {} @ 0 60000", target.port()),
            key,
        );
        // The expiry travels as a duration, so it is not exact.
        run(&mut target.connect(), "PEXPIREAT @ 9000000000000 XX", key);
    });
    assert_eq!(client.run("DBSIZE").integer(), Some(0));
    assert_edited(&mut target.connect(), 1);
}

#[test]
fn commands_of_other_types_refuse_the_value_or_replace_it() {
    for server in [server(), with_disk_tier()] {
        let client = &mut server.connect();
        create(client);
        for_each_key(|key, sample, creation| {
            for command in [
                "GET @",
                "STRLEN @",
                "APPEND @ x",
                "INCR @",
                "GETRANGE @ 0 1",
                "PFADD @ x",
                "HSET @ a 1",
                "LPUSH @ x",
                "SORT @",
            ] {
                client.run("DEBUG SPILL");
                let reply = client.run(&command.replace('@', key));
                assert!(reply.is_error("WRONGTYPE"), "{command}: {reply}");
            }
            assert!(run(client, "MGET @", key).items()[0].bytes().is_none());
            let scan = format!("SCAN 0 MATCH @ COUNT 1000 TYPE {}", sample.name);
            assert_eq!(run(client, &scan, key).items()[1].items().len(), 1);
            run(client, "SET @ text", key);
            assert_eq!(run(client, "GET @", key).text(), "text");
            assert!(client.run(&creation.replace('@', key)).is_error(""));
        });
    }
}

#[test]
fn a_backup_has_each_moment() {
    let (original, backup) = (with_disk_tier(), Backup::new());
    let client = &mut original.connect();
    create(client);
    spill(client);
    backup.run("backup", original.port());
    edit(client);
    let between = moment();
    edit(client);
    backup.run("backup", original.port());
    backup.run("backup --verify", 0);
    assert_edited(&mut backup.restored("restore").connect(), 2);
    let earlier = backup.restored(&format!("restore --until {between}"));
    assert_edited(&mut earlier.connect(), 1);
}

#[test]
fn dumps_and_rdb_files_carry_the_value() {
    let (original, restored, imported) = (with_disk_tier(), server(), server());
    let client = &mut original.connect();
    create(client);
    edit(client);
    spill(client);
    for_each_key(|key, sample, _| {
        let dump = run(client, "DUMP @", key);
        let dump = dump.bytes().expect("a payload");
        let restore = [
            b"RESTORE",
            key.as_bytes(),
            b"9000000000000",
            dump,
            b"ABSTTL",
        ];
        assert!(restored.connect().call(&restore).is_ok());
        if REPACKED_IN_RDB.contains(&sample.name) {
            run(client, "DEL @", key);
            assert!(client.call(&restore).is_ok());
        }
    });
    assert_edited(&mut restored.connect(), 1);

    let folder = tempfile::tempdir().expect("a folder");
    for (verb, server) in [("export", &original), ("import", &imported)] {
        let mut ctl = Cluster::ctl_command();
        ctl.arg(verb).arg(folder.path().join("dump.rdb"));
        ctl.args(["--address", &format!("127.0.0.1:{}", server.port())]);
        let output = ctl.output().expect("coterie-ctl runs");
        assert!(output.status.success(), "{output:?}");
    }
    assert_edited(&mut imported.connect(), 1);
    assert_eq!(digest(&mut imported.connect()), digest(client));
}

#[test]
fn a_watch_describes_each_change() {
    let server = Server::start(options().flag("change-log-size", "64mb"));
    let client = &mut server.connect();
    for_each_key(|key, sample, creation| {
        let cursor = client.run("COTERIE.WATCH now").items()[0].text();
        for command in [creation].iter().chain(sample.edits) {
            run(client, command, key);
        }
        let events = client.run(&format!("COTERIE.WATCH {cursor}")).items()[1].items();
        assert_eq!(events.len(), sample.events.len());
        for (event, expected) in events.iter().zip(sample.events) {
            let found = Vec::from_iter(event.items().iter().map(Reply::text));
            for part in expected.split(' ').chain([key]) {
                assert!(
                    found.iter().any(|it| it == part),
                    "no {part} in {:.200}",
                    found.join(" ")
                );
            }
        }
    });
}

#[test]
fn edits_work_over_http_in_scripts_and_in_transactions() {
    let (server, api) = coterie_harness::api::server(&[]);
    let client = &mut server.connect();
    create(client);
    for_each_key(|key, sample, _| {
        for edit in sample.edits {
            let words = coterie_harness::split_line(&edit.replace('@', key)).unwrap();
            let words = Vec::from_iter(words.iter().map(|it| String::from_utf8_lossy(it)));
            api.post("/", serde_json::to_string(&words).unwrap().as_str())
                .ok();
        }
        for edit in sample.edits {
            let script = if edit.starts_with("EVAL") {
                ""
            } else {
                "EVAL 'return redis.call(unpack(ARGV))' 0 "
            };
            run(client, &format!("{script}{edit}"), key);
        }
    });
    client.expect_ok("MULTI");
    edit(client);
    client.run("EXEC");
    assert_edited(client, 3);
}
