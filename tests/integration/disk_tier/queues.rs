//! Lists and streams whose pages are on disk.

use std::ops::Range;

use coterie_harness::{
    Cluster, Connection, Link, Options, Program, Reply, Server, Setup, encode_command, wait_until,
};
use xxhash_rust::xxh3::xxh3_64;

use super::{assert_never_blocked, damage, noise, reads, spill, tiered, tiered_cluster};

/// `V` is a value, `I` an index, `N` a small count, `D` an id that was used, and `NEXT` a new one.
const COMMANDS: &str = "LPUSH l V V|RPUSHX l V|LPOP l|RPOP l N|BLPOP l 0|LMPOP 1 l LEFT COUNT N|LMOVE l l LEFT RIGHT|\
    LMOVE l l RIGHT RIGHT|BLMOVE l other RIGHT LEFT 0|LINDEX l I|LRANGE l I I|LSET l I V|LINSERT l BEFORE V V|\
    LINSERT l AFTER V V|LREM l N V|LREM l -1 V|LPOS l V RANK -2 COUNT N|LPOS l V COUNT 0 MAXLEN 20|LTRIM l N -2|\
    SORT l ALPHA|COPY l other REPLACE|RENAME other third|LRANGE third 0 -1|DUMP l|OBJECT ENCODING l|\
    XRANGE s D + COUNT N|XREVRANGE s D D|XREAD COUNT N STREAMS s D|XREAD STREAMS s +|XDEL s D D|XTRIM s MAXLEN 60|\
    XTRIM s MAXLEN ~ 50|XADD s MAXLEN 70 NEXT f V|XTRIM s ACKED MINID D|XTRIM s DELREF MAXLEN 55|\
    XREADGROUP GROUP g a COUNT 9 STREAMS s >|XREADGROUP GROUP g a COUNT N STREAMS s D|XACK s g D D D|\
    XCLAIM s g b 0 D D FORCE|XAUTOCLAIM s g b 0 D COUNT N|XACKDEL s g IDS 2 D D|XNACK s g FAIL IDS 1 D FORCE|\
    XGROUP SETID s g D ENTRIESREAD N|XINFO GROUPS s|XINFO STREAM s|XSETID s NEXT|XPENDING s g|\
    EVAL redis.call([[LTRIM]],KEYS[1],2,-2)return{redis.call([[LINDEX]],KEYS[1],9),redis.call([[RPOP]],KEYS[1])} 1 l";

/// Sends the same commands to a server that never spills, and to nodes that do so before most commands.
struct Twins {
    plain: Connection,
    nodes: Vec<Connection>,
    draws: u64,
    last_id: u64,
}

impl Twins {
    fn new(plain: &Server, nodes: Vec<Connection>) -> Twins {
        let mut twins = Twins {
            plain: plain.connect(),
            nodes,
            draws: 0,
            last_id: 0,
        };
        twins.run("XGROUP CREATE s g 0 MKSTREAM");
        twins
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.draws += 1;
        xxh3_64(&self.draws.to_le_bytes()) % limit
    }

    fn word(&mut self, word: &str) -> String {
        match word {
            "V" => self.below(20).to_string(),
            "I" => (self.below(80) as i64 - 40).to_string(),
            "N" => (1 + self.below(4)).to_string(),
            "D" => format!("{}-1", self.last_id.saturating_sub(self.below(70))),
            "NEXT" => {
                self.last_id += 1;
                format!("{}-1", self.last_id)
            }
            _ => word.to_owned(),
        }
    }

    fn run(&mut self, pattern: &str) {
        let words = Vec::from_iter(pattern.split(' ').map(|it| self.word(it)));
        assert_eq!(
            self.nodes[0].call(&words),
            self.plain.call(&words),
            "{words:?}"
        );
    }

