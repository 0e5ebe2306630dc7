//! Documents stay equal to those of valkey-json, where some commands have other effects than in Redis.

use super::source::Source;
use super::{encode, file, has, import, run, server};

#[test]
fn commands_have_the_effect_that_they_had_at_their_source() {
    let commands = encode(&[
        r#"JSON.SET a $ ["x",true,1]"#,
        "JSON.CLEAR a $.*",
        r#"JSON.SET b $ {"x":1}"#,
        "JSON.DEL b $.x",
        "JSON.SET c $ [[1,2,3],[1,2,3]]",
        "JSON.ARRTRIM c $[0] -2 1",
        "JSON.ARRTRIM c $[1] 1 -1",
    ]);
    for (field, module, expected) in [
        (
            "\x0avalkey-ver",
            "json",
            [r#"["",false,0] [[1,2],[]]"#, "1"],
        ),
        (
            "\x09redis-ver",
            "ReJSON",
            [r#"["x",true,0] [[2],[2,3]]"#, "0"],
        ),
    ] {
        let (server, mut client) = server();
        let state = || ["JSON.MGET a c .", "EXISTS b"].map(|it| run(&mut server.connect(), &[it]));
        let snapshot = file("REDIS0011", &[b"\xfa", field.as_bytes(), b"\x058.0.0"]);
        import(&server, &[&snapshot[..], &commands].concat(), "").unwrap();
        assert_eq!(state(), expected);
        client.expect_ok("FLUSHALL");
        let source = Source::start(&snapshot);
        source.answer(
            "0 HELLO 2",
            &format!("[ modules [ [ name {module} ver :1 ] ] ]"),
        );
        source.attach(&mut client);
        source.send(&commands);
        assert_eq!(state(), expected);
    }
}

#[test]
fn a_replica_gets_no_negative_index() {
    let (server, mut client) = server();
    client.expect_ok("JSON.SET k $ [1,2,3]");
    let mut replica = server.connect();
    replica.send(b"SYNC\r\n").unwrap();
    let mut read_until = |word: &str| {
        let (bytes, _) = replica.read_bytes_until(|it| String::from_utf8_lossy(it).contains(word));
        String::from_utf8_lossy(&bytes).into_owned()
    };
    read_until("REDIS");
    run(&mut client, &["JSON.ARRPOP k $ 0", "SET finished 1"]);
    has(
        &read_until("finished"),
        &String::from_utf8_lossy(&encode(&["JSON.ARRTRIM k $ 1 2147483647"])),
    );
}
