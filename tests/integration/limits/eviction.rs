//! `maxmemory` and the eight eviction policies.

use std::time::Duration;

use coterie_harness::{Connection, Options, Program, Reply, Server, wait_until};

const MEGABYTE: u64 = 1 << 20;
const VALUE: usize = 1000;
/// Number of keys that don't expire. With the volatile ones, of about a kilobyte each, they take five megabytes.
const KEPT: usize = 2000;
const VOLATILE: usize = 3000;

struct Filled {
    server: Server,
    client: Connection,
    maxmemory: u64,
}

/// Starts a server with keys that expire and keys that don't, and 2 MB of free room below `maxmemory`.
fn fill(policy: &str) -> Filled {
    let server = Server::start(Options::new(Program::Subject).flag("maxmemory-policy", policy));
    let mut client = server.connect();
    let value = "x".repeat(VALUE);
    let set = |key: String| vec!["SET".to_owned(), key, value.clone()];
    let kept: Vec<_> = (0..KEPT).map(|n| set(format!("kept:{n}"))).collect();
    let volatile: Vec<_> = (0..VOLATILE)
        .map(|n| {
            let mut command = set(format!("volatile:{n}"));
            // The first third expires soonest.
            let seconds = if n < VOLATILE / 3 { 10_000 } else { 1_000_000 };
            command.extend(["EX".to_owned(), (seconds + n).to_string()]);
            command
        })
        .collect();
    assert!(client.pipeline(&kept).iter().all(Reply::is_ok));
    assert!(client.pipeline(&volatile).iter().all(Reply::is_ok));
    let maxmemory = counted_memory(&mut client) + 2 * MEGABYTE;
    assert!(
        client
            .run(&format!("CONFIG SET maxmemory {maxmemory}"))
            .is_ok()
    );
    Filled {
        server,
        client,
        maxmemory,
    }
}

/// Returns the memory that `maxmemory` limits.
fn counted_memory(client: &mut Connection) -> u64 {
    client.info("used_memory_dataset") + client.info("maxmemory_reserve")
}

impl Filled {
    /// Writes further keys, with or without an expiry, and returns the first refusal.
    fn write(&mut self, count: usize, expiring: bool) -> Option<Reply> {
        let value = "y".repeat(VALUE);
        (0..count).find_map(|n| {
            let key = format!("new:{n}");
            let mut command = vec!["SET", &key, &value];
            if expiring {
                command.extend(["EX", "2000000"]);
            }
            let reply = self.client.call(&command);
            (!reply.is_ok()).then_some(reply)
        })
    }

    fn count(&mut self, prefix: &str, keys: std::ops::Range<usize>) -> usize {
        let commands: Vec<_> = keys
            .map(|n| vec!["EXISTS".to_owned(), format!("{prefix}:{n}")])
            .collect();
        self.client
            .pipeline(&commands)
            .iter()
            .filter(|reply| reply.integer() == Some(1))
            .count()
    }

    fn assert_within_limit(&mut self) {
        assert!(counted_memory(&mut self.client) <= self.maxmemory);
        wait_until("the reserve covers the rest", || {
            self.client.info("used_memory") <= self.maxmemory + 3 * MEGABYTE
        });
        assert!(self.client.info("evicted_keys") > 0);
    }
}

const OUT_OF_MEMORY: &str = "OOM command not allowed when used memory > 'maxmemory'.";

#[test]
fn noeviction() {
    let mut filled = fill("noeviction");
    let refusal = filled.write(6000, false);
    assert_eq!(refusal, Some(Reply::Error(OUT_OF_MEMORY.into())));
    assert_eq!(filled.client.info("evicted_keys"), 0);
    assert_eq!(filled.count("kept", 0..KEPT), KEPT);
    // Deleting one value must not make room.
    let lower = format!("CONFIG SET maxmemory {}", filled.maxmemory - MEGABYTE / 2);
    let c = &mut filled.client;
    assert!(c.run(&lower).is_ok());
    for line in [
        "APPEND kept:0 y",
        "INCR n",
        "SETBIT bits 100000 1",
        "MSET a 1 b 2",
        "COPY kept:0 copy",
        "GETSET g v",
    ] {
        assert_eq!(c.run(line), Reply::Error(OUT_OF_MEMORY.into()), "{line}");
    }
    assert_eq!(
        c.run("STRLEN kept:0").integer(),
        Some(1000),
        "a refused write has no effect"
    );
    for line in [
        "GET kept:0",
        "EXPIRE kept:0 100",
        "PERSIST kept:0",
        "RENAME kept:0 kept:0",
        "GETDEL kept:1",
        "PING",
    ] {
        assert!(!c.run(line).is_error("OOM"), "{line} needs no memory");
    }
    let deletes: Vec<_> = (2..KEPT)
        .map(|n| vec!["DEL".to_owned(), format!("kept:{n}")])
        .collect();
    c.pipeline(&deletes);
    coterie_harness::wait_until("there is memory again", || c.run("SET a v").is_ok());
}

