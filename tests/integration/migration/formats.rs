//! The hash templates and `LMOVEM` of Redis 8.10, and the files of Valkey 9.2. The bytes are constructed, not recorded.

use coterie_harness::Connection;
use coterie_protocol::remote;
use coterie_rdb::file::{FileReader, Item, Problem};
use proptest::prelude::*;
use proptest::sample::Index;

use super::source::Source;
use super::{encode, file, has, import, run, server};

const TEMPLATE: &[u8] = b"\xf2\x07\x02\xc0\x05\x04name";
const PLAIN_NAMES: &[u8] = b"\x01\x02\xc0\x05\x04name";
const PACKED_NAMES: &[u8] = b"\x00\x0f\x0f\0\0\0\x02\0\x05\x01\x84name\x05\xff";
const PLAIN_VALUES: &[u8] = b"\xc0\x2a\x03Ada";
const PACKED_VALUES: &[u8] = b"\x10\x10\0\0\0\x03\0\x07\x01\x2a\x01\x83Ada\x04\xff";
/// The type, the template and the values of one hash in each encoding. Payloads have only the first four.
const HASHES: [(u8, &[u8], &[u8]); 6] = [
    (29, PLAIN_NAMES, PACKED_VALUES),
    (29, PACKED_NAMES, PACKED_VALUES),
    (31, PLAIN_NAMES, PLAIN_VALUES),
    (31, PACKED_NAMES, PLAIN_VALUES),
    (30, b"", PACKED_VALUES),
    (32, b"\x07", PLAIN_VALUES),
];

fn hashes() -> Vec<u8> {
    let records = (HASHES.into_iter().zip(b'0'..))
        .flat_map(|((kind, names, values), key)| [&[kind, 1, key], names, values].concat());
    file("REDIS0015", &[TEMPLATE, &Vec::from_iter(records)])
}

fn check_hashes(client: &mut Connection, count: usize) {
    for key in 0..count {
        assert_eq!(run(client, &[&format!("HGETALL {key}")]), "5 42 name Ada");
    }
}

#[test]
fn hashes_with_templates_come_from_files_snapshots_and_the_stream() {
    let (server, mut client) = server();
    has(&import(&server, &hashes(), "").unwrap(), "Imported 6 keys");
    check_hashes(&mut client, 6);
    client.expect_ok("FLUSHALL");
    let source = Source::start(&hashes());
    source.attach(&mut client);
    let mut stream = Vec::new();
    for (&(kind, names, values), key) in HASHES[..4].iter().zip(b'6'..) {
        let payload = [&[kind], names, values, &[15, 0], &[0; 8]].concat();
        remote::encode(
            &[&b"RESTORE"[..], &[key], b"0", &payload, b"REPLACE"],
            &mut stream,
        );
    }
    source.send(&stream);
    check_hashes(&mut client, 10);
}

#[test]
fn a_snapshot_that_grows_a_thousandfold_arrives_whole() {
    let template = [&b"\xf2\x00\x01\x80\0\x01\0\0"[..], &[b'f'; 1 << 16]].concat();
    let keys = Vec::from_iter((0..200).flat_map(|key| [32, 1, key, 0, 0]));
    let (_server, mut client) = server();
    Source::start(&file("REDIS0015", &[&template, &keys])).attach(&mut client);
    assert_eq!(run(&mut client, &["DBSIZE"]), "200");
}

/// Returns the values of a file that arrives in pieces of a size.
fn read(bytes: &[u8], piece: usize) -> Result<Vec<String>, Problem> {
    let (mut reader, mut values, mut end) = (FileReader::default(), Vec::new(), 0);
    loop {
        let read = reader.read(&bytes[reader.offset() as usize..end]);
        match read.map_err(|it| it.problem)?.1 {
            Some(Item::End) => return Ok(values),
            Some(Item::Key(key)) => {
                values.push(format!("{:?}", key.value().map_err(|it| it.problem)?))
            }
            None if end == bytes.len() => return Err(Problem::Truncated),
            _ => end = bytes.len().min(end + piece),
        }
    }
}

#[test]
fn templates_that_do_not_fit_their_hashes_are_damage() {
    let cases: [&[&[u8]]; 8] = [
        &[TEMPLATE, TEMPLATE],
        &[b"\xf2\x07\x00"],
        &[TEMPLATE, b"\x20\x01k\x08", PLAIN_VALUES],
        &[b"\x1e\x01k", PACKED_VALUES],
        &[b"\xf2\x07\x01\x01a\x1e\x01k", PACKED_VALUES],
        &[b"\xf2\x07\x03\x01a\x01b\x01c\x1e\x01k", PACKED_VALUES],
        &[b"\xf2\x07\x02\x01a\x01a\x1e\x01k", PACKED_VALUES],
        &[b"\x1f\x01k\x02", PLAIN_VALUES],
    ];
    for records in cases {
        assert_eq!(
            read(&file("REDIS0015", records), 1),
            Err(Problem::Malformed),
            "{records:x?}"
        );
    }
    assert_eq!(
        read(&file("REDIS0018", cases[0]), 1),
        Err(Problem::Version(18))
    );
}

