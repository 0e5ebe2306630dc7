//! A Redis replica of a sharded cluster gets the results of distributed transactions, and nothing of their steps.

use coterie_harness::{Cluster, Connection, Link, Program, Setup};

use super::churn::{info, run};
use super::replicas::Replica;

/// Each creates the key `@`.
const VALUES: [&str; 8] = [
    "SET @ 1",
    "HSETEX @ EX 9000 FIELDS 1 f v",
    "RPUSH @ 1 2",
    "SADD @ 1 2",
    "ZADD @ 1 x",
    "XADD @ 1-1 f v",
    "ARSET @ 5 x y",
    "VADD @ VALUES 2 1 0 x",
];

/// The tags are in different partitions. Most of these commands fail, or leave the keys that they copy as they are.
const COMMANDS: &str = "COPY {a}# {b}#|RENAMENX {b}# {a}#|COPY {a}# {c}#|RENAME {c}# {d}#|SUNION {a}# {b}#\
|ZUNIONSTORE {c}# 2 {a}# {b}#|LMOVE {a}# {b}# LEFT RIGHT|SMOVE {a}# {d}# 1";

const SCRIPT: &str = "for _, line in ipairs(ARGV) do local words = {} \
    for word in line:gmatch('%S+') do words[#words + 1] = word end redis.pcall(unpack(words)) end";

fn sharded() -> Cluster {
    Cluster::start(
        Setup::new(3, Link::Loopback)
            .flag("partitions", "8")
            .sharded(),
    )
}

/// Runs the commands on new keys of each type.
fn write(client: &mut Connection, prefix: &str, play: impl Fn(&mut Connection, &[&str])) {
    for (number, value) in VALUES.iter().enumerate() {
        let name = format!("{prefix}{number}");
        let [a, b] = ["{a}", "{b}"].map(|tag| value.replace('@', &format!("{tag}{name}")));
        run(client, &[&a, &b, &format!("EXPIRE {{a}}{name} 9000")]);
        play(
            client,
            &Vec::from_iter(COMMANDS.replace('#', &name).split('|')),
        );
    }
}

fn one_by_one(client: &mut Connection, lines: &[&str]) {
    lines.iter().for_each(|line| drop(client.run(line)));
}

fn assert_alike(replica: &mut Replica, client: &mut Connection) {
    assert_eq!(client.run("COTERIE.WAITREPLICAS 1 0").integer(), Some(1));
    replica.wait_until_like(client);
    assert_eq!(info(client, "sync_full"), "1");
}

#[test]
fn copies_in_other_partitions_leave_no_trace() {
    let cluster = sharded();
    let client = &mut cluster.client(0);
    let mut replica = Replica::of(Program::Redis8, cluster.address(0).port());
    write(client, "syncing", one_by_one);
    replica.wait_until_up();
    write(client, "alone", one_by_one);
    write(client, "multi", |client, lines| {
        run(client, &[&["MULTI"], lines, &["EXEC"]].concat());
    });
    write(client, "script", |client, lines| {
        let reply = client.call(&[&["EVAL", SCRIPT, "2", "a", "b"], lines].concat());
        assert!(!reply.is_error(""), "{reply:?}");
    });
    assert_alike(&mut replica, client);
}

#[test]
fn keys_that_expire_in_an_aborted_attempt_stay() {
    // Only once both keys have expired does it ask for too much memory, which aborts it.
    const ABORTED: &str = "redis.call('pexpire', 'a', 1) redis.call('hpexpire', 'c', 1, 'fields', 1, 'f') \
        while redis.call('hlen', 'a') + redis.call('hlen', 'c') > 0 do end return string.rep('x', 6e8)";
    let cluster = sharded();
    let client = &mut cluster.client(0);
    let mut replica = Replica::of(Program::Redis8, cluster.address(0).port());
    replica.wait_until_up();
    // A rollback saves only single fields of a hash that has been large.
    let others = String::from_iter((0..2000).map(|it| format!(" {it}")));
    let (grow, shrink) = (format!("HSET c f v{others}"), format!("HDEL c{others}"));
    run(client, &["HSET a f v", &grow, &shrink]);
    let reply = client.call(&["EVAL", ABORTED, "2", "a", "c"]).text();
    assert!(
        reply.contains("memory; its changes were rolled back"),
        "{reply}"
    );
    assert_eq!(client.run("EXISTS a c").integer(), Some(2));
    assert_alike(&mut replica, client);
}
