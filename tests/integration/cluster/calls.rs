//! Calls between nodes keep the bytes of released versions.

use std::panic::catch_unwind;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use coterie_cluster::transport::endpoint::{Endpoint, Endpoints, released};
use coterie_feeds::redis_replication::outbound::leaders::SOURCE;
use coterie_harness::{Cluster, Dialler, Link, Setup};
use coterie_protocol::NodeId;
use coterie_protocol::internal::Service::{self, Common, Consensus, Execute, Join, Membership};
use coterie_protocol::internal::execute::{ExecuteHead, execution};
use coterie_protocol::internal::handshake::{Introduction, Purpose};
use coterie_protocol::internal::{Kind, OLDEST_SERVER_VERSION, Secret};
use serde_json::Value;

fn start() -> Cluster {
    let setup = Setup::new(1, Link::Loopback)
        .flag("cluster-secret", "ours")
        .flag("max-drift-ms", "30000")
        .flag("partitions", "2");
    Cluster::start(setup)
}

/// Plays a node of the last release.
struct Earlier(Dialler);

impl Earlier {
    fn connect(cluster: &Cluster) -> (Earlier, Introduction) {
        let mut own = Introduction {
            purpose: Purpose::Call,
            node: NodeId([9; 20]),
            partitions: 2,
            clock_ms: UNIX_EPOCH.elapsed().unwrap().as_millis() as u64,
            address: cluster.cluster_address(0),
            ..Introduction::client(1)
        };
        let (address, secret) = (cluster.cluster_address(0), Secret::new("ours"));
        let shake = |own: &Introduction| {
            Dialler::shake(address, 1..=OLDEST_SERVER_VERSION, own, &secret).unwrap()
        };
        own.cluster = shake(&own).1.cluster;
        let (dialler, host) = shake(&own);
        (Earlier(dialler), host)
    }

    fn call(&mut self, service: Service, body: &[u8]) -> Vec<u8> {
        self.0.say(Kind::Call, service as u8, 1, body);
        let mut frames = std::iter::from_fn(|| self.0.hear());
        frames.find(|it| it.0 == Kind::Reply).expect("a reply").1
    }

    /// Later versions may append fields.
    #[track_caller]
    fn expect_start(&mut self, service: Service, body: &[u8], start: &[&[u8]]) {
        let reply = self.call(service, body);
        assert!(
            reply.starts_with(&start.concat()),
            "{}",
            reply.escape_ascii()
        );
    }

    fn json(&mut self, body: &[u8]) -> Value {
        serde_json::from_slice(&self.call(Membership, body)).unwrap()
    }

    /// Returns the content of a bulk reply.
    fn command(&mut self, words: &[&[u8]]) -> Vec<u8> {
        let body = execution(&ExecuteHead::default(), words.iter().copied());
        let reply = self.call(Execute, &body);
        let bulk = coterie_protocol::frame::next_token(&mut &reply[..]).unwrap();
        assert_eq!(bulk.kind, b'$', "{}", reply.escape_ascii());
        bulk.content.to_vec()
    }
}

