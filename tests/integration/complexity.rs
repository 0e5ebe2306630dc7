//! Commands that need only a small part of a large value.

use coterie_harness::{Options, Program, Server};

#[test]
fn small_jobs_on_large_values_are_not_offloaded() {
    let server = Server::start(Options::new(Program::Subject).flag("partitions", "1"));
    let (client, debugger) = (&mut server.connect(), &mut server.connect());
    let fill = "for i = 1, 17000 do redis.call('XADD', 's', i, 'a', 1) end \
        for i = 1, 100 do redis.call('SADD', 'large', i, string.rep(i, 9000)) end \
        for i = 1, 100 do redis.call('RPUSH', 'list', string.rep(i, 9000), i) end \
        redis.call('SADD', 'few', 1, 2, 'x') \
        redis.call('XGROUP', 'CREATE', 's', 'g', 0) \
        redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 's', '>') \
        redis.call('XCLAIM', 's', 'g', 'c', 0, 9000, 'TIME', 5)";
    assert!(!client.call(&["EVAL", fill, "0"]).is_error(""));
    for line in [
        "SDIFFSTORE rest large few few",
        "ZDIFFSTORE rest 2 large few",
    ] {
        assert_eq!(client.run(line).integer(), Some(198), "{line}");
    }
    assert_eq!(client.run("LPOS list 100").integer(), Some(199));
    // From here on, an offloaded command gets no reply.
    debugger.expect_ok("DEBUG BREAKPOINT");
    for (line, count) in [
        ("SINTERCARD 2 large few", 2),
        ("ZINTERSTORE out 2 large few", 2),
        ("SDIFFSTORE out few large", 1),
        ("LPOS list 2", 3),
        ("LREM list -1 99", 1),
        ("LINSERT list AFTER 2 x", 200),
    ] {
        assert_eq!(client.run(line).integer(), Some(count), "{line}");
    }
    let claim = "XREADGROUP GROUP g d COUNT 9 CLAIM 9000000 STREAMS s >";
    assert!(client.run(claim).to_string().contains("9000-0"));
    assert!(client.run(claim).items().is_empty());
}
