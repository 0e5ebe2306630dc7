//! The commands that cases send, and the data that they need.

use crate::workload::{Expected, KEY, NUMBER, Random, Template, Turns, VALUE, Words};
use Expected::{Answer, Bulk, Integer};

pub const ITEM: &[u8] = b"0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";
pub const CHANNEL: &[u8] = b"channel";

pub const SET: Words = &[b"SET", KEY, ITEM];
pub const LPUSH: Words = &[b"LPUSH", b"list", KEY];
pub const HSET: Words = &[b"HSET", b"hash", KEY, ITEM];
pub const SADD: Words = &[b"SADD", b"set", KEY];
pub const ZADD: Words = &[b"ZADD", b"zset", NUMBER, KEY];
pub const XADD: Words = &[b"XADD", b"stream", b"*", b"field", KEY];
pub const GET: Words = &[b"GET", KEY];
const HGET: Words = &[b"HGET", b"hash", KEY];
const LPOP: Words = &[b"LPOP", b"list"];
pub const INCR: Words = &[b"INCR", KEY];
const SET_4K: Words = &[b"SET", KEY, &[b'x'; 4096]];
const MSET: Words = &[
    b"MSET", KEY, ITEM, KEY, ITEM, KEY, ITEM, KEY, ITEM, KEY, ITEM, KEY, ITEM, KEY, ITEM, KEY,
    ITEM, KEY, ITEM, KEY, ITEM,
];
const EVAL: Words = &[
    b"EVAL",
    b"return redis.call('set', KEYS[1], ARGV[1])",
    b"1",
    KEY,
    ITEM,
];
const XADD_CAPPED: Words = &[
    b"XADD", b"stream", b"MAXLEN", b"~", b"1000", b"*", b"field", KEY,
];

/// Requests that are sent in turn.
#[derive(Clone)]
pub struct Commands {
    pub label: &'static str,
    pub requests: Vec<(Words, Expected)>,
    /// Sent once for each key before.
    pub fill: Option<Words>,
    /// Whether the one request uses the data up, or piles it up. A round then begins anew, and sends it once for each key.
    pub is_finite: bool,
    /// Only one key in this many is used.
    pub thinning: u64,
}

impl Commands {
    pub fn new(label: &'static str, fill: Option<Words>, requests: &[(Words, Expected)]) -> Self {
        Commands {
            label,
            requests: requests.to_vec(),
            fill,
            is_finite: false,
            thinning: 1,
        }
    }

    fn finite(label: &'static str, fill: Option<Words>, request: Words) -> Self {
        Commands {
            is_finite: true,
            ..Self::new(label, fill, &[(request, Answer)])
        }
    }

    pub fn workload(&self, keys: u64) -> Turns {
        let requests = self.requests.iter().zip(0..);
        Turns::new(
            requests
                .map(|((words, expected), seed)| {
                    Random::new(Template::new(words), keys, *expected).seeded(seed)
                })
                .collect(),
        )
    }
}

pub fn get() -> Commands {
    Commands::new("GET", Some(SET), &[(GET, Bulk(VALUE))])
}

pub fn set() -> Commands {
    Commands::new("SET", Some(SET), &[(SET, Expected::Ok)])
}

pub fn mixed() -> Commands {
    let mut requests = [(GET, Bulk(VALUE)); 11];
    requests[10] = (SET, Expected::Ok);
    Commands::new("10 GET : 1 SET", Some(SET), &requests)
}

pub fn large_set() -> Commands {
    Commands {
        thinning: 10,
        ..Commands::new(
            "SET of 4 KB, a tenth of the keys",
            Some(SET_4K),
            &[(SET_4K, Expected::Ok)],
        )
    }
}

/// Returns a transaction of these commands, which counts as one operation.
fn multi(label: &'static str, fill: Words, commands: &[Words]) -> Commands {
    let mut requests: Vec<(Words, _)> = vec![(&[b"MULTI"], Expected::Unconfirmed)];
    requests.extend(commands.iter().map(|words| (*words, Expected::Queued)));
    requests.push((&[b"EXEC"], Answer));
    Commands::new(label, Some(fill), &requests)
}

pub fn transaction() -> Commands {
    multi("MULTI of 10 SET", SET, &[SET; 10])
}