    /// Runs each command once. Pushes beside a cold page begin another, so there are many.
    fn round(&mut self) {
        let mut commands = Vec::from_iter(COMMANDS.split('|'));
        commands.sort_by_cached_key(|_| self.below(1000));
        for (number, command) in commands.into_iter().enumerate() {
            if number % 4 == 0 {
                self.run("RPUSH l V V V V V V");
                (0..5).for_each(|_| self.run("XADD s NEXT f V"));
            }
            self.nodes.iter_mut().for_each(spill);
            self.run(command);
        }
        self.run("LRANGE l 0 -1");
        self.run("XRANGE s - +");
        self.nodes.iter_mut().for_each(assert_never_blocked);
    }
}

fn plain() -> Server {
    Server::start(
        Options::new(Program::Subject)
            .flag("disk-tier", "no")
            .flag("stream-node-max-entries", "4"),
    )
}

#[test]
fn commands_answer_as_in_memory_also_after_crashes() {
    let options = tiered()
        .flag("partitions", "2")
        .flag("stream-node-max-entries", "4");
    let (plain, mut server) = (plain(), Server::start(options));
    let mut twins = Twins::new(&plain, vec![server.connect()]);
    for _ in 0..2 {
        twins.round();
        twins.run("DEBUG RELOAD");
        twins.round();
        assert!(reads(&mut twins.nodes[0]) > 100);
        server.kill();
        server.restart();
        twins.nodes = vec![server.connect()];
    }
    // These use up the gap between two positions, and move the neighbours.
    for _ in 0..30 {
        spill(&mut twins.nodes[0]);
        twins.run("LINSERT l AFTER 7 new");
    }
    twins.round();
}

#[test]
fn a_replica_follows_and_a_new_one_is_filled() {
    let setup = tiered_cluster(Setup::new(2, Link::Loopback)).flag("stream-node-max-entries", "4");
    let (plain, mut cluster) = (plain(), Cluster::start(setup.sharded()));
    let mut twins = Twins::new(&plain, Vec::from_iter((0..2).map(|it| cluster.client(it))));
    twins.round();
    cluster.wait_until_replicas_agree(2);
    cluster.add();
    cluster.wait_until_replicas_agree(3);
    assert_never_blocked(&mut twins.nodes[0]);
}

const VALUE_BYTES: usize = 50_000;

/// Appends parts of some noise to the list `l` and the stream `s`.
fn fill(client: &mut Connection, noise: &[u8], numbers: Range<usize>) {
    for number in numbers {
        let (value, id) = (&noise[number..][..VALUE_BYTES], format!("{number}-1"));
        let replies = client.pipeline(&[
            vec![&b"RPUSH"[..], b"l", value],
            vec![&b"XADD"[..], b"s", id.as_bytes(), b"f", value],
        ]);
        assert!(replies.iter().all(|it| !it.is_error("")), "{replies:?}");
    }
}

/// Returns the last string of a nested reply.
fn innermost(reply: &Reply) -> Vec<u8> {
    reply.bytes().map_or_else(
        || innermost(reply.items().last().expect("an entry")),
        <[u8]>::to_vec,
    )
}

#[test]
fn queues_outgrow_memory_and_are_drained_without_writes() {
    let options = tiered()
        .flag("disk-tier-spill", "pressure")
        .flag("maxmemory", "48mb")
        .flag("log-segment-size", "1mb");
    let (mut server, noise) = (Server::start(options), noise(1, 2 * VALUE_BYTES));
    let client = &mut server.connect();
    client.expect_ok("XGROUP CREATE s g 0 MKSTREAM");
    fill(client, &noise, 0..1500);
    assert_eq!(reads(client), 0);
    assert!(client.info("disk_tier_value_bytes") > 100 << 20);
    spill(client);
    client.expect_ok("DEBUG RELOAD");
    server.kill();
    server.restart();

    let client = &mut server.connect();
    assert_eq!(
        (client.run("LLEN l").integer(), reads(client)),
        (Some(1500), 0)
    );
    client.expect_ok("RENAME l {l}paused");
    client.expect_ok("RENAME {l}paused l");
    assert_eq!(reads(client), 0);
    assert_eq!(
        client
            .call(&[&b"LPOS"[..], b"l", &noise[1499..][..VALUE_BYTES]])
            .integer(),
        Some(1499)
    );
    assert!(client.info("used_memory") < 48 << 20);
    let before = reads(client);
    assert_eq!(client.run("XTRIM s MAXLEN 1000").integer(), Some(500));
    client.expect_ok("LTRIM l 500 -1");
    assert!(reads(client) <= before + 2);

    client.expect_ok("CONFIG SET maxmemory 100mb");
    let spilled = client.info("disk_tier_spilled_values");
    for number in 500..700 {
        for line in ["LPOP l", "XREADGROUP GROUP g c COUNT 1 STREAMS s >"] {
            assert!(
                innermost(&client.run(line)) == noise[number..][..VALUE_BYTES],
                "{line}"
            );
        }
    }
    assert_eq!(client.info("disk_tier_spilled_values"), spilled);
    assert_never_blocked(client);
}

