//! Targets that are not empty, circles, and a made-up source that dies, falls silent or sends what is unfit.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, UNIX_EPOCH};

use coterie_harness::{Connection, DEADLINE, Server};

use super::{begin, info, refused, run_all, wait_for};

const ID: &str = "0123456789012345678901234567890123456789";
/// An RDB file with the keys `a` and `b`, and no checksum.
const FILE: &[u8] = b"REDIS0009\xfe\x00\x00\x01a\x011\x00\x01b\x012\xff\0\0\0\0\0\0\0\0";

/// A source that refuses all commands but `PSYNC`, which the test answers.
pub(super) struct MadeUp {
    port: u16,
    asked: Receiver<(String, TcpStream)>,
}

impl MadeUp {
    pub(super) fn followed_by(target: &mut Connection) -> MadeUp {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let (tell, asked) = channel();
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let tell = tell.clone();
                std::thread::spawn(move || {
                    until_psync(socket).map(|asked| tell.send(asked).is_ok())
                });
            }
        });
        begin(target, port);
        MadeUp { port, asked }
    }

    /// Waits for a `PSYNC` with these arguments, and answers it.
    fn answer(&self, arguments: &str, parts: &[&[u8]]) -> TcpStream {
        let (asked, mut socket) = self.asked.recv_timeout(DEADLINE).expect("a PSYNC");
        assert_eq!(asked, arguments);
        socket.write_all(&parts.concat()).unwrap();
        socket
    }

    /// Answers with a copy of this size, of which it sends these bytes.
    pub(super) fn copy(&self, size: usize, bytes: &[u8]) -> TcpStream {
        let head = format!("\n\n+FULLRESYNC {ID} 100\r\n\n\n${size}\r\n");
        self.answer("? -1", &[head.as_bytes(), bytes])
    }

    /// Answers with a whole copy, and this stream behind it.
    pub(super) fn stream(&self, stream: &str) -> TcpStream {
        self.copy(FILE.len(), &[FILE, stream.as_bytes()].concat())
    }
}

fn until_psync(mut socket: TcpStream) -> Option<(String, TcpStream)> {
    let mut lines = BufReader::new(socket.try_clone().ok()?)
        .lines()
        .map_while(Result::ok);
    loop {
        let count: usize = lines.next()?.strip_prefix('*')?.parse().ok()?;
        let words: Vec<_> = lines.by_ref().take(2 * count).skip(1).step_by(2).collect();
        if words.first()? == "PSYNC" {
            return Some((words[1..].join(" "), socket));
        }
        socket.write_all(b"-ERR unknown command\r\n").ok()?;
    }
}

#[test]
fn a_target_with_data_a_wrong_address_and_the_server_itself_are_refused() {
    let (source, target) = (Server::oracle(), Server::subject());
    let (mut to, line) = (
        target.connect(),
        format!("REPLICAOF 127.0.0.1 {}", source.port()),
    );
    refused(&mut to, "REPLICAOF 127.0.0.1 65536", "Invalid master port");
    refused(&mut to, "REPLICAOF 'a b' 1", "Invalid master host");
    refused(&mut to, "REPLICAOF NO ONE NOW", "syntax");
    refused(
        &mut to,
        &format!("REPLICAOF localhost {}", target.port()),
        "is this server",
    );
    run_all(
        &mut to,
        "REPLICAOF NO ONE\nSELECT 5\nSET own data\nSELECT 0",
    );
    refused(&mut to, &line, "database 5 has keys");
    run_all(
        &mut to,
        "FLUSHALL\nFUNCTION LOAD \"#!lua name=a\\nredis.register_function('f', function() end)\"",
    );
    refused(&mut to, &line, "FUNCTION FLUSH");
    run_all(
        &mut to,
        "FUNCTION FLUSH\nACL SETUSER app on nopass ~* +@all -@admin",
    );
    let mut app = target.connect();
    run_all(&mut app, "AUTH app any");
    refused(&mut app, &line, "NOPERM");

    // A replica of this node passes on the replication id that it got here.
    let own = to.run("COTERIE.NODE LIST").items()[0].items();
    let is_id = |text: &String| text.len() == 40;
    let own = own
        .iter()
        .map(|it| it.text())
        .find(is_id)
        .expect("the node's id");
    let replica = MadeUp::followed_by(&mut to);
    let line = format!("+FULLRESYNC {}{} 0\r\n", &own[..16], &ID[16..]);
    let _link = replica.answer("? -1", &[line.as_bytes()]);
    wait_for(&mut to, "master_last_error", "a replica of it");
    refused(&mut to, "REPLICAOF NO ONE", "FORCE");
    run_all(&mut to, "REPLICAOF NO ONE FORCE\nSET own data");
}

