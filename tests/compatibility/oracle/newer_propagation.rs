//! The commands that Redis 8 and Valkey log, and so send to replicas, make the same data here.

use coterie_harness::{Options, Program, Reply, Server, wait_until};

use crate::moving::specimen::import;

/// Commands that both servers rewrite before they pass them on.
const COMMON: &[&str] = &[
    "SET a 1",
    "SET a 2 IFEQ 1 EX 1000",
    "SET b 1",
    "SET b 2 IFEQ 1 GET",
    "HSETEX h FNX EX 1000 FIELDS 4 a 1 b 2 c 3 d 4",
    "HINCRBYFLOAT h a 0.5",
    "HGETEX h PERSIST FIELDS 1 b",
    "HGETEX h EX 2000 FIELDS 1 c",
    "HEXPIRE h 3000 GT FIELDS 1 d",
    "XGROUP CREATE empty g 0 MKSTREAM",
    "XGROUP CREATE s g 0 MKSTREAM",
    "XADD s 1 f 1",
    "XADD s MAXLEN ~ 100 LIMIT 10 2 f 2",
    "XADD s MINID ~ 1 LIMIT 10 3 f 3",
    "XADD s 4 f 4",
    "XADD s 5 f 5",
    "XREADGROUP GROUP g c COUNT 4 STREAMS s >",
    "XADD trimmed 1 f 1",
    "XTRIM trimmed MAXLEN ~ 0 LIMIT 10",
];

const OF_REDIS: &[&str] = &[
    "INCREX n EX 1000",
    "INCREX n BYFLOAT 1.5",
    "MSETEX 2 m 1 gone 2 NX EX 1000",
    "DELEX gone IFEQ 2",
    "HSETEX h FIELDS 2 e 5 f 6 EX 1000 FNX",
    "HEXPIRE h 4000 FIELDS 1 e GT",
    "HGETDEL h FIELDS 1 f",
    "XACKDEL s g ACKED IDS 1 2",
    "XDELEX s DELREF IDS 1 3",
    "XNACK s g FAIL IDS 2 1 4",
    "XREADGROUP GROUP g d COUNT 1 CLAIM 500000 STREAMS s >",
    "XADD s IDMPAUTO p MAXLEN ~ 100 ACKED * f 6",
    "XCFGSET s IDMP-DURATION 5000",
    "XADD s IDMP p a * f 7",
];

const OF_VALKEY: &[&str] = &["SET gone 1", "DELIFEQ gone 1"];

const READS: &[&str] = &[
    "DBSIZE",
    "MGET a b n m",
    "PEXPIRETIME a",
    "PEXPIRETIME n",
    "PEXPIRETIME m",
    "HMGET h a b c d e f",
    "HPEXPIRETIME h FIELDS 6 a b c d e f",
    "XRANGE s - +",
    "XPENDING s g",
    "XINFO GROUPS s",
    "XINFO GROUPS empty",
    "XLEN trimmed",
];

/// Replays the commands as they were appended, and as a rewrite has them. `repeated` must change nothing.
fn compare(program: Program, own: &[&str], repeated: &[&str]) {
    let options = Options::new(program).flag("appendonly", "yes");
    let source = Server::start(options.flag("aof-use-rdb-preamble", "no"));
    let mut theirs = source.connect();
    for line in COMMON.iter().chain(own) {
        let reply = theirs.run(line);
        assert!(!matches!(reply, Reply::Error(_)), "{line}: {reply}");
    }
    for rewrites in [false, true] {
        if rewrites {
            theirs.run("BGREWRITEAOF");
            wait_until("the rewrite has ended", || {
                let info = theirs.run("INFO persistence").text();
                info.contains("aof_rewrite_in_progress:0")
                    && info.contains("aof_rewrite_scheduled:0")
            });
        }
        let subject = Server::subject();
        let mut ours = subject.connect();
        let (code, output) = import(&source.dir().join("appendonlydir"), &[], subject.port());
        assert_eq!(code, 0, "{output}");
        for line in repeated.iter().chain(READS) {
            assert_eq!(
                ours.run(line),
                theirs.run(line),
                "{line}, rewritten: {rewrites}"
            );
        }
    }
}

#[test]
fn of_redis_8() {
    compare(Program::Redis8, OF_REDIS, &["XADD s IDMP p a * f 7"]);
}

#[test]
fn of_valkey() {
    compare(Program::Valkey, OF_VALKEY, &[]);
}
