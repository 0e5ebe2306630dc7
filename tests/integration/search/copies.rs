//! Definitions travel with the data: into backups and exports, to standbys (Q8), and from a Redis source.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

use coterie_harness::{Connection, Protocol, Reply, Server, wait_until};

use super::{CREATE, fill, flat, found, indexed, options, refuses, run, total};
use crate::backup::tool::Backup;
use crate::regions::{self, caught_up, follow, side};

#[test]
fn a_restore_and_an_export_have_the_indexes_and_aliases() {
    let ((server, mut client), backup) = (indexed(options()), Backup::new());
    fill(&mut client, 100);
    run(
        &mut client,
        &[
            "FT.ALIASADD other idx",
            "SELECT 3",
            CREATE,
            "HSET doc:three n 3",
        ],
    );
    backup.run("backup", server.port());
    let check = |client: &mut Connection, expected: [&str; 2]| {
        assert_eq!(
            flat(&client.run("FT.SEARCH other word7 NOCONTENT")),
            expected[0]
        );
        client.expect_ok("SELECT 3");
        assert_eq!(found(client, "*"), expected[1]);
    };
    let restored = backup.restored("restore");
    check(&mut restored.connect(), ["1 doc:7", "1 doc:three"]);

    let mut export = coterie_harness::Cluster::ctl_command();
    export.arg("export").arg(backup.path("dump.rdb"));
    let output = export
        .args(["--address", &format!("127.0.0.1:{}", server.port())])
        .output();
    assert!(output.as_ref().unwrap().status.success(), "{output:?}");
    let empty = Server::start(options());
    let mut piped = empty.connect();
    piped
        .send(&std::fs::read(backup.path("dump.rdb.indexes")).unwrap())
        .unwrap();
    (0..6).for_each(|_| assert!(piped.read().is_ok()));
    check(&mut empty.connect(), ["0", "0"]);
}

#[test]
fn a_standby_answers_from_its_own_indexes_and_keeps_them_when_it_takes_over() {
    let (primary, standby) = (side(1), side(3));
    let (mut writer, mut reader) = (regions::client(&primary), standby.client(1));
    writer.expect_ok(CREATE);
    fill(&mut writer, 40);
    follow(&standby, &primary);
    assert_eq!(total(&mut reader, "*"), 40);
    refuses(&mut reader, "FT.DROPINDEX idx", "READONLY");
    run(&mut writer, &["DEL doc:1", "FT.ALIASADD other idx"]);
    caught_up(&primary);
    assert_eq!(total(&mut reader, "@tag:{odd}"), 19);
    standby.operate(0, &["region", "switchover"]);
    run(&mut reader, &["HSET doc:new n 1 text fresh"]);
    assert_eq!(
        flat(&reader.run("FT.SEARCH other fresh NOCONTENT")),
        "1 doc:new"
    );
}

/// Returns an RDB file without keys, with the auxiliary data that Redis' search module writes.
fn snapshot_with_search() -> Vec<u8> {
    let letters = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let place = |letter| letters.iter().position(|it| *it == letter).unwrap() as u64;
    let id = b"ft_index0".iter().fold(0, |id, it| id << 6 | place(*it)) << 10;
    [
        &b"REDIS0011\xf7\x81"[..],
        &id.to_be_bytes(),
        b"\x02\x01\x00\xff",
        &[0; 8],
    ]
    .concat()
}

/// Plays a Redis with the search module. A real server answers all but `PSYNC`, which gets `stream` after that snapshot.
fn play_source(mut socket: TcpStream, port: u16, stream: &str) -> Option<()> {
    let (mut real, mut input) = (Connection::open(port, Protocol::Resp2).ok()?, Vec::new());
    loop {
        let Some((request, length)) = Reply::decode(Protocol::Resp2, &input).ok()? else {
            let mut more = [0; 4096];
            let count = socket.read(&mut more).ok().filter(|it| *it > 0)?;
            input.extend(&more[..count]);
            continue;
        };
        input.drain(..length);
        let words = Vec::from_iter(request.items().iter().map(Reply::text));
        let reply = match (&words[0][..], words.get(1).map(String::as_str)) {
            ("REPLCONF", Some("ACK")) => continue,
            ("PSYNC", _) => {
                let file = snapshot_with_search();
                let head = format!("+FULLRESYNC {} 0\r\n${}\r\n", "a".repeat(40), file.len());
                [head.as_bytes(), &file, stream.as_bytes()].concat()
            }
            _ => real.try_call_raw(&words).ok()?.1,
        };
        socket.write_all(&reply).ok()?;
    }
}

#[test]
fn a_replica_of_redis_copies_the_definitions_and_follows_their_changes() {
    let ((real, _client), replica) = (indexed(options()), Server::start(options()));
    let lines = [
        "_FT._CREATEIFNX idx SCHEMA n NUMERIC",
        "FT._ALTERIFNX idx SCHEMA ADD more TAG",
        "FT.CREATE two SCHEMA m TAG",
        "_FT._DROPINDEXIFX two DD",
        "HSET doc:a n 1 tag red more yes",
        "FT._ALIASADDIFNX other idx",
    ];
    let encode = |line: &str| {
        let words = Vec::from_iter(
            line.split(' ')
                .map(|it| format!("${}\r\n{it}\r\n", it.len())),
        );
        format!("*{}\r\n{}", words.len(), words.concat())
    };
    let (stream, listener) = (
        lines.map(encode).concat(),
        TcpListener::bind("127.0.0.1:0").unwrap(),
    );
    let (own_port, real_port) = (listener.local_addr().unwrap().port(), real.port());
    thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let stream = stream.clone();
            thread::spawn(move || play_source(socket, real_port, &stream));
        }
    });
    let client = &mut replica.connect();
    client.expect_ok(&format!("REPLICAOF 127.0.0.1 {own_port}"));
    wait_until("the replica has the index and its alias", || {
        flat(&client.run("FT.SEARCH other '@tag:{red} @more:{yes}' NOCONTENT")) == "1 doc:a"
    });
    assert_eq!(flat(&client.run("FT._LIST")), "idx");
}
