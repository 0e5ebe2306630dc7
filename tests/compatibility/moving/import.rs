//! `coterie-ctl import` with the files that real servers write.

use std::fs;
use std::path::Path;

use coterie_engine::backup::UNFINISHED_RESTORE;
use coterie_harness::{Cluster, Link, Options, Program, Server, Setup, encode_command, wait_until};

use super::specimen::{
    assert_same, assert_says, ctl, filled, import, options, run, saved, write_all, write_small,
};

const EMPTY: [&str; 2] = ["FLUSHALL", "FUNCTION FLUSH"];

#[test]
fn rdb_files_of_each_server_are_imported() {
    let target = Server::start(options());
    let mut client = target.connect();
    for program in [Program::Oracle, Program::Redis8, Program::Valkey] {
        let is_newer = program != Program::Oracle;
        let source = filled(Options::new(program), is_newer);
        if program == Program::Redis8 {
            let lines = [
                "XADD stream IDMP producer first * name d",
                "XNACK stream group FAIL IDS 1 1-1",
                "XACK stream group 1-1",
            ];
            run(&mut source.connect(), &lines);
        }
        let said = import(&saved(&source), &[], target.port());
        assert_says(said, 0, &["Imported 28 keys and 1 libraries"]);
        assert_same(&source, &mut client);
        for key in ["hash", "large HSET"].into_iter().filter(|_| is_newer) {
            let times = client.call(&["HPEXPIRETIME", key, "FIELDS", "2", "two", "2.5"]);
            let latest = times.items().iter().filter_map(|it| it.integer()).max();
            assert_eq!(latest, Some(4_000_000_000_123), "{program:?} {key}");
        }
        let address = format!("127.0.0.1:{}", source.port());
        let compared = ctl(&["compare", &address], target.port());
        assert_says(compared, 0, &["All keys are equal"]);
        run(&mut client, &EMPTY);
    }
}

#[test]
fn hints_for_eviction_are_kept() {
    for (policy, option, question) in [("lfu", "FREQ", "FREQ"), ("lru", "IDLETIME", "IDLETIME")] {
        let with_policy = |options: Options| {
            let options = options.flag("maxmemory-policy", &format!("allkeys-{policy}"));
            options.flag("lfu-decay-time", "0")
        };
        let source = Server::start(with_policy(Options::new(Program::Oracle)));
        let mut client = source.connect();
        run(&mut client, &["SET key value"]);
        let dump = client.run("DUMP key");
        let dump = dump.bytes().expect("a dump");
        let words: [&[u8]; 6] = [b"RESTORE", b"used", b"0", dump, option.as_bytes(), b"200"];
        assert!(client.call(&words).is_ok());
        let file = saved(&source);
        let imported = Server::start(with_policy(options()));
        assert_says(import(&file, &[], imported.port()), 0, &[]);
        let started = Server::start(with_policy(options()).dir(&source.dir()));
        for target in [imported, started] {
            let found = target.connect().call(&["OBJECT", question, "used"]);
            assert!(found.integer() >= Some(199), "{policy}: {found}");
        }
    }
}

#[test]
fn values_of_modules_are_named_and_left_out_only_on_request() {
    let source = Server::start(Options::new(Program::Redis8).flag("rdbchecksum", "no"));
    let lines = [
        "VADD one VALUES 2 1 1 a",
        "VADD two VALUES 2 1 1 a",
        "SET plain text",
    ];
    run(&mut source.connect(), &lines);
    let (file, target) = (saved(&source), Server::start(options()));
    // One bit in the ID of `vectorset` makes it the type of an unknown module.
    let mut bytes = fs::read(&file).expect("the file");
    while let Some(at) = bytes.windows(5).position(|it| it == b"\x81\xbd\xe7-\xa2") {
        bytes[at + 1] ^= 0x10;
    }
    fs::write(&file, bytes).expect("the file");
    let named = ["type rectorset: 2"];
    let refused = import(&file, &[], target.port());
    assert_says(refused, 1, &[named[0], "--skip"]);
    assert_eq!(target.connect().run("DBSIZE").integer(), Some(0));
    assert_says(import(&file, &["--skip"], target.port()), 0, &named);
    assert_eq!(target.connect().run("KEYS *").items().len(), 1);

    let beside = options().dir(&source.dir());
    let said = Server::try_start(beside.clone()).err().expect("no start");
    assert!(
        said.contains(named[0]) && said.contains("import-skip"),
        "{said}"
    );
    let started = Server::start(beside.flag("import-skip", "yes"));
    assert_eq!(started.connect().run("DBSIZE").integer(), Some(1));
}

