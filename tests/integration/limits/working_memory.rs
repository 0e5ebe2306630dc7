//! Requests and replies stay within `max-working-memory`.

use coterie_client::{Client, Commands};
use coterie_harness::{
    Cluster, Connection, DEADLINE, Link, Options, Program, Reply, Server, Setup, api,
    encode_command, wait_until,
};

const MIB: usize = 1 << 20;
const REFUSED: &str = "OOM This command needs at least";

fn server(pool: &str) -> Server {
    Server::start(Options::new(Program::Subject).flag("max-working-memory", pool))
}

#[track_caller]
fn assert_refused(reply: &Reply, request: &str) {
    assert!(
        reply.is_error(REFUSED),
        "{request:.80}: {:.200}",
        reply.to_string()
    );
}

fn await_empty_pool(c: &mut Connection) {
    wait_until("the pool is empty", || c.info("working_memory_used") == 0);
}

/// Writes values of 3 MB, in small requests.
fn fill(c: &mut Connection) {
    for index in 0..30 {
        let element = format!("{index:02}").repeat(50_000);
        let hset = format!("HSET {{k}}h {index}");
        for start in [
            "APPEND k",
            "RPUSH {k}l",
            "SADD {k}s",
            "ZADD {k}z 1",
            "XADD {k}x * f",
            &hset,
        ] {
            assert!(
                !c.call(&Vec::from_iter(start.split(' ').chain([&*element])))
                    .is_error("")
            );
        }
    }
    c.expect_ok("XGROUP CREATE {k}x g 0");
}

/// Checks that requests on those values are refused, and change nothing.
fn check_refusals(c: &mut Connection) {
    let script = |end: &str| format!("EVAL \"redis.call('SET', KEYS[1], 1) {end}\" 2 {{k}}new k");
    for line in [
        "GET k",
        "GETDEL k",
        "GETSET k v",
        "SET k v GET",
        "HGETALL {k}h",
        "HSCAN {k}h 0 COUNT 100",
        "LPOP {k}l 30",
        "SPOP {k}s 30",
        "SRANDMEMBER {k}s -1000",
        "ZPOPMIN {k}z 30",
        "XREADGROUP GROUP g c STREAMS {k}x >",
        "SUNION {k}s {k}s",
        "ZUNION 2 {k}z {k}s",
        "SORT {k}l ALPHA",
        "DUMP {k}h",
        &script("redis.pcall('GET', 'k')"),
        &script("pcall(string.rep, 'x', 1e7)"),
        &script("local t = {} for i = 1, 1e6 do t[i] = {} end"),
        &script("local s = 'x' for i = 1, 24 do s = s .. s end"),
        &script("local s = string.rep('x', 1e4) for i = 1, 300 do redis.call('SET', 'k', s) end"),
    ] {
        assert_refused(&c.run(line), line);
    }
    let replies = c.pipeline(&[
        vec!["MULTI"],
        vec!["INCR", "{k}new"],
        vec!["GET", "k"],
        vec!["EXEC"],
    ]);
    assert_refused(&replies[3], "EXEC");
    assert_eq!(c.run("EXISTS {k}new"), Reply::Integer(0));
    assert_eq!(c.run("STRLEN k"), Reply::Integer(3_000_000));
    for line in ["LLEN {k}l", "SCARD {k}s", "ZCARD {k}z"] {
        assert_eq!(c.run(line), Reply::Integer(30));
    }
    assert_eq!(c.run("XPENDING {k}x g").items()[0], Reply::Integer(0));
    assert_eq!(c.run("LRANGE {k}l 0 9").items().len(), 10);
    await_empty_pool(c);
}

#[test]
fn a_command_that_does_not_fit_changes_nothing() {
    let server = server("2mb");
    let mut c = server.connect();
    fill(&mut c);
    check_refusals(&mut c);
    for name in ["a", "b", "c"] {
        assert!(c.call(&["SET", &name.repeat(800_000), ""]).is_ok());
    }
    c.run("SETRANGE text 8000 x");
    let documents = format!("COMMAND DOCS{}", " set".repeat(3000));
    for line in ["KEYS *", "SCAN 0 COUNT 10000", "LCS text text", &documents] {
        assert_refused(&c.run(line), line);
    }
    let garbage = "for i = 1, 500 do local s = string.rep('x', 5e4) .. i end return 1";
    assert_eq!(c.call(&["EVAL", garbage, "0"]), Reply::Integer(1));
    c.expect_ok("CONFIG SET maxmemory 100mb");
    assert!(
        c.run("SETRANGE text 500000000 x")
            .is_error("OOM This command needs")
    );
}

#[tokio::test]
async fn a_cluster_refuses_the_same_on_every_path() {
    let cluster = Cluster::start(
        Setup::new(2, Link::Loopback)
            .sharded()
            .flag("max-working-memory", "2mb"),
    );
    fill(&mut cluster.client(0));
    for node in 0..2 {
        let mut c = cluster.client(node);
        check_refusals(&mut c);
        let replies = c.pipeline(&[
            vec!["MULTI"],
            vec!["INCR", "a"],
            vec!["GETDEL", "k"],
            vec!["EXEC"],
        ]);
        assert_refused(&replies[3], "EXEC");
        assert_eq!(c.run("EXISTS a"), Reply::Integer(0));
    }
    let options = coterie_client::Options::new([cluster.cluster_address(0).to_string()]);
    let options = options
        .deadline(DEADLINE)
        .silence(DEADLINE)
        .broken_after(DEADLINE);
    let database = Client::connect(options).await.unwrap().database(0);
    assert!(
        database
            .get("k")
            .await
            .is_err_and(|it| it.to_string().contains(REFUSED))
    );
}

