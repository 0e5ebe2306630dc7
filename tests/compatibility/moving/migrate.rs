//! `MIGRATE` to a Redis.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use coterie_harness::{Connection, Options, Program, Server, free_port};

use super::churn::run;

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

/// Moves a key to a target that runs a command on the source before it answers the first `RESTORE`. Returns the reply, and
/// the names of the commands that the target got.
fn move_during(source: &Server, line: &str) -> (String, Vec<&'static str>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("an address").port();
    let (mut other, line) = (source.connect(), line.to_owned());
    let target = std::thread::spawn(move || {
        let (stream, _) = listener.accept().expect("a connection");
        let mut names = Vec::new();
        for word in BufReader::new(&stream).split(b'\n').map_while(Result::ok) {
            let mut known = ["SELECT", "RESTORE", "DEL"].into_iter();
            if let Some(name) = known.find(|it| it.as_bytes() == word.trim_ascii()) {
                names.push(name);
                if names == ["SELECT", "RESTORE"] {
                    run(&mut other, &[&line]);
                }
                (&stream).write_all(b"+OK\r\n").expect("it is sent");
            }
        }
        names
    });
    let mut client = source.connect();
    run(&mut client, &["SET a 1"]);
    let reply = client.run(&format!("MIGRATE 127.0.0.1 {port} a 0 60000"));
    assert_eq!(client.run("EXISTS a").integer(), Some(0), "{reply:?}");
    (reply.text(), target.join().expect("the target ends"))
}

#[test]
fn a_key_that_changes_on_its_way_is_sent_again_and_never_taken_back() {
    let source = Server::subject();
    let (reply, names) = move_during(&source, "SET a 2");
    assert_eq!(reply, "OK");
    assert_eq!(names, ["SELECT", "RESTORE", "RESTORE"]);
    let (reply, names) = move_during(&source, "DEL a");
    assert!(reply.contains("ERR The key 'a' was deleted"), "{reply}");
    assert_eq!(names, ["SELECT", "RESTORE"]);
}

#[test]
fn fields_keep_their_expiry_or_their_hash_stays() {
    let (source, old) = (Server::subject(), Server::oracle());
    let new = Server::start(Options::new(Program::Redis8));
    let client = &mut source.connect();
    run(
        client,
        &[
            "HSET h a 1 b 2 c 3 d 4",
            "HEXPIRE h 9000 FIELDS 2 a b",
            "HEXPIRE h 8000 FIELDS 1 c",
        ],
    );
    let times = |client: &mut Connection| -> Vec<Option<i64>> {
        let reply = client.run("HPEXPIRETIME h FIELDS 4 a b c d");
        reply.items().iter().map(|it| it.integer()).collect()
    };
    let to = |target: &Server| format!("MIGRATE 127.0.0.1 {} h 0 60000", target.port());
    let before = times(client);
    assert!(client.run(&to(&old)).is_error("ERR The target refuses"));
    assert!(client.run(&to(&new)).is_ok());
    assert_eq!(times(&mut new.connect()), before);
    assert_eq!(client.run("EXISTS h").integer(), Some(0));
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
