//! Runs the commands of `docs/guides/migration.md`, from its top to its end.

use std::path::Path;
use std::process::Command;

use coterie_harness::{Cluster, DEADLINE, Options, Program, Server};

const GUIDE: &str = include_str!("../../../docs/guides/migration.md");

#[test]
fn the_guide_leads_over_and_back() {
    let options = Options::new(Program::Oracle).flag("repl-diskless-sync-delay", "0");
    let (redis, follower, loaded) = (Server::start(options), Server::subject(), Server::subject());
    assert_eq!(redis.connect().run("RPUSH list a b c").integer(), Some(3));
    let folder = tempfile::tempdir().expect("a folder");
    let ctl = Cluster::ctl_command();
    let programs = Path::new(ctl.get_program()).parent().expect("a folder");
    let path = std::env::var("PATH").unwrap_or_default();
    let ports = [("6379", &redis), ("7001", &follower), ("7002", &loaded)];
    let mut held = redis.connect();
    for block in GUIDE.split("```sh\n").skip(1) {
        let (lines, _) = block.split_once("```").expect("its end");
        // Word by word: a free port may contain the digits of another.
        let words = lines.split_inclusive([' ', ':', '\n']).map(|word| {
            let port = ports.iter().find(|(shown, _)| word.trim() == *shown);
            port.map_or(word.to_owned(), |(shown, server)| {
                word.replace(shown, &server.port().to_string())
            })
        });
        let output = Command::new("timeout")
            .arg(DEADLINE.as_secs().to_string())
            .args(["sh", "-euc", &words.collect::<String>()])
            .env("PATH", format!("{}:{path}", programs.display()))
            .current_dir(folder.path())
            .output()
            .expect("a shell");
        assert!(output.status.success(), "{lines}{output:?}");
        if lines.contains("CLIENT PAUSE") {
            held.send(b"SET held 1\r\n").expect("it is sent");
            coterie_harness::wait_until("the write is held", || {
                let clients = redis.connect().run("INFO clients").text();
                clients.contains("blocked_clients:1")
            });
        }
    }
    // Redis must not acknowledge a write that its copy from Coterie erases.
    assert!(held.read().is_error("READONLY"));
    assert!(folder.path().join("back.rdb").exists());
    assert_eq!(loaded.connect().run("LLEN list").integer(), Some(3));
    assert_eq!(follower.connect().run("RPUSH list d").integer(), Some(4));
    coterie_harness::wait_until("Redis follows", || {
        redis.connect().run("LLEN list").integer() == Some(4)
    });
}
