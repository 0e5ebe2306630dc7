//! The compressed bitmaps and the new write commands of Redis 8.12. The bytes and commands are as it has written them.

use coterie_harness::{Cluster, Connection, Link, Setup, wait_until};
use coterie_protocol::remote;
use coterie_rdb::{DecodeError, Dialect};
use proptest::prelude::*;
use proptest::sample::Index;

use super::source::Source;
use super::{encode, file, first_start, has, import, run, server};

/// The bitmaps of [`check_bitmaps`], which have each kind of container. One of them is blessed.
const FILE: &[u8] = b"\x52\x45\x44\x49\x53\x30\x30\x31\x37\xfa\x09\x72\x65\x64\x69\x73\x2d\x76\x65\x72\x06\x38\x2e\x31\x32\x2e\x32\xfa\
    \x0a\x72\x65\x64\x69\x73\x2d\x62\x69\x74\x73\xc0\x40\xfa\x05\x63\x74\x69\x6d\x65\xc2\x3c\x1b\x43\x6b\xfa\x08\x75\
    \x73\x65\x64\x2d\x6d\x65\x6d\xc2\xc0\xbf\x10\x00\xfa\x08\x61\x6f\x66\x2d\x62\x61\x73\x65\xc0\x00\xfe\x00\xfb\x04\
    \x00\x21\x04\x72\x75\x6e\x73\x80\x00\x00\x75\x34\xc3\x40\x42\x40\x4d\x01\x01\x00\xe0\x01\x00\x0d\x3b\x30\x03\x00\
    \x0f\x00\x00\xfc\xff\x01\x00\xff\xff\x02\x20\x03\x04\x03\x00\x8e\xa9\x25\x20\x1f\x00\x2b\x20\x03\x00\x31\x20\x03\
    \x00\x37\x20\x03\x02\x01\x00\x03\x60\x21\x00\x00\x20\x1f\x80\x05\x00\x02\x20\x0b\x05\x8a\xa9\x9a\xa9\x03\x00\x21\
    \x05\x64\x65\x6e\x73\x65\x5f\x40\xc3\x40\x7b\x60\x1c\x01\x01\x00\xe0\x01\x00\x04\x3a\x30\x00\x00\x01\x60\x0e\x02\
    \xff\x7c\x10\x20\x07\x00\x65\xe0\xff\x00\xe0\xff\x00\xe0\xff\x00\xe0\xff\x00\xe0\xff\x00\xe0\xff\x00\xe0\xff\x00\
    \xe0\xff\x00\xe0\xff\x00\xe0\xff\x00\xe0\xff\x00\xe0\xff\x00\xe0\xff\x00\xe0\xff\x00\xe0\xff\x00\xe0\xff\x00\xe0\
    \xff\x00\xe0\xff\x00\xe0\xff\x00\xe0\xff\x00\xe0\xff\x00\xe0\xff\x00\xe0\xff\x00\xe0\xff\x00\xe0\xff\x00\xe0\xff\
    \x00\xe0\xff\x00\xe0\xff\x00\xe0\xff\x00\xe0\xff\x00\xe0\x46\x00\x3f\x42\xe0\xb2\x00\x01\x00\x00\xf1\x21\x03\x66\
    \x65\x77\x67\x11\xc3\x1f\x28\x01\x01\x00\xe0\x01\x00\x04\x3a\x30\x00\x00\x02\xa0\x0e\x00\x01\x20\x07\x00\x18\x20\
    \x03\x00\x1a\x20\x03\x03\x01\x00\x70\x11\x21\x05\x73\x68\x6f\x72\x74\x04\x1b\x01\x00\x00\x00\x00\x00\x00\x00\x00\
    \x00\x00\x00\x3b\x30\x00\x00\x01\x00\x00\x17\x00\x01\x00\x04\x00\x17\x00\xff\x8a\x3d\x49\x96\xe2\xfc\x14\x80";
/// The `DUMP` of a bitmap of four bytes.
const SHORT: &[u8] = b"\x21\x04\x1b\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x3b\x30\x00\x00\x01\x00\x00\x17\x00\x01\x00\x04\x00\
    \x17\x00\x11\x00\xee\x5c\x77\xe5\x06\xd2\x30\x94";
/// The same for one whose bit 80,000,000,000 is set.
const HUGE: &[u8] = b"\x21\x81\x00\x00\x00\x02\x54\x0b\xe4\x01\x1e\x01\x00\x00\x00\x00\x00\x00\x00\x12\x00\x00\x00\x3a\x30\x00\x00\x01\
    \x00\x00\x00\x5f\xa0\x00\x00\x10\x00\x00\x00\x00\x20\x11\x00\x33\x46\xd3\x3c\xdb\x34\x0b\x76";
/// The payload that stands for `HIMPORT SET`.
const IMPORTED: &[u8] = b"\x1d\x00\x0d\x0d\x00\x00\x00\x02\x00\x81\x66\x02\x81\x67\x02\xff\x0d\x0d\x00\x00\x00\x03\x00\x00\x01\x01\x01\x02\
    \x01\xff\x11\x00\x00\x00\x00\x00\x00\x00\x00\x00";

/// Returns a payload without its footer.
fn value_of(payload: &[u8]) -> &[u8] {
    coterie_rdb::verified(payload).unwrap().0
}

