//! One suite for every front end of the executor: RESP, forwarded, native, embedded, replayed and HTTP.

use std::path::Path;
use std::thread;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use coterie::config::{Config, Loaded};
use coterie_client::{Batch, Client, Commands};
use coterie_disk::wal::{self, LogOffset};
use coterie_harness::{
    Cluster, Connection, Link, Options, Program, Protocol, Server, Setup, api, free_port, site,
    wait_until,
};
use coterie_protocol::{Frame, frame};
use tokio::runtime::Runtime;

/// A pipeline with its replies, of an error only the code. It has writes, reads that depend on them, errors, a script, a
/// deferred reply, and long commands between short ones.
const PIPELINE: &[(&str, &str)] = &[
    ("SET n 1", "OK"),
    ("RPUSH l a b c", "3"),
    ("GET missing", "nil"),
    ("INCR n", "2"),
    ("INCR l", "WRONGTYPE"),
    ("NOSUCH n", "ERR"),
    ("GET n n", "ERR"),
    ("SETRANGE big 2000000 x", "2000001"),
    ("BITCOUNT big", "4"),
    ("APPEND big y", "2000002"),
    ("EVAL return(redis.call('INCR',KEYS[1])) 1 n", "3"),
    ("EVAL_RO return(redis.call('INCR',KEYS[1])) 1 n", "ERR"),
    ("BLPOP l 0", "[l a]"),
    ("BLPOP missing 0.01", "nil"),
    ("MGET n missing", "[3 nil]"),
    ("LRANGE l 0 -1", "[b c]"),
];

/// Sends a pipeline, and returns its replies as [`text`].
type FrontEnd<'f> = &'f (dyn Fn(&[&str]) -> Vec<String> + Sync);

fn code(error: &str) -> String {
    error.split(' ').next().unwrap_or_default().to_owned()
}

fn text(reply: &Frame) -> String {
    match reply {
        Frame::Null => "nil".into(),
        Frame::Number { data, .. } => data.to_string(),
        Frame::SimpleString { data, .. } | Frame::BlobString { data, .. } => {
            data.escape_ascii().to_string()
        }
        Frame::SimpleError { data, .. } => code(data),
        Frame::Array { data, .. } => {
            format!("[{}]", Vec::from_iter(data.iter().map(text)).join(" "))
        }
        other => panic!("{other:?}"),
    }
}

fn encode(line: &str) -> String {
    let words = line
        .split(' ')
        .map(|it| format!("${}\r\n{it}\r\n", it.len()));
    format!("*{}\r\n{}", words.clone().count(), String::from_iter(words))
}

fn connect(port: u16) -> Connection {
    Connection::open(port, Protocol::Resp3).unwrap()
}

fn over_resp(port: u16, lines: &[&str]) -> Vec<String> {
    let mut client = connect(port);
    let requests = String::from_iter(lines.iter().copied().map(encode));
    client.send(requests.as_bytes()).unwrap();
    let next = |_| {
        text(
            &frame::decode(&client.read_raw().unwrap().1)
                .unwrap()
                .unwrap()
                .0,
        )
    };
    lines.iter().map(next).collect()
}

async fn over_api(database: &impl Commands<Error: ToString>, lines: &[&str]) -> Vec<String> {
    let add = |batch: Batch, line: &&str| batch.command(&Vec::from_iter(line.split(' ')));
    let replies = database.batch(lines.iter().fold(Batch::new(), add)).await;
    let replies = replies.into_iter();
    replies
        .map(|it| it.map_or_else(|error| code(&error.to_string()), |it| text(&it)))
        .collect()
}

/// Runs the suite. `port` is the RESP port of the node that executes the requests.
fn conforms(send: FrontEnd<'_>, port: u16) {
    let (requests, replies): (Vec<_>, Vec<_>) = PIPELINE.iter().copied().unzip();
    assert_eq!(send(&requests), replies);
    assert_data(port);

    shares_records(send, port);

    let mut admin = connect(port);
    admin.expect_ok("CONFIG SET maxmemory 1");
    assert_eq!(send(&["INCR n", "GET n"]), ["OOM", "3"]);
    admin.expect_ok("CONFIG SET maxmemory 0");

    admin.expect_ok("CLIENT PAUSE 600000 WRITE");
    let unpaused = waits(
        || send(&["INCR n"]),
        || assert_eq!(over_resp(port, &["GET n"]), ["3"]),
        || admin.expect_ok("CLIENT UNPAUSE"),
    );
    assert_eq!(unpaused, ["4"]);

    let short = || assert_eq!(send(&["GET n"]), ["4"]);
    assert_eq!(offloaded(port, || send(&["BITCOUNT big"]), short), ["9"]);
}

