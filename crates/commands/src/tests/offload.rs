//! Which commands are offloaded from a worker.

use std::sync::Arc;

use coterie_executor::OffloadPolicy;
use coterie_executor::batch::Batch;
use coterie_executor::delay::Delay;
use coterie_executor::node::Node;
use coterie_executor::pipeline::attempt::{Outcome, attempt};
use coterie_protocol::OwnedRequest;

use super::{durable_node, session};

/// A word that ends with `#` has 100,000 bytes more, and `##` has 2 MB.
fn is_moved(node: &Arc<Node>, offload_policy: OffloadPolicy, line: &str) -> bool {
    let line = line
        .replace("##", &"#".repeat(20))
        .replace('#', &"x".repeat(100_000));
    let request = OwnedRequest::new(&Vec::from_iter(line.split(' ')));
    let (mut session, mut out) = (session(1), Vec::new());
    session.offload_policy = offload_policy;
    loop {
        match attempt(
            node,
            &mut session,
            request.request(),
            &mut out,
            &mut Batch::begin(node),
        ) {
            Outcome::Later(Delay::Room(bytes)) => {
                node.engine
                    .log()
                    .block_for_room(bytes, std::time::Duration::from_secs(1));
            }
            Outcome::Later(Delay::Offload(_)) => return true,
            _ => break,
        }
    }
    assert!(out[0] != b'-', "{}", out.escape_ascii());
    false
}

#[test]
fn a_search_for_a_bit_is_long_only_if_it_goes_far() {
    let directory = tempfile::tempdir().unwrap();
    let node = durable_node(directory.path());
    assert!(!is_moved(
        &node,
        OffloadPolicy::Never,
        "SETBIT b 16000000 1"
    ));
    assert!(!is_moved(&node, OffloadPolicy::Shared, "BITPOS b 0"));
    assert!(is_moved(&node, OffloadPolicy::Shared, "BITPOS b 1"));
    node.engine.close().unwrap();
}

#[test]
fn a_few_elements_make_a_long_command_if_they_are_large() {
    let directory = tempfile::tempdir().unwrap();
    let node = durable_node(directory.path());
    let each = "RPUSH l @#|SADD s @#|HSET h @ #|ZADD z @ @#|XADD x @ f #|GEOADD p 0 0 @#|";
    let fill = String::from_iter((1..30).map(|n| each.replace('@', &n.to_string())))
        + "RPUSH L ##|HSET H f ##|ZADD Z 1 ##|XGROUP CREATE x g 0|XREADGROUP GROUP g c STREAMS x >|XGROUP CREATE x new 0";
    fill.split('|')
        .for_each(|line| assert!(!is_moved(&node, OffloadPolicy::Never, line)));
    let counted = "LRANGE l 1 @|LPOP l @|SRANDMEMBER s -@|SPOP s @|SSCAN s 0 COUNT @|HRANDFIELD h @ WITHVALUES|\
        HSCAN h 0 COUNT @|ZRANGE z 1 @|ZRANGESTORE to z 1 @|ZRANDMEMBER z @|ZPOPMIN z @|XRANGE x - + COUNT @|\
        XREAD COUNT @ STREAMS x 0|XREADGROUP GROUP new c COUNT @ STREAMS x >|XREADGROUP GROUP g c COUNT @ STREAMS x 0|\
        XAUTOCLAIM x g c 0 0 COUNT @|XINFO STREAM x FULL COUNT @|GEORADIUS p 0 0 1 km COUNT @";
    for line in counted.split('|') {
        let moved = ["20", "2"]
            .map(|count| is_moved(&node, OffloadPolicy::Shared, &line.replace('@', count)));
        assert_eq!(moved, [true, false], "{line}");
    }
    for line in
        "LINDEX L 0|RPOP L|BLPOP L 0|LMOVE L l LEFT LEFT|HGET H f|HMGET H g f|ZPOPMAX Z".split('|')
    {
        assert!(is_moved(&node, OffloadPolicy::Shared, line), "{line}");
        assert!(
            !is_moved(&node, OffloadPolicy::Shared, &line.to_lowercase()),
            "{line}"
        );
    }
    let claim = "XCLAIM x g c 0 1 2 3 4 5 6 7 8 9 10 11 12";
    assert!(is_moved(&node, OffloadPolicy::Shared, claim));
    for poll in [
        &format!("{claim} JUSTID"),
        "XREADGROUP GROUP g other STREAMS x 0",
        "XAUTOCLAIM x g c 99999999 0",
    ] {
        assert!(!is_moved(&node, OffloadPolicy::Shared, poll), "{poll}");
    }
    node.engine.close().unwrap();
}
