//! Data of every type for a source, load on it, and the comparison of two servers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::JoinHandle;

use coterie_harness::{Connection, Reply, Server, wait_until};

use super::{run_all, settle};

/// Every type, in small and large encodings and in two databases.
pub const BEFORE: &str = r##"
    MSET text hello number 12
    SET lasting v PX 3600000
    SETRANGE long 70000 x
    RPUSH list a b c d e f
    SADD numbers 1 2 3
    SADD words a b 2
    ZADD scores 1 a 2.5 b -inf c
    HSET hash f 1 g 2
    PFADD sketch a b c
    GEOADD places 13.36 38.11 a 15.08 37.5 b
    XADD events 1-1 f v
    XADD events 2-1 f w
    XGROUP CREATE events group 0
    XREADGROUP GROUP group alice COUNT 1 STREAMS events >
    EVAL "for i=1,600 do for _,c in ipairs{{'sadd','big:s',i},{'rpush','big:l',i},{'hset','big:h',i,i},{'zadd','big:z',i,i}} do redis.call(unpack(c)) end end" 0
    FUNCTION LOAD "#!lua name=early\nredis.register_function{function_name='one', callback=function() return 1 end, flags={'no-writes'}}"
    SELECT 3
    SET other database
    SELECT 0
"##;

/// Changes of every type, many of them over several slots, and many that a master rewrites.
pub const AFTER: &str = r##"
    INCRBYFLOAT number 0.5
    APPEND text !
    EXPIRE text 3600
    SETEX cached 3600 v
    GETEX cached PERSIST
    MSETNX m1 1 m2 2 m3 3
    RENAME lasting renamed
    COPY hash copied DB 3
    MOVE m3 3
    SELECT 3
    INCR m3
    MOVE m3 0
    SELECT 0
    INCR m3
    LMOVE list queue LEFT RIGHT
    RPOPLPUSH list queue
    BLMOVE list queue RIGHT RIGHT 0
    LMPOP 2 nothing list LEFT
    SMOVE numbers words 1
    SPOP big:s 3
    SUNIONSTORE union numbers words numbers
    SINTERSTORE m2 numbers nothing
    ZUNIONSTORE sum 2 scores words WEIGHTS 2 3
    ZRANGESTORE top big:z 0 4
    BZPOPMIN big:z 0
    SORT big:l LIMIT 0 3 DESC STORE sorted
    BITOP XOR bits text number
    PFADD second d e
    PFMERGE merged sketch second
    GEOSEARCHSTORE near places FROMLONLAT 15 37 BYRADIUS 100 km
    HINCRBY hash f 5
    XADD events MAXLEN ~ 100 * f x
    XREADGROUP GROUP group bob STREAMS events >
    XACK events group 2-1
    XAUTOCLAIM events group carol 0 0 COUNT 1
    PUBLISH channel news
    MULTI
    INCR m1
    SELECT 3
    INCR inside
    SELECT 0
    LPUSH list z
    EXEC
    EVAL "redis.call('incr', 'scripted'); redis.call('del', 'long', 'second')" 0
    FUNCTION LOAD "#!lua name=late\nredis.register_function{function_name='two', callback=function() return 2 end, flags={'no-writes'}}"
"##;

/// Returns all keys of two databases with their expiries and values.
pub fn contents(connection: &mut Connection) -> BTreeMap<String, Vec<Reply>> {
    let mut all = BTreeMap::new();
    for database in [3, 0] {
        // A Redis Cluster has only one.
        if !connection.run(&format!("SELECT {database}")).is_ok() {
            continue;
        }
        for key in connection.run("KEYS *").items().iter().map(Reply::text) {
            let kind = connection.call(&["TYPE", &key]).text();
            let mut run = |line: &str| connection.run(&line.replace('?', &key));
            let mut value = match &kind[..] {
                "string" if ["sketch", "second", "merged"].contains(&&key[..]) => {
                    vec![run("PFCOUNT ?")]
                }
                "string" => vec![run("GET ?")],
                "list" => vec![run("LRANGE ? 0 -1")],
                "set" => vec![run("SMEMBERS ?").sorted()],
                "hash" => vec![run("HGETALL ?").sorted()],
                "zset" => vec![run("ZRANGE ? 0 -1 WITHSCORES")],
                _ => vec![run("XRANGE ? - +"), run("XPENDING ? group")],
            };
            value.push(run("PEXPIRETIME ?"));
            all.insert(format!("{database}/{key}"), value);
        }
    }
    all
}

/// Asserts that the target has exactly what the sources have together.
pub fn assert_same(sources: &mut [&mut Connection], target: &mut Connection) {
    let expected: BTreeMap<_, _> = sources.iter_mut().flat_map(|it| contents(it)).collect();
    let found = contents(target);
    assert_eq!(
        Vec::from_iter(found.keys()),
        Vec::from_iter(expected.keys())
    );
    for (key, value) in expected {
        assert_eq!(found[&key], value, "{key}");
    }
}

/// A client that writes without a pause what must be applied exactly once.
pub struct Load {
    stop: Arc<AtomicBool>,
    rounds: Arc<AtomicU64>,
    thread: JoinHandle<()>,
}

impl Load {
    pub fn on(source: &Server) -> Load {
        let (stop, rounds) = (Arc::<AtomicBool>::default(), Arc::<AtomicU64>::default());
        let (mut connection, is_over, count) = (source.connect(), stop.clone(), rounds.clone());
        let thread = std::thread::spawn(move || {
            while !is_over.load(Relaxed) {
                let round = count.load(Relaxed);
                let key = round % 20;
                let lines = format!(
                    "INCR count\nAPPEND load:{key} {round}\nSELECT 3\nINCR count\nSELECT 0"
                );
                run_all(&mut connection, &lines);
                count.fetch_add(1, Relaxed);
                // Leaves the processor to a follower that is built without optimisation.
                std::thread::sleep(std::time::Duration::from_millis(25));
            }
        });
        Load {
            stop,
            rounds,
            thread,
        }
    }

    /// Waits for some more writes.
    pub fn go_on(&self) {
        let before = self.rounds.load(Relaxed);
        wait_until("more writes", || self.rounds.load(Relaxed) > before + 5);
    }

    /// Returns the number of acknowledged increments of `count`.
    pub fn stop(self) -> String {
        self.stop.store(true, Relaxed);
        self.thread.join().expect("all writes succeed");
        self.rounds.load(Relaxed).to_string()
    }
}

/// Has the source extend a key in time, and the runner learn of both expiries after the first one.
pub fn extend_behind_a_lag(source: &mut Connection, runner: &mut Connection, has_fields: bool) {
    run_all(runner, "CLIENT PAUSE 60000 WRITE");
    run_all(
        source,
        "MULTI\nSET session a PX 100\nAPPEND session b\nPEXPIRE session 3600000",
    );
    if has_fields {
        run_all(
            source,
            "HSET fields f v\nHPEXPIRE fields 100 FIELDS 1 f\nHPEXPIRE fields 3600000 FIELDS 1 f",
        );
    }
    run_all(source, "SET short v PX 200\nEXEC");
    wait_until("the expiry", || {
        source.run("EXISTS short").integer() == Some(0)
    });
    run_all(runner, "CLIENT UNPAUSE");
    settle(source, runner);
    assert_eq!(runner.run("GET session").text(), "ab");
}