/// Returns the number of records that name a key, in the WAL of the node at a port.
fn records_with(key: &str, port: u16) -> usize {
    let directory = Connection::open(port, Protocol::Resp2)
        .unwrap()
        .run("CONFIG GET dir")
        .items()[1]
        .text();
    let log = wal::inspect(Path::new(&directory), LogOffset::ZERO).unwrap();
    let records = log.segments.iter().flat_map(|it| it.records());
    records
        .filter(|it| it.payload.windows(key.len()).any(|it| it == key.as_bytes()))
        .count()
}

/// Checks that writes to one key share records, and that an error among them undoes and repeats nothing.
fn shares_records(send: FrontEnd<'_>, port: u16) {
    let mut requests = vec!["INCR app:many"; 300];
    let mut replies = Vec::from_iter((1..=300).map(|count| count.to_string()));
    requests.insert(100, "LPOP app:many");
    replies.insert(100, "WRONGTYPE".into());
    assert_eq!(send(&requests), replies);
    let records = records_with("app:many", port);
    assert!((1..=30).contains(&records), "{records} records");
    let statistics = connect(port).run("INFO commandstats").text();
    let failure = statistics
        .lines()
        .find(|it| it.starts_with("cmdstat_lpop:calls=1,"));
    assert!(
        failure.is_some_and(|it| it.contains("failed_calls=1")),
        "{statistics}"
    );
}

fn assert_data(port: u16) {
    let data = over_resp(port, &["GET n", "LRANGE l 0 -1", "GETRANGE big 2000000 -1"]);
    assert_eq!(data, ["3", "[b c]", "xy"]);
}

/// Checks that a request is not answered before `release`, while short ones are. Returns its reply.
fn waits<T: Send>(
    request: impl FnOnce() -> T + Send,
    short: impl Fn(),
    release: impl FnOnce(),
) -> T {
    thread::scope(|scope| {
        let request = scope.spawn(request);
        for _ in 0..20 {
            short();
            thread::sleep(std::time::Duration::from_millis(10));
        }
        let has_waited = !request.is_finished();
        release();
        assert!(has_waited);
        request.join().unwrap()
    })
}

/// Checks that a request is offloaded, since only then does it stop at a breakpoint.
fn offloaded<T: Send>(port: u16, long: impl FnOnce() -> T + Send, short: impl Fn()) -> T {
    let mut debugger = connect(port);
    debugger.expect_ok("DEBUG BREAKPOINT");
    waits(long, short, move || drop(debugger))
}

fn cluster(nodes: usize) -> Cluster {
    Cluster::start(Setup::new(nodes, Link::Loopback).flag("partitions", "1"))
}

#[test]
fn resp() {
    let server = Server::subject();
    conforms(&|lines| over_resp(server.port(), lines), server.port());
}

#[test]
fn a_restricted_user_shares_records_and_each_denial_is_logged_once() {
    let server = Server::subject();
    let (port, mut admin) = (server.port(), server.connect_as(Protocol::Resp2));
    admin.expect_ok("ACL SETUSER alice on >secret ~app:* +@all -@dangerous -decr");
    let send =
        |lines: &[&str]| over_resp(port, &[&["AUTH alice secret"], lines].concat()).split_off(1);
    shares_records(&send, port);

    // All keys are in one partition, so each denied request follows one that holds its lock.
    let allowed = "INCR app:{a}";
    let replies = send(&[allowed, "INCR other:{a}", allowed, "DECR app:{a}", allowed]);
    assert_eq!(replies, ["1", "NOPERM", "2", "NOPERM", "3"]);
    assert_eq!(admin.run("EXISTS other:{a}").integer(), Some(0));
    let log = admin.run("ACL LOG").items();
    let entries = log
        .iter()
        .map(|it| [1, 7].map(|field| it.items()[field].text()));
    assert_eq!(Vec::from_iter(entries), [["1", "decr"], ["1", "other:{a}"]]);
    let errors = admin.run("INFO errorstats").text();
    assert!(errors.contains("NOPERM:count=2\r"), "{errors}");
}

