//! Commands that need only a small part of a large value.

use coterie_harness::{Connection, Options, Program, Server};

/// Writes a stream, a set, a list and places, each of which is too large to go through on a worker.
fn fill(client: &mut Connection) {
    let mut lines = Vec::from_iter((1..=17_000).map(|id| format!("XADD s {id} a 1")));
    let places = String::from_iter((0..17_000).map(|member| format!(" 1 1 {member}")));
    lines.push(format!("GEOADD places{places}"));
    for number in 1..=100 {
        let long = number.to_string().repeat(9000);
        lines.push(format!("SADD large {number} {long}"));
        lines.push(format!("RPUSH list {long} {number}"));
    }
    let rest = [
        "SADD few 1 2 x",
        "XGROUP CREATE s g 0",
        "XREADGROUP GROUP g c STREAMS s >",
        "XCLAIM s g c 0 9000 TIME 5",
    ];
    let lines = lines.iter().map(String::as_str).chain(rest);
    let replies = client.pipeline(&Vec::from_iter(
        lines.map(|it| Vec::from_iter(it.split(' '))),
    ));
    assert!(replies.iter().all(|it| !it.is_error("")));
}

#[test]
fn small_jobs_on_large_values_are_not_offloaded() {
    let server = Server::start(Options::new(Program::Subject).flag("partitions", "1"));
    let (client, debugger) = (&mut server.connect(), &mut server.connect());
    fill(client);
    for line in [
        "SDIFFSTORE rest large few few",
        "ZDIFFSTORE rest 2 large few",
        "SINTERCARD 2 large large LIMIT 198",
        "ZINTERCARD 2 rest large",
    ] {
        assert_eq!(client.run(line).integer(), Some(198), "{line}");
    }
    assert_eq!(client.run("LPOS list 100").integer(), Some(199));
    let all = client.run("GEORADIUS places 1 1 1 km COUNT 16000 ANY");
    assert_eq!(all.items().len(), 16_000);
    // From here on, an offloaded command gets no reply.
    debugger.expect_ok("DEBUG BREAKPOINT");
    for (line, count) in [
        ("SINTERCARD 2 large few", 2),
        ("SINTERCARD 2 large large LIMIT 3", 3),
        ("ZINTERCARD 2 rest large LIMIT 3", 3),
        (
            "GEOSEARCHSTORE out places FROMLONLAT 1 1 BYRADIUS 1 km COUNT 3 ANY",
            3,
        ),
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

#[test]
fn a_limited_search_returns_the_first_places_of_the_whole_one() {
    let server = Server::start(Options::new(Program::Subject).flag("partitions", "1"));
    let mut client = server.connect();
    // Five members share each place.
    for member in 0..60 {
        client.run(&format!("GEOADD g {} {} {member}", member % 3, member % 4));
    }
    for order in ["ASC", "DESC"] {
        let search = format!("GEOSEARCH g FROMLONLAT 1 1 BYRADIUS 200 km WITHDIST {order}");
        let all = client.run(&search);
        assert_eq!(all.items().len(), 45);
        for count in [1, 5, 7, 44, 45] {
            let first = client.run(&format!("{search} COUNT {count}"));
            assert_eq!(first.items(), &all.items()[..count], "{order} {count}");
        }
    }
}
