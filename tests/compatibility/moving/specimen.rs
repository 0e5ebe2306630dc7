//! Data of every type in real servers and their files, and a way to see it that needs neither `DUMP` nor `coterie-ctl`.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use coterie_harness::{Cluster, Connection, Options, Program, Reply, Server, wait_until};

const ALL_TYPES: &[&str] = &[
    "SET plain text",
    "SET number -70000",
    "SET \"\\x00\\xff\" \"\"",
    "SET lasting text EX 100000",
    "SETRANGE compressible 500 x",
    "HSET hash one 1 two zwei three 3",
    "RPUSH list a 2 c",
    "PEXPIRE list 100000000",
    "SADD numbers 1 2 3",
    "SADD words a b",
    "ZADD ranks 1.5 a -inf b",
    "XADD stream 1-1 name a",
    "XADD stream 2-1 name b",
    "XADD stream 3-1 other c",
    "XGROUP CREATE stream group 0",
    "XREADGROUP GROUP group alice COUNT 2 STREAMS stream >",
    "XGROUP CREATE empty group $ MKSTREAM",
];

pub const LIBRARY: &str =
    "#!lua name=kept\nredis.register_function('answer', function() return 42 end)";

pub fn options() -> Options {
    Options::new(Program::Subject).flag("partitions", "16")
}

#[track_caller]
pub fn run(client: &mut Connection, lines: &[&str]) {
    for line in lines {
        let reply = client.run(line);
        assert!(!reply.is_error(""), "{line}: {reply}");
    }
}

/// Writes small keys of every type into databases 0 and 3, and a library.
pub fn write_small(client: &mut Connection) {
    for select in ["SELECT 3", "SELECT 0"] {
        run(client, &[select]);
        run(client, ALL_TYPES);
    }
    assert_eq!(client.call(&["FUNCTION", "LOAD", LIBRARY]).text(), "kept");
}

/// Also writes collections in their encodings for large ones. A list is longer than the pieces in which files are read.
pub fn write_all(client: &mut Connection) {
    write_small(client);
    for (command, count) in [
        ("RPUSH", 1500),
        ("SADD", 600),
        ("HSET", 1200),
        ("ZADD", 400),
    ] {
        let noise = |number: u64| number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let element = |number: u64| match command {
            "RPUSH" => (0..8)
                .map(|it| format!("{:x}", noise(number * 8 + it)))
                .collect(),
            _ => format!("{number}.5"),
        };
        let head = [command.to_owned(), format!("large {command}")];
        let words: Vec<String> = head.into_iter().chain((0..count).map(element)).collect();
        assert!(client.call(&words).integer().is_some());
    }
}

/// Starts a server with all that data, and with what only later ones than Redis 7.0 have.
pub fn filled(options: Options, is_newer: bool) -> Server {
    let server = Server::start(options);
    let mut client = server.connect();
    write_all(&mut client);
    if is_newer {
        let times = ["hash", "\"large HSET\""]
            .map(|key| format!("HPEXPIREAT {key} 4000000000123 FIELDS 2 two 2.5"));
        run(&mut client, &[&times[0], &times[1]]);
    }
    server
}

/// Lets a server write its RDB file.
pub fn saved(server: &Server) -> PathBuf {
    run(&mut server.connect(), &["SAVE"]);
    server.dir().join("dump.rdb")
}

/// Returns all keys of databases 0 and 3 with their types, values and expiry, a line each.
pub fn contents(client: &mut Connection) -> Vec<String> {
    let mut lines = Vec::new();
    for database in ["3", "0"] {
        assert!(client.call(&["SELECT", database]).is_ok());
        for key in answer(client, &[b"KEYS", b"*"]).sorted().items() {
            let name = key.bytes().expect("a key");
            let mut ask = |command: &str, rest: &[&str]| {
                let rest = rest.iter().map(|word| word.as_bytes());
                let words: Vec<_> = [command.as_bytes(), name].into_iter().chain(rest).collect();
                answer(client, &words)
            };
            let kind = ask("TYPE", &[]).text();
            let value = match &*kind {
                "string" => vec![ask("GET", &[])],
                "list" => ask("LRANGE", &["0", "-1"]).items(),
                "set" => ask("SMEMBERS", &[]).sorted().items(),
                "zset" => ask("ZRANGE", &["0", "-1", "WITHSCORES"]).items(),
                "hash" => sorted_pairs(&ask("HGETALL", &[])),
                "array" => vec![ask("ARSCAN", &["0", "1000000"]), ask("ARNEXT", &[])],
                "vectorset" => ask("VRANGE", &["-", "+"]).items(),
                _ => vec![ask("XRANGE", &["-", "+"]), ask("XPENDING", &["group"])],
            };
            let expiry = ask("PEXPIRETIME", &[]);
            lines.push(format!("{database} {key} {kind} {expiry} {value:?}"));
        }
    }
    lines
}

/// Asks until a cluster on a slow machine has answered in time.
fn answer(client: &mut Connection, words: &[&[u8]]) -> Reply {
    let mut reply = client.call(words);
    wait_until("a majority answers", || {
        let is_late = reply.is_error("NOQUORUM") || reply.is_error("CLUSTERDOWN");
        if is_late {
            reply = client.call(words);
        }
        !is_late
    });
    reply
}

fn sorted_pairs(reply: &Reply) -> Vec<Reply> {
    let items = reply.items();
    let mut pairs: Vec<_> = items.chunks(2).collect();
    pairs.sort_by_key(|pair| pair[0].text());
    pairs.concat()
}

#[track_caller]
pub fn assert_same(source: &Server, target: &mut Connection) {
    let (expected, found) = (contents(&mut source.connect()), contents(target));
    assert!(expected.len() > 20);
    for (expected, found) in expected.iter().zip(&found) {
        assert!(expected == found, "{expected:.300}\n{found:.300}");
    }
    assert_eq!(expected.len(), found.len());
    assert_eq!(target.run("FCALL answer 0").integer(), Some(42));
}

/// Runs `coterie-ctl` with the node at a port. Returns its exit code and all that it printed.
pub fn ctl(words: &[&str], port: u16) -> (i32, String) {
    let mut command = Cluster::ctl_command();
    command.args(words).stdin(Stdio::null());
    command.args(["--address", &format!("127.0.0.1:{port}")]);
    let output = command.output().expect("coterie-ctl runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code().expect("an exit code"), text)
}

pub fn import(path: &Path, flags: &[&str], port: u16) -> (i32, String) {
    let words = ["import", path.to_str().expect("a plain path")];
    ctl(&[&words, flags].concat(), port)
}

#[track_caller]
pub fn assert_says((code, text): (i32, String), expected: i32, words: &[&str]) {
    let has_all = words.iter().all(|word| text.contains(word));
    assert!(code == expected && has_all, "{words:?}, {code}: {text}");
}
