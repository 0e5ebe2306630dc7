//! Random writes of every type, and the comparison of two servers by their contents.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use coterie_harness::{Connection, DEADLINE, Reply, seed};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// Commands in which `@` is a digit of a key's name, `#` any other digit, and `~` a few milliseconds. Many are refused.
const WRITES: &str = "\
SET {@}s v#|SET {@}s # PX ~|SET {@}s # EX 9000|INCR {@}s|APPEND {@}s #|SETRANGE {@}s 1# x|SETBIT {@}s #0 1|PFADD {@}p ##
HSET {@}h f# # f# #|HDEL {@}h f#|HINCRBY {@}h f# 1|HPEXPIRE {@}h ~ FIELDS 1 f#|HEXPIRE {@}h 9000 FIELDS 1 f#|HPERSIST {@}h FIELDS 1 f#
HPEXPIRE {0}wide ~ FIELDS 2 ## ##|HSET {0}wide ## v a-field-that-is-too-long-for-a-packed-hash-which-takes-64-bytes-at-most v
SADD {@}e # m#|SREM {@}e #|SPOP {@}e|SMOVE {1}e {1}e2 #|SUNIONSTORE {2}e2 {2}e
ZADD {@}z # m# #.5 m#|ZADD {@}z # m## -inf m##|ZINCRBY {@}z 1 m#|ZPOPMIN {@}z|ZREM {@}z m#|ZREMRANGEBYSCORE {@}z 3 #|ZREMRANGEBYRANK {@}z 2 #
LPUSH {@}l # ## x#|RPUSH {@}l # ## y#|LPUSH {@}l #|RPUSH {@}l # # # #|LPOP {@}l|RPOP {@}l 2|LPOP {@}l 2|LSET {@}l # z|LINSERT {@}l BEFORE # i#
LREM {@}l 0 #|LREM {@}l -1 #|LTRIM {@}l 1 -2|LMOVE {1}l {1}l LEFT RIGHT|LMOVE {2}l {2}l2 RIGHT LEFT|SORT {3}l ALPHA STORE {3}l2
XADD {@}x #-* f #|XADD {@}x 9-* f # g #|XADD {@}x MAXLEN 1# 9-* f #|XADD {@}x 9-* f #|XDEL {@}x 9-#|XTRIM {@}x MAXLEN #|XSETID {@}x 9-##
XGROUP CREATE {@}x g@ 0 MKSTREAM|XREADGROUP GROUP g@ c@ COUNT 2 STREAMS {@}x >|XREADGROUP GROUP g@ c@ STREAMS {@}x >|XREADGROUP GROUP g@ c@ STREAMS {@}x 0
XACK {@}x g@ 9-# 9-##|XCLAIM {@}x g@ c@ 0 9-#|XAUTOCLAIM {@}x g@ c@ 0 0 COUNT 2|XGROUP DELCONSUMER {@}x g@ c@|XGROUP DESTROY {@}x g0|XGROUP SETID {@}x g@ 9-#
PEXPIRE {@}h ~|PEXPIRE {0}l ~|PEXPIRE {0}e ~|PEXPIRE {0}x ~|EXPIRE {@}z 9000|PERSIST {@}z|DEL {0}z|SET {3}e 1 PX ~
COPY {1}x {1}x2 REPLACE|COPY {1}h {1}h2 REPLACE|RENAME {3}l2 {3}l3|RENAME {0}x {0}l3|COPY {2}z {2}l3 REPLACE
APPEND key:### +|DEL key:###|RPUSH new:### a";

/// Those that only a single server takes.
const ALONE: &str = "MOVE {0}l @|MOVE {0}x @|MSET a# 1 b# 2|RENAME a# b#";

pub struct Churn {
    random: StdRng,
    writes: Vec<&'static str>,
    client: Connection,
    databases: u32,
}

impl Churn {
    pub fn new(client: Connection, is_alone: bool) -> Self {
        let seed = seed();
        eprintln!("COTERIE_TEST_SEED={seed}");
        let alone = ALONE.split('|').filter(|_| is_alone);
        Churn {
            random: StdRng::seed_from_u64(seed),
            writes: WRITES.split(['|', '\n']).chain(alone).collect(),
            client,
            databases: 2,
        }
    }

    /// Leaves out the expiry of fields, which would keep Redis 7.0 from getting a snapshot.
    pub fn without_field_expiry(mut self) -> Self {
        (self.writes).retain(|it| !it.starts_with("HPEXPIRE") && !it.starts_with("HEXPIRE"));
        self
    }

    fn next(&mut self) -> String {
        let pattern = self.writes[self.random.random_range(0..self.writes.len())];
        let fill = |letter| match letter {
            '@' => self.random.random_range(0..4).to_string(),
            '#' => self.random.random_range(0..10).to_string(),
            '~' => self.random.random_range(1..30).to_string(),
            other => other.to_string(),
        };
        pattern.chars().map(fill).collect()
    }

    /// Sends this many batches, of which some are transactions on the keys of one slot.
    pub fn write(&mut self, batches: usize) {
        for _ in 0..batches {
            let mut lines: Vec<String> = (0..60).map(|_| self.next()).collect();
            if self.random.random_bool(0.3) {
                let tag = format!("{{{}}}", self.random.random_range(0..4));
                lines.retain(|line| line.contains(&tag));
                lines.insert(0, "MULTI".to_owned());
                lines.push("EXEC".to_owned());
            }
            lines.insert(
                0,
                format!("SELECT {}", self.random.random_range(0..self.databases)),
            );
            run_all(&mut self.client, &lines);
        }
    }

