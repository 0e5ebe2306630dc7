//! One data set with all state of every type, through each way in which data leaves a server and comes back.

use std::collections::BTreeMap;
use std::path::Path;

use coterie_harness::{Cluster, Connection, Reply, Server, wait_until};

use super::{create, edit, read, run};
use crate::backup::tool::{Backup, options, server};

const CORE: &[&str] = &[
    "SET string text PXAT 9000000000000",
    "RPUSH list a b a",
    "SADD set 1 x",
    "ZADD zset 1.5 a -inf b",
    "HSET hash a 1 b 2",
    "HPEXPIREAT hash 9000000000000 FIELDS 1 a",
    "XADD active 1-1 a b",
    "XGROUP CREATE active g 0",
    "XGROUP CREATECONSUMER active g never",
    "XADD settings 1-1 a b",
    "XCFGSET settings IDMP-MAXSIZE 7",
];
/// For a small stream, and for one that is copied in parts.
const STREAM: &[&str] = &[
    "XADD @ 5000-1 a b",
    "XADD @ 5000-2 a b",
    "XDEL @ 5000-2",
    "XCFGSET @ IDMP-DURATION 86400 IDMP-MAXSIZE 1000",
    "XADD @ IDMP shop order-17 * job charge",
    "XADD @ IDMP shop order-17 * job charge",
    "XADD @ IDMP shop order-18 * job charge",
    "XADD @ IDMPAUTO mail * job send",
    "XGROUP CREATE @ g 5000-0",
    "XGROUP CREATECONSUMER @ g never",
    "XREADGROUP GROUP g worker COUNT 3 STREAMS @ >",
    "XNACK @ g FAIL IDS 1 5000-1",
    "PEXPIREAT @ 9000000000000",
];
const STREAMS: [&str; 2] = ["jobs", "long"];
const METADATA: &[&str] = &[
    "FUNCTION LOAD \"#!lua name=library\\nredis.register_function('one', function() return 1 end)\"",
    "FT.CREATE index PREFIX 1 hash SCHEMA b TEXT",
    "FT.ALIASADD alias index",
    "FT.SYNUPDATE index group two 2",
    "FT.DICTADD words coterie",
];

fn filled() -> Server {
    let server = server();
    let client = &mut server.connect();
    create(client);
    edit(client);
    let text = "x".repeat(4000);
    let ids = Vec::from_iter((1..=400).map(|it| format!("{it}-1")));
    client.pipeline(&Vec::from_iter(
        ids.iter().map(|id| vec!["XADD", "long", id, "text", &text]),
    ));
    for line in CORE.iter().chain(METADATA) {
        run(client, line, "");
    }
    for key in STREAMS {
        for line in STREAM {
            run(client, line, key);
        }
    }
    server
}

/// Returns the whole of a reply, which `Display` would abridge.
fn flat(reply: &Reply) -> String {
    match &reply.items()[..] {
        [] => reply.text(),
        items => Vec::from_iter(items.iter().map(flat)).join(" "),
    }
}

/// Returns all that clients can learn of the keys, by the question. It repeats an add, which a stream counts.
fn keys(client: &mut Connection) -> BTreeMap<String, String> {
    let mut lines = Vec::from(
        [
            "DBSIZE",
            "GET string",
            "PEXPIRETIME string",
            "LRANGE list 0 -1",
            "SORT set ALPHA",
            "ZRANGE zset 0 -1 WITHSCORES",
            "HMGET hash a b",
            "HPEXPIRETIME hash FIELDS 2 a b",
            "XINFO STREAM active FULL",
            "XINFO STREAM settings FULL",
        ]
        .map(String::from),
    );
    for key in STREAMS {
        lines.push(format!("XINFO STREAM {key} FULL COUNT 0"));
        lines.push(format!("PEXPIRETIME {key}"));
        lines.push(format!("XADD {key} IDMP shop order-17 * job charge"));
        lines.push(format!("XADD {key} IDMPAUTO mail * job send"));
    }
    let mut all = BTreeMap::from([("module values".to_owned(), read(client).join(" "))]);
    all.extend(
        lines
            .into_iter()
            .map(|it| (it.clone(), flat(&run(client, &it, "")))),
    );
    all
}

#[track_caller]
fn assert_keys(way: &str, copy: &Server, expected: &BTreeMap<String, String>) {
    for (line, found) in keys(&mut copy.connect()) {
        let [found, expected] = [&found, &expected[&line]].map(|it| it.replace("xxxxxxxxxx", ""));
        assert!(
            found == expected,
            "{line} after {way}:\n{found:.3000}\nis not\n{expected:.3000}"
        );
    }
}

