//! Three nodes: forwarding, metadata, siblings, and the statuses and health during failures.

use coterie_grpc::{self as pb, message};
use coterie_harness::{Cluster, DEADLINE, Detection, Link, Setup, api};
use tonic::transport::Channel;
use tonic::{Code, Streaming};
use tonic_health::pb::health_check_response::ServingStatus::{self, NotServing, Serving};
use tonic_health::pb::health_client::HealthClient;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::{Client, channel, fails, get, ok, put};

// The connections must answer pings while the harness blocks the test's thread.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn any_node_serves_and_reports_its_state() {
    let (mut cluster, apis) = api::cluster(Setup::new(3, Link::Loopback).flag("layout", "single"));
    let mut clients = Vec::from_iter(apis.iter().map(|api| Client::new(channel(api))));
    ok(clients[1].put(put("k", "v")).await);
    assert_eq!(ok(clients[2].get(get("k")).await).value, "v");
    let leader = cluster.only_leader();
    metadata(&cluster, leader, &mut clients[leader]).await;
    cluster.set_policy("1", "consistency available conflicts siblings");
    cluster.wait_for_eventual_mode(true);
    siblings(&mut clients).await;
    let channels = Vec::from_iter(apis.iter().map(channel));
    failures(&mut cluster, &channels).await;
}

async fn metadata(cluster: &Cluster, leader: usize, client: &mut Client) {
    let metadata = ok(client.metadata(pb::MetadataRequest::default()).await);
    assert_eq!(metadata.node_id, cluster.node_id(leader));
    for node in 0..3 {
        let member = message!(pb::Member {
            id: cluster.node_id(node),
            address: cluster.address(node).to_string(),
            up: true
        });
        assert!(metadata.members.contains(&member), "{metadata:?}");
    }
    let last = metadata.partitions.last().unwrap();
    assert_eq!((&last.leader, last.replicas.len()), (&metadata.node_id, 3));
}

fn everywhere(database: u32) -> Option<pb::Options> {
    Some(message!(pb::Options {
        db: database,
        write: "all".into()
    }))
}

async fn siblings(clients: &mut [Client]) {
    let write = |value, context: &str| {
        let mut request = put("cart", value);
        (request.options, request.context) = (everywhere(1), Some(context.to_owned()));
        request
    };
    let read = || {
        message!(pb::GetRequest {
            key: "cart".into(),
            options: everywhere(1)
        })
    };
    ok(clients[0].put(write("milk", "")).await);
    ok(clients[1].put(write("eggs", "")).await);
    let both = ok(clients[2].get(read()).await);
    assert_eq!(both.siblings, ["eggs", "milk"]);
    assert_eq!(both.value, "eggs");
    assert!(!ok(clients[2].get(get("cart")).await).found);

    let unseen = ok(clients[0].put(write("tea", "")).await);
    ok(clients[2].put(write("eggs, milk", &both.context)).await);
    assert_eq!(
        ok(clients[1].get(read()).await).siblings,
        ["eggs, milk", "tea"]
    );
    let delete = message!(pb::DeleteRequest {
        key: "cart".into(),
        options: everywhere(1),
        context: Some(unseen.context)
    });
    assert!(ok(clients[1].delete(delete).await).deleted);
    fails(
        clients[0].put(write("x", "damaged")).await,
        Code::InvalidArgument,
        "context",
    );
    assert_eq!(ok(clients[0].get(read()).await).siblings, ["eggs, milk"]);
}

async fn next(watch: &mut Streaming<HealthCheckResponse>) -> Option<ServingStatus> {
    let message = tokio::time::timeout(DEADLINE, watch.message()).await;
    message.unwrap().unwrap().map(|it| it.status())
}

async fn failures(cluster: &mut Cluster, channels: &[Channel]) {
    let leader = cluster.only_leader();
    let [frozen, stopped] = [(leader + 1) % 3, (leader + 2) % 3];
    let mut client = Client::new(channels[leader].clone());
    let health = |node: usize| HealthClient::new(channels[node].clone());
    let of = |service: &str| HealthCheckRequest {
        service: service.into(),
    };
    fails(
        health(leader).check(of("other")).await,
        Code::NotFound,
        "service",
    );
    let mut of_leader = ok(health(leader).watch(of("coterie.v1.Coterie")).await);
    let mut of_stopped = ok(health(stopped).watch(of("")).await);
    assert_eq!(
        [next(&mut of_leader).await, next(&mut of_stopped).await],
        [Some(Serving); 2]
    );

    cluster.terminate(stopped);
    assert_eq!(
        [next(&mut of_stopped).await, next(&mut of_stopped).await],
        [Some(NotServing), None]
    );
    cluster.wait_until_seen_down(stopped);
    let mut write = put("k", "refused");
    write.options = everywhere(0);
    fails(client.put(write).await, Code::Unavailable, "NOREPLICAS");
    assert_eq!(ok(client.get(get("k")).await).value, "v");

    cluster.set_detection(Detection::Moderate);
    ok(client.put(put("k", "before")).await);
    cluster
        .client(leader)
        .expect_ok("CONFIG SET write-timeout-ms 1000");
    cluster.stop(frozen);
    fails(
        client.put(put("k", "unknown")).await,
        Code::Unknown,
        "NOQUORUM",
    );
    cluster.kill(frozen);
    assert_eq!(next(&mut of_leader).await, Some(NotServing));
    assert_eq!(ok(health(leader).check(of("")).await).status(), NotServing);
}