    /// Goes on writing while some work is done.
    pub fn during(&mut self, work: impl FnOnce()) {
        struct Stop<'a>(&'a AtomicBool);
        impl Drop for Stop<'_> {
            fn drop(&mut self) {
                self.0.store(true, Relaxed);
            }
        }
        let is_done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !is_done.load(Relaxed) {
                    self.write(1);
                }
            });
            let _stop = Stop(&is_done);
            work();
        });
    }
}

fn run_all(client: &mut Connection, lines: &[String]) -> Vec<Reply> {
    let commands: Vec<Vec<&str>> = lines.iter().map(|it| it.split(' ').collect()).collect();
    client.pipeline(&commands)
}

/// Runs commands that must succeed.
#[track_caller]
pub fn run(client: &mut Connection, lines: &[&str]) {
    for line in lines {
        let reply = client.run(line);
        assert!(!reply.is_error(""), "{line}: {reply:?}");
    }
}

/// Returns a field of `INFO`; empty if there is none.
pub fn info(client: &mut Connection, name: &str) -> String {
    let text = client.run("INFO replication stats").text();
    let value = text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap_or_default().to_owned()
}

/// Returns the values of some names in a reply of names and values.
fn named(reply: &Reply, names: &[&str]) -> Vec<Reply> {
    let items = reply.items();
    let wanted = items.chunks(2).filter(|it| names.contains(&&*it[0].text()));
    wanted.map(|pair| pair[1].clone()).collect()
}

fn stream(client: &mut Connection, key: &str) -> Vec<Reply> {
    let mark = ["last-generated-id", "max-deleted-entry-id", "entries-added"];
    let mut parts = named(&client.run(&format!("XINFO STREAM {key}")), &mark);
    parts.push(client.run(&format!("XRANGE {key} - +")));
    for group in client.run(&format!("XINFO GROUPS {key}")).items() {
        let state = named(&group, &["name", "consumers", "last-delivered-id"]);
        let pending = client.run(&format!("XPENDING {key} {} - + 100000", state[0].text()));
        parts.extend(state);
        for entry in pending.items() {
            parts.extend([0, 1, 3].map(|index| entry.items()[index].clone()));
        }
    }
    parts
}

fn hash(client: &mut Connection, key: &str, has_field_expiry: bool) -> Vec<Reply> {
    let items = client.run(&format!("HGETALL {key}")).items();
    let pairs: BTreeMap<_, _> = items
        .chunks(2)
        .map(|it| (it[0].text(), it.to_vec()))
        .collect();
    let names: Vec<&str> = pairs.keys().map(String::as_str).collect();
    let times = format!(
        "HPEXPIRETIME {key} FIELDS {} {}",
        names.len(),
        names.join(" ")
    );
    let times = has_field_expiry.then(|| client.run(&times));
    pairs.into_values().flatten().chain(times).collect()
}

/// Returns all that clients can read of the first databases, and the libraries.
fn contents(client: &mut Connection, has_field_expiry: bool) -> BTreeMap<String, Vec<Reply>> {
    let libraries = client.run("FUNCTION LIST WITHCODE").items();
    let codes = libraries.iter().flat_map(|it| named(it, &["library_code"]));
    let mut all = BTreeMap::from([(
        "libraries".to_owned(),
        vec![Reply::Array(codes.collect()).sorted()],
    )]);
    for database in 0..4 {
        client.run(&format!("SELECT {database}"));
        // It also counts expired keys that a replica only hides.
        all.insert(format!("size of {database}"), vec![client.run("DBSIZE")]);
        let keys: Vec<String> = client
            .run("KEYS *")
            .items()
            .iter()
            .map(Reply::text)
            .collect();
        for keys in keys.chunks(500) {
            let ask = |key| ["TYPE", "PEXPIRETIME", "GET"].map(|name| format!("{name} {key}"));
            let facts = run_all(client, &keys.iter().flat_map(ask).collect::<Vec<_>>());
            for (key, facts) in keys.iter().zip(facts.chunks(3)) {
                let mut value = match &*facts[0].text() {
                    "list" => client.run(&format!("LRANGE {key} 0 -1")).items(),
                    "set" => client.run(&format!("SMEMBERS {key}")).sorted().items(),
                    "zset" => client.run(&format!("ZRANGE {key} 0 -1 WITHSCORES")).items(),
                    "hash" => hash(client, key, has_field_expiry),
                    "stream" => stream(client, key),
                    "array" => client.run(&format!("ARSCAN {key} 0 1000")).items(),
                    "vectorset" => client.run(&format!("VRANGE {key} - + -1")).items(),
                    _ => vec![facts[2].clone()],
                };
                value.extend_from_slice(&facts[..2]);
                all.insert(format!("{database} {key}"), value);
            }
        }
    }
    client.run("SELECT 0");
    all
}

/// Waits until two servers have the same contents.
#[track_caller]
pub fn wait_until_equal(ours: &mut Connection, theirs: &mut Connection, has_field_expiry: bool) {
    let started = Instant::now();
    loop {
        let (here, there) = (
            contents(ours, has_field_expiry),
            contents(theirs, has_field_expiry),
        );
        let mut names = here.keys().chain(there.keys());
        let Some(name) = names.find(|name| here.get(*name) != there.get(*name)) else {
            return;
        };
        let (here, there) = (here.get(name), there.get(name));
        assert!(
            started.elapsed() < DEADLINE,
            "{name}:\nhere  {here:?}\nthere {there:?}"
        );
        std::thread::sleep(Duration::from_millis(30));
    }
}

pub const LIBRARY: &str =
    r##"FUNCTION LOAD "#!lua name=one\nredis.register_function('one', function() return 1 end)""##;
