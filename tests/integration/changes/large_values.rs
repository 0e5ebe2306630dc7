//! Snapshots of large values that change between two pages.

use coterie_harness::large_values::{ELEMENT_BYTES, write};

use super::*;

const ELEMENTS: usize = 1200;

/// Returns a watcher that has the first part of the only key.
fn within(client: &mut Connection, key: &str) -> Watcher {
    client.expect_ok("FLUSHALL");
    write(client, key, 0..ELEMENTS, 0);
    let mut watcher = Watcher::new("");
    while summary(&watcher.next_page(client)).is_empty() {}
    watcher
}

fn has_reset(events: &[Event]) -> bool {
    events.iter().any(|it| it.kind() == EventType::Reset)
}

#[test]
fn a_snapshot_reserves_what_changes_and_outlives_its_key() {
    let server = server(&[]);
    let client = &mut server.connect();
    let mut watcher = within(client, "hash");
    let before = client.info("working_memory_transfer") as usize;
    assert!(before < ELEMENTS * ELEMENT_BYTES / 4, "{before}");
    write(client, "hash", 0..ELEMENTS, 1);
    assert!(client.info("working_memory_transfer") as usize > ELEMENTS * ELEMENT_BYTES / 3);
    run_all(client, "DEL hash");
    let events = watcher.assert_mirrors(client, "*");
    assert!(!has_reset(&events));
    assert_eq!(client.info("working_memory_transfer"), 0);
}

#[test]
fn a_snapshot_follows_a_value_that_is_renamed() {
    let server = server(&[]);
    let client = &mut server.connect();
    let mut watcher = within(client, "hash");
    client.expect_ok("RENAME hash a");
    client.run("HSET a 7 changed");
    assert!(!has_reset(&watcher.assert_mirrors(client, "*")));
}

#[test]
fn a_snapshot_without_room_begins_again_and_then_ends_under_any_load() {
    let server = server(&[]);
    let client = &mut server.connect();
    for key in ["zset", "list"] {
        client.expect_ok("CONFIG SET max-working-memory 4mb");
        let mut watcher = within(client, key);
        write(client, key, 0..ELEMENTS, 1);
        wait_until("a reset", || has_reset(&watcher.next_page(client)));
        while summary(&watcher.next_page(client)).is_empty() {}
        write(client, key, 0..ELEMENTS, 2);
        assert!(client.info("working_memory_transfer") < 1 << 20);
        // The comparison needs the value in one reply.
        client.expect_ok("CONFIG SET max-working-memory 0");
        assert!(!has_reset(&watcher.assert_mirrors(client, "*")), "{key}");
    }
}

#[test]
fn a_large_string_is_one_event_if_that_fits() {
    let server = server(&[]);
    let client = &mut server.connect();
    write(client, "string", 0..400, 0);
    assert_eq!(
        summary(&Watcher::new("").assert_mirrors(client, "*")),
        "set string, synced"
    );
    client.expect_ok("CONFIG SET max-working-memory 2mb");
    let mut cursor = "snapshot".to_owned();
    wait_until("the refusal", || {
        let reply = client.call(&["COTERIE.WATCH", &cursor, "KEY", "string"]);
        if reply.is_error("ERR") {
            assert!(reply.text().contains("max-working-memory"), "{reply}");
            return true;
        }
        cursor = reply.items()[0].text();
        false
    });
}
