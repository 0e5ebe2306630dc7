//! The drill "move in from Redis and back": runs the commands of `docs/guides/migration.md` and then of
//! `docs/guides/back-to-redis.md`, each from its top to its end.

use std::path::Path;
use std::process::Command;

use coterie_harness::visible::Snapshot;
use coterie_harness::{Cluster, DEADLINE, Options, Program, Server, wait_until};

use super::specimen::{assert_same, filled, options, run};

const GUIDE: &str = concat!(
    include_str!("../../../docs/guides/migration.md"),
    include_str!("../../../docs/guides/back-to-redis.md"),
);

fn redis(program: Program, is_newer: bool) -> Server {
    filled(
        Options::new(program).flag("repl-diskless-sync-delay", "0"),
        is_newer,
    )
}

fn type_in(lines: &str, ports: [(&str, &Server); 3], folder: &Path) {
    let ctl = Cluster::ctl_command();
    let programs = Path::new(ctl.get_program()).parent().expect("a folder");
    let path = std::env::var("PATH").unwrap_or_default();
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
        .current_dir(folder)
        .output()
        .expect("a shell");
    assert!(output.status.success(), "{lines}{output:?}");
}

/// Coterie changes `plain` before Redis becomes its replica, and `list` afterwards.
fn move_in_and_back(redis: &mut Server) {
    let (coterie, loaded) = (Server::start(options()), Server::start(options()));
    let folder = tempfile::tempdir().expect("a folder");
    let mut held = redis.connect();
    for block in GUIDE.split("```sh\n").skip(1) {
        let (lines, _) = block.split_once("```").expect("its end");
        type_in(
            lines,
            [("6379", redis), ("7001", &coterie), ("7002", &loaded)],
            folder.path(),
        );
        if lines.contains("6379 CLIENT PAUSE") {
            held.send(b"SET held 1\r\n").expect("it is sent");
            wait_until("the write is held", || {
                redis.connect().info("blocked_clients") == 1
            });
            assert_same(redis, &mut coterie.connect());
            run(&mut coterie.connect(), &["SET plain changed"]);
        } else if lines.contains("coterie-ctl import") {
            assert_same(redis, &mut loaded.connect());
        } else if lines.contains("CLIENT UNPAUSE") {
            run(&mut coterie.connect(), &["RPUSH list d"]);
        }
    }
    // Redis must not acknowledge a write that its copy from Coterie erases.
    assert!(held.read().is_error("READONLY"));
    assert!(folder.path().join("back.rdb").exists());
    run(&mut redis.connect(), &["DEL missing", "SAVE"]);
    redis.kill();
    redis.restart();
    assert_same(&coterie, &mut redis.connect());
}

fn assert_only_the_writes_differ(mut redis: Server) {
    let before = Snapshot::take(&mut redis.connect());
    move_in_and_back(&mut redis);
    let after = Snapshot::take(&mut redis.connect());
    assert_eq!(
        before.differences(&after),
        ["key list of database 0", "key plain of database 0"]
    );
}

#[test]
fn the_guide_leads_over_and_back() {
    move_in_and_back(&mut redis(Program::Oracle, false));
}

#[test]
fn redis_8_gets_back_all_that_a_client_saw() {
    let redis = redis(Program::Redis8, true);
    run(
        &mut redis.connect(),
        &[
            "ARSET array 7000 a 2",
            "VADD vectors VALUES 2 1 0.3 east SETATTR {}",
            "VADD vectors VALUES 2 0 1 north",
            "PFADD sketch a b",
            "GEOADD places 13.4 52.5 berlin",
        ],
    );
    assert_only_the_writes_differ(redis);
}

#[test]
fn valkey_gets_back_all_that_a_client_saw() {
    assert_only_the_writes_differ(redis(Program::Valkey, false));
}