/// Returns what applications often send, with names. Their pipelines must have a multiple of four requests.
pub fn patterns() -> Vec<(&'static str, Commands)> {
    const EDIT: Words = &[b"SETRANGE", b"text", b"10000000", KEY];
    const PFADD: Words = &[b"PFADD", b"sketch", KEY];
    let thin = |thinning, commands| Commands {
        thinning,
        ..commands
    };
    let limiter = multi(
        "MULTI of ZADD and EXPIRE on one sorted set, a tenth of the keys",
        ZADD,
        &[ZADD, &[b"EXPIRE", b"zset", b"1000"]],
    );
    let edits = multi("MULTI of 2 SETRANGE in 10 MB", EDIT, &[EDIT; 2]);
    let queue: [(Words, _); 2] = [(LPUSH, Integer), (&[b"BRPOP", b"list", b"1"], Answer)];
    let draw = Commands::new(
        "SRANDMEMBER, one member for 3000 keys",
        Some(SADD),
        &[(&[b"SRANDMEMBER", b"set"], Answer)],
    );
    vec![
        ("limiter", thin(10, limiter)),
        ("edits", thin(1000, edits)),
        ("queue", Commands::new("LPUSH, BRPOP", None, &queue)),
        (
            "pfadd",
            Commands::new("PFADD", Some(PFADD), &[(PFADD, Integer)]),
        ),
        ("srandmember", thin(3000, draw)),
    ]
}

/// Returns commands on many small collections, with names.
pub fn small_collections() -> Vec<(&'static str, Commands)> {
    const OBJECT: Words = &[
        b"HSET",
        KEY,
        b"id",
        b"1",
        b"data",
        &[b'x'; 256],
        b"name",
        ITEM,
    ];
    const PUSH: Words = &[b"LPUSH", KEY, b"a", b"b", b"c", b"d", b"e"];
    let on_objects = |label, words: Words| Commands::new(label, Some(OBJECT), &[(words, Answer)]);
    vec![
        (
            "hset-new",
            Commands::finite("HSET of 3 fields to a new key", None, OBJECT),
        ),
        (
            "hset-small",
            on_objects("HSET in a hash of 3", &[b"HSET", KEY, b"name", ITEM]),
        ),
        (
            "hget-small",
            on_objects("HGET in a hash of 3", &[b"HGET", KEY, b"name"]),
        ),
        (
            "hgetall-small",
            on_objects("HGETALL of 3", &[b"HGETALL", KEY]),
        ),
        (
            "lpush-small",
            Commands::finite("LPUSH of 5 to a list of 5", Some(PUSH), PUSH),
        ),
    ]
}

pub fn publish() -> Commands {
    Commands::new("PUBLISH", None, &[(&[b"PUBLISH", CHANNEL, ITEM], Integer)])
}

/// Returns those that are measured at every depth of the pipeline, with their names.
pub fn usual() -> Vec<(&'static str, Commands)> {
    let (new, finite) = (Commands::new, Commands::finite);
    let ranked: [(Words, _); 2] = [
        (&[b"ZADD", b"zset", b"1", KEY], Integer),
        (&[b"ZRANGE", b"zset", b"0", b"9"], Answer),
    ];
    vec![
        ("get", get()),
        ("set", set()),
        ("mixed", mixed()),
        ("incr", new("INCR", Some(INCR), &[(INCR, Integer)])),
        ("mset", new("MSET of 10", Some(SET), &[(MSET, Answer)])),
        ("hset", new("HSET", Some(HSET), &[(HSET, Integer)])),
        ("hget", new("HGET", Some(HSET), &[(HGET, Bulk(VALUE))])),
        (
            "hash",
            new("HSET, HGET", Some(HSET), &[(HSET, Integer), (HGET, Answer)]),
        ),
        ("sadd", new("SADD", None, &[(SADD, Integer)])),
        ("lpush", finite("LPUSH", None, LPUSH)),
        ("lpop", finite("LPOP", Some(LPUSH), LPOP)),
        (
            "list",
            new("LPUSH, LPOP", None, &[(LPUSH, Integer), (LPOP, Answer)]),
        ),
        ("zset", new("ZADD, ZRANGE of 10", None, &ranked)),
        (
            "zpopmin",
            finite("ZPOPMIN", Some(ZADD), &[b"ZPOPMIN", b"zset"]),
        ),
        (
            "xadd",
            new(
                "XADD, at most about 1000 entries",
                None,
                &[(XADD_CAPPED, Answer)],
            ),
        ),
        ("eval", new("EVAL of a SET", Some(SET), &[(EVAL, Answer)])),
    ]
}
