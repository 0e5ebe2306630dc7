//! `MIGRATE` to a Redis.

use crate::churn::run;
use crate::common::{Connection, Options, Program, Server, free_port};

/// Checks the replies, and where the keys are afterwards.
pub fn moves_keys(source: &mut Connection) {
    let server = Server::start(Options::new(Program::Oracle));
    let (target, to) = (
        &mut server.connect(),
        format!("MIGRATE 127.0.0.1 {}", server.port()),
    );
    run(
        target,
        &["CONFIG SET requirepass secret", "SELECT 2", "SET taken 0"],
    );
    run(
        source,
        &[
            "SET one 1 EX 9000",
            "RPUSH two a b",
            "SET taken 3",
            "SET four 4",
        ],
    );
    let refused = "-ERR Target instance replied with error:";
    let steps = [
        ("absent 2 20000", "NOKEY"),
        ("one 2 20000", refused),
        ("one 2 20000 AUTH wrong", refused),
        ("one 2 20000 KEYS two", "-ERR When using MIGRATE KEYS"),
        ("one 2 20000 AUTH", "-ERR syntax error"),
        ("one 2 20000 COPY AUTH secret", "OK"),
        (
            "'' 2 20000 AUTH2 default secret KEYS two taken absent four",
            refused,
        ),
        ("one 2 20000 REPLACE AUTH secret", "OK"),
    ];
    for (rest, expected) in steps {
        let reply = source.run(&format!("{to} {rest}")).text();
        assert!(reply.starts_with(expected), "{rest}: {reply}");
    }
    let nowhere = format!("MIGRATE 127.0.0.1 {} taken 0 20000", free_port());
    assert!(source.run(&nowhere).is_error("IOERR"));
    assert_eq!(source.run("EXISTS one two four").integer(), Some(0));
    assert_eq!(
        [
            source.run("GET taken").text(),
            target.run("GET taken").text()
        ],
        ["3", "0"]
    );
    assert_eq!(target.run("EXISTS one two four").integer(), Some(3));
    assert!(target.run("TTL one").integer() > Some(8000));
}

#[test]
fn keys_move_as_from_redis() {
    moves_keys(&mut Server::oracle().connect());
    moves_keys(&mut Server::subject().connect());
}

#[test]
fn keys_stay_that_may_not_or_can_not_leave() {
    let server = Server::subject();
    let (client, to) = (
        &mut server.connect(),
        format!("MIGRATE 127.0.0.1 {}", server.port()),
    );
    run(
        client,
        &["SET a 1", "ACL SETUSER app on nopass ~app:* +@all"],
    );
    assert!(
        client
            .run(&format!("{to} a 0 20000 REPLACE"))
            .is_error("TRYAGAIN")
    );
    assert_eq!(client.run("GET a").text(), "1");
    run(client, &["AUTH app x"]);
    assert!(
        client
            .run(&format!("{to} '' 1 20000 KEYS a KEYS app:1"))
            .is_error("NOPERM")
    );
    assert_eq!(
        client.run(&format!("{to} '' 1 20000 KEYS app:1")).text(),
        "NOKEY"
    );
}
