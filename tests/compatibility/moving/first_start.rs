//! A first start beside the files of Redis.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use coterie_harness::{Options, Program, Server, encode_command, free_port, wait_until};

use super::import::with_log;
use super::specimen::{assert_same, filled, options, run, saved};

fn keys(server: &Server) -> Option<i64> {
    server.connect().run("DBSIZE").integer()
}

fn logged(lines: &[&str]) -> Vec<u8> {
    let encode = |line: &&str| encode_command(&line.split(' ').collect::<Vec<_>>());
    lines.iter().flat_map(encode).collect()
}

/// Sets the time of a file's last change, in Unix seconds.
fn date(path: &Path, seconds: u64) {
    let file = fs::File::open(path).expect("the file");
    let dated = file.set_modified(UNIX_EPOCH + Duration::from_secs(seconds));
    dated.expect("a new time");
}

#[track_caller]
fn stops(options: &Options, words: &[&str]) {
    let said = Server::try_start(options.clone()).err().expect("no start");
    assert!(words.iter().all(|word| said.contains(word)), "{said}");
}

fn copy(files: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a folder");
    for entry in fs::read_dir(files).expect("a folder").flatten() {
        match entry.path().is_dir() {
            true => copy(&entry.path(), &to.join(entry.file_name())),
            false => drop(fs::copy(entry.path(), to.join(entry.file_name())).expect("a copy")),
        }
    }
}

#[test]
fn an_rdb_file_is_loaded_once_and_left_as_it_is() {
    let source = filled(Options::new(Program::Valkey), true);
    let folder = tempfile::tempdir().expect("a folder");
    let (bytes, file) = (
        fs::read(saved(&source)).unwrap(),
        folder.path().join("old.rdb"),
    );
    fs::write(&file, &bytes).expect("a file");
    let mut server = Server::start(options().dir(folder.path()).flag("dbfilename", "old.rdb"));
    assert_same(&source, &mut server.connect());
    server.kill();
    server.restart();
    assert_same(&source, &mut server.connect());
    let time = server.connect().run("HPEXPIRETIME hash FIELDS 1 two");
    assert_eq!(time.items()[0].integer(), Some(4_000_000_000_123));
    run(&mut server.connect(), &["FLUSHALL"]);
    server.kill();
    server.restart();
    assert_eq!(keys(&server), Some(0));
    assert_eq!(fs::read(&file).expect("the file"), bytes);
}

#[test]
fn a_directory_that_was_used_is_never_loaded_into() {
    let source = Server::oracle();
    run(&mut source.connect(), &["SET key value"]);
    let mut server = Server::start(options());
    server.kill();
    fs::copy(saved(&source), server.dir().join("dump.rdb")).expect("a copy");
    server.restart();
    assert_eq!(keys(&server), Some(0));
    assert!(server.log_tail().contains("coterie-ctl import"));
    let declined = options().dir(&source.dir()).flag("import-at-start", "no");
    assert_eq!(keys(&Server::start(declined)), Some(0));
}

#[test]
fn the_append_only_file_goes_first_unless_it_is_turned_off() {
    let source = with_log(Options::new(Program::Oracle));
    saved(&source);
    run(&mut source.connect(), &["SET only logged"]);
    let folders = [(); 2].map(|()| tempfile::tempdir().expect("a folder"));
    folders.iter().for_each(|it| copy(&source.dir(), it.path()));
    date(&folders[0].path().join("dump.rdb"), 1000);
    let mut server = Server::start(options().dir(folders[0].path()));
    assert!(server.log_tail().contains("dump.rdb is ignored"));
    assert_same(&source, &mut server.connect());
    server.kill();
    server.restart();
    assert_same(&source, &mut server.connect());

    run(&mut source.connect(), &["DEL only"]);
    let server = Server::start(options().dir(folders[1].path()).flag("appendonly", "no"));
    assert_same(&source, &mut server.connect());
}

