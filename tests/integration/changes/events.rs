//! A watcher that applies its events has the data of a standalone server.

use std::collections::BTreeSet;

use coterie_harness::pages::text;
use coterie_harness::{Protocol, cold, repository, wait_until};
use coterie_protocol::watch::{Event, EventType};

use super::{Watcher, module_values, run_all, server, summary};

/// The mirror is compared after each line.
const CHANGES: &str = r#"SET s a EX 9000; APPEND s bc; SETRANGE s 7 x; SETRANGE padded 9000 y; SET "\xff\r\n" "\x00\xfe"; SET "" ""
PERSIST s; INCR n; INCRBYFLOAT n 0.5; EXPIRE n 9000; SETBIT bits 77 1; PFADD log a b; PFCOUNT log; PFADD log c
HSET h a 1 b 2 c 3; HEXPIRE h 9000 FIELDS 2 a b; HSET h a 4; HINCRBY h b 1; HDEL h c; EXPIRE h 9000; COPY h h2
HDEL h a b; HSET h d 1; SADD set 1 2 x y; SPOP set; SMOVE set other x; SUNIONSTORE s set other
SADDEX members EX 9000 MEMBERS 3 a b c; SPERSIST members MEMBERS 1 b; SMOVE members other c
ZADD z -inf a 0.1 b 0.1 c 2 d inf e; ZINCRBY z 1 d; ZREM z b; GEOADD places 10 60 oslo
ZUNIONSTORE ranks 1 numbers; ZREMRANGEBYSCORE z 0 3; ZREMRANGEBYRANK ranks 5 250; ZPOPMIN ranks 2; DEL numbers
RPUSH l a b c 7; LPUSH l y z; LINSERT l BEFORE b m; LSET l 0 first; LREM l 1 a; LMOVE l l LEFT RIGHT
RENAME long moved; LTRIM moved 100 -100; LPOP moved 50; SORT moved LIMIT 0 5 STORE n
XADD x 9-1 a 1; XADD x 10-1 a 2 b 3; XADD x 11-1 a 4; XADD x 100-1 a 5; XGROUP CREATE x g 0; XREADGROUP GROUP g c STREAMS x >
XACK x g 9-1; XCLAIM x g d 0 10-1; XDEL x 11-1; XTRIM x MINID 10; COPY x x2; XGROUP CREATE empty g $ MKSTREAM
XGROUP DELCONSUMER x g c; XGROUP DESTROY empty g; XADD last 1-1 a 1; EXPIRE last 9000; XDEL last 1-1; XTRIM x MAXLEN 0
MULTI; MOVE padded 1; SELECT 1; SET elsewhere 1; SELECT 0; MSET l 1 a 2 b 3; EXEC"#;

#[test]
fn events_of_every_type_rebuild_the_data() {
    let server = server(&[]);
    let client = &mut server.connect();
    let mut watcher = Watcher::new("");
    let mut events = watcher.catch_up(client);
    assert_eq!(summary(&events), "synced");
    let resets = watcher.mirror.resets;
    client.add_numbers("SADD", "numbers", 300);
    client.add_numbers("RPUSH", "long", 1100);
    for lines in CHANGES.lines() {
        run_all(client, lines);
        assert!(watcher.compare(client, "*").is_err(), "{lines}");
        events.extend(watcher.assert_mirrors(client, "*"));
    }
    Watcher::new("").assert_mirrors(&mut server.connect_as(Protocol::Resp3), "*");
    Watcher::new("PREFIX x").assert_mirrors(client, "x*");
    Watcher::new("KEY x").assert_mirrors(client, "x");

    run_all(client, "PEXPIRE z 1");
    events.extend(watcher.wait_for(client, EventType::Expired));
    run_all(client, "HPEXPIRE h2 1 FIELDS 1 a");
    events.extend(watcher.wait_for(client, EventType::HashExpired));
    run_all(client, "SPEXPIRE members 1 MEMBERS 1 a");
    events.extend(watcher.wait_for(client, EventType::SetExpired));
    watcher.assert_mirrors(client, "*");
    assert_eq!(watcher.mirror.resets, resets);

    run_all(client, "SWAPDB 0 1");
    assert!(summary(&watcher.assert_mirrors(client, "*")).ends_with("synced"));
    run_all(client, "SELECT 1; FLUSHDB; SELECT 0; FLUSHALL");
    let flush = watcher.assert_mirrors(client, "*");
    assert_eq!(summary(&flush), "flush");

    events.extend(module_values::rebuild(&server));
    let seen = BTreeSet::from_iter(events.iter().chain(&flush).map(Event::kind));
    let guide = text(&repository().join("docs/guides/watch.md"));
    for kind in EventType::ALL
        .iter()
        .filter(|it| !matches!(it, EventType::SwapDatabases | EventType::Sibling))
    {
        assert!(
            seen.contains(kind) && guide.contains(&format!("`{}`", kind.name())),
            "{kind:?}"
        );
    }
}

#[test]
fn a_watch_survives_a_crash_and_gets_a_snapshot_of_cold_values_once_its_history_is_gone() {
    let mut server = server(&[cold::FLAGS[0], cold::FLAGS[1], ("log-segment-size", "1mb")]);
    let mut watcher = Watcher::new("PREFIX k");
    watcher.catch_up(&mut server.connect());
    run_all(
        &mut server.connect(),
        "SET k1 a; SET other 0; APPEND k1 c; SET k2 d",
    );
    server.kill();
    server.restart();
    let client = &mut server.connect();
    assert_eq!(
        summary(&watcher.assert_mirrors(client, "k*")),
        "set k1, setrange k1, set k2"
    );

    // This one stays connected, and must not hold the log back.
    let (mut slow, stalled) = (Watcher::new("PREFIX k"), &mut server.connect());
    slow.catch_up(stalled);
    run_all(client, "CONFIG SET change-log-size 1; DEL k1");
    let value = "v".repeat(50_000);
    for number in 0..70 {
        run_all(client, &format!("HSET k:{number} field {value}"));
    }
    wait_until("the history is trimmed", || {
        run_all(client, "INCR other; SAVE");
        client.info("change_log_bytes") <= 2 << 20
    });
    run_all(client, "DEBUG SPILL");
    assert_eq!(
        watcher.next_page(&mut server.connect())[0].kind(),
        EventType::Reset
    );
    // The snapshot goes on at another connection, with the changes of copied and uncopied keys.
    run_all(client, "CONFIG SET change-log-size 64mb");
    for number in (0..70).step_by(5) {
        run_all(client, &format!("HSET k:{number} more 1"));
    }
    assert!(summary(&watcher.assert_mirrors(client, "k*")).contains("synced"));
    assert!(summary(&slow.assert_mirrors(stalled, "k*")).contains("synced"));
}