#[test]
fn a_part_of_a_copy_never_looks_whole() {
    let mut target = Server::subject();
    let mut to = target.connect();
    let source = MadeUp::followed_by(&mut to);
    let link = source.copy(FILE.len(), &FILE[..18]);
    wait_for(&mut to, "master_sync_keys", "1");
    assert_eq!(info(&mut to, "master_sync_in_progress"), "1");
    assert_eq!(
        info(&mut to, "master_sync_total_bytes"),
        FILE.len().to_string()
    );
    refused(&mut to, "REPLICAOF NO ONE", "a full sync is in progress");
    drop(link);
    wait_for(
        &mut to,
        "master_last_error",
        "at byte 16 of the RDB snapshot",
    );
    target.kill();
    target.restart();
    let mut to = target.connect();
    for line in [
        "GET a",
        "DBSIZE",
        "EVAL \"return redis.call('get','a')\" 0",
        "COTERIE.BACKUP STATE",
    ] {
        refused(&mut to, line, "LOADING");
    }
    refused(&mut to, "REPLICAOF NO ONE", "FORCE");
    run_all(&mut to, "REPLICAOF NO ONE FORCE");
    assert_eq!(to.run("DBSIZE").integer(), Some(0));
}

#[test]
fn a_new_repl_timeout_reaches_a_copy_that_is_under_way() {
    let target = Server::subject();
    let mut to = target.connect();
    run_all(&mut to, "CONFIG SET repl-timeout 9000");
    let source = MadeUp::followed_by(&mut to);
    let _link = source.copy(FILE.len(), &FILE[..18]);
    wait_for(&mut to, "master_sync_keys", "1");
    run_all(&mut to, "CONFIG SET repl-timeout 1");
    wait_for(&mut to, "master_last_error", "sent nothing for 1s");
}

#[test]
fn the_page_has_the_progress_of_the_copy_and_the_lag() {
    let (target, site) = coterie_harness::site::server(&[]);
    let following = || site.json("/api/cluster")["following"].clone();
    let shows = |is_up: bool, words: &str| {
        coterie_harness::wait_until(words, || {
            let state = following();
            state["isUp"] == is_up && state["text"].as_str().is_some_and(|it| it.contains(words))
        });
    };
    assert!(following().is_null());
    let source = MadeUp::followed_by(&mut target.connect());
    let mut link = source.copy(FILE.len(), &FILE[..16]);
    shows(
        false,
        &format!("full sync in progress, 1 keys and 16B of {}B", FILE.len()),
    );
    // A transaction is applied only when it is whole.
    link.write_all(&[&FILE[16..], b"MULTI\r\n"].concat())
        .unwrap();
    shows(true, ": 7B and at most");
    link.write_all(b"EXEC\r\n").unwrap();
    shows(true, ": 0B and at most");
}

#[test]
fn an_unfit_copy_stops_with_its_place() {
    let target = Server::subject();
    let mut to = target.connect();
    let checksum = [&FILE[..FILE.len() - 1], b"\x01"].concat();
    // The id of Valkey's type `bloomfltr`, and a value without content.
    let module = b"REDIS0009\x07\x03doc\x81\x6e\x5a\x28\x99\xf9\x6d\xac\x01\x00";
    for (file, words) in [
        (&checksum[..], "checksum"),
        (&FILE[..18], "at byte 16"),
        (b"REDIS0099\x63", "type or opcode 99 is not supported"),
        (module, "\"doc\" of database 0 has the type bloomfltr"),
    ] {
        let _link = MadeUp::followed_by(&mut to).copy(file.len(), file);
        wait_for(&mut to, "master_last_error", words);
        wait_for(&mut to, "master_link_stopped", "1");
        refused(&mut to, "GET a", "LOADING");
    }
}