#[test]
fn an_http_pipeline_shares_records() {
    let (server, api) = api::server(&[]);
    let send = |lines: &[&str]| {
        let commands = Vec::from_iter(lines.iter().map(|it| Vec::from_iter(it.split(' '))));
        let replies = api
            .post("/pipeline", serde_json::json!(commands).to_string())
            .ok();
        let text = |it: &serde_json::Value| {
            it["error"]
                .as_str()
                .map_or_else(|| it["result"].to_string(), code)
        };
        Vec::from_iter(replies.as_array().unwrap().iter().map(text))
    };
    shares_records(&send, server.port());
}

#[test]
fn forwarded() {
    let cluster = cluster(2);
    let leader = cluster.only_leader();
    let [follower, leader] = [1 - leader, leader].map(|it| cluster.address(it).port());
    conforms(&|lines| over_resp(follower, lines), leader);
}

#[test]
fn native() {
    let (cluster, runtime) = (cluster(2), Runtime::new().unwrap());
    let connect = || {
        let client = Client::connect(crate::native::options(&cluster, &[0, 1]));
        runtime.block_on(client).unwrap().database(0)
    };
    let leader = cluster.address(cluster.only_leader()).port();
    conforms(
        &|lines| runtime.block_on(over_api(&connect(), lines)),
        leader,
    );

    // The calls of one connection begin in order, so a short one does not overtake one that is offloaded.
    let database = connect();
    let send = |line| runtime.block_on(over_api(&database, &[line]));
    let log = || {
        (cluster.log(0) + &cluster.log(1))
            .matches("reached the breakpoint")
            .count()
    };
    let earlier = log();
    let mut debugger = self::connect(leader);
    debugger.expect_ok("DEBUG BREAKPOINT");
    thread::scope(|scope| {
        scope.spawn(|| send("BITCOUNT big"));
        wait_until("the breakpoint", || log() > earlier);
        assert_eq!(waits(|| send("GET n"), || (), || drop(debugger)), ["4"]);
    });
}

fn embed(directory: &Path, port: u16) -> coterie::Node {
    let flags =
        format!("--port {port} --enable-debug-command yes --log-segment-size 4mb --threads 1");
    let Ok(Loaded::Run(config)) = Config::load(flags.split(' ').map(Into::into), []) else {
        panic!("{flags}");
    };
    let builder = coterie::Node::builder().config(*config);
    builder.directory(directory).start().unwrap()
}

#[test]
fn embedded() {
    let (directory, port) = (tempfile::tempdir().unwrap(), free_port());
    let runtime = Runtime::new().unwrap();
    let node = runtime.block_on(async { embed(directory.path(), port) });
    let database = node.database(0);
    conforms(&|lines| runtime.block_on(over_api(&database, lines)), port);
    runtime.block_on(node.stop()).unwrap();
}

/// A file has no replies and no other clients, and an error stops its replay.
#[test]
fn replayed() {
    let start = |requests: &[&(&str, &str)]| {
        let directory = tempfile::tempdir().unwrap();
        let file = String::from_iter(requests.iter().map(|it| encode(it.0)));
        std::fs::write(directory.path().join("appendonly.aof"), file).unwrap();
        let options = Options::new(Program::Subject).dir(directory.path());
        Server::try_start(options).map(|server| assert_data(server.port()))
    };
    let mut requests = Vec::from_iter(PIPELINE);
    assert!(start(&requests).unwrap_err().contains("WRONGTYPE"));
    requests.retain(|it| !matches!(it.1, "ERR" | "WRONGTYPE"));
    start(&requests).unwrap();
}

/// `/api/value` only reads.
#[test]
fn http() {
    let (server, site) = site::server(&[]);
    let rows = |key: &str| {
        let id = BASE64_URL_SAFE_NO_PAD.encode(key);
        site.json(&format!("/api/value?id={id}"))["rows"].take()
    };
    over_resp(
        server.port(),
        &Vec::from_iter(PIPELINE.iter().map(|it| it.0)),
    );
    assert_eq!(rows("l"), serde_json::json!([["b"], ["c"]]));
    server
        .connect()
        .call(&["HSET", "h", "f", &"v".repeat(2 << 20)]);
    let short = || assert_eq!(rows("n")[0][0], "3");
    assert_eq!(offloaded(server.port(), || rows("h"), short)[0][0], "f");
}
