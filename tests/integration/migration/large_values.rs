//! An RDB snapshot with a slow receiver, while its large values change.

use coterie_harness::large_values::write;
use coterie_harness::wait_until;

use super::{import, run, server};
use crate::backup::data::digest;

const MARK_BYTES: usize = 40;

#[test]
fn a_snapshot_outlives_more_old_values_than_the_pool_has_room_for() {
    let ((source, mut client), (target, mut copy)) = (server(), server());
    // These come first, and fill the buffers on the way to the receiver.
    for key in ["{f}1", "{f}2", "{f}3"] {
        run(&mut client, &[&format!("SETRANGE {key} 8000000 x")]);
    }
    for key in ["hash", "zset", "string"] {
        write(&mut client, key, 0..600, 0);
        client.expect_ok(&format!("RENAME {key} {{a}}{key}"));
    }
    let before = digest(&mut client);
    client.expect_ok("CONFIG SET max-working-memory 16mb");
    let mut receiver = source.connect();
    receiver.expect_ok("REPLCONF capa eof rdb-only 1");
    receiver.send(b"SYNC\r\n").unwrap();
    let start = |bytes: &[u8]| bytes.windows(7).position(|it| it == b"\r\nREDIS");
    let (mut bytes, _) = receiver.read_bytes_until(|it| start(it).is_some());
    run(
        &mut client,
        &[
            "RENAME {a}hash {b}hash",
            "HSET {b}hash 7 changed",
            "MOVE {a}zset 1",
            "RENAME {a}string {a}text",
            "SETRANGE {a}text 2000000 changed",
            // The edit after this finds the snapshot's share used up.
            "DEL {f}1 {f}2 {f}3",
            &format!("SETRANGE {{a}}text 0 {}", "y".repeat(50_000)),
        ],
    );
    wait_until("the old values have left memory", || {
        client.info("working_memory_transfer") <= 8 << 20
    });

    let start = start(&bytes).unwrap();
    let mark = &bytes[start - MARK_BYTES..start];
    let (rest, _) = receiver.read_bytes_until(|it| it.ends_with(mark));
    assert!(rest.ends_with(mark), "the snapshot has failed");
    bytes.extend(rest);
    import(&target, &bytes[start + 2..bytes.len() - MARK_BYTES], "").unwrap();
    assert_eq!(digest(&mut copy), before);
}
