//! An old primary follows its promoted standby: it saves its unsent writes, and copies what differs.

use std::fs;

use coterie_harness::{Cluster, Reply, cold, wait_until};
use serde_json::Value;

use super::{address, assert_same, caught_up, client, follow, setup, side, status, wait_for_error};
use crate::disk_tier::{damage, noise, spill};

/// Runs commands that are separated by semicolons.
fn write(side: &Cluster, commands: &str) {
    let mut client = client(side);
    for command in commands.split("; ") {
        let reply = client.run(command);
        assert!(!reply.is_error(""), "{command}: {reply}");
    }
}

fn kill(side: &mut Cluster) {
    side.running().into_iter().for_each(|node| side.kill(node));
}

fn restart(side: &mut Cluster) {
    (0..side.len()).for_each(|node| side.restart(node));
    if side.len() > 1 {
        side.wait_until_settled(side.len());
    }
}

/// Promotes a standby that lacks the last writes of its primary, and starts the primary again.
pub(super) fn fail_over(old: &mut Cluster, new: &mut Cluster, unsent: impl FnOnce(&Cluster)) {
    caught_up(old);
    kill(new);
    unsent(old);
    kill(old);
    restart(new);
    write(new, "COTERIE.REGION PROMOTE");
    restart(old);
}

/// Returns the main fields of each event in the file that a text names.
fn saved(text: &str) -> Vec<String> {
    let path = &text[text.find('/').expect(text)..text.find(".jsonl").expect(text) + 6];
    let summary = |line| {
        let event: Value = serde_json::from_str(line).unwrap();
        let fields = ["type", "db", "key", "element", "value", "value_base64"]
            .map(|it| event.get(it).map(Value::to_string));
        Vec::from_iter(fields.into_iter().flatten())
            .join(" ")
            .replace('"', "")
    };
    fs::read_to_string(path)
        .unwrap()
        .lines()
        .map(summary)
        .collect()
}

#[track_caller]
fn assert_saved(text: &str, wanted: &[&str]) {
    let events = saved(text);
    assert!(
        wanted.iter().all(|it| events.contains(&it.to_string())),
        "{events:?}"
    );
}

#[test]
fn only_changed_keys_are_copied_unless_a_history_cannot_name_them() {
    let (mut east, mut west) = (side(1), side(1));
    write(
        &east,
        "SETRANGE large 100000 x; MSET both 0 deleted 0 session 0; HSET hash a 1; RPUSH list a",
    );
    follow(&west, &east);
    fail_over(&mut east, &mut west, |east| {
        write(
            east,
            r#"INCR both; DEL deleted; HSET hash b 2; PEXPIRE session 50; SELECT 2; SET binary "\xff""#,
        );
        wait_until("the key expires", || {
            client(east).run("GET session") == Reply::Null
        });
    });
    write(
        &west,
        "INCRBY both 10; APPEND session 1; RPUSH list b; SET new 1",
    );
    let first = follow(&east, &west);
    let unsent = [
        "set 0 both 1",
        "del 0 deleted",
        "hset 0 hash b 2",
        "expire 0 session",
        "set 2 binary /w==",
    ];
    assert!(
        first.contains("Saved 5 unsent changes") && !first.contains("whole"),
        "{first}"
    );
    assert_eq!(saved(&first), unsent);
    assert!(client(&east).info("region_link_uncompressed_bytes") < 100_000);
    assert_same(&west, &east);

    fail_over(&mut west, &mut east, |_| {});
    write(&east, "SWAPDB 0 1");
    let text = follow(&west, &east);
    assert!(
        text.contains("no unsent writes") && text.contains("4 of 4"),
        "{text}"
    );
    assert_same(&east, &west);

    fail_over(&mut east, &mut west, |east| {
        write(east, "SELECT 1; FLUSHDB; SET after 1")
    });
    let text = follow(&east, &west);
    assert!(text.contains("flushed or swapped"), "{text}");
    assert_saved(&text, &["flush 1", "set 1 after 1"]);
    assert_eq!(saved(&first), unsent);
    assert_same(&west, &east);

    fail_over(&mut west, &mut east, |west| {
        write(west, "CONFIG SET change-log-size 0; SET unlogged 1")
    });
    let text = follow(&west, &east);
    assert!(text.contains("history is missing"), "{text}");
    assert_saved(&text, &["reset", "set 0 unlogged 1", "set 1 both 10"]);
    assert_same(&east, &west);

    fail_over(&mut east, &mut west, |_| {});
    write(&west, "CONFIG SET change-log-size 0; SET unlogged 2");
    assert!(follow(&east, &west).contains("4 of 4"));
    assert_same(&west, &east);
}