#[test]
fn a_stream_goes_on_behind_its_last_whole_transaction_and_stops_at_what_fails() {
    let target = Server::subject();
    let mut to = target.connect();
    let source = MadeUp::followed_by(&mut to);
    let (whole, begun) = (
        b"SELECT 2\r\nINCR n\r\n",
        b"MULTI\r\nINCR n\r\nSELECT 4\r\n",
    );
    // The source falls silent inside the transaction.
    let _silent = source.copy(FILE.len(), &[FILE, whole, begun].concat());
    wait_for(&mut to, "master_link_status", "up");
    run_all(&mut to, "CONFIG SET repl-timeout 3");
    wait_for(&mut to, "master_last_error", "sent nothing");
    run_all(&mut to, "CONFIG SET repl-timeout 60");
    let from = format!("{ID} {}", 100 + whole.len() + 1);
    let mut link = source.answer(&from, &[b"+CONTINUE\r\n", begun, b"EXEC\r\n"]);
    run_all(&mut to, "SELECT 2");
    coterie_harness::wait_until("the transaction", || to.run("GET n").text() == "2");
    link.write_all(b"BF.LOAD seen 1\r\n").unwrap();
    wait_for(&mut to, "master_last_error", "sent BF.LOAD");
    refused(&mut to, "REPLICAOF NO ONE", "BF.LOAD");

    for (stream, words) in [
        (
            "LPUSH a x\r\n",
            "LPUSH of the key \"a\" failed here: WRONGTYPE",
        ),
        (
            "TS.ADD t 1 1\r\nTS.MADD t 2 1 t 1 2\r\n",
            "TS.MADD of the key \"t\" failed here",
        ),
        (
            "MULTI\r\nSET b 1\r\nSADD b x\r\nEXEC\r\n",
            "SADD of the key \"b\" failed here: WRONGTYPE",
        ),
        ("CONFIG SET timeout 1\r\n", "sent CONFIG"),
        ("SELECT 99\r\nDEL a\r\n", "raise 'databases'"),
    ] {
        run_all(&mut to, &format!("REPLICAOF 127.0.0.1 {}", source.port));
        let _link = source.stream(stream);
        wait_for(&mut to, "master_last_error", words);
        wait_for(&mut to, "master_link_stopped", "1");
    }
    run_all(&mut to, "REPLICAOF NO ONE FORCE\nSELECT 0");
    assert_eq!(to.run("INCR b").integer(), Some(3));
}

#[test]
fn a_delivery_keeps_its_time_and_force_overtakes_a_switch_that_is_stuck() {
    let target = Server::subject();
    let (mut to, mut first) = (target.connect(), target.connect());
    let source = MadeUp::followed_by(&mut to);
    // The delivery is after the time that is held, and before the node's clock.
    std::thread::sleep(Duration::from_millis(20));
    let delivered = UNIX_EPOCH.elapsed().unwrap().as_millis();
    std::thread::sleep(Duration::from_millis(20));
    let mut link = source.stream(&format!(
        "XADD s 1-1 f v\r\nXGROUP CREATE s g 0\r\nXCLAIM s g c 0 1-1 TIME {delivered} FORCE JUSTID\r\n"
    ));
    coterie_harness::wait_until("the time of the delivery", || {
        format!("{:?}", to.run("XINFO STREAM s FULL")).contains(&delivered.to_string())
    });
    let pending = to.run("XPENDING s g - + 1").items()[0].items();
    assert!(pending[2].integer() >= Some(0), "{pending:?}");

    run_all(&mut to, "CONFIG SET maxmemory 1");
    link.write_all(b"INCR a\r\n").unwrap();
    wait_for(&mut to, "master_last_error", "OOM");
    first.send(b"REPLICAOF NO ONE\r\n").unwrap();
    // The later of two requests replaces the earlier, and either may be the later.
    coterie_harness::wait_until("FORCE", || to.run("REPLICAOF NO ONE FORCE").is_ok());
    // The other client gets an answer as well.
    first.read();
    assert_eq!(info(&mut to, "role"), "master");
}