fn check_bitmaps(client: &mut Connection) {
    let mut few = vec![0; 10_001];
    (few[0], few[8750]) = (0x40, 0x80);
    for (key, string) in [
        ("few", few),
        (
            "runs",
            [&b"\x1f"[..], &vec![0xff; 30_000], b"\xe0\x00\x3c"].concat(),
        ),
        ("dense", vec![0xa6; 8000]),
        ("short", vec![0x0f, 0xff, 0xff, 0xf0]),
    ] {
        assert_eq!(
            client.call(&["GET", key]).bytes(),
            Some(&string[..]),
            "{key}"
        );
    }
}

#[test]
fn compressed_bitmaps_become_strings() {
    let (server, mut client) = server();
    has(&import(&server, FILE, "").unwrap(), "NO-EVICT");
    check_bitmaps(&mut client);
    assert!(
        client
            .call(&[&b"RESTORE"[..], b"short", b"0", SHORT, b"REPLACE"])
            .is_ok()
    );
    check_bitmaps(&mut client);
    client.expect_ok("FLUSHALL");

    let refusal = client.call(&[&b"RESTORE"[..], b"k", b"0", HUGE]).text();
    has(&refusal, "a string of 10000000001 bytes");
    let huge = file("REDIS0017", &[b"\x21\x01k", &value_of(HUGE)[1..]]);
    has(
        &import(&server, &huge, "").unwrap_err(),
        "keys of type bitmap (1 GiB or more as a string): 1, such as \"k\"",
    );

    Source::start(FILE).attach(&mut client);
    check_bitmaps(&mut client);
    let (started, _folder) = first_start(FILE, "no").unwrap();
    check_bitmaps(&mut started.connect());
}

#[test]
fn a_bit_beyond_the_length_of_its_bitmap_is_damage() {
    let mut value = value_of(SHORT).to_vec();
    value[1] = 3;
    assert_eq!(
        coterie_rdb::decode((&value, Dialect::Redis)),
        Err(DecodeError::Malformed)
    );
}

proptest! {
    #[test]
    fn fuzz_bitmaps(changes in prop::collection::vec((any::<Index>(), any::<u8>()), 1..4)) {
        let mut value = value_of(SHORT).to_vec();
        for (place, byte) in changes {
            // The type and the length stay.
            *place.get_mut(&mut value[2..]) = byte;
        }
        if let Ok(decoded) = coterie_rdb::decode((&value, Dialect::Redis)) {
            let has_length = matches!(decoded, coterie_rdb::Value::String(it) if it.len() == 4);
            prop_assert!(has_length);
        }
    }
}

fn commands() -> Vec<u8> {
    let lines = "MULTI|SELECT 0|BITCONVERT a|SETBIT a 9 1|EXEC|SET s x|MULTI|BITCONVERT s|BITFIELD s SET u8 8 121|EXEC|\
        BITOP OR o a s|SET t z|BITROAROP NOT n t|BLESS SET a NO-EVICT|BLESS CLEAR a NO-EVICT|ZADD z 1 a 2 b 3 c|\
        ZMOVE z y MAX COUNT 1|ZMOVEMEMBER z y MEMBERS 1 a|RPUSH l 1 2 3|LMOVEM l m LEFT LEFT EXACTLY 2 OBO|LMOVE l m LEFT RIGHT|\
        SADDEX z1 PXAT 4000000000000 MEMBERS 2 a b|SMOVE z1 y1 a|SMOVE z1 y2 b";
    let mut commands = encode(&Vec::from_iter(lines.split('|')));
    remote::encode(
        &[&b"RESTORE"[..], b"h", b"0", IMPORTED, b"REPLACE"],
        &mut commands,
    );
    commands
}

fn check_commands(client: &mut Connection) {
    for (line, reply) in [
        ("BITPOS a 1", "9"),
        ("MGET s o", "xy xy"),
        ("BITFIELD_RO n GET u8 0", "133"),
        ("HMGET h f g", "1 2"),
        ("ZRANGE z 0 -1", "b"),
        ("ZRANGE y 0 -1 WITHSCORES", "a 1 c 3"),
        ("LRANGE m 0 -1", "2 1 3"),
        ("EXISTS l z1", "0"),
        ("SEXPIRETIME y1 MEMBERS 1 a", "4000000000"),
        ("SEXPIRETIME y2 MEMBERS 1 b", "4000000000"),
    ] {
        assert_eq!(run(client, &[line]), reply, "{line}");
    }
}

#[test]
fn its_commands_are_replayed_and_replicated() {
    let (server, mut client) = server();
    has(&import(&server, &commands(), "").unwrap(), "NO-EVICT");
    check_commands(&mut client);
    client.expect_ok("FLUSHALL");
    let source = Source::start(&file("REDIS0017", &[]));
    source.attach(&mut client);
    source.send(&commands());
    check_commands(&mut client);
    wait_until("the warning", || server.log_tail().contains("NO-EVICT"));
}

#[test]
fn its_commands_are_replicated_across_partitions() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", "sharded"));
    let (source, mut client) = (Source::start(&file("REDIS0017", &[])), cluster.client(0));
    source.attach(&mut client);
    source.send(&commands());
    check_commands(&mut client);
}
