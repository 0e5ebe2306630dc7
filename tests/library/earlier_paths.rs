//! Modules of the crate stay importable where they stood in earlier versions: programs may name them so.

#[expect(unused_imports, reason = "that they are found is the test")]
use coterie::{
    acl, blocking, clients, clock, cluster_view, commands, config, doors, effect, engine, events,
    functions, glob, hyperloglog, latency, membership, node, outstanding, pubsub, rates,
    replication, report, running, scripting, scripts, server, service, session, statistics, store,
    topology, tracking, transport, wal,
};

#[test]
fn earlier_paths_lead_to_the_same_types() {
    let stamp: Option<coterie::effect::Kind> = None::<coterie::store::effect::Kind>;
    assert!(stamp.is_none());
    assert!(coterie::glob::matches(
        b"k*",
        b"key",
        coterie::glob::Case::Sensitive
    ));
    assert_eq!(coterie::REDIS_VERSION, "8.8.0");
}