#[test]
fn bad_files_and_targets_are_refused_before_anything_is_written() {
    let source = Server::start(Options::new(Program::Oracle).flag("rdbcompression", "no"));
    write_small(&mut source.connect());
    let good = fs::read(saved(&source)).expect("the file");
    let target = Server::start(options());
    let (file, mut client) = (source.dir().join("bad"), target.connect());
    let found = |text: &[u8]| good.windows(text.len()).position(|it| it == text);
    let value = found(b"compressible").expect("the key") + 100;
    let changed = |at: usize, byte: u8| [&good[..at], &[byte], &good[at + 1..]].concat();
    let unchecked = |bytes: &[u8]| [&bytes[..bytes.len() - 8], &[0; 8]].concat();
    let cases: [(Vec<u8>, &[&str]); 5] = [
        (
            good[..value].to_vec(),
            &["at byte", "key \"compressible\"", "is truncated", "BGSAVE"],
        ),
        (changed(value, b'!'), &["at byte", "checksum"]),
        (changed(7, b'9'), &["checksum"]),
        (
            unchecked(&changed(found(b"zwei").expect("the field") - 1, 0xbf)),
            &["key \"hash\"", "damaged"],
        ),
        (
            b"some text".to_vec(),
            &["at byte 0", "neither an RDB file nor a command"],
        ),
    ];
    for (bytes, words) in cases {
        fs::write(&file, bytes).expect("a file");
        assert_says(import(&file, &["--skip"], target.port()), 1, words);
        assert_eq!(client.run("DBSIZE").integer(), Some(0));
    }
    let missing = import(Path::new("nowhere.rdb"), &[], target.port());
    assert_says(missing, 1, &["nowhere.rdb"]);

    fs::write(&file, unchecked(&good)).expect("a file");
    let narrow = Server::start(options().flag("databases", "2"));
    assert_says(import(&file, &[], narrow.port()), 1, &["database 3"]);
    run(&mut client, &["SELECT 5", "SET other key"]);
    assert_says(
        import(&file, &[], target.port()),
        1,
        &["needs an empty one"],
    );
    run(&mut client, &["FLUSHALL"]);
    assert_says(import(&file, &[], target.port()), 0, &[]);
    assert_same(&source, &mut client);
}

#[test]
fn an_import_that_fails_in_the_middle_is_marked_and_can_go_on() {
    let source = filled(Options::new(Program::Oracle), false);
    let (file, target) = (saved(&source), Server::start(options()));
    let mut client = target.connect();
    run(
        &mut client,
        &["ACL SETUSER default resetkeys ~coterie:* ~l*"],
    );
    assert_says(
        import(&file, &[], target.port()),
        1,
        &["NOPERM", "not finished"],
    );
    assert_eq!(
        client.call(&["EXISTS", UNFINISHED_RESTORE]).integer(),
        Some(1)
    );
    run(&mut client, &["ACL SETUSER default allkeys"]);
    assert_says(import(&file, &[], target.port()), 0, &["Resuming"]);
    assert_same(&source, &mut client);
}

#[test]
fn an_import_that_loses_keys_to_eviction_is_not_finished() {
    let source = Server::oracle();
    let script = "for i = 1, 2000 do redis.call('SET', i, string.rep('x', 10000), 'EX', 99999) end";
    assert!(!source.connect().call(&["EVAL", script, "0"]).is_error(""));
    let small = options().flag("maxmemory", "15mb");
    let target = Server::start(small.flag("maxmemory-policy", "volatile-lru"));
    let said = import(&saved(&source), &[], target.port());
    assert_says(said, 1, &["the files have 2000", "evicted", "not finished"]);
    let mark = target.connect().call(&["EXISTS", UNFINISHED_RESTORE]);
    assert_eq!(mark.integer(), Some(1));
}