#[test]
fn a_request_that_does_not_fit_is_skipped() {
    let (server, api) = api::server(&[("max-working-memory", "2mb")]);
    let (mut c, long) = (server.connect(), "x".repeat(3 * MIB));
    let many = [vec!["RPUSH", "k"], vec![&long[..99]; 30_000]].concat();
    let replies = c.pipeline(&[
        vec!["INCR", "n"],
        vec!["SET", "k", &long, "NX"],
        many,
        vec!["INCR", "n"],
    ]);
    assert_refused(&replies[1], "SET");
    assert_refused(&replies[2], "RPUSH");
    assert_eq!(replies[3], Reply::Integer(2));
    for (count, bytes) in [(1, long.len()), (30, 100_000)] {
        c.expect_ok("MULTI");
        let replies = c.pipeline(&vec![vec!["SET", "k", &long[..bytes]]; count]);
        assert!(replies.iter().any(|it| it.is_error(REFUSED)));
        assert!(c.run("EXEC").is_error("EXECABORT"));
    }
    api.post("/set/k", &long).expect_error(507, REFUSED);
    assert_eq!(c.run("EXISTS k"), Reply::Integer(0));
    let fitting = ["SET", "k", &long[..3 * MIB / 2]];
    assert!(c.call(&fitting).is_ok());
    c.expect_ok("MULTI");
    assert_eq!(c.call(&fitting).text(), "QUEUED");
    assert!(c.run("EXEC").items()[0].is_ok());
    api.get("/mget/k/k").expect_error(507, REFUSED);
    await_empty_pool(&mut c);
}

#[test]
fn a_large_reply_waits_for_room_while_small_requests_work() {
    let server = server("17mb");
    let [mut c, mut holder, mut waiter] = [(); 3].map(|()| server.connect());
    c.run(&format!("SETRANGE k {} x", 16 * MIB - 1));
    let get = encode_command(&["GET", "k"]);
    holder.expect_ok("CLIENT NO-EVICT on");
    holder.send(&get).unwrap();
    wait_until("the reply is held", || {
        c.info("working_memory_reply") >= 16 << 20
    });

    c.expect_ok("CONFIG SET max-working-memory 2mb");
    assert!(c.call(&["SET", "small", &"x".repeat(50_000)]).is_ok());
    assert!(
        c.pipeline(&vec![vec!["GET", "small"]; 50])
            .iter()
            .all(|it| !it.is_error(""))
    );
    assert_eq!(
        c.run("EVAL \"return #redis.call('GET', 'small')\" 0"),
        Reply::Integer(50_000)
    );
    c.expect_ok("CONFIG SET max-working-memory 17mb");

    waiter.send(&get).unwrap();
    wait_until("it waits", || c.info("working_memory_refusals") > 0);
    for reader in [&mut holder, &mut waiter] {
        assert_eq!(reader.read().bytes().map(<[u8]>::len), Some(16 * MIB));
    }
    await_empty_pool(&mut c);
    assert!(c.info("working_memory_peak") <= 17 << 20);
}

#[test]
fn stalled_clients_lose_the_memory_that_others_need() {
    let server = server("17mb");
    let [mut c, mut reader, mut subscriber] = [(); 3].map(|()| server.connect());
    c.run(&format!("SETRANGE k {} x", 16 * MIB - 1));
    reader.send(&encode_command(&["GET", "k"])).unwrap();
    wait_until("the reply is held", || {
        c.info("working_memory_reply") >= 16 << 20
    });
    assert_eq!(c.run("GET k").bytes().map(<[u8]>::len), Some(16 * MIB));
    assert_eq!(c.info("evicted_clients"), 1);

    subscriber.run("SUBSCRIBE news");
    c.expect_ok("CONFIG SET max-working-memory 2mb");
    c.pipeline(&vec![vec!["PUBLISH", "news", &"x".repeat(50_000)]; 300]);
    wait_until("the eviction", || c.info("evicted_clients") == 2);
    await_empty_pool(&mut c);
}

#[test]
fn the_state_of_a_client_counts_until_it_leaves() {
    let server = server("2mb");
    let (mut c, name) = (server.connect(), "x".repeat(200_000));
    for command in ["SUBSCRIBE", "WATCH", "BLPOP"] {
        let mut holder = server.connect();
        holder
            .send(&encode_command(&[command, &name, "0"]))
            .unwrap();
        match command {
            "BLPOP" => wait_until("it blocks", || c.info("blocked_clients") == 1),
            _ => drop(holder.read()),
        }
        wait_until(command, || c.info("working_memory_client") > 150_000);
        drop(holder);
        await_empty_pool(&mut c);
    }
}

#[test]
fn requests_with_many_arguments_take_turns() {
    let (server, key) = (server("16mb"), "x".repeat(1000));
    let request = encode_command(&[vec!["EXISTS"], vec![&key[..]; 1500]].concat());
    std::thread::scope(|scope| {
        for mut c in [(); 48].map(|()| server.connect()) {
            let request = &request;
            scope.spawn(move || {
                c.expect_ok("CLIENT NO-EVICT on");
                c.send(request).unwrap();
                assert_eq!(c.read(), Reply::Integer(0));
            });
        }
    });
}
