//! Backups of a single server: what they contain, how they grow, and what the server keeps for them.

use coterie_engine::backup::Rebuilt;
use coterie_harness::{Connection, Server, wait_until};

use super::data::{Accounts, LIBRARY, digest, moment, run, write_all_types, write_large_values};
use super::tool::{Backup, number, options, server};

#[test]
fn generations_add_only_changes_and_have_each_moment() {
    let (original, backup) = (server(), Backup::new());
    let (port, client) = (original.port(), &mut original.connect());
    write_all_types(client, 0);
    write_all_types(client, 15);
    write_large_values(client, 3_000_000);
    assert_eq!(client.call(&["FUNCTION", "LOAD", LIBRARY]).text(), "kept");
    let (first, at_first) = (backup.run("backup", port), digest(client));

    write_all_types(client, 3);
    run(
        client,
        &[
            "MSET a 1 b 2 c 3 d 4",
            "SWAPDB 3 4",
            "DEL plain",
            "RENAME words terms",
            "SET brief x PX 1",
        ],
    );
    let (between, at_between) = (moment(), digest(client));
    run(
        client,
        &[
            "SELECT 15",
            "FLUSHDB",
            "SELECT 0",
            "DEL a b large",
            "LPOP list",
        ],
    );
    let second = backup.run("backup", port);
    assert_eq!([number(&first, "bases"), number(&second, "bases")], [16, 0]);
    assert!(number(&first, "bytes") < 300_000, "not compressed: {first}");
    assert!(
        number(&second, "bytes") * 5 < number(&first, "bytes"),
        "{first} {second}"
    );
    assert_eq!(
        backup.run("backup --verify", 0)["generations"],
        serde_json::json!([first, second])
    );

    let wider = Server::start(options().flag("partitions", "64"));
    backup.run("restore", wider.port());
    assert_eq!(digest(&mut wider.connect()), digest(client));
    assert_eq!(wider.connect().run("FCALL answer 0").integer(), Some(42));
    let earlier = backup.restored(&format!("restore --until {between}"));
    assert_eq!(digest(&mut earlier.connect()), at_between);
    assert_eq!(
        digest(&mut backup.restored("restore --generation 1").connect()),
        at_first
    );
    for outside in [
        number(&first, "from_ms") - 1,
        number(&second, "until_ms") + 1,
    ] {
        backup.refuses(
            &format!("restore --until {outside}"),
            port,
            "does not cover",
        );
    }
}

#[test]
fn transactions_over_several_partitions_stay_whole() {
    let (original, backup, accounts) = (server(), Backup::new(), Accounts::new(false));
    let acknowledged = accounts.while_written(original.port(), || {
        [(); 2].map(|()| {
            let acknowledged = accounts.advance();
            backup.run("backup", original.port());
            acknowledged
        })
    });
    for (index, acknowledged) in acknowledged.iter().enumerate() {
        let copy = backup.restored(&format!("restore --generation {}", index + 1));
        accounts.check(&mut copy.connect(), acknowledged);
    }
}

fn state(client: &mut Connection, name: &str) -> i64 {
    let fields = client.run("COTERIE.BACKUP STATE").items();
    let pair = fields.chunks(2).find(|pair| pair[0].text() == name);
    pair.and_then(|pair| pair[1].integer()).expect("the field")
}

/// Writes more than a segment, and makes a checkpoint. Returns where the log begins then.
fn outgrow_the_log(client: &mut Connection) -> i64 {
    for _ in 0..3 {
        assert!(
            client
                .call(&["SET", "filler", &"x".repeat(700_000)])
                .is_ok()
        );
    }
    run(client, &["SAVE"]);
    state(client, "oldest")
}

#[test]
fn a_log_that_is_gone_gives_new_bases() {
    let (mut original, backup) = (
        Server::start(
            options()
                .flag("log-segment-size", "1mb")
                .flag("backup-log-size", "2mb"),
        ),
        Backup::new(),
    );
    let client = &mut original.connect();
    backup.run("backup", original.port());
    let end = state(client, "end");
    wait_until("the log is removed", || outgrow_the_log(client) > end);
    assert_eq!(number(&backup.run("backup", original.port()), "needs"), 2);
    original.kill();
    original.restart();
    run(&mut original.connect(), &["SET after restart"]);
    assert_eq!(number(&backup.run("backup", original.port()), "needs"), 2);
    assert_eq!(
        number(&backup.run("backup --full", original.port()), "needs"),
        4
    );
    std::fs::remove_dir_all(backup.path("000003")).expect("a generation");
    assert_eq!(
        digest(&mut backup.restored("restore").connect()),
        digest(&mut original.connect())
    );
}

#[test]
fn the_time_between_backups_outlasts_checkpoints_a_restart_and_a_full_backup() {
    let options = options()
        .flag("partitions", "2")
        .flag("log-segment-size", "1mb");
    let (mut original, backup) = (Server::start(options), Backup::new());
    backup.run("backup", original.port());
    run(&mut original.connect(), &["SET order paid"]);
    outgrow_the_log(&mut original.connect());
    original.kill();
    original.restart();
    let client = &mut original.connect();
    // A backup to another place must not release the WAL.
    outgrow_the_log(client);
    Backup::new().run("backup", original.port());
    let (before_mistake, time_ms) = (digest(client), moment());
    run(client, &["DEL order", "SAVE"]);
    assert_eq!(
        number(&backup.run("backup --full", original.port()), "needs"),
        2
    );
    let restored = backup.restored(&format!("restore --until {time_ms}"));
    assert_eq!(digest(&mut restored.connect()), before_mistake);
}

