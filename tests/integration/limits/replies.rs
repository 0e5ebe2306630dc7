//! No request makes the server build a reply above its limit.

use coterie_client::{Batch, Client, Commands};
use coterie_harness::{
    Cluster, Connection, DEADLINE, Link, Options, Program, Reply, Server, Setup, wait_until,
};

const TOO_LARGE: &str = "ERR The reply would exceed";
const VALUE_BYTES: usize = 200_000;
/// Number of values that make a reply of 400 MB.
const MANY: usize = 2000;

fn fill(c: &mut Connection) {
    let value = "x".repeat(VALUE_BYTES);
    for start in ["SET k", "HSET h f", "SADD s", "ZADD z 1", "XADD x 1-1 f"] {
        let words = Vec::from_iter(start.split(' ').chain([&*value]));
        assert!(!c.call(&words).is_error(""));
    }
    c.expect_ok("XGROUP CREATE x g 0");
    c.run("XREADGROUP GROUP g c STREAMS x >");
}

/// Returns small requests with huge replies.
fn huge_requests() -> Vec<String> {
    let many = |word: &str| format!(" {word}").repeat(MANY);
    vec![
        format!("MGET{}", many("k")),
        format!("MGET{}", many("k a b")),
        format!("HMGET h{}", many("f")),
        format!("HGETEX h FIELDS {MANY}{}", many("f")),
        format!("HRANDFIELD h -{MANY} WITHVALUES"),
        format!("SRANDMEMBER s -{MANY}"),
        format!("ZRANDMEMBER z -{MANY}"),
        format!("XREAD STREAMS{}{}", many("x"), many("0")),
        format!("XREADGROUP GROUP g c STREAMS{}{}", many("x"), many("0")),
        format!("EVAL \"return #redis.call('SRANDMEMBER', 's', -{MANY})\" 1 s"),
        "EVAL \"local t = {redis.call('GET', 'k')} t[2] = t t[3] = t return t\" 1 k".to_owned(),
    ]
}

#[track_caller]
fn assert_too_large(c: &mut Connection, line: &str) {
    let reply = c.run(line);
    assert!(
        reply.is_error(TOO_LARGE),
        "{line:.60}: {:.200}",
        reply.to_string()
    );
}

/// Checks that a transaction gets the replies that fit if it only reads, and is otherwise rolled back.
fn check_transaction(c: &mut Connection) {
    let mut exec = |last| {
        let mut commands = vec![vec!["MULTI"]];
        commands.extend(vec![vec!["GET", "k"]; MANY]);
        commands.extend([vec![last, "{k}n"], vec!["EXEC"]]);
        c.pipeline(&commands).pop().unwrap()
    };
    assert!(exec("INCR").is_error(TOO_LARGE));
    let replies = exec("EXISTS").items();
    assert_eq!(replies[4].bytes().map(<[u8]>::len), Some(VALUE_BYTES));
    assert!(replies[5..MANY].iter().all(|it| it.is_error(TOO_LARGE)));
    assert_eq!(replies[MANY], Reply::Integer(0));
}

/// Checks that the server never holds as much as half of a huge reply.
fn in_little_memory(c: &mut Connection, work: impl FnOnce(&mut Connection)) {
    let before = c.peak_bytes();
    work(c);
    let grown = c.peak_bytes().saturating_sub(before);
    assert!(grown < MANY * VALUE_BYTES / 2, "{grown} bytes more");
}

#[test]
fn a_reply_above_the_limit_becomes_an_error() {
    let server = Server::start(Options::new(Program::Subject).flag("max-reply-size", "1mb"));
    let mut c = server.connect();
    fill(&mut c);
    in_little_memory(&mut c, |c| {
        huge_requests()
            .iter()
            .for_each(|line| assert_too_large(c, line));
        check_transaction(c);
        assert_too_large(c, &format!("XCLAIM x g c 0{}", " 1-1".repeat(MANY)));
        let sort = format!("SORT s ALPHA{}", " GET #".repeat(MANY));
        assert_too_large(c, &sort);
        assert!(
            c.run(&format!("{sort} STORE k"))
                .is_error("ERR The result exceeds")
        );
    });
    assert_eq!(c.run("MGET k k k k k").items().len(), 5);
    let name = "n".repeat(1 << 20);
    assert!(c.call(&["ECHO", &name]).is_error(TOO_LARGE));
    c.call(&["RPUSH", "list", &name]);
    c.call(&["SADD", "s", &name]);
    c.call(&["SET", &name, ""]);
    for line in ["KEYS *", "SCAN 0 COUNT 1000", "SSCAN s 0", "BLPOP list 0"] {
        assert_too_large(&mut c, line);
    }
    assert_eq!(c.run("EXISTS list"), Reply::Integer(1));
}

