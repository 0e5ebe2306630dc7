//! Arrays move to and from Redis 8.8, and never vanish unnoticed on the way to an older server.

use coterie_harness::{Connection, Options, Program, Reply, Server, wait_until};

use super::export::start_in;
use super::specimen::{assert_says, ctl, import, options, run, saved};

fn fill(client: &mut Connection) {
    let long = format!("ARSET a 18446744073709551613 {} end", "long".repeat(3000));
    run(
        client,
        &[
            "ARINSERT a '' 1234567 abcdefgh -7 007 1.5 1.0 -0.0 0.1 0.3 1700000000.25 1e3",
            "ARSET a 5000 2305843009213693951 2305843009213693952 -2305843009213693952 -2305843009213693953",
            &long,
            "ARRING ring 3 a b c d",
            "EXPIREAT ring 4000000000",
        ],
    );
}

fn contents(server: &Server) -> [[Reply; 3]; 2] {
    let (mut client, reads) = (
        server.connect(),
        [
            "ARSCAN @ 0 18446744073709551614",
            "ARNEXT @",
            "EXPIRETIME @",
        ],
    );
    ["a", "ring"].map(|key| reads.map(|it| client.run(&it.replace('@', key))))
}

#[test]
fn by_file_and_by_dump() {
    let (theirs, ours) = (Server::redis_8(), Server::start(options()));
    fill(&mut theirs.connect());
    let expected = contents(&theirs);
    assert_says(import(&saved(&theirs), &[], ours.port()), 0, &["2 keys"]);
    for (from, to) in [(&ours, &theirs), (&theirs, &ours)] {
        let dump = from.connect().run("DUMP a");
        assert!(
            to.connect()
                .call(&[
                    b"RESTORE",
                    &b"a"[..],
                    b"0",
                    dump.bytes().unwrap(),
                    b"REPLACE"
                ])
                .is_ok()
        );
        assert_eq!(contents(to), expected);
    }

    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("dump.rdb");
    let export = |flags: &[&str]| {
        ctl(
            &[&["export", file.to_str().unwrap()], flags].concat(),
            ours.port(),
        )
    };
    assert_says(export(&["--for", "7.4"]), 1, &["need Redis 8.8"]);
    assert!(!file.exists());
    assert_says(export(&[]), 0, &["has arrays"]);
    assert_says(export(&["--for", "8", "--skip"]), 0, &["Wrote 2 keys"]);
    assert_eq!(
        contents(&start_in(folder.path(), Program::Redis8)),
        expected
    );
    assert_says(
        export(&["--for", "valkey9", "--skip"]),
        0,
        &["Skipped 2 keys"],
    );

    let older = start_in(folder.path(), Program::Valkey);
    let refusal = ours
        .connect()
        .run(&format!("MIGRATE 127.0.0.1 {} a 0 60000", older.port()));
    assert!(refusal.is_error("ERR Target instance"), "{refusal}");
    assert_eq!(contents(&ours), expected);
}

#[test]
fn only_replicas_with_arrays_count() {
    let master = Server::subject();
    let client = &mut master.connect();
    let replica = |program| {
        let server = Server::start(Options::new(program));
        server
            .connect()
            .expect_ok(&format!("REPLICAOF 127.0.0.1 {}", master.port()));
        server
    };
    let (early, _older) = (replica(Program::Redis8), replica(Program::Valkey));
    client.run("COTERIE.WAITREPLICAS 2 0");
    fill(client);
    wait_until("the older one is reported", || {
        client
            .run("INFO replication")
            .text()
            .contains("missing_modules=array")
    });
    let late = replica(Program::Redis8);
    for line in [
        "ARDEL a 1 3",
        "ARDELRANGE a 9 5000",
        "ARSEEK a 99",
        "ARRING ring 5 e",
        "ARRING ring 1 f",
    ] {
        run(client, &[line]);
        assert_eq!(client.run("COTERIE.WAITREPLICAS 2 0").integer(), Some(2));
        assert_eq!([&early, &late].map(contents), [&master; 2].map(contents));
    }
}

#[test]
fn probes_meet_no_key_of_a_user() {
    let (master, replica) = (Server::subject(), Server::redis_8());
    let (writer, reader) = (&mut master.connect(), &mut replica.connect());
    reader.expect_ok(&format!("REPLICAOF 127.0.0.1 {}", master.port()));
    for line in ["SET coterie:probe 1", "ARSET a 0 x", "VADD v VALUES 1 1 x"] {
        run(writer, &[line]);
        assert_eq!(writer.run("COTERIE.WAITREPLICAS 1 0").integer(), Some(1));
    }
    assert_eq!(reader.info("unexpected_error_replies"), 0);
}