/// A start that fails leaves the directory as a kill at that place does.
#[test]
fn damage_stops_the_start_and_the_next_one_begins_again() {
    let source = with_log(Options::new(Program::Oracle));
    let folder = tempfile::tempdir().expect("a folder");
    copy(&source.dir(), folder.path());
    let parts = folder.path().join("appendonlydir");
    let last = parts.join("appendonly.aof.2.incr.aof");
    let good = fs::read(&last).expect("the commands");
    let beside = options().dir(folder.path());
    let stray = b"*3\r\n$3\r\nSET\r\n$5\r\nstray\r\n$1\r\n1\r\n?";
    fs::write(&last, [&good, &stray[..]].concat()).expect("a file");
    let place = format!("incr.aof at byte {}", good.len() + stray.len() - 1);
    stops(&beside, &[&place, "import-at-start no"]);
    fs::remove_file(&last).expect("the file");
    stops(&beside, &["2.incr.aof: No such file"]);
    fs::write(&last, [&good, &stray[..9]].concat()).expect("a file");
    stops(
        &beside.clone().flag("aof-load-truncated", "no"),
        &["is truncated"],
    );
    let server = Server::start(beside);
    assert_same(&source, &mut server.connect());
}

#[test]
fn a_kill_while_loading_loses_nothing() {
    let source = Server::oracle();
    run(&mut source.connect(), &["DEBUG POPULATE 30000"]);
    saved(&source);
    let mut first = std::process::Command::new(Program::Subject.path());
    first.args(["--partitions", "16", "--log-segment-size", "1mb", "--port"]);
    first.arg(free_port().to_string());
    let mut first = first
        .arg("--dir")
        .arg(source.dir())
        .spawn()
        .expect("a server");
    let segment = source.dir().join(format!("segment-{:020}.log", 1));
    wait_until("the log is begun", || segment.exists());
    first.kill().expect("the process");
    first.wait().expect("its end");
    let server = Server::start(options().dir(&source.dir()));
    assert_eq!(keys(&server), Some(30000));
}

#[test]
fn an_append_only_file_that_may_be_a_leftover_stops_the_start() {
    let folder = tempfile::tempdir().expect("a folder");
    let [log, snapshot] = ["appendonly.aof", "dump.rdb"].map(|name| folder.path().join(name));
    let beside = options().dir(folder.path());
    fs::write(&snapshot, b"REDIS0004\0\x01k\x01v\xff").expect("a file");
    date(&snapshot, 2000);
    fs::write(&log, "").expect("a file");
    let with_log = beside.clone().flag("appendonly", "yes");
    stops(&beside, &["is empty", "appendonly no"]);
    stops(&with_log, &["is empty", "appendonly no"]);
    fs::write(&log, logged(&["MSET a 1 b 2"])).expect("a file");
    date(&log, 1000);
    stops(&beside, &["unclear", "appendonly yes", "appendonly no"]);
    assert_eq!(keys(&Server::start(with_log)), Some(2));
}

#[test]
fn a_leftover_mark_drops_no_data_of_others() {
    let folder = tempfile::tempdir().expect("a folder");
    let (mark, beside) = (
        folder.path().join("IMPORTING"),
        options().dir(folder.path()),
    );
    let mut server = Server::start(beside.clone());
    run(&mut server.connect(), &["SET key value"]);
    server.kill();
    let format = fs::read_to_string(folder.path().join("FORMAT")).expect("the file");
    let (_, own) = format.split_once("id ").expect("the id of the log");
    // An earlier release has served in spite of the mark.
    fs::write(&mark, own).expect("a file");
    stops(&beside, &["IMPORTING", "Remove that file"]);
    fs::remove_dir_all(folder.path().join("topology")).expect("the folder");
    for other in ["", "0123456789abcdef0123456789abcdef\n"] {
        fs::write(&mark, other).expect("a file");
        stops(&beside, &["IMPORTING", "Remove that file"]);
    }
    fs::remove_file(&mark).expect("the file");
    assert_eq!(keys(&Server::start(beside)), Some(1));
}

#[test]
fn a_replay_keeps_times_of_delivery_and_long_times_to_live() {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now_ms = now.expect("a time").as_millis();
    let lines: [&str; 6] = [
        "SET long 1 EX 1000000000",
        "XADD stream 1-1 name a",
        "XGROUP CREATE stream group 0",
        &format!("PEXPIREAT stream {}", now_ms - 10_000),
        &format!(
            "XCLAIM stream group bob 0 1-1 TIME {} FORCE JUSTID",
            now_ms - 20_000
        ),
        "PERSIST stream",
    ];
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("appendonly.aof"), logged(&lines)).expect("a file");
    let server = Server::start(options().dir(folder.path()));
    let mut client = server.connect();
    assert!(client.run("TTL long").integer() > Some(999_000_000));
    let pending = client.run("XPENDING stream group - + 1").items();
    let idle = pending[0].items()[2].integer().expect("a number");
    assert!((10_000..3_600_000).contains(&idle), "{idle}");
}