#[test]
fn the_next_page_is_read_ahead_and_kept() {
    let server = Server::start(tiered().flag("maxmemory", "100mb"));
    let (client, noise) = (&mut server.connect(), noise(4, 2 * VALUE_BYTES));
    client.run("RPUSH l a b c d");
    spill(client);
    client.call(&[&b"RPUSH"[..], b"l", &noise]);
    spill(client);
    client.expect_ok("CONFIG SET disk-tier-spill pressure");
    spill(client);
    client.run("LPOP l");
    wait_until("both shelves are read", || reads(client) == 2);
    assert!(client.run("RPOP l").bytes() == Some(&noise[..]));
    assert_eq!(reads(client), 2);
    assert_never_blocked(client);
}

#[test]
fn pages_are_moved_by_garbage_collection_and_return_without_the_tier() {
    let (mut server, noise) = (
        Server::start(tiered().flag("log-segment-size", "1mb")),
        noise(2, 2 * VALUE_BYTES),
    );
    let client = &mut server.connect();
    for start in (0..100).step_by(4) {
        fill(client, &noise, start..start + 4);
        spill(client);
    }
    client.run("DEL s");
    let digest = client.run("DEBUG DIGEST");
    wait_until("files are collected", || {
        client.info("disk_tier_disk_bytes") < 8_500_000
    });
    client.expect_ok("DEBUG RELOAD");
    server.kill();
    server.restart();
    let client = &mut server.connect();
    assert_eq!(client.run("DEBUG DIGEST"), digest);
    client.expect_ok("CONFIG SET disk-tier no");
    wait_until("the files are gone", || client.info("disk_tier_files") == 0);
    assert_eq!(client.run("DEBUG DIGEST"), digest);
}

#[test]
fn a_damaged_page_fails_only_the_commands_that_need_it() {
    let mut server = Server::start(tiered());
    let (client, needle) = (&mut server.connect(), noise(3, 2000));
    for number in 0..9 {
        let value = if number == 6 { &needle[..] } else { b"v" };
        client.call(&[&b"RPUSH"[..], b"l", value]);
        client.call(&[
            &b"XADD"[..],
            b"s",
            format!("{number}-1").as_bytes(),
            b"f",
            value,
        ]);
        spill(client);
    }
    client.run("XADD t 1-1 f v");
    client.expect_ok("XGROUP CREATE t g 0");
    client.expect_ok("XGROUP CREATE s g 0");
    damage(&server.dir(), &needle[..32]);
    let failing = "LINDEX l 6|LPOP l 8|LREM l 0 v|LSET l 6 v|RENAME l m|DEBUG OBJECT l|XDEL s 1-1 6-1|XRANGE s - +|XREADGROUP GROUP g c STREAMS t s > >";
    for line in failing.split('|') {
        let (reply, name) = (
            client.run(line),
            if line.starts_with('X') { "'s'" } else { "'l'" },
        );
        assert!(
            reply.is_error("DAMAGED") && reply.text().contains(name),
            "{line}: {reply}"
        );
    }
    wait_until("the damage is noted", || {
        client.info("disk_tier_damaged_keys") == 2
    });
    client.expect_ok("DEBUG RELOAD");
    server.kill();
    server.restart();

    let client = &mut server.connect();
    assert!(client.run("LINDEX l 6").is_error("DAMAGED"));
    assert_eq!(client.run("XPENDING t g").items()[0].integer(), Some(0));
    assert_eq!(client.run("RPUSH l v").integer(), Some(10));
    client.expect_ok("LTRIM l 7 -1");
    assert_eq!(client.run("XTRIM s MINID 7").integer(), Some(7));
    assert_eq!(client.run("LRANGE l 0 -1").items().len(), 3);
    wait_until("the damage is gone", || {
        client.info("disk_tier_damaged_keys") == 0
    });

    // A blocked client is sent back to entries on disk.
    client.expect_ok("XGROUP SETID s g $");
    let mut blocked = server.connect();
    let words = Vec::from_iter("XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS s >".split(' '));
    blocked.send(&encode_command(&words)).unwrap();
    wait_until("it waits", || client.info("blocked_clients") == 1);
    spill(client);
    for line in ["MULTI", "XGROUP SETID s g 0", "XADD s 9-1 f new", "EXEC"] {
        client.run(line);
    }
    assert_eq!(innermost(&blocked.read()), b"v");
    assert_never_blocked(client);
}