/// Commands that store the large value `%` in the key `@`, and a write that would return it.
#[rustfmt::skip]
const TAKING: &[(&str, &str)] = &[
    ("SET @ %", "GETDEL @"),
    ("SET @ %", "GETSET @ new"),
    ("SET @ %", "SET @ new GET"),
    ("SET @ %", "GETEX @ PXAT 1"),
    ("RPUSH @ %", "LPOP @"),
    ("RPUSH @ a % b", "RPOP @ 2"),
    ("RPUSH @ %", "BLPOP @ 0"),
    ("RPUSH @ %", "BLMPOP 0 2 other @ LEFT"),
    ("RPUSH @ %", "LMOVE @ other LEFT LEFT"),
    ("RPUSH @ % a", "LMOVE @ @ LEFT RIGHT"),
    ("SADD @ %", "SPOP @"),
    ("SADD @ % a", "SPOP @ 2"),
    ("ZADD @ 1 %", "ZPOPMIN @"),
    ("ZADD @ 1 %", "ZPOPMAX @ 2"),
    ("ZADD @ 1 %", "BZPOPMIN @ 0"),
    ("ZADD @ 1 %", "ZMPOP 1 @ MIN"),
    ("HSET @ f %", "HGETDEL @ FIELDS 1 f"),
    ("HSET @ f %", "HGETEX @ PXAT 1 FIELDS 1 f"),
    ("XADD @ 1 f % | XGROUP CREATE @ g 0", "XREADGROUP GROUP g c STREAMS @ >"),
    ("XADD @ 1 f % | XGROUP CREATE @ g 0", "XCLAIM @ g c 0 1 FORCE"),
    ("JSON.SET @ $ [\"%\"]", "JSON.ARRPOP @"),
    ("SET @ %", "EVAL return(redis.call('GETDEL',KEYS[1])) 1 @"),
    ("SET @ %", "EVAL redis.call('DEL',KEYS[1])return(string.rep('x',2e6)) 2 @ other"),
    ("SET @ %", "MULTI | GET @ | DEL @ other | EXEC"),
];

#[test]
fn a_write_whose_reply_is_too_large_has_no_effect() {
    let setup = Setup::new(2, Link::Loopback).sharded();
    let cluster = Cluster::start(setup.flag("max-reply-size", "1mb"));
    let server = Server::start(Options::new(Program::Subject).flag("max-reply-size", "1mb"));
    let value = "x".repeat(1_100_000);
    for mut c in [server.connect(), cluster.client(0), cluster.client(1)] {
        let mut run = |lines: &str| {
            let words = |line: &str| Vec::from_iter(line.split(' ').map(String::from));
            let lines = lines.replace('@', "key").replace('%', &value);
            let requests = Vec::from_iter(lines.split(" | ").map(words));
            c.pipeline(&requests).pop().unwrap()
        };
        for (fill, take) in TAKING {
            assert!(!run(&format!("DEL @ | {fill}")).is_error(""), "{fill}");
            // The transaction at the end is aborted if the key has changed.
            assert!(run("WATCH @").is_ok());
            let reply = run(take);
            assert!(reply.is_error("ERR"), "{take}: {:.80}", reply.to_string());
            let exists = run("MULTI | EXISTS @ | EXEC");
            assert_eq!(exists.items(), [Reply::Integer(1)], "{take}");
        }
    }
}

#[test]
fn a_reply_above_the_hard_output_limit_costs_the_connection() {
    let server = Server::subject();
    let mut c = server.connect();
    fill(&mut c);
    c.expect_ok("CONFIG SET client-output-buffer-limit \"normal 1mb 0 0\"");
    in_little_memory(&mut c, |_| {
        let mut greedy = server.connect();
        let reply = greedy.try_run(&huge_requests()[0]);
        assert!(
            reply
                .ok()
                .is_none_or(|it| it.is_error(TOO_LARGE) && greedy.is_closed())
        );
    });
    wait_until("it is counted", || {
        c.info("client_output_buffer_limit_disconnections") == 1
    });
    let script = "return #redis.call('SRANDMEMBER', 's', -10)";
    assert_eq!(c.call(&["EVAL", script, "1", "s"]), Reply::Integer(10));
}

#[tokio::test]
async fn replies_are_limited_on_every_path_through_a_cluster() {
    let cluster = Cluster::start(
        Setup::new(2, Link::Loopback)
            .sharded()
            .flag("max-reply-size", "1mb"),
    );
    fill(&mut cluster.client(0));
    for node in 0..2 {
        in_little_memory(&mut cluster.client(node), |c| {
            huge_requests()
                .iter()
                .for_each(|line| assert_too_large(c, line));
            check_transaction(c);
            c.expect_ok("MSET a 1 b 2");
            let values = c.run("MGET b a b b a").items();
            assert_eq!(String::from_iter(values.iter().map(Reply::text)), "21221");
            // Otherwise the follower would answer by itself.
            c.expect_ok("COTERIE.CONSISTENCY READ all");
            let replies = c.pipeline(&vec![vec!["GET", "k"]; 20]);
            assert!(replies.iter().all(|it| !it.is_error("")));
        });
    }

    let options = coterie_client::Options::new([cluster.cluster_address(0).to_string()]);
    let options = options
        .deadline(DEADLINE)
        .silence(DEADLINE)
        .broken_after(DEADLINE);
    let database = Client::connect(options).await.unwrap().database(0);
    let batch = (0..20).fold(Batch::new(), |batch, _| batch.get("k"));
    let replies = database.batch(batch.increment("{k}n", 1)).await;
    assert!(replies[4].is_ok() && replies[20].is_ok());
    assert!(
        replies[19]
            .as_ref()
            .is_err_and(|it| it.to_string().contains(TOO_LARGE))
    );
}
