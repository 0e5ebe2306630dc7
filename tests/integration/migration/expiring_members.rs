//! Sets with expiring members on their way from and to Redis 8.12.

use std::fs;

use coterie_harness::{Connection, Options, Program, Server, wait_until};

use super::source::Source;
use super::{ctl, encode, file, first_start, has, import, run, server};

/// Payloads of Redis 8.12 for the same set, as a listpack and as a hash table.
const DUMPS: [&[u8]; 2] = [
    b"\x22\x00@\x94R\xa3\x03\x00\x00**\x00\x00\x00\x08\x00\x81b\x02\xf4\x00@\x94R\xa3\x03\x00\x00\t\x81c\x02\xf4\x05@\x94R\xa3\x03\
      \x00\x00\t\x81a\x02\x00\x01\x07\x01\x00\x01\xff\x11\x00\xa5\x07\xe0\xeew^l`",
    b"\x23\x00@\x94R\xa3\x03\x00\x00\x04\x01\x01b\x00\x01a\x00\xc0\x07\x06\x01c\x11\x00\xbbUR\xa9\xf8\xda$\x0c",
];
const TIMES: &str = "-1 -1 4000000000000 4000000000005";

fn times(client: &mut Connection) -> String {
    run(client, &["SPEXPIRETIME k MEMBERS 4 7 a b c"])
}

/// Returns an RDB file that has the value of a payload at the key `k`.
fn file_of(dump: &[u8]) -> Vec<u8> {
    file(
        "REDIS0017",
        &[&dump[..1], b"\x01k", &dump[1..dump.len() - 10]],
    )
}

fn restore(client: &mut Connection, dump: &[u8]) -> String {
    client
        .call(&[&b"RESTORE"[..], b"k", b"0", dump, b"REPLACE"])
        .text()
}

#[test]
fn they_come_in_payloads_files_and_streams() {
    let (server, mut client) = server();
    for dump in DUMPS {
        assert_eq!(restore(&mut client, dump), "OK");
        assert_eq!(times(&mut client), TIMES);
        let own = client.run("DUMP k").bytes().unwrap().to_vec();
        assert_eq!((own[0], own[own.len() - 10]), (35, 17));
        assert_eq!(restore(&mut client, &own), "OK");
        assert_eq!(times(&mut client), TIMES);
        client.expect_ok("FLUSHALL");
        import(&server, &file_of(dump), "").unwrap();
        assert_eq!(times(&mut client), TIMES);
    }
    let (started, _folder) = first_start(&file_of(DUMPS[0]), "no").unwrap();
    assert_eq!(times(&mut started.connect()), TIMES);
    client.expect_ok("FLUSHALL");
    let source = Source::start(&file_of(DUMPS[1]));
    source.attach(&mut client);
    source.send(&encode(&[
        "SELECT 0",
        "SADDEX k MXX PXAT 4000000000001 MEMBERS 1 a",
        "SPEXPIREAT k 4000000000002 NX MEMBERS 1 7",
        "SPERSIST k MEMBERS 1 b",
        "SREM k c",
    ]));
    assert_eq!(times(&mut client), "4000000000002 4000000000001 -1 -2");
}

#[test]
fn they_wait_for_the_end_of_an_upgrade() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("HOLD-UPGRADE"), "").unwrap();
    let server = Server::start(Options::new(Program::Subject).dir(folder.path()));
    let mut client = server.connect();
    run(&mut client, &["SADD k a"]);
    for text in [
        client.run("SADDEX k EX 9000 MEMBERS 1 a").text(),
        client.run("SEXPIRE k 9000 MEMBERS 1 a").text(),
        restore(&mut client, DUMPS[0]),
    ] {
        has(&text, "Finalize the upgrade");
    }
    client.expect_ok("FLUSHALL");
    has(
        &import(&server, &file_of(DUMPS[0]), "").unwrap_err(),
        "Finalize the upgrade",
    );
}

#[test]
fn exports_and_replicas_keep_them_or_say_so() {
    let ((master, mut writer), (other, mut reader)) = (server(), server());
    let folder = tempfile::tempdir().unwrap();
    assert_eq!(restore(&mut writer, DUMPS[0]), "OK");
    // It is written in parts.
    writer.add_numbers("SADD", "large", 50_000);
    run(&mut writer, &["SEXPIREAT large 4000000000 MEMBERS 1 7"]);
    let compare = format!("compare 127.0.0.1:{} --all", master.port());
    for (options, words, is_kept) in [
        ("", "of type set needs Redis 8.12", true),
        (" --for 8.12", "Wrote 2 keys", true),
        (
            " --for 8.8",
            "3 set members or hash fields were written without",
            false,
        ),
    ] {
        has(
            &ctl(folder.path(), &master, &format!("export file{options}")).unwrap(),
            words,
        );
        ctl(folder.path(), &other, "import file").unwrap();
        assert_eq!(
            times(&mut reader),
            if is_kept { TIMES } else { "-1 -1 -1 -1" }
        );
        assert_eq!(ctl(folder.path(), &other, &compare).is_ok(), is_kept);
        reader.expect_ok("FLUSHALL");
    }
    ctl(folder.path(), &master, "backup saved").unwrap();
    ctl(folder.path(), &other, "restore saved").unwrap();
    ctl(folder.path(), &other, &compare).unwrap();

    reader.expect_ok("FLUSHALL");
    reader.expect_ok(&format!("REPLICAOF 127.0.0.1 {}", master.port()));
    for lines in [
        &["PING"][..],
        &["SADDEX k EX 9000 MEMBERS 2 a d", "SPERSIST k MEMBERS 1 b"],
        &[
            "SMOVE k other c",
            "COPY k copy",
            "SUNIONSTORE union k large",
        ],
    ] {
        run(&mut writer, lines);
        wait_until("the replica has all", || {
            run(&mut writer, &["COTERIE.WAITREPLICAS 1 1000"]) == "1"
        });
        ctl(folder.path(), &other, &compare).unwrap();
    }
}

#[test]
fn an_older_replica_gets_the_members_without_their_expiry_and_no_snapshot() {
    let (master, mut writer) = server();
    let receive = |replica: &mut Connection, words: &str| {
        let has_words = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains(words);
        String::from_utf8_lossy(&replica.read_bytes_until(has_words).0).into_owned()
    };
    let attach = || {
        let mut replica = master.connect();
        replica.send(&encode(&["PSYNC ? -1"])).unwrap();
        replica
    };
    let mut old = attach();
    has(&receive(&mut old, "coterie-tally"), "coterie-tally");
    run(&mut writer, &["SADDEX k EX 9000 MEMBERS 1 a"]);
    let stream = receive(&mut old, "EXEC");
    assert!(
        stream.contains("SADD\r\n") && stream.contains("EXISTS") && !stream.contains("SADDEX"),
        "{stream}"
    );
    has(
        &run(&mut writer, &["INFO replication"]),
        "missing_modules=member-expiry",
    );

    let _refused = attach();
    wait_until("the log names the key", || {
        master
            .log()
            .contains("the key 'k' of type set needs Redis 8.12")
    });
    writer.expect_ok("CONFIG SET replica-version 8.12.0");
    let mut new = attach();
    has(&receive(&mut new, "coterie-tally"), "\x23\x01k");
    run(&mut writer, &["SPEXPIRE k 1 MEMBERS 1 a"]);
    let stream = receive(&mut new, "SREM");
    assert!(
        stream.contains("SADDEX") && stream.contains("SREM"),
        "{stream}"
    );
}