proptest! {
    #[test]
    fn fuzz_files_with_templates(
        changes in prop::collection::vec((any::<Index>(), prop_oneof![any::<u8>(), 0..34u8]), 0..4),
        piece in 1..20usize,
    ) {
        let mut bytes = hashes();
        for (place, byte) in changes {
            *place.get_mut(&mut bytes) = byte;
        }
        prop_assert_eq!(read(&bytes, bytes.len()), read(&bytes, piece));
    }
}

#[test]
fn a_path_hash_of_valkey_is_named_and_can_be_skipped() {
    let bytes = file(
        "VALKEY081",
        &[b"\x17\x01p\x01\x03a/b\x01\x01f\x01v", b"\x00\x01k\x01v"],
    );
    let (server, mut client) = server();
    has(
        &import(&server, &bytes, "").unwrap_err(),
        "keys of type pathhash: 1",
    );
    import(&server, &bytes, " --skip").unwrap();
    assert_eq!(run(&mut client, &["KEYS *"]), "k");
}

#[test]
fn moves_of_several_elements_are_replayed_and_replicated() {
    let cases = [
        ("b LEFT RIGHT", "2 3", "x 1"),
        ("b LEFT LEFT COUNT 2 OBO", "3", "2 1 x"),
        ("b LEFT LEFT COUNT 2 BULK", "3", "1 2 x"),
        ("b left right count 9 obo", "", "x 1 2 3"),
        ("b RIGHT RIGHT EXACTLY 2 OBO", "1", "x 3 2"),
        ("b RIGHT RIGHT EXACTLY 2 BULK", "1", "x 2 3"),
        ("b RIGHT LEFT COUNT 9 OBO", "", "1 2 3 x"),
        ("a LEFT RIGHT COUNT 2 BULK", "3 1 2", "x"),
        ("a LEFT LEFT EXACTLY 2 OBO", "2 1 3", "x"),
        ("a LEFT LEFT EXACTLY 2 BULK", "1 2 3", "x"),
        ("a RIGHT RIGHT COUNT 2 OBO", "1 3 2", "x"),
    ];
    let commands = Vec::from_iter(cases.iter().enumerate().flat_map(|(database, case)| {
        let (select, moving) = (format!("SELECT {database}"), format!("LMOVEM a {}", case.0));
        encode(&[&select, "RPUSH a 1 2 3", "RPUSH b x", &moving])
    }));
    let check = |client: &mut Connection| {
        for (database, (line, a, b)) in cases.into_iter().enumerate() {
            client.expect_ok(&format!("SELECT {database}"));
            let lists = ["LRANGE a 0 -1", "LRANGE b 0 -1"].map(|it| run(client, &[it]));
            assert_eq!(lists, [a, b], "{line}");
        }
    };
    let (server, mut client) = server();
    import(&server, &commands, "").unwrap();
    check(&mut client);
    client.expect_ok("FLUSHALL");
    let source = Source::start(&file("REDIS0015", &[]));
    source.attach(&mut client);
    source.send(&commands);
    check(&mut client);
}

#[test]
fn json_commands_with_the_filters_of_redis_8_10_are_replayed_and_replicated() {
    let commands = encode(&[
        r#"JSON.SET cart $ [{"sku":"a","count":0},{"sku":"bb","count":2},{"sku":"c","count":3}]"#,
        "JSON.DEL cart $[?!(@.count>0)]",
        "JSON.NUMINCRBY cart $[?length(@.sku)*2==4].count 10",
        "JSON.NUMINCRBY cart $[?@['sku']nin['bb']].count 100",
    ]);
    let (server, mut client) = server();
    import(&server, &commands, "").unwrap();
    assert_eq!(run(&mut client, &["JSON.GET cart $..count"]), "[12,103]");
    client.expect_ok("FLUSHALL");
    let source = Source::start(&file("REDIS0015", &[]));
    source.attach(&mut client);
    source.send(&commands);
    assert_eq!(run(&mut client, &["JSON.GET cart $..count"]), "[12,103]");
}

#[test]
fn a_dump_that_ends_in_zeros_is_refused() {
    let (_server, mut client) = server();
    let payload = [&b"\x00\x0bhello "[..], &[0; 15]].concat();
    assert!(
        client
            .call(&[&b"RESTORE"[..], b"k", b"0", &payload])
            .is_error("ERR DUMP payload")
    );
}

#[test]
fn an_add_that_was_a_duplicate_at_the_source_adds_nothing() {
    let commands = encode(&[
        "XADD x IDMP p a 1-0 f 1",
        "XADD x IDMP p a * f 1",
        "XADD x NOMKSTREAM MAXLEN ~ 9 LIMIT 5 idmpauto p ACKED * f 1",
        "XADD x IDMP p a MAXLEN 0 * f 1",
        "XADD x IDMP * * 2-0 * 2",
        "XADD x 3-0 IDMPAUTO p * 3",
    ]);
    let entries = "1-0 f 1 2-0 * 2 3-0 IDMPAUTO p * 3";
    let (server, mut client) = server();
    import(&server, &commands, "").unwrap();
    assert_eq!(run(&mut client, &["XRANGE x - +"]), entries);
    client.expect_ok("FLUSHALL");
    let source = Source::start(&file("REDIS0015", &[]));
    source.attach(&mut client);
    source.send(&commands);
    assert_eq!(run(&mut client, &["XRANGE x - +"]), entries);
}