#[test]
fn released_calls_to_members_keep_their_bytes() {
    let cluster = start();
    cluster.client(0).expect_ok("SET key value");
    let (mut node, host) = Earlier::connect(&cluster);
    let id = &host.node.0[..];
    let address = postcard::to_vec(&host.address).unwrap();
    assert_eq!(node.call(Membership, b""), [&[1], id, &address].concat());
    let cluster_id = postcard::to_vec(&host.cluster.0).unwrap();
    assert_eq!(
        node.call(Join, b"bootstrap\0"),
        [b"bootstrap\0\x01", &cluster_id[..]].concat()
    );
    assert_eq!(node.call(Membership, b"client ports 1\x01\x07\0\0"), b"");
    node.expect_start(Membership, b"topology files 1", &[b"topology files 1", id]);
    node.expect_start(Membership, b"recovery 1\0", &[b"recovery 1\0", id]);
    let room = node.call(Membership, b"room");
    let room = postcard::take_from_bytes::<(u64, u64)>(room.strip_prefix(b"room").unwrap());
    assert_eq!(room.unwrap().1, [1, 0], "it has keys, and is no successor");

    assert!(node.json(b"status 1")["run_id"].is_string());
    assert!(!node.json(b"facts 1")["server"].is_null());
    let order =
        br#"command 1 {"command":["SLOWLOG","GET","0"],"user":[100,101,102,97,117,108,116]}"#;
    assert_eq!(node.call(Membership, order), br#"{"Ok":"KjANCg=="}"#);
}

#[test]
fn a_revision_is_told_from_the_names_of_endpoints() {
    let cluster = start();
    let (mut node, host) = Earlier::connect(&cluster);
    node.expect_start(Common, &[0; 8], &[&[1], &host.node.0]);
    node.expect_start(Common, b"metadata lease", &[b"metadata lease"]);
    assert_eq!(node.call(Common, b"a call of a later version"), b"");
}

#[test]
fn released_calls_to_leaders_keep_their_bytes() {
    let cluster = start();
    let mut node = Earlier::connect(&cluster).0;
    let (next, close) = ([0x66, 1, 7], [0x66, 2, 7]);
    assert_eq!(node.call(Consensus, &next), [1, 4], "no such source");
    assert_eq!(node.call(Consensus, &close), [2, 0, 0, 0, 0, 0, 0, 0]);
    let relay = [&[0x66, 5][..], &[8; 20], &[3], &close].concat();
    assert_eq!(node.call(Consensus, &relay), [1, 4], "no such node");

    let opened = node.command(&[b"coterie.feed", &[7, 0]]);
    assert_eq!(opened[..13], [0, 2, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    // A lone node has no replicas to gather from.
    assert_eq!(node.command(&[b"coterie.gather"]), [0]);
}

#[test]
fn outbound_replication_keeps_its_bytes_and_understands_requests_without_their_later_fields() {
    let endpoint = &SOURCE.endpoint;
    let again = |bytes: &[u8]| endpoint.body(&(endpoint.decode_request)(bytes).unwrap());
    // Whole keys, a piece, and a cut with a copy.
    for request in [&[7, 3, 9][..], &[7, 3, 9, 1], &[7, 1, 1, 9, 1, 1, 2, 3, 1]] {
        assert_eq!(again(request), request);
    }
    assert_eq!(again(&[7, 1, 1, 9, 1, 1]), [7, 1, 1, 9, 1, 1, 0, 0, 0]);
    assert_eq!(again(&[7, 1, 1, 9, 1, 1, 2]), [7, 1, 1, 9, 1, 1, 2, 0, 0]);
    assert_eq!(
        again(&[7, 1, 1, 9, 1, 1, 2, 3]),
        [7, 1, 1, 9, 1, 1, 2, 3, 0]
    );

    let bytes = [0, 0, 1, b'x', 1, 5, 6, 7, 1, 0, 1, 0, 0];
    let reply = (endpoint.decode_reply)(&bytes.to_vec().into()).unwrap();
    assert_eq!((endpoint.encode_reply)(&reply), bytes);
    let it = reply.unwrap().0;
    let flags = [
        it.is_copy_refused,
        it.is_split,
        it.has_ambiguous_streams,
        it.has_arrays,
    ];
    assert_eq!(flags, [true, false, true, false]);
}

#[test]
fn two_endpoints_can_not_claim_the_same_bytes() {
    static ALL: [Endpoint<(), ()>; 5] = [
        Endpoint::new("disk usage"),
        Endpoint::new("disk usage by key"),
        Endpoint::new("memory usage"),
        Endpoint::at(released::REVISION),
        Endpoint::at(released::MEMBERS),
    ];
    for (first, second) in (0..5).flat_map(|a| (0..5).map(move |b| (a, b))) {
        let served = catch_unwind(|| {
            let endpoints = Endpoints::default();
            for index in [first, second] {
                endpoints.serve(&ALL[index], &Arc::new(()), |_, _, ()| async { Some(()) });
            }
        });
        let overlap = first == second || first.max(second) == 1;
        assert_eq!(served.is_err(), overlap, "{first} and {second}");
    }
}