#[test]
fn the_log_is_kept_for_a_reader_but_not_without_limit() {
    let server = Server::start(options().flag("log-segment-size", "1mb"));
    let (client, mut reader) = (&mut server.connect(), server.connect());
    let read = |from: i64| format!("COTERIE.BACKUP LOG {from} {} {}", i64::MAX, "1".repeat(16));
    let end = state(client, "end");
    run(&mut reader, &[&read(end)]);
    assert!(outgrow_the_log(client) <= end);
    for wrong in [end + 1, end | i64::from(u32::MAX), i64::MAX] {
        let reply = server.connect().run(&read(wrong));
        assert!(
            reply.is_error("ERR") && !reply.text().contains("panic"),
            "{wrong}: {reply}"
        );
    }
    drop(reader);
    // Without writes, since enough of them would end the hold, too.
    wait_until("the hold has ended", || {
        client.run("SAVE").is_ok() && state(client, "oldest") > end
    });

    let (end, reader) = (state(client, "end"), &mut server.connect());
    run(reader, &[&read(end)]);
    run(client, &["CONFIG SET hint-log-size 0"]);
    wait_until("the log is removed", || outgrow_the_log(client) > end);
    assert!(reader.run(&read(end)).is_error("ERR the log before"));
}

#[test]
fn a_key_that_expires_after_the_cut_is_written_anew() {
    let (original, backup) = (
        Server::start(options().flag("partitions", "1")),
        Backup::new(),
    );
    let client = &mut original.connect();
    let cut_ms = number(&backup.run("backup", original.port()), "until_ms");
    run(client, &["SADD set old", "PEXPIRE set 50"]);
    wait_until("it has expired", || {
        client.run("EXISTS set").integer() == Some(0)
    });
    run(client, &["SADD set new"]);
    backup.run("backup", original.port());

    let mut rebuilt = Rebuilt::new(16, cut_ms);
    for name in ["000001/partition-00000", "000002/partition-00000"] {
        let items = backup.items(name);
        rebuilt.apply_items(&items, u64::MAX).expect("a history");
    }
    let mut expiries = Vec::new();
    let visited = rebuilt.visit(|_, entry| {
        expiries.push(entry.expire_at());
        Ok::<_, ()>(())
    });
    assert_eq!((visited, expiries), (Ok(()), vec![None]));
}

#[test]
fn a_base_comes_in_parts_and_begins_again_after_a_swap() {
    let server = Server::start(options().flag("partitions", "1"));
    let (client, mut reader) = (&mut server.connect(), server.connect());
    run(client, &["DEBUG POPULATE 400 key 10000"]);
    let mut next_is_first = || {
        let fields = reader.run("COTERIE.BACKUP SNAPSHOT 0").items();
        let [first, more, bytes] = [1, 3, 5].map(|index| fields[index].integer().unwrap());
        assert!(more == 1 && bytes < 1 << 20, "{fields:?}");
        first == 1
    };
    assert!(next_is_first() && !next_is_first());
    run(client, &["SWAPDB 0 1"]);
    while !next_is_first() {}
    run(client, &["SAVE"]);
    assert!(!next_is_first());
}

#[test]
fn a_long_stream_goes_in_parts_unless_their_subcommands_are_denied() {
    let (original, target, backup) = (server(), server(), Backup::new());
    let (client, element) = (&mut original.connect(), "x".repeat(2000));
    // Compressed, it would be smaller than a part.
    client.pipeline(&vec![vec!["XADD", "long", "*", "field", &element]; 600]);
    run(client, &["ACL SETUSER default -coterie.backup|snapshot"]);
    run(
        &mut target.connect(),
        &["ACL SETUSER default -coterie.backup|append"],
    );
    backup.run("backup", original.port());
    backup.run("restore", target.port());
    assert_eq!(digest(&mut target.connect()), digest(client));
    let target_client = &mut target.connect();
    run(
        target_client,
        &["FLUSHALL", "ACL SETUSER default +@all", "CONFIG RESETSTAT"],
    );
    backup.run("restore --users none", target.port());
    let statistics = target_client.run("INFO commandstats").text();
    assert!(statistics.contains("coterie.backup|append"), "{statistics}");
}

#[test]
fn a_transaction_after_a_clock_was_set_back_is_restored_at_its_own_time() {
    let (server, backup) = (server(), Backup::new());
    let mut client = server.connect();
    client.expect_ok("DEBUG CLOCK-OFFSET 3600000");
    client.expect_ok("MSET {a}early 1 {b}early 1");
    client.expect_ok("DEBUG CLOCK-OFFSET 0");
    backup.run("backup", server.port());
    for line in [
        "HSET a one 1",
        "EXPIRE a 600",
        "MULTI",
        "HSET a two 2",
        "SET b 1",
        "EXEC",
    ] {
        assert!(!client.run(line).is_error(""), "{line}");
    }
    backup.run("backup", server.port());
    let restored = backup.restored("restore");
    assert_eq!(restored.connect().run("HLEN a").integer(), Some(2));
}
