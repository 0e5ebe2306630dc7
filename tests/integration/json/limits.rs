//! Documents and the limits of a server.

use crate::backup::tool::server;

#[test]
fn a_text_that_no_reply_can_hold_is_not_built() {
    let server = server();
    let client = &mut server.connect();
    client.expect_ok(&format!("JSON.SET k $ '[\"{}\"]'", "x".repeat(2 << 20)));
    client.expect_ok("CONFIG SET max-reply-size 4mb");
    assert!(client.run("JSON.GET k").bytes().is_some());
    let reply = client.run(&format!("JSON.GET k $[{}0]", "0,".repeat(50)));
    assert!(reply.text().contains("its result is too large"), "{reply}");
}

#[test]
fn one_value_can_be_written_to_many_places() {
    let server = server();
    let client = &mut server.connect();
    for command in ["JSON.SET", "JSON.MERGE"] {
        client.expect_ok(&format!("JSON.SET k $ [{}0]", "0,".repeat(9999)));
        client.expect_ok(&format!("{command} k $[*] '\"{}\"'", "x".repeat(2000)));
        assert_eq!(client.run("JSON.STRLEN k [9999]").integer(), Some(2000));
    }
}

#[test]
fn a_long_string_does_not_pay_for_millions_of_matches() {
    let server = server();
    let client = &mut server.connect();
    client.expect_ok(&format!("JSON.SET k $ '[[0],\"{}\"]'", "x".repeat(1 << 20)));
    let union = format!("[{}0]", "0,".repeat(1200));
    let reply = client.run(&format!("JSON.TYPE k {union}{union}"));
    assert!(
        reply.is_error("ERR the path needs too much work"),
        "{reply}"
    );
}
