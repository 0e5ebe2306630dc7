//! The files of later Redis, of Redis Enterprise, and the compressed and forkless ones of Valkey 9.2. The bytes are
//! constructed, not recorded.

use std::io::Write;

use coterie_harness::{Connection, wait_until};
use coterie_rdb::file::{FileReader, Item};
use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};

use super::source::Source;
use super::{encode, file, first_start, has, import, run, server, signed};

const KEY: &[u8] = b"\x00\x01k\x01v";
/// An expiry in 2017.
const EXPIRED: &[u8] = b"\xfc\0\0\0\0\x60\x01\0\0";

/// Checks a file after an import, and after a first start.
fn loads(bytes: &[u8], check: impl Fn(&mut Connection)) {
    let (server, mut client) = server();
    import(&server, bytes, "").unwrap();
    check(&mut client);
    let (mut started, _folder) = first_start(bytes, "no").unwrap();
    check(&mut started.connect());
    started.kill();
    started.restart();
    check(&mut started.connect());
}

/// Returns the error of an import that may skip, which must write nothing.
#[track_caller]
fn refusal(bytes: &[u8]) -> String {
    let (server, mut client) = server();
    let error = import(&server, bytes, " --skip").unwrap_err();
    assert_eq!(run(&mut client, &["DBSIZE"]), "0");
    error
}

#[test]
fn later_versions_and_the_hints_of_redis_enterprise_are_read() {
    for bytes in [
        file("REDIS0017", &[KEY]),
        signed(file("VALKEY090", &[KEY])),
        file("REDIS0012", &[b"\x79\x7f\xff\x6b\x80\0\x01\0\0", KEY]),
    ] {
        loads(&bytes, |client| assert_eq!(run(client, &["GET k"]), "v"));
        let (_server, mut client) = server();
        Source::start(&bytes).attach(&mut client);
        assert_eq!(run(&mut client, &["GET k"]), "v");
    }
}

#[test]
fn the_types_of_a_later_redis_are_named_and_can_be_skipped() {
    let records: [&[u8]; 4] = [
        // A set whose listpack has an encoding that does not exist yet.
        b"\x14\x01u\x09\x09\0\0\0\x01\0\xf7\x01\xff",
        EXPIRED,
        b"\x24\x01g\x81\0\0\0\0\0\0\0\x07",
        KEY,
    ];
    let (bytes, (server, mut client)) = (signed(file("REDIS0018", &records)), server());
    let errors = [
        import(&server, &bytes, "").unwrap_err(),
        first_start(&bytes, "no").err().unwrap(),
    ];
    let output = import(&server, &bytes, " --skip").unwrap();
    for text in errors.iter().chain([&output]) {
        has(text, "keys of type gcra: 1");
        has(text, "keys of type 20 (unknown variant, RDB version 18): 1");
    }
    assert_eq!(run(&mut client, &["KEYS *"]), "k");
    let (started, _folder) = first_start(&bytes, "yes").unwrap();
    assert_eq!(run(&mut started.connect(), &["KEYS *"]), "k");
}

#[test]
fn the_loss_of_a_protection_from_eviction_is_named() {
    let (bytes, (server, mut client)) = (file("REDIS0017", &[b"\xf1", KEY]), server());
    has(&import(&server, &bytes, "").unwrap(), "NO-EVICT");
    assert_eq!(run(&mut client, &["GET k", "FLUSHALL"]), "OK");
    Source::start(&bytes).attach(&mut client);
    wait_until("the warning", || server.log_tail().contains("NO-EVICT"));
}

#[test]
fn only_the_checksum_makes_an_unknown_record_damage() {
    let cases: [(_, &[u8], _); 5] = [
        ("REDIS0018", b"\x25\x01n\x01v", "opcode 37 is not supported"),
        ("REDIS0012", b"\x65\x01", "opcode 101 is not supported"),
        ("VALKEY082", b"\x18\x01n\x01v", "opcode 24 is not supported"),
        (
            "REDIS0018",
            b"\x00\x01n\xc4v",
            "RDB version 18 is not supported",
        ),
        (
            "REDIS0012",
            b"\x00\x01n\xc4v",
            "intact, but the record at byte 14, key \"n\" of database 0 is not supported",
        ),
    ];
    for (header, record, words) in cases {
        let mut bytes = signed(file(header, &[KEY, record]));
        let error = refusal(&bytes);
        has(&error, words);
        assert!(
            !error.contains("damaged") && !error.contains("another copy"),
            "{error}"
        );
        bytes[13] = b'w';
        has(&refusal(&bytes), "the data is damaged");
    }
    assert!(!refusal(&file("REDIS0018", &[b"\x25"])).contains("damaged"));
}

/// Returns the records of strings that fill several blocks of a frame, and several batches of an import.
fn many_keys() -> Vec<u8> {
    let record = |number| format!("\0\x05{number:05}\x3c{number:060}").into_bytes();
    Vec::from_iter((0..12_000).flat_map(record))
}

fn compressed(plain: &[u8]) -> Vec<u8> {
    let info = FrameInfo::new()
        .block_size(BlockSize::Max64KB)
        .block_mode(BlockMode::Linked);
    let mut frame =
        FrameEncoder::with_frame_info(info.content_checksum(true), b"VCS\x01\x01\0\x01".to_vec());
    frame.write_all(plain).unwrap();
    frame.finish().unwrap()
}