#[test]
fn a_failback_waits_for_its_file_and_goes_on_after_a_crash() {
    let (mut east, mut west) = (side(1), side(1));
    follow(&west, &east);
    fail_over(&mut east, &mut west, |east| {
        write(east, "SET key:0 unsent; SET own 1")
    });
    for number in 0..64 {
        write(&west, &format!("SETRANGE key:{number} 1000 x"));
    }
    // The size of hashes in memory is not known in advance, so their load begins if there is room for a fifth of it.
    for number in 0..200 {
        write(
            &west,
            &format!("HSET hash:{number} f {}", "x".repeat(100_000)),
        );
    }
    let obstacle = east.dir(0).join("unsent");
    fs::write(&obstacle, "").unwrap();
    let limit = client(&east).info("maxmemory_reserve") + (5 << 20);
    write(&east, &format!("CONFIG SET maxmemory {limit}"));
    east.operate(0, &["region", "follow", &address(&west), "--no-wait"]);
    wait_for_error(&east, "can't write to");
    assert!(
        client(&east)
            .run("COTERIE.REGION PROMOTE")
            .text()
            .contains("incomplete")
    );

    fs::remove_file(obstacle).unwrap();
    wait_for_error(&east, "OOM");
    assert!(client(&east).run("GET own").is_error("LOADING"));
    kill(&mut east);
    write(&west, "DEL key:1 key:2 key:3 key:4; APPEND key:0 y");
    restart(&mut east);
    let mut appends = (0..80)
        .cycle()
        .step_by(7)
        .map(|it| format!("APPEND key:{it} z"));
    wait_until("the copy ends during writes", || {
        write(&west, &Vec::from_iter(appends.by_ref().take(5)).join("; "));
        status(&east, "lag-ms") != "(nil)"
    });
    let text = follow(&east, &west);
    assert!(!text.contains("whole"), "{text}");
    assert_eq!(saved(&text), ["set 0 key:0 unsent", "set 0 own 1"]);
    assert_same(&west, &east);
}

#[test]
fn clusters_of_both_layouts_fail_back_with_an_eventually_consistent_database() {
    let (mut old, mut new) = (Cluster::start(setup(2).sharded()), side(2));
    write(&old, "MSET a 0 b 0 c 0 d 0");
    follow(&new, &old);
    old.set_policy("1", "consistency available");
    old.wait_for_eventual_mode(true);
    new.wait_for_eventual_mode(true);
    write(&old, "SELECT 1; SADD set a; SET kept 1");
    for _ in 0..2 {
        fail_over(&mut old, &mut new, |old| {
            write(
                old,
                "MSET a 1 b 1 own 1; SELECT 1; SADD set unsent; DEL kept; INCR own",
            )
        });
        write(
            &new,
            "MSET b 2 c 2; INCR d; SELECT 1; SADD set b; INCR count",
        );
        let text = follow(&old, &new);
        assert!(
            text.contains(" on 127.") && !text.contains("whole"),
            "{text}"
        );
        assert_saved(
            &text,
            &[
                "set 0 a 1",
                "set 0 b 1",
                "set 0 own 1",
                "sadd 1 set unsent",
                "del 1 kept",
                "set 1 own 1",
            ],
        );
        old.wait_until_replicas_agree(2);
        assert_same(&new, &old);
        std::mem::swap(&mut old, &mut new);
    }
}

#[test]
fn a_failback_skips_its_own_damaged_values_and_waits_for_those_of_the_primary() {
    let [mut east, mut west] = [(); 2].map(|()| {
        let flags = cold::FLAGS.into_iter();
        Cluster::start(flags.fold(setup(1), |setup, (name, value)| setup.flag(name, value)))
    });
    let lose = |side: &Cluster, key: &str| {
        let (mut client, value) = (client(side), noise(1, 1000));
        assert!(
            client
                .call(&[&b"SET"[..], key.as_bytes(), &value[..]])
                .is_ok()
        );
        spill(&mut client);
        damage(&side.dir(0), &value[..32]);
        assert!(client.call(&["GET", key]).is_error("DAMAGED"));
        client.expect_ok("DEBUG RELOAD");
    };
    follow(&west, &east);
    fail_over(&mut east, &mut west, |east| {
        write(
            east,
            "CONFIG SET change-log-size 0; HSET sound f 1; RPUSH list a",
        );
        lose(east, "ours");
    });
    lose(&west, "theirs");
    east.operate(0, &["region", "follow", &address(&west), "--no-wait"]);
    wait_for_error(&east, "theirs");
    write(&west, "SET theirs 1");
    let text = follow(&east, &west);
    assert!(text.contains("of 1 damaged value"), "{text}");
    assert_saved(&text, &["del 0 ours", "hset 0 sound f 1"]);
    assert_same(&west, &east);
}