fn all_keys_policy(policy: &str) {
    let mut filled = fill(policy);
    assert_eq!(filled.write(8000, false), None);
    filled.assert_within_limit();
    assert!(filled.server.is_running());
}

#[test]
fn allkeys_random() {
    all_keys_policy("allkeys-random");
}

#[test]
fn allkeys_lru() {
    all_keys_policy("allkeys-lru");
    used_keys_stay("allkeys-lru");
}

#[test]
fn allkeys_lfu() {
    all_keys_policy("allkeys-lfu");
    used_keys_stay("allkeys-lfu");
}

/// Keys that are read all the time are more likely to stay than others.
fn used_keys_stay(policy: &str) {
    const HOT: usize = 500;
    let mut filled = fill(policy);
    let read_hot = |c: &mut Connection| {
        let reads: Vec<_> = (0..HOT)
            .map(|n| vec!["GET".to_owned(), format!("kept:{n}")])
            .collect();
        c.pipeline(&reads);
    };
    // The idle time of keys counts seconds, as in Redis.
    std::thread::sleep(Duration::from_millis(2100));
    for _ in 0..50 {
        read_hot(&mut filled.client);
    }
    // Needs much more than the free room, even if buffers are freed meanwhile.
    assert_eq!(filled.write(6000, false), None);
    let hot = filled.count("kept", 0..HOT) * 100 / HOT;
    let cold = filled.count("kept", HOT..KEPT) * 100 / (KEPT - HOT);
    assert!(
        hot > cold + 10,
        "{policy}: {hot} % of the used and {cold} % of the unused keys stay"
    );
}

/// Checks that only keys that expire are evicted, and that writes are refused when none are left.
fn volatile_policy(policy: &str) {
    let mut filled = fill(policy);
    assert_eq!(filled.write(8000, true), None);
    filled.assert_within_limit();
    assert_eq!(
        filled.count("kept", 0..KEPT),
        KEPT,
        "{policy} evicted keys that don't expire"
    );
    let mut filled = fill(policy);
    let refusal = filled
        .write(8000, false)
        .expect("a refusal when no key that expires is left");
    assert_eq!(refusal, Reply::Error(OUT_OF_MEMORY.into()));
    assert_eq!(filled.count("volatile", 0..VOLATILE), 0);
    assert_eq!(filled.count("kept", 0..KEPT), KEPT);
}

/// Tombstones neither hide the last key that can be evicted, nor count as that key's memory.
#[test]
fn a_key_is_found_among_many_that_were_deleted() {
    const DELETED: usize = 50_000;
    let options = Options::new(Program::Subject).flag("maxmemory-policy", "volatile-lru");
    let server = Server::start(options);
    let mut client = server.connect();
    for line in ["SET key:N 1 EX 1000", "EXPIRE key:N 2000", "DEL key:N"] {
        let command = |n: usize| line.replace('N', &n.to_string());
        let commands = (0..DELETED).map(|n| command(n).split(' ').map(str::to_owned).collect());
        let replies = client.pipeline(&commands.collect::<Vec<Vec<_>>>());
        assert!(replies.iter().all(|reply| !reply.is_error("")));
    }
    let mut usage = |options: &str| {
        assert!(client.run(&format!("SET small 1 {options}")).is_ok());
        client.run("MEMORY USAGE small").integer().unwrap()
    };
    let (plain, volatile) = (usage("KEEPTTL"), usage("EX 1000"));
    assert!(volatile < plain + 200, "{volatile} rather than {plain}");
    for round in 0..10 {
        let large = "x".repeat(4 * MEGABYTE as usize);
        client.run("CONFIG SET maxmemory 0");
        assert!(client.run(&format!("SET large {large} EX 1000")).is_ok());
        let maxmemory = counted_memory(&mut client) - 2 * MEGABYTE;
        client.run(&format!("CONFIG SET maxmemory {maxmemory}"));
        let reply = client.run(&format!("SET new {round}"));
        assert!(reply.is_ok(), "round {round}: {reply}");
    }
}

#[test]
fn volatile_random() {
    volatile_policy("volatile-random");
}

#[test]
fn volatile_lru() {
    volatile_policy("volatile-lru");
}

#[test]
fn volatile_lfu() {
    volatile_policy("volatile-lfu");
}

#[test]
fn volatile_ttl() {
    volatile_policy("volatile-ttl");
    let mut filled = fill("volatile-ttl");
    assert_eq!(filled.write(4500, false), None);
    let sooner = filled.count("volatile", 0..VOLATILE / 3) * 100 / (VOLATILE / 3);
    let later = filled.count("volatile", VOLATILE / 3..VOLATILE) * 100 / (VOLATILE - VOLATILE / 3);
    println!("{sooner} % of those that expire sooner and {later} % of the others stay");
    assert!(
        later > sooner + 10,
        "{sooner} % of those that expire sooner and {later} % of the others stay"
    );
}