#[test]
fn a_trim_removes_a_damaged_page_with_one_element_or_with_the_mark() {
    let server = Server::start(tiered());
    let (client, needle) = (&mut server.connect(), noise(5, 2000));
    client.run("RPUSH l a b c d");
    for line in "MULTI|XADD s 1 f v|XADD s 2 f v|XSETID s 2|XADD s 3 f v".split('|') {
        client.run(line);
    }
    client.call(&[&b"XADD"[..], b"s", b"4", b"f", &needle[..]]);
    client.run("EXEC");
    spill(client);
    client.call(&[&b"LPUSH"[..], b"l", &needle[..]]);
    client.run("XADD s 5 f last");
    spill(client);
    damage(&server.dir(), &needle[1000..1032]);
    assert!(client.run("LPOP l").is_error("DAMAGED"));
    assert!(client.run("XRANGE s - +").is_error("DAMAGED"));
    wait_until("the damage is noted", || {
        client.info("disk_tier_damaged_keys") == 2
    });
    client.expect_ok("LTRIM l 1 -1");
    assert_eq!(innermost(&client.run("LPOP l")), b"a");
    assert_eq!(client.run("XTRIM s MINID 5").integer(), Some(4));
    assert_eq!(innermost(&client.run("XRANGE s - +")), b"last");
}

#[test]
fn large_entries_are_claimed_within_memory_and_trimmed_within_a_limit() {
    let server = Server::start(tiered());
    let (client, value) = (&mut server.connect(), "x".repeat(1 << 20));
    client.expect_ok("XGROUP CREATE s g 0 MKSTREAM");
    for id in 1..=70 {
        let id = id.to_string();
        client.call(&["XADD", "s", id.as_str(), "f", value.as_str()]);
        client.call(&["XCLAIM", "s", "g", "a", "0", id.as_str(), "FORCE", "JUSTID"]);
    }
    spill(client);
    assert_eq!(client.run("XTRIM s MAXLEN ~ 9 LIMIT 2").integer(), Some(2));
    client.expect_ok("CONFIG SET maxmemory 60mb");
    assert!(client.run("XAUTOCLAIM s g b 3600000 0").is_error("OOM"));
    assert_eq!(
        client
            .run("XAUTOCLAIM s g b 3600000 3 COUNT 1")
            .items()
            .len(),
        3
    );
}

#[test]
fn long_approximate_trims_end_where_they_do_in_memory() {
    let options = tiered().flag("stream-node-max-entries", "4");
    let (plain, server) = (plain(), Server::start(options));
    let mut twins = Twins::new(&plain, vec![server.connect()]);
    // Three entries fill a node.
    twins.run("CONFIG SET stream-node-max-bytes 100000");
    let add = format!("XADD s NEXT f {}", "x".repeat(30_000));
    (0..120).for_each(|_| twins.run(&add));
    for line in [
        "XTRIM s MAXLEN ~ 68",
        "XADD s MINID ~ 96 NEXT f V",
        "XLEN s",
    ] {
        spill(&mut twins.nodes[0]);
        twins.run(line);
    }
    assert_never_blocked(&mut twins.nodes[0]);
}