/// Returns a server whose append-only file has a base, and behind it what only a careful replay gets right.
pub fn with_log(options: Options) -> Server {
    let server = Server::start(options.flag("appendonly", "yes"));
    let mut client = server.connect();
    write_all(&mut client);
    run(&mut client, &["BGREWRITEAOF"]);
    wait_until("the base is written", || {
        let info = client.run("INFO persistence").text();
        info.contains("aof_rewrite_in_progress:0") && info.contains("aof_rewrite_scheduled:0")
    });
    // Nothing expires within a transaction.
    let lines = [
        "MULTI",
        "SET extended first PX 300",
        "SET gone soon PX 300",
        "RPUSH kept a",
        "PEXPIRE kept 300",
        "RPUSH kept b",
        "PERSIST kept",
        "APPEND extended -second",
        "EXPIRE extended 100000",
        "EXEC",
        "RENAME plain elsewhere",
        // Redis 8 logs it as HSETEX.
        "HINCRBYFLOAT hash one 0.5",
        "SUNIONSTORE union numbers words",
        "XREADGROUP GROUP group bob STREAMS stream >",
        "SELECT 3",
        "MSET a 1 b 2",
        "EVAL \"return redis.call('INCR', KEYS[1])\" 1 a",
        "SELECT 0",
    ];
    run(&mut client, &lines);
    wait_until("the first times have passed", || {
        client.run("EXISTS gone").integer() == Some(0)
    });
    server
}

#[test]
fn append_only_files_are_imported_into_a_cluster() {
    let cluster = Cluster::start(
        Setup::new(3, Link::Loopback)
            .sharded()
            .flag("partitions", "16"),
    );
    let (port, mut client) = (cluster.address(1).port(), cluster.client(0));
    for (program, preamble) in [(Program::Oracle, "no"), (Program::Redis8, "yes")] {
        let options = Options::new(program).flag("aof-use-rdb-preamble", preamble);
        let source = with_log(options.flag("aof-timestamp-enabled", "yes"));
        assert_says(
            import(&source.dir().join("appendonlydir"), &[], port),
            0,
            &[],
        );
        assert_same(&source, &mut client);
        let idle = client.run("XPENDING stream group IDLE 3600000 - + 10");
        assert_eq!(idle.items(), [], "times of delivery are kept");
        let address = format!("127.0.0.1:{}", source.port());
        assert_says(ctl(&["compare", &address, "--all"], port), 0, &[]);
        run(&mut client, &EMPTY);
    }
}

#[test]
fn old_append_only_files_are_imported_up_to_a_cut_on_request() {
    let source = Server::oracle();
    let mut client = source.connect();
    run(
        &mut client,
        &[
            "DEBUG SET-ACTIVE-EXPIRE 0",
            "SET early 1 PX 1",
            "SET moved 1",
        ],
    );
    let mut bytes = fs::read(saved(&source)).expect("the preamble");
    let add = |bytes: &mut Vec<u8>, lines: &[&str]| {
        for line in lines {
            bytes.extend(encode_command(&line.split(' ').collect::<Vec<_>>()));
        }
    };
    let lines = [
        "PERSIST early",
        "SET relative 1 EX 100000",
        "BF.LOAD it 1",
        "TS.ADD hits 1700000000000 1",
        "TS.INCRBY hits 2",
        "SHUTDOWN",
    ];
    add(&mut bytes, &lines);
    let dump = client.run("DUMP moved");
    let dump = dump.bytes().expect("a dump");
    bytes.extend(encode_command(&[
        b"RESTORE-ASKING",
        &b"arrived"[..],
        b"0",
        dump,
    ]));
    let whole = format!("byte {}", bytes.len());
    add(&mut bytes, &["MULTI", "SET half 1", "EXEC"]);
    let file = source.dir().join("appendonly.aof");
    fs::write(&file, &bytes[..bytes.len() - 3]).expect("a file");

    let target = Server::start(options());
    let import = |flags: &[&str]| import(&file, flags, target.port());
    assert_says(import(&["--skip"]), 1, &[&whole, "--truncated"]);
    let named = ["commands BF.LOAD: 1", "commands SHUTDOWN: 1", "--skip"];
    assert_says(import(&["--truncated"]), 1, &named);
    assert_says(
        import(&["--truncated", "--skip"]),
        0,
        &["Imported 5 keys", &whole],
    );
    let mut client = target.connect();
    assert_eq!(client.run("TS.GET hits").items()[1].text(), "3");
    assert_eq!(client.run("TTL early").integer(), Some(-1));
    let left = client.run("TTL relative").integer().expect("a number");
    assert!((90_000..=100_000).contains(&left), "{left}");
}
