//! The native client against real processes.

use std::net::SocketAddr;
use std::time::Duration;

use coterie_client::{Batch, CallError, Client, Commands, Database, Error, Frame, Level, Options};
use coterie_harness::{
    Cluster, DEADLINE, Detection, Dialler, Fault, Link, NativeProxy, Reply, Setup,
};
use coterie_protocol::internal::client::{self, ClientTopology};
use coterie_protocol::internal::execute::ExecuteHead;
use coterie_protocol::internal::handshake::Introduction;
use coterie_protocol::internal::request_id::{self, RequestId};
use coterie_protocol::internal::{Kind, NEWEST_VERSION, Reason, Refusal, Secret, Service};
use coterie_protocol::{DatabaseId, OwnedRequest};

fn one_node() -> Cluster {
    Cluster::start(Setup::new(1, Link::Loopback))
}

pub fn options(cluster: &Cluster, nodes: &[usize]) -> Options {
    let seeds = nodes
        .iter()
        .map(|node| cluster.cluster_address(*node).to_string());
    patient(seeds.collect())
}

pub fn patient(seeds: Vec<String>) -> Options {
    // Longer than any pause of a busy machine, which must not count as the failure of a node.
    Options::new(seeds)
        .deadline(DEADLINE)
        .connect_timeout(Duration::from_secs(10))
        .silence(Duration::from_secs(3))
        .broken_after(Duration::from_secs(10))
}

async fn connect(cluster: &Cluster) -> Client {
    Client::connect(options(cluster, &cluster.running()))
        .await
        .expect("a client")
}

/// Returns a connected client whose deadline is short enough to wait for, yet outlasts a pause of the machine.
async fn connect_hasty(options: Options) -> Database {
    let options = options.deadline(Duration::from_secs(3));
    let database = Client::connect(options).await.unwrap().database(0);
    database.get("k").await.unwrap();
    database
}

