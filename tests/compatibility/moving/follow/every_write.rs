//! Every write command that Redis 8.8 and Valkey 9.1 list for their core types has its effect on a follower.

use coterie_harness::{Connection, Program, Reply, Server, free_port, wait_until};

use super::data::{AFTER, BEFORE};
use super::{both, follow, info, run_all, settle, source, switch, wait_for};
use crate::moving::specimen::{assert_says, ctl, options};

/// The commands that [`BEFORE`] and [`AFTER`] lack.
const COMMON: &str = "
    SETNX n 9; DECR n; DECRBY n 2; INCRBY n 5; GETSET got 1; GETDEL cached; PSETEX p 3600000 v; SET p w IFEQ v KEEPTTL
    MSETEX 2 e1 1 e2 2 NX EX 3600; PERSIST e1; EXPIREAT e2 4000000000 XX GT; PEXPIRE n 3600000 NX
    PEXPIREAT got 4000000000000; RENAMENX got taken; UNLINK m1; SETBIT b 9 1; BITFIELD b OVERFLOW SAT INCRBY u4 0 99
    LPUSHX big:l a; RPUSHX big:l b; LPOP big:l 2; RPOP big:l; BLPOP big:l 0; BRPOP big:l 0; BLMPOP 0 1 big:l LEFT COUNT 2
    BRPOPLPUSH big:l list 0; LINSERT big:l AFTER 50 c; LREM big:l 0 60; LTRIM big:l 1 -2; LSET big:l 4294967297 d
    SREM words a; SDIFFSTORE rest words numbers; PFCOUNT merged; PFDEBUG TODENSE sketch; SPUBLISH channel news
    ZINCRBY big:z 0.1 70; ZREM big:z 71; ZPOPMIN big:z; ZPOPMAX big:z 2; BZPOPMAX big:z 0; ZMPOP 1 big:z MIN
    BZMPOP 0 1 big:z MAX COUNT 2; ZREMRANGEBYRANK big:z 5 6; ZREMRANGEBYSCORE big:z (80 82
    ZADD lex 0 a 0 b; ZREMRANGEBYLEX lex - [a; ZDIFFSTORE diff 2 scores lex; ZINTERSTORE inter 2 scores lex AGGREGATE MAX
    GEORADIUS places 15 37 100 km STORE around; GEORADIUSBYMEMBER places a 500 km STORE beside
    HMSET h a 1 b 2 c 3 d 4 e 5 f 6 g 7; HSETNX h i 8; HDEL h g; HGETDEL h FIELDS 1 f; HEXPIRE h 3600 NX FIELDS 2 a b
    HPEXPIRE h 7200000 GT FIELDS 2 a c; HEXPIREAT h 1 FIELDS 1 d; HPEXPIREAT h 4000000000000 FIELDS 1 e
    HPERSIST h FIELDS 1 b; HINCRBYFLOAT h a 0.1; HGETEX h EX 3600 FIELDS 1 i; HSETEX h FNX PX 3600000 FIELDS 1 j 9
    XADD x 1 f v; XADD x 2 f v; XADD x 3 f v; XADD x 4 f v; XADD x 5 f v; XGROUP CREATE x g 0; XGROUP CREATE x old $
    XREADGROUP GROUP g a STREAMS x >; XCLAIM x g b 0 2; XDEL x 2; XTRIM x MINID 2; XSETID x 9; XGROUP SETID x g 7
    XGROUP CREATECONSUMER x g c; XGROUP DELCONSUMER x g b; XGROUP DESTROY x old; FUNCTION DELETE late
    SWAPDB 3 4; SELECT 5; SET flushed 1; FLUSHDB ASYNC; SELECT 0
";

const OF_REDIS: &str = "
    INCREX limited BYINT 9 UBOUND 5 SATURATE EX 3600; DELEX e1 IFNE 2; BITOP ONE one text number
    ZUNIONSTORE votes 2 scores lex WEIGHTS 2 3 AGGREGATE COUNT; ZINTERSTORE all 2 scores lex AGGREGATE COUNT
    XACKDEL x g DELREF IDS 1 3; XDELEX x KEEPREF IDS 1 4; XNACK x g FATAL IDS 1 5
    XCFGSET x IDMP-MAXSIZE 5; XIDMPRECORD x producer message 5-0; XADD x IDMPAUTO producer * f v
    VADD similar REDUCE 2 VALUES 3 1 2 3 a; VADD similar REDUCE 2 VALUES 3 3 1 2 b CAS; VSETATTR similar b {}; VREM similar a
    ARSET array 0 a b c d e; ARMSET array 9 1.5; ARINSERT array f; ARSEEK array 4; ARRING array 6 g; ARDEL array 0; ARDELRANGE array 1 2
";

const OF_VALKEY: &str = "
    DELIFEQ e1 1; MSETEX 1 e3 1 NX NX EX 5 EX 3600; GEOSEARCHSTORE inside places BYPOLYGON 3 14 37 16 37 15 39
    HSETEX v NX EX 5 EX 3600 FIELDS 5 a 1 b 2 c 3 d 4 e 5; HSETEX v XX KEEPTTL KEEPTTL FIELDS 2 a 0 f 6
    HEXPIRE v 1800 XX LT LT FIELDS 2 a f; HEXPIRE v 7200 GT XX FIELDS 2 b f; HPERSIST v any 1 c; HGETDEL v any 1 d
    HPEXPIREAT v 9000000000000000000 FIELDS 1 e; HSETEX v PX 1000000000000000 FIELDS 1 g 7
";

/// Sends the commands that take a payload.
fn restore(client: &mut Connection) {
    let (key, libraries) = (client.run("DUMP h"), client.run("FUNCTION DUMP"));
    let [key, libraries] = [&key, &libraries].map(|it| it.bytes().expect("a payload"));
    for name in ["RESTORE", "RESTORE-ASKING"].map(str::as_bytes) {
        assert!(client.call(&[name, name, b"3600000", key]).is_ok());
    }
    client.expect_ok("FUNCTION FLUSH");
    assert!(
        client
            .call(&[&b"FUNCTION"[..], b"RESTORE", libraries])
            .is_ok()
    );
}

/// Returns the write commands that a server has not executed, except those of the module for vector sets.
fn unused(client: &mut Connection) -> Vec<String> {
    let used = client.run("INFO commandstats").text();
    let names = client.run("ACL CAT write").sorted().items();
    let names = names.iter().map(|name| name.text().to_lowercase());
    let core = names.filter(|name| !name.starts_with('v'));
    core.filter(|name| !used.contains(&format!("cmdstat_{name}:")))
        .collect()
}

/// Returns the commands that were left out. `MIGRATE` reaches a replica as `DEL`, and those on slots have their own test.
fn apply_all(program: Program, own: &str) -> Vec<String> {
    let (master, follower) = (Server::start(source(program)), Server::start(options()));
    let (mut theirs, mut ours) = both(&master, &follower);
    follow(&mut ours, master.port());
    run_all(
        &mut theirs,
        &["SET early 1\nFLUSHALL", BEFORE, AFTER].concat(),
    );
    run_all(&mut theirs, &[COMMON, own].concat().replace(';', "\n"));
    restore(&mut theirs);
    settle(&mut theirs, &mut ours);
    assert_eq!(info(&mut ours, "master_sync_count"), "1");
    let compare = ["compare", &format!("127.0.0.1:{}", master.port())];
    assert_says(ctl(&compare, follower.port()), 0, &["All keys are equal"]);
    unused(&mut theirs)
}

#[test]
fn of_redis_8() {
    assert_eq!(
        apply_all(Program::Redis8, OF_REDIS),
        ["migrate", "trimslots"]
    );
}

#[test]
fn of_valkey() {
    assert_eq!(
        apply_all(Program::Valkey, OF_VALKEY),
        ["cluster|flushslot", "migrate"]
    );
}

#[test]
fn dropped_slots_lead_to_a_new_copy() {
    let trim = "MULTI\nCLUSTER DELSLOTS 15495\nTRIMSLOTS RANGES 1 15495 15495\nEXEC";
    std::thread::scope(|scope| {
        for (program, lines) in [
            (Program::Redis8, trim),
            (Program::Valkey, "CLUSTER FLUSHSLOT 15495"),
        ] {
            scope.spawn(move || drop_slot(program, lines));
        }
    });
}

fn drop_slot(program: Program, lines: &str) {
    let cluster = source(program).flag("cluster-enabled", "yes");
    let master = Server::start(cluster.flag("cluster-port", &free_port().to_string()));
    let follower = Server::start(options());
    let (mut theirs, mut ours) = both(&master, &follower);
    theirs.expect_ok("CLUSTER ADDSLOTSRANGE 0 16383");
    wait_until("the cluster is up", || {
        theirs.run("CLUSTER INFO").text().contains("state:ok")
    });
    run_all(&mut theirs, "SET a 1\nSET b 2");
    follow(&mut ours, master.port());
    run_all(&mut theirs, lines);
    wait_until("the slot is empty", || {
        theirs.run("DBSIZE").integer() == Some(1)
    });
    // Valkey still has it.
    theirs.run("CLUSTER ADDSLOTS 15495");
    wait_until("the key is gone", || {
        ours.run("MGET a b").items() == [Reply::Null, Reply::Bulk("2".into())]
    });
    wait_for(&mut ours, "master_link_status", "up");
}

#[test]
fn a_full_copy_has_the_records_of_idempotent_adds() {
    let (master, follower) = (
        Server::start(source(Program::Redis8)),
        Server::start(options()),
    );
    let (mut theirs, mut ours) = both(&master, &follower);
    run_all(&mut theirs, "XADD s 1 f v\nXCFGSET s IDMP-DURATION 5000");
    let add = "XADD s IDMP producer message * f v";
    let id = theirs.run(add);
    follow(&mut ours, master.port());
    switch(&mut ours);
    assert_eq!(ours.run(add), id);
    assert!(
        ours.run("XINFO STREAM s")
            .items()
            .contains(&Reply::Integer(5000))
    );
}