#[track_caller]
fn assert_metadata(way: &str, copy: &Server) {
    let client = &mut copy.connect();
    assert_eq!(client.run("FCALL one 0").integer(), Some(1), "{way}");
    assert_eq!(flat(&client.run("FT.DICTDUMP words")), "coterie", "{way}");
    wait_until("the index finds the synonym", || {
        flat(&run(client, "FT.SEARCH alias two NOCONTENT", "")) == "1 hash"
    });
}

fn ctl(verb: &str, file: &Path, server: &Server) {
    let mut ctl = Cluster::ctl_command();
    ctl.arg(verb).arg(file);
    ctl.args(["--address", &format!("127.0.0.1:{}", server.port())]);
    let output = ctl.output().expect("coterie-ctl runs");
    assert!(output.status.success(), "{output:?}");
}

/// Returns the file that `redis-cli --rdb` gets.
fn download(server: &Server) -> Vec<u8> {
    let client = &mut server.connect();
    client.expect_ok("REPLCONF capa eof rdb-only 1");
    client.send(b"SYNC\r\n").expect("it is sent");
    let (bytes, _) = client.read_bytes_until(|_| false);
    let (mark, rest) = bytes.strip_prefix(b"$EOF:").expect("a copy").split_at(40);
    rest[2..].strip_suffix(mark).expect("its end").to_vec()
}

#[test]
fn backups_and_files_keep_all_state() {
    let (original, backup, files) = (filled(), Backup::new(), Backup::new());
    backup.run("backup", original.port());
    ctl("export", &files.path("an export"), &original);
    std::fs::write(files.path("a download"), download(&original)).expect("a file");
    original.connect().expect_ok("SAVE");
    let expected = keys(&mut original.connect());
    let check = |way: &str, copy: Server| {
        assert_keys(way, &copy, &expected);
        assert_metadata(way, &copy);
    };
    check("a restore", backup.restored("restore"));
    for way in ["an export", "a download"] {
        let copy = server();
        ctl("import", &files.path(way), &copy);
        check(way, copy);
    }
    std::fs::copy(original.dir().join("dump.rdb"), files.path("dump.rdb")).expect("a saved file");
    let mut started = Server::start(options().dir(&files.path("")));
    started.kill();
    started.restart();
    check("SAVE", started);
}

#[test]
fn dumps_keep_all_state() {
    let (original, restored, migrated) = (filled(), server(), server());
    let (client, target) = (&mut original.connect(), &mut restored.connect());
    for key in client.run("KEYS *").items().iter().map(Reply::text) {
        let at = run(client, "PEXPIRETIME @", &key)
            .integer()
            .unwrap_or(0)
            .max(0)
            .to_string();
        let dump = run(client, "DUMP @", &key);
        let payload = dump.bytes().expect("a payload");
        let reply = target.call(&[
            b"RESTORE",
            key.as_bytes(),
            at.as_bytes(),
            payload,
            b"ABSTTL",
        ]);
        assert!(reply.is_ok(), "{key}: {reply}");
        run(
            client,
            &format!("MIGRATE 127.0.0.1 {} @ 0 60000 COPY", migrated.port()),
            &key,
        );
        // The expiry travels as a duration, so it is not exact.
        run(
            &mut migrated.connect(),
            "PEXPIREAT @ 9000000000000 XX",
            &key,
        );
    }
    let expected = keys(client);
    assert_keys("RESTORE", &restored, &expected);
    assert_keys("MIGRATE", &migrated, &expected);
}

#[test]
fn a_dump_of_a_node_that_reports_redis_7_keeps_the_expiry_of_fields() {
    let server = Server::start(options().flag("redis-version", "7.0.15"));
    let client = &mut server.connect();
    run(client, "HSETEX a PXAT 9000000000000 FIELDS 1 f v", "");
    let dump = client.run("DUMP a");
    let payload = dump.bytes().expect("a payload");
    assert!(client.call(&[b"RESTORE", &b"b"[..], b"0", payload]).is_ok());
    assert_eq!(
        flat(&client.run("HPEXPIRETIME b FIELDS 1 f")),
        "9000000000000"
    );
}

#[test]
fn an_import_of_commands_keeps_idempotent_adds() {
    let (files, target) = (Backup::new(), server());
    let id = format!("{}-0", crate::backup::data::moment());
    let add = format!("XADD jobs IDMP shop order-17 {id} job charge");
    let lines = [
        "XADD jobs 1-1 a b",
        "XCFGSET jobs IDMP-DURATION 86400",
        &add,
    ];
    let commands = lines.map(|it| coterie_harness::encode_command(&Vec::from_iter(it.split(' '))));
    std::fs::write(files.path("appendonly.aof"), commands.concat()).expect("a file");
    ctl("import", &files.path("appendonly.aof"), &target);
    let client = &mut target.connect();
    assert_eq!(
        client
            .run("XADD jobs IDMP shop order-17 * job charge")
            .text(),
        id
    );
    assert!(flat(&client.run("XINFO STREAM jobs")).contains("idmp-duration 86400"));
}