fn number(reply: &Result<Frame, Error>) -> i64 {
    match reply {
        Ok(Frame::Number { data, .. }) => *data,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_on_one_node() {
    let cluster = one_node();
    let client = connect(&cluster).await;
    let database = client.database(3);
    database.set("k", [0, 159, 146, 150]).await.unwrap();
    let value = database.get("k").await.unwrap();
    assert_eq!(value, Some(vec![0, 159, 146, 150]));
    assert_eq!(client.database(0).get("k").await.unwrap(), None);
    assert!(database.delete("k").await.unwrap());
    assert!(!database.delete("k").await.unwrap());
    assert!(database.hash_set("h", "f", "v").await.unwrap());
    let field = database.hash_get("h", "f").await.unwrap();
    assert_eq!(field, Some(b"v".to_vec()));
    let error = database.increment("h", 1).await.unwrap_err();
    assert!(
        matches!(&error, Error::Call(CallError::Command(text)) if text.starts_with("WRONGTYPE")),
        "{error}"
    );
    let error = client.database(60_000).get("k").await.unwrap_err();
    assert!(error.to_string().contains("out of range"), "{error}");
    for words in [
        &["SELECT", "1"][..],
        &["CLIENT", "REPLY", "OFF"],
        &["MONITOR"],
        &["POST", "/"],
    ] {
        let error = database.command(words).await.unwrap_err();
        assert!(
            matches!(error, Error::Call(CallError::Command(_))),
            "{error}"
        );
    }
    // Other clients see its writes, and it sees theirs.
    let mut redis = cluster.client(0);
    assert_eq!(redis.call(&["SELECT", "3"]), Reply::Simple("OK".into()));
    redis.call(&["SET", "other", "x"]);
    let one = database.reading(Level::One).writing(Level::All);
    assert_eq!(one.get("other").await.unwrap(), Some(b"x".to_vec()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_answer_in_order() {
    let cluster = one_node();
    let database = connect(&cluster).await.database(0);
    assert!(database.batch(Batch::new()).await.is_empty());
    let batch = Batch::new()
        .set("a", "1")
        .increment("a", 2)
        .command(&["LPUSHX"])
        .get("a")
        .delete("a")
        .get("a");
    let replies = database.batch(batch).await;
    assert_eq!(replies.len(), 6);
    assert_eq!(number(&replies[1]), 3);
    assert!(matches!(&replies[2], Err(Error::Call(_))));
    assert!(matches!(&replies[3], Ok(Frame::BlobString { data, .. }) if data == b"3"));
    assert_eq!(number(&replies[4]), 1);
    assert!(matches!(replies[5], Ok(Frame::Null)));
    // More than fits into one call, and more than the server executes at once.
    let value = vec![7; 1000];
    let batch = (0..3000).fold(Batch::new(), |batch, _| {
        batch.set("big", &value).increment("count", 1)
    });
    let replies = database.batch(batch).await;
    let counts: Vec<i64> = replies.iter().skip(1).step_by(2).map(number).collect();
    assert_eq!(counts, (1..=3000).collect::<Vec<_>>());
    // Many tasks share the connection.
    let mut tasks = tokio::task::JoinSet::new();
    for task in 0..50 {
        let database = database.clone();
        tasks.spawn(async move {
            for round in 1..=20 {
                let key = format!("task {task}");
                assert_eq!(database.increment(&key, 1).await.unwrap(), round);
            }
        });
    }
    tasks.join_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_is_atomic_or_not_sent() {
    let mut cluster = one_node();
    let open = || Batch::new().command(&["MULTI"]).increment("n", 1);
    let assert_refused = |replies: Vec<Result<Frame, Error>>| {
        for reply in replies {
            assert!(reply.unwrap_err().to_string().contains("Use a script"));
        }
    };
    let database = connect(&cluster).await.database(0);
    let replies = database.batch(open().command(&["EXEC"])).await;
    assert!(matches!(replies[2], Ok(Frame::Array { .. })), "{replies:?}");
    assert_refused(database.batch(open()).await);
    let large = open().set("k", vec![0; 1 << 20]).command(&["EXEC"]);
    assert_refused(database.batch(large).await);
    cluster.add();
    cluster.wait_until_settled(2);
    let database = connect(&cluster).await.database(0);
    assert_refused(database.batch(open().command(&["EXEC"])).await);
    assert_eq!(database.increment("n", 1).await.unwrap(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_survives_the_restart_of_its_node() {
    let mut cluster = one_node();
    let patient = connect(&cluster).await.database(0);
    patient.set("k", "v").await.unwrap();
    let mut clients = Vec::new();
    for _ in 0..40 {
        clients.push(connect(&cluster).await.database(0));
    }
    let hasty = connect_hasty(options(&cluster, &[0])).await;
    cluster.kill(0);
    // The node is dead. The first errors may still leave the outcome open; a later request was surely not executed.
    for _ in 0..2 {
        let error = hasty.increment("n", 1).await.unwrap_err();
        assert!(
            matches!(error, Error::Deadline(_) | Error::Unknown(_)),
            "{error}"
        );
    }
    let error = hasty.increment("n", 1).await.unwrap_err();
    assert!(matches!(error, Error::Deadline(_)), "{error}");
    // Some of these requests arrive while the node is starting.
    let mut waiting = tokio::task::JoinSet::new();
    for client in clients {
        waiting.spawn(async move { client.increment("n", 1).await.unwrap() });
    }
    cluster.restart(0);
    let mut counts = waiting.join_all().await;
    counts.sort_unstable();
    assert_eq!(counts, (1..=40).collect::<Vec<_>>());
    assert_eq!(patient.get("k").await.unwrap(), Some(b"v".to_vec()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_does_not_answer() {
    let cluster = one_node();
    let first = connect(&cluster).await.database(0).increment("n", 1).await;
    assert_eq!(first.unwrap(), 1);
    let hasty = options(&cluster, &[0]).broken_after(Duration::from_secs(60));
    let database = connect_hasty(hasty).await;
    cluster.stop(0);
    let read = database.get("n").await.unwrap_err();
    assert!(matches!(read, Error::Deadline(_)), "{read}");
    // The client waits for a request id, so it has not sent the write.
    let write = database.increment("n", 1).await.unwrap_err();
    assert!(matches!(write, Error::Deadline(_)), "{write}");
    let keyless = database.command(&["PUBLISH", "c", "m"]).await.unwrap_err();
    assert!(matches!(keyless, Error::Unknown(_)), "{keyless}");
    cluster.cont(0);
    let patient = connect(&cluster).await.database(0);
    let after = patient.increment("n", 1).await.unwrap();
    assert_eq!(after, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_does_not_know_the_secret_is_refused() {
    let cluster = Cluster::start(Setup::new(1, Link::Loopback).flag("cluster-secret", "ours"));
    for wrong in ["", "theirs"] {
        let refused = Client::connect(options(&cluster, &[0]).secret(wrong)).await;
        match refused.map(drop) {
            Err(Error::Refused(refusal)) => assert_eq!(refusal.reason, Reason::Secret),
            other => panic!("{other:?}"),
        }
    }
    let client = Client::connect(options(&cluster, &[0]).secret("ours")).await;
    client.unwrap().database(0).set("k", "v").await.unwrap();
    // Without a secret the client doesn't speak to other machines. This address is no loopback address, yet leads to
    // this machine if it is connected to all the same.
    let port = cluster.cluster_address(0).port();
    let far = Options::new([format!("0.0.0.0:{port}")]);
    match Client::connect(far).await.map(drop) {
        Err(Error::Refused(refusal)) => assert_eq!(refusal.reason, Reason::Loopback),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_service_answers() {
    let cluster = one_node();
    let redis_port = Options::new([cluster.address(0).to_string()]);
    let result = Client::connect(redis_port.deadline(Duration::from_millis(300))).await;
    assert!(result.is_err());
    let nobody = Options::new([""; 0]);
    let error = Client::connect(nobody).await.map(drop).unwrap_err();
    assert!(matches!(error, Error::Deadline(_)), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_and_one_dies() {
    // The `redirect` setting is for Redis clients only; it doesn't affect the native client.
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("redirect", "moved"));
    let client = Client::connect(options(&cluster, &[0])).await.unwrap();
    let database = client.database(0);
    let keys: Vec<String> = (0..200).map(|number| format!("key {number}")).collect();
    let fill = keys.iter().fold(Batch::new(), |batch, key| {
        batch.set(key, key).increment("n", 1)
    });
    let replies = database.batch(fill).await;
    let counts: Vec<i64> = replies.iter().skip(1).step_by(2).map(number).collect();
    assert_eq!(counts, (1..=200).collect::<Vec<_>>(), "one key, in order");
    cluster.kill(0);
    // The dead node was the seed, and the first replica of a third of all keys.
    for key in &keys {
        assert_eq!(database.get(key).await.unwrap(), Some(key.clone().into()));
        database.set(key, "new").await.unwrap();
    }
    let read = keys.iter().fold(Batch::new(), |batch, key| batch.get(key));
    for reply in database.batch(read).await {
        assert!(
            matches!(&reply, Ok(Frame::BlobString { data, .. }) if data == b"new"),
            "{reply:?}"
        );
    }
    let counted = database.increment("n", 1).await.unwrap();
    assert_eq!(counted, 201);
    cluster.restart(0);
    cluster.wait_until_settled(3);
    assert_eq!(database.increment("n", 1).await.unwrap(), 202);
    // A frozen node keeps its connections open and doesn't answer.
    cluster.set_detection(Detection::Moderate);
    cluster.stop(1);
    for key in &keys {
        database.set(key, "newer").await.unwrap();
        assert_eq!(database.get(key).await.unwrap(), Some(b"newer".to_vec()));
    }
    cluster.cont(1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_batch_of_a_client_keeps_its_order() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).sharded());
    for round in 0..4 {
        let client = Client::connect(options(&cluster, &[0])).await.unwrap();
        let key = format!("counter {round}");
        let batch = (0..2000).fold(Batch::new(), |batch, _| batch.increment(&key, 1));
        let replies = client.database(0).batch(batch).await;
        let counts: Vec<i64> = replies.iter().map(number).collect();
        assert_eq!(counts, (1..=2000).collect::<Vec<_>>(), "round {round}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_call_goes_to_a_leader_that_connects_last() {
    let cluster = Cluster::start(Setup::new(2, Link::Loopback).flag("partitions", "1"));
    let proxy = NativeProxy::start((0..2).map(|node| cluster.cluster_address(node)));
    let leader = cluster.only_leader();
    let options = patient(vec![proxy.seeds().remove(1 - leader)]).silence(DEADLINE);
    cluster.stop(leader);
    let mut read = tokio::spawn(async {
        let database = Client::connect(options).await.unwrap().database(0);
        database.get("k").await.unwrap()
    });
    let early = tokio::time::timeout(Duration::from_millis(200), &mut read).await;
    cluster.cont(leader);
    assert!(early.is_err(), "only the leader can answer");
    assert_eq!(read.await.unwrap(), None);
    assert_eq!(proxy.last_called(), Some(cluster.cluster_address(leader)));
}

/// No connection breaks, and the epoch stays the same.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_follows_a_new_single_leader() {
    let cluster = Cluster::start(
        Setup::new(3, Link::Loopback)
            .flag("layout", "single")
            .detection(Detection::Moderate),
    );
    let proxy = NativeProxy::start((0..3).map(|node| cluster.cluster_address(node)));
    let options = patient(proxy.seeds())
        .silence(DEADLINE)
        .broken_after(DEADLINE);
    let database = Client::connect(options).await.unwrap().database(0);
    let old = cluster.only_leader();
    cluster.stop(old);
    cluster.client((old + 1) % 3).expect_ok("SET key value");
    cluster.cont(old);
    cluster.wait_until_settled(3);
    let follows = async {
        while proxy.last_called() != Some(cluster.cluster_address(cluster.only_leader())) {
            assert!(database.get("key").await.unwrap().is_some());
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(DEADLINE, follows)
        .await
        .expect("calls go to the leader");
}

/// The replies are together larger than what may wait for a client. With one thread, all calls leave at once.
#[tokio::test]
async fn concurrent_large_reads_keep_the_connection() {
    let cluster = one_node();
    let database = connect(&cluster).await.database(0);
    let length = 1_000_000;
    database.set("large", &vec![7_u8; length]).await.unwrap();
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..200 {
        let database = database.clone();
        tasks.spawn(async move { database.get("large").await.unwrap().map(|it| it.len()) });
    }
    assert_eq!(tasks.join_all().await, [Some(length); 200]);
    let has_closed = cluster.log(0).contains("closing an inbound connection");
    assert!(!has_closed, "{}", cluster.log_tail(0));
}

/// Shakes hands as a native client, calls a service, and returns the frame that comes back.
pub fn call_as_client(
    address: SocketAddr,
    service: Service,
    body: &[u8],
) -> Option<(Kind, Vec<u8>)> {
    let versions = NEWEST_VERSION..=NEWEST_VERSION;
    let who = Introduction::client(1);
    let shaken = Dialler::shake(address, versions, &who, &Secret::default());
    let (mut dialler, _) = shaken.expect("welcome");
    dialler.say(Kind::Call, service as u8, 1, body);
    dialler.hear()
}

/// Executes a command whose first reply is lost.
async fn with_lost_reply(
    proxy: &NativeProxy,
    database: &Database,
    words: &[&str],
) -> Result<Frame, Error> {
    proxy.inject(Fault::LostReply);
    database.command(words).await
}

#[tokio::test]
async fn a_write_whose_reply_is_lost_is_executed_once() {
    let cluster = Cluster::start(Setup::new(2, Link::Loopback).sharded());
    let proxy = NativeProxy::start((0..2).map(|node| cluster.cluster_address(node)));
    let client = Client::connect(patient(proxy.seeds())).await.unwrap();
    let database = client.database(0);
    cluster.client(0).expect_ok("MSET a 1 b 1 c 1 d 1");
    for (words, reply) in [
        (&["INCR", "n"][..], 1),
        (&["EVAL", "return redis.call('INCR', 'n')", "1", "n"], 2),
        (&["DEL", "n"], 1),
        (&["DEL", "a", "b", "c", "d"], 4),
    ] {
        assert_eq!(
            number(&with_lost_reply(&proxy, &database, words).await),
            reply,
            "{words:?}"
        );
    }
    // A second attempt of the read would see the write behind it.
    proxy.inject(Fault::LostReply);
    let replies = database
        .batch(Batch::new().get("n").increment("n", 1))
        .await;
    assert!(
        replies[0].is_err() && number(&replies[1]) == 1,
        "{replies:?}"
    );
    // A second attempt of the deletion would undo the write to its second key. Both first keys are in one partition, so
    // the commands share a call.
    let slot = |key: &str| coterie_protocol::Slot::of(key.as_bytes());
    let partition = |key: &str| coterie_protocol::Partitions::default().partition_of(slot(key));
    let is_near = |key: &String| partition(key) == partition("b") && slot(key) != slot("b");
    let near = (0..u32::MAX).map(|n| n.to_string()).find(is_near).unwrap();
    proxy.inject(Fault::LostReply);
    let batch = Batch::new().command(&["DEL", &near, "b"]).increment("b", 1);
    assert_eq!(number(&database.batch(batch).await[1]), 1);
    assert_eq!(cluster.client(0).run("GET b").text(), "1");
    // The node refuses the id of an unknown command.
    let batch = Batch::new().command(&["NEW", "n"]).increment("n", 1);
    let replies = database.batch(batch).await;
    assert!(format!("{:?}", replies[0]).contains("unknown command"));
    assert_eq!(number(&replies[1]), 2);

    let flushed = with_lost_reply(&proxy, &database, &["FLUSHALL"]).await;
    assert!(matches!(flushed, Err(Error::Unknown(_))), "{flushed:?}");
    cluster.set_policy("1", "consistency available");
    cluster.wait_for_eventual_mode(true);
    let merged = with_lost_reply(&proxy, &client.database(1), &["SET", "k", "v"]).await;
    assert!(matches!(merged, Err(Error::Unknown(_))), "{merged:?}");
}

#[test]
fn nodes_execute_no_request_id_twice() {
    let mut cluster = Cluster::start(Setup::new(2, Link::Loopback));
    let nodes = [0, 1].map(|node| cluster.cluster_address(node));
    let call = |node: usize, body: &[u8]| {
        call_as_client(nodes[node], Service::Client, body)
            .unwrap()
            .1
    };
    let new_id =
        || request_id::read_issued(&call(0, &request_id::issue_call(DatabaseId(0)))).unwrap();
    let expect = |mut id: RequestId, is_resent, name, reply: &str| {
        id.is_resent = is_resent;
        let mut body = request_id::tags(&[Some(id)]);
        body.extend(client::begin_execute(&ExecuteHead::default()));
        client::add_request(OwnedRequest::new(&[name, "k"]).request(), &mut body);
        for answer in [call(0, &body), call(1, &body)] {
            let text = String::from_utf8_lossy(client::read_executed(&answer).unwrap().1);
            assert!(text.starts_with(reply), "{name}: {text}");
        }
    };
    // The first attempt arrives after the second, which has found nothing to delete.
    let (deletion, increment) = (new_id(), new_id());
    expect(deletion, true, "DEL", ":0");
    expect(increment, false, "INCR", ":1");
    expect(deletion, false, "DEL", ":0");

    (0..2).for_each(|node| cluster.kill(node));
    (0..2).for_each(|node| cluster.restart(node));
    cluster.wait_until_formed();
    expect(increment, true, "INCR", ":1");
    // Ids from before the restart expire with the first new one.
    expect(new_id(), false, "INCR", ":2");
    expect(increment, false, "INCR", "-NOID");

    let unused = new_id();
    cluster.set_policy("0", "consistency available");
    cluster.wait_for_eventual_mode(true);
    expect(unused, false, "INCR", "-NOID");
    expect(unused, true, "INCR", "-NOQUORUM");
    assert_eq!(cluster.client(0).run("GET k").text(), "2");
}

#[test]
fn a_client_may_not_speak_like_a_node() {
    let cluster = one_node();
    let address = cluster.cluster_address(0);
    let topology = client::topology_call();
    let (kind, body) = call_as_client(address, Service::Client, &topology).unwrap();
    assert_eq!(kind, Kind::Reply);
    assert_eq!(ClientTopology::decode(&body).unwrap().members.len(), 1);
    for service in Service::ALL {
        if service != Service::Client {
            let (kind, body) = call_as_client(address, service, b"x").unwrap();
            assert_eq!(kind, Kind::Refuse, "{service:?}");
            assert_eq!(Refusal::decode(&body).reason, Reason::Garbage);
        }
    }
    // A body that can't be decoded disconnects this client, and nobody else.
    assert_eq!(call_as_client(address, Service::Client, b"x"), None);
    assert_eq!(cluster.client(0).call(&["DBSIZE"]), Reply::Integer(0));
}
