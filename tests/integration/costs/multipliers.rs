//! Small requests with huge results, and crowds of clients, neither evict a key nor outgrow a node's container.

use coterie_harness::api::{self, Api};
use coterie_harness::{Cluster, Connection, Link, Reply, Setup, encode_command, wait_until};
use coterie_sweep::Variables;

use super::meter::excess_memory;

/// These are in the notation of the sweep, with 250 repetitions. `$M` is a megabyte.
const DATA: &str = r#"SET k $M ; SADD s $M ; HSET h f $M ; ZADD z 1 $M ; RPUSH l << k >> ; ARSET a 0 $M ;
    VADD v VALUES 2 1 1 $M ; << XADD x $j f v ; >> XGROUP CREATE x g 0 ; TS.ADD t 1 1 ; TS.ADD t 10000000 1 ;
    JSON.SET j $ [<<[],>>"$M"] ; FT.CREATE i SCHEMA t TAG"#;
const REFUSED: &[&str] = &[
    "MGET << k >>",
    "SRANDMEMBER s -$n",
    "HRANDFIELD h -$n WITHVALUES",
    "ZRANDMEMBER z -$n",
    "VRANDMEMBER v -$n",
    "ARMGET a << 0 >>",
    "SORT l BY nosort GET * STORE new",
    "SETBIT new 4000000000 1",
    "BITFIELD new SET u8 4000000000 1",
    "MULTI ; << SETRANGE new$j 1000000 x ; >> EXEC",
    "MULTI ; << SETRANGE new $j000000 x ; >> EXEC",
    "MULTI ; << COPY k new REPLACE ; >> EXEC",
    "XREADGROUP GROUP g $M STREAMS x >",
    "BF.RESERVE new 0.001 200000000",
    "CF.RESERVE new 200000000",
    "CMS.INITBYDIM new 20000000 5",
    "TOPK.RESERVE new 10 10000000 5 0.9",
    "TDIGEST.CREATE new COMPRESSION 10000000",
    "TS.RANGE t - + AGGREGATION avg 1 EMPTY",
    "JSON.GET j INDENT $M",
    "JSON.GET j $[<<-1,>>0]",
    r#"JSON.ARRAPPEND j $[*] "$M""#,
    "FT.AGGREGATE i * LOAD 1 f << APPLY upper(@@f) AS c$j >>",
    "EVAL 'return {<<ARGV[1],>>}' 1 k $M",
    "EVAL 'return #cjson.encode({<<ARGV[1],>>})' 1 k $M",
    "EVAL 'return #cmsgpack.pack({<<ARGV[1],>>})' 1 k $M",
    r#"EVAL 'return redis.acl_check_cmd("DEL", unpack({<<ARGV[1],>>}))' 1 k $M"#,
    r#"EVAL 'for i = 1, $n0 do redis.call("SETRANGE", "new", 1e5, 1) redis.call("DEL", "new") end' 1 new"#,
    r#"EVAL 'for i = 1, $n0 do redis.call("CMS.INITBYDIM", "new", 30000, 1) redis.call("DEL", "new") end' 1 new"#,
];

fn run(client: &mut Connection, template: &str) -> Vec<Reply> {
    let megabyte = "x".repeat(1_000_000);
    let fill = |word: &Vec<u8>| String::from_utf8_lossy(word).replace("$M", &megabyte);
    let commands = Variables::new(250, false).commands(template);
    client.pipeline(&Vec::from_iter(
        commands
            .iter()
            .map(|it| Vec::from_iter(it.iter().map(fill))),
    ))
}

#[track_caller]
fn assert_contained(cluster: &Cluster, after: &str) {
    for node in cluster.running() {
        let client = &mut cluster.client(node);
        assert_eq!(excess_memory(client), None, "{after}");
        assert_eq!(client.info("evicted_keys"), 0, "{after}");
    }
}

fn check_refusals(cluster: &Cluster, node: usize, api: &Api) {
    let client = &mut cluster.client(node);
    let keys = client.run("DBSIZE");
    for template in REFUSED {
        let reply = run(client, template).pop().unwrap();
        assert!(
            reply.is_error("OOM This command needs"),
            "{template}: {:.200}",
            reply.to_string()
        );
        assert_contained(cluster, template);
    }
    api.post("/", r#"["SRANDMEMBER","s",-300]"#)
        .expect_error(507, "OOM This command needs");
    assert_eq!(client.run("DBSIZE"), keys);
}

fn check_subscribers(cluster: &Cluster, node: usize) {
    let mut subscribers = [(); 40].map(|()| cluster.client(node));
    for subscriber in &mut subscribers {
        subscriber.run("SUBSCRIBE news");
    }
    run(
        &mut cluster.client(node),
        "PUBLISH news a ; PUBLISH news $M$M$M$M$M$M ; PUBLISH news bc",
    );
    for subscriber in &mut subscribers {
        subscriber.read();
    }
    for subscriber in subscribers.iter_mut().step_by(8) {
        subscriber.send(&encode_command(&["PING"])).unwrap();
        let lengths = [2, 2, 1].map(|at| subscriber.read().items()[at].bytes().unwrap().len());
        assert_eq!(lengths, [6_000_000, 2, 0]);
    }
    assert_contained(cluster, "PUBLISH");
}

fn setup() -> Setup {
    Setup::new(2, Link::Loopback)
        .flag("layout", "single")
        .flag("partitions", "4")
        .flag("maxmemory", "48mb")
        .flag("maxmemory-policy", "allkeys-lru")
        // A larger pool would only take longer to fill.
        .flag("max-working-memory", "16mb")
}

/// Clients of a follower each ask for 30 MB in replies of this size, and read none.
fn check_forwarding_crowd(clients: usize, reply_bytes: usize) {
    let cluster = Cluster::start(setup());
    let follower = 1 - cluster.only_leader();
    let client = &mut cluster.client(follower);
    client.call(&["SET", "k", &"v".repeat(reply_bytes)]);
    let mut crowd = Vec::from_iter((0..clients).map(|_| cluster.client(follower)));
    for member in &mut crowd {
        member
            .send(&encode_command(&["GETEX", "k"]).repeat(30_000_000 / reply_bytes))
            .unwrap();
    }
    wait_until("some are evicted", || client.info("evicted_clients") >= 5);
    assert_contained(&cluster, "GETEX");
}

#[test]
fn a_crowd_that_reads_no_forwarded_replies_stays_within_the_container() {
    check_forwarding_crowd(60, 1_000_000);
    check_forwarding_crowd(200, 60_000);
}

#[test]
fn no_request_outgrows_the_container() {
    let (cluster, apis) = api::cluster(setup());
    let follower = 1 - cluster.only_leader();
    let client = &mut cluster.client(follower);
    assert!(run(client, DATA).iter().all(|it| !it.is_error("")));
    check_refusals(&cluster, follower, &apis[follower]);
    check_subscribers(&cluster, follower);
    for reply in client.pipeline(&vec![vec!["GETEX", "k"]; 120]) {
        assert_eq!(reply.bytes().map(<[u8]>::len), Some(1_000_000));
    }
    assert_contained(&cluster, "GETEX");

    // These exceed the pool too, but free as much as they return.
    for _ in 0..22 {
        run(client, "RPUSH jobs $M");
    }
    for reply in client.pipeline(&vec![vec!["LPOP", "jobs"]; 22]) {
        assert_eq!(reply.bytes().map(<[u8]>::len), Some(1_000_000));
    }
}
