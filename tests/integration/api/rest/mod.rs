//! The HTTP and JSON routes, on one node and through a follower.

mod functions;
mod indexes;
mod items;
mod keys;
mod refusals;

use coterie_harness::api::{self, Api};
use coterie_harness::{Cluster, Connection, Detection, Link, Setup, wait_until};
use serde_json::json;

const RAW: &str = "application/octet-stream";
const HEALTH: &str = "/api/v1/cluster/health";
const STATISTICS: &str = "/api/v1/cluster/stats";

fn all_routes(api: &Api, redis: &mut Connection) {
    keys::are_strings(api, redis);
    keys::hold_any_bytes(api, redis);
    keys::travel_in_the_query(api, redis);
    keys::several_at_once(api, redis);
    keys::conditions(api, "/api/v1/kv/guarded");
    keys::conditions(api, "/items/guarded/item");
    items::are_fields(api, redis);
    items::hold_any_bytes(api, redis);
    items::can_be_posted_back(api, redis);
    items::ranges(api, redis);
    items::batches(api, redis);
    functions::read(api, redis);
    functions::write(api, redis);
    indexes::search(api, redis);
    indexes::search_items(api);
    refusals::wrong_types(api, redis);
    refusals::permissions(api, redis);
}

#[test]
fn on_one_node() {
    let (server, api) = api::server(&[]);
    let mut redis = server.connect();
    refusals::bad_targets(&api);
    refusals::bad_bodies(&api);
    assert_eq!(redis.run("DBSIZE").integer(), Some(0));
    all_routes(&api, &mut redis);

    redis.expect_ok("FLUSHALL");
    redis.expect_ok("MSET a 1 b 2 c 3");
    let statistics = api.get("/api/v1/admin/stats").ok();
    let node = &statistics["node_stats"];
    assert_eq!(node["storage_stats"]["keys"], 3);
    assert_eq!(node["storage_stats"]["hits"], redis.info("keyspace_hits"));
    assert_eq!(
        node["partition_stats"]["led"],
        node["partition_stats"]["total"]
    );
    assert_eq!(node["address"], format!("127.0.0.1:{}", api.port));
    assert_eq!(
        statistics["server_info"]["error_replies"],
        redis.info("total_error_replies")
    );

    redis.expect_ok("CONFIG SET requirepass secret");
    assert_eq!(api.get(STATISTICS).status, 401);
    assert_eq!(api.get("/api/v1/kv/a").status, 401);
    assert_eq!(api.get(HEALTH).ok()["healthy"], true);
    assert_eq!(api.get("/openapi.json").ok()["openapi"], "3.1.0");
}

#[test]
fn through_a_follower() {
    let (mut cluster, apis) = api::cluster(Setup::new(3, Link::Loopback));
    let leader = cluster.only_leader();
    let (follower, third) = ((leader + 1) % 3, (leader + 2) % 3);
    let api = &apis[follower];
    all_routes(api, &mut cluster.client(leader));

    let cursor = api.get("/items/log?limit=1").ok()["cursor"].take();
    let next = format!("/items/log?cursor={}", cursor.as_str().unwrap());
    assert_eq!(apis[third].get(&next).ok(), api.get(&next).ok());
    assert_eq!(
        apis[third].get("/functions").ok(),
        api.get("/functions").ok()
    );
    let statistics = api.get(STATISTICS).ok();
    assert_eq!(statistics["node_id"], cluster.node_id(follower));
    let quorums =
        json!({"consistency": "strict", "replicas": 3, "read_quorum": 2, "write_quorum": 2});
    assert_eq!(statistics["quorum_stats"], quorums);

    cluster.set_policy("2", "consistency available conflicts siblings");
    cluster.wait_for_eventual_mode(true);
    keys::siblings(api, "/api/v1/kv/cart?db=2&write=all");
    outages(&mut cluster, &apis[leader], [follower, third]);
}

/// A write that may have happened gets another status than one that has not.
fn outages(cluster: &mut Cluster, api: &Api, [second, third]: [usize; 2]) {
    cluster.set_detection(Detection::Moderate);
    let put = |value: &str| {
        api.with("Content-Type", RAW)
            .put("/api/v1/kv/risky?write=all", value)
    };
    put("before").ok();
    cluster
        .client(cluster.only_leader())
        .expect_ok("CONFIG SET write-timeout-ms 1000");
    cluster.stop(third);
    put("unknown").expect_error(504, "NOQUORUM");

    cluster.kill(third);
    wait_until("the node counts as down", || {
        api.get(STATISTICS).ok()["failure_stats"]["down"] == 1
    });
    assert_eq!(put("refused").status, 503);
    assert_ne!(api.get("/api/v1/kv/risky").ok()["value"], "refused");

    cluster.kill(second);
    wait_until("the node is unhealthy", || api.get(HEALTH).status == 503);
    assert_eq!(api.get(HEALTH).json()["healthy"], false);
    let partitions = &api.get(STATISTICS).ok()["partition_stats"];
    assert_eq!(partitions["unwritable"], partitions["total"]);
}