fn in_zstandard(plain: &[u8]) -> Vec<u8> {
    let mut frame = zstd::Encoder::new(b"VCS\x01\x02\0\x01".to_vec(), 0).unwrap();
    frame.include_checksum(true).unwrap();
    frame.write_all(plain).unwrap();
    frame.finish().unwrap()
}

#[test]
fn a_compressed_file_of_valkey_is_read_also_as_the_base_of_commands() {
    let plain = file("VALKEY081", &[&many_keys(), KEY]);
    loads_alone_and_before_commands(compressed(&plain));
    loads_alone_and_before_commands(in_zstandard(&plain));
}

fn loads_alone_and_before_commands(bytes: Vec<u8>) {
    loads(&bytes, |client| {
        assert_eq!(run(client, &["DBSIZE"]), "12001");
        assert_eq!(run(client, &["GET 11999"]), format!("{:060}", 11_999));
    });
    let (server, mut client) = server();
    import(&server, &[bytes, encode(&["APPEND k w"])].concat(), "").unwrap();
    assert_eq!(run(&mut client, &["GET k"]), "vw");
}

#[test]
fn damage_in_a_compressed_file_is_told_from_an_unknown_codec() {
    let good = compressed(&file("VALKEY081", &[KEY]));
    let changed = |at: usize| [&good[..at], &[good[at] ^ 0x62], &good[at + 1..]].concat();
    has(&refusal(&good[..good.len() - 2]), "truncated");
    has(&refusal(&changed(good.len() - 1)), "damaged");
    has(&refusal(&changed(4)), "not supported (version 1, codec 99");
    // The damage looks like an unknown type, long before the frame's checksum.
    let mut long = compressed(&file("VALKEY081", &[KEY, &many_keys()]));
    let key = long.windows(KEY.len()).position(|it| it == KEY).unwrap();
    long[key] = 0x63;
    has(&refusal(&long), "damaged");

    let mut bytes = in_zstandard(&file("VALKEY081", &[KEY]));
    has(&refusal(&bytes[..bytes.len() - 2]), "truncated");
    *bytes.last_mut().unwrap() ^= 1;
    has(&refusal(&bytes), "damaged");
}

fn inline(lines: &[&str]) -> Vec<u8> {
    Vec::from_iter(
        lines
            .iter()
            .flat_map(|it| [vec![0xf2], encode(&[it])].concat()),
    )
}

#[test]
fn commands_among_the_keys_of_a_forkless_file_run_in_their_places() {
    let first = inline(&[
        "PERSIST e",
        "MULTI",
        "APPEND 00000 !",
        "RENAME 11999 k",
        "EXEC",
        "DEL z",
    ]);
    let second = inline(&["INCR n", "INCR n"]);
    let records = [
        EXPIRED,
        b"\x00\x01e\x01v",
        &many_keys(),
        &first,
        b"\x00\x01z\x01v\xfe\x03",
        &second,
    ];
    let plain = signed(file("VALKEY081", &records));
    for bytes in [compressed(&plain), plain] {
        loads(&bytes, |client| {
            assert_eq!(run(client, &["EXISTS e k z 11999"]), "3");
            assert_eq!(run(client, &["STRLEN 00000"]), "61");
            assert_eq!(run(client, &["SELECT 3", "GET n"]), "2");
        });
    }
}

#[test]
fn an_unknown_command_among_the_keys_is_named_and_a_replica_takes_none() {
    let bytes = file("VALKEY081", &[KEY, &inline(&["PHSET p a/b FIELDS 1 f v"])]);
    let (server, mut client) = server();
    has(
        &import(&server, &bytes, "").unwrap_err(),
        "commands PHSET: 1, such as among the keys",
    );
    client.expect_ok(&format!(
        "REPLICAOF 127.0.0.1 {}",
        Source::start(&bytes).port
    ));
    wait_until("replication stops", || {
        run(&mut client, &["INFO replication"]).contains("has commands among its keys")
    });
}

#[test]
fn a_command_may_arrive_in_pieces_but_must_be_resp() {
    let commands = |records: &[u8]| {
        let (bytes, mut reader, mut found) = (
            file("VALKEY081", &[records]),
            FileReader::default(),
            Vec::new(),
        );
        for end in 0..=bytes.len() {
            let (_, items) = reader
                .read_all(&bytes[reader.offset() as usize..end])
                .ok()?;
            found.extend(
                items
                    .iter()
                    .filter_map(Item::command)
                    .map(|it| it.1.to_vec()),
            );
        }
        Some(found)
    };
    let line = "SET k 0123456789";
    assert_eq!(
        commands(&inline(&[line, line])),
        Some(vec![encode(&[line]); 2])
    );
    for broken in [
        "PING\r\n",
        "*\r\n",
        "*-1\r\n",
        "*1\r\n$1\r\nab\r\n",
        "*1\r\n$99999999999999999999\r\n",
    ] {
        assert_eq!(
            commands(&[b"\xf2", broken.as_bytes()].concat()),
            None,
            "{broken}"
        );
    }
}
