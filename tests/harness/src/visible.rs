//! Fills a server with some of everything that a client can see, and takes comparable snapshots of all that.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Connection, Reply, escape, wait_until};

/// The databases that [`fill`] writes to, and a [`Snapshot`] reads.
const DATABASES: [u16; 2] = [3, 0];

const IN_EACH_DATABASE: &[&str] = &[
    "SET string text",
    "SET expiring text EX 100000",
    "INCRBY counter 7",
    "SETBIT bitmap 1000 1",
    "PFADD hyperloglog a b c",
    "HSET hash one 1 two zwei three 3",
    "HEXPIRE hash 100000 FIELDS 1 two",
    "RPUSH list a 2 c",
    "EXPIRE list 200000",
    "SADD set a b 3",
    "ZADD sorted 1.5 a -inf b",
    "GEOADD places 13.4 52.5 berlin",
    "XADD stream 1-1 name a",
    "XADD stream 2-1 name b",
    "XGROUP CREATE stream group 0",
    "XREADGROUP GROUP group alice COUNT 1 STREAMS stream >",
    "JSON.SET document $ [1,[2.5,null],true]",
    "ARSET array 7000 a b",
    "BF.MADD bloom a b",
    "CF.ADD cuckoo a",
    "CMS.INITBYDIM count-min 20 3",
    "CMS.INCRBY count-min a 5",
    "TOPK.RESERVE top 3",
    "TOPK.ADD top a b a",
    "TDIGEST.CREATE quantiles",
    "TDIGEST.ADD quantiles 1 2 30",
    "TS.ADD series 1000 1.5 LABELS room hall",
    "TS.ADD series 2000 2.5",
    "VADD vectors VALUES 2 1 0 east",
    "VADD vectors VALUES 2 0 1 north",
    "HSET product:1 name lamp price 9",
    "HSET product:2 name desk price 120",
    "FT.CREATE products PREFIX 1 product: SCHEMA name TEXT price NUMERIC",
    "FT.ALIASADD catalog products",
];

const ONCE: &[&str] = &[
    r##"FUNCTION LOAD "#!lua name=shop\nredis.register_function('answer', function() return 42 end)""##,
    "ACL SETUSER app on >secret ~product:* &news +@read (%W~log:* +rpush)",
    "CONFIG SET notify-keyspace-events Ex maxmemory-samples 7",
    "COTERIE.POLICY SET 5 durability always",
];

/// Requests for what belongs to no database. The order within their replies means nothing.
const METADATA: &[&str] = &[
    "FUNCTION LIST WITHCODE",
    "FCALL answer 0",
    "ACL LIST",
    "CONFIG GET notify-keyspace-events",
    "CONFIG GET maxmemory-samples",
    "COTERIE.POLICY GET 5",
];

/// Writes keys of all types with expiries, indexes and aliases to several databases, and adds a function, a user, settings and a
/// policy. Leaves database 0 selected.
pub fn fill(client: &mut Connection) {
    let mut run = |line: &str| {
        let reply = client.run(line);
        assert!(!reply.is_error(""), "{line}: {reply}");
    };
    for database in DATABASES {
        run(&format!("SELECT {database}"));
        run(&format!("SET database {database}"));
        IN_EACH_DATABASE.iter().for_each(|line| run(line));
    }
    ONCE.iter().for_each(|line| run(line));
}

/// Replies, by what was asked.
#[derive(PartialEq, Debug)]
pub struct Snapshot(BTreeMap<String, String>);

impl Snapshot {
    /// Reads all keys of the databases that [`fill`] uses, and the metadata, over RESP2. Leaves database 0 selected.
    pub fn take(client: &mut Connection) -> Snapshot {
        let mut seen = BTreeMap::new();
        for database in DATABASES {
            client.expect_ok(&format!("SELECT {database}"));
            for key in client.run("KEYS *").items() {
                let key = key.bytes().expect("a key");
                let name = format!("key {} of database {database}", escape(key));
                seen.insert(name, read_key(client, key).to_string());
            }
            let indexes = client.run("FT._LIST").items();
            for index in indexes.iter().map(Reply::text).chain(["catalog".into()]) {
                let name = format!("index {index} of database {database}");
                seen.insert(name, read_index(client, &index).to_string());
            }
        }
        for &line in METADATA {
            seen.insert(line.to_owned(), client.run(line).sorted().to_string());
        }
        Snapshot(seen)
    }

    /// Returns the names of all that differs, such as `key list of database 0`.
    pub fn differences<'a>(&'a self, other: &'a Snapshot) -> Vec<&'a str> {
        let names = BTreeSet::from_iter(self.0.keys().chain(other.0.keys()));
        let names = names.into_iter().map(String::as_str);
        names
            .filter(|it| self.0.get(*it) != other.0.get(*it))
            .collect()
    }

    /// Checks that a client sees the same now.
    #[track_caller]
    pub fn assert_seen_by(&self, client: &mut Connection) {
        let now = Snapshot::take(client);
        let describe = |it: &str| format!("{it}: {:?}, now {:?}\n", self.0.get(it), now.0.get(it));
        let differences = String::from_iter(self.differences(&now).into_iter().map(describe));
        assert!(differences.is_empty(), "{differences}");
    }
}

/// Returns the type, expiry time and value of a key.
fn read_key(client: &mut Connection, key: &[u8]) -> Reply {
    let mut ask = |line: &str, last: Option<&Reply>| {
        let words = line
            .split(' ')
            .map(|it| if it == "@" { key } else { it.as_bytes() });
        let reply = client.call(&Vec::from_iter(words.chain(last.and_then(Reply::bytes))));
        assert!(!reply.is_error(""), "{line} of {}: {reply}", escape(key));
        reply
    };
    let mut seen = vec![ask("TYPE @", None), ask("PEXPIRETIME @", None)];
    // Unordered types have a request for their elements, and requests for each of them.
    let (whole, each): (&str, Option<&[&str]>) = match &seen[0].text()[..] {
        "hash" => ("HKEYS @", Some(&["HGET @", "HPEXPIRETIME @ FIELDS 1"])),
        "set" => ("SMEMBERS @", Some(&[])),
        "vectorset" => ("VRANDMEMBER @ 1000000", Some(&["VEMB @", "VGETATTR @"])),
        "string" => ("GET @", None),
        "list" => ("LRANGE @ 0 -1", None),
        "zset" => ("ZRANGE @ 0 -1 WITHSCORES", None),
        "stream" => ("XINFO STREAM @ FULL COUNT 0", None),
        "ReJSON-RL" => ("JSON.GET @", None),
        _ => ("DUMP @", None),
    };
    match each {
        None => seen.push(ask(whole, None)),
        Some(lines) => {
            for element in ask(whole, None).sorted().items() {
                seen.extend(lines.iter().map(|line| ask(line, Some(&element))));
                seen.push(element);
            }
        }
    }
    Reply::Array(seen)
}

/// Returns the definition and the documents of an index, once it is built.
fn read_index(client: &mut Connection, index: &str) -> Reply {
    let mut field = |name: &str| {
        let info = client.call(&["FT.INFO", index]).items();
        let pair = info.chunks(2).find(|it| it[0].text() == name);
        pair.map_or(Reply::Null, |it| it[1].clone())
    };
    wait_until("the index is built", || field("indexing").text() != "1");
    let mut seen = Vec::from(["index_name", "index_definition", "attributes"].map(field));
    let found = client.call(&["FT.SEARCH", index, "*", "NOCONTENT", "LIMIT", "0", "10000"]);
    seen.push(found.sorted());
    Reply::Array(seen)
}
