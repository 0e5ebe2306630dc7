//! Messages of a server that can't start as configured, or that ignores existing data of Redis.

use coterie_harness::process::{Process, failure};

const SMALL: &str = "--port {port} --partitions 4 --threads 1 --log-segment-size 1mb";

#[test]
fn a_fatal_error_is_said_once() {
    let said = failure(
        "--port {port} --dir file --maxclients 100",
        &[("file", "no directory")],
    );
    assert_eq!(said.matches("file").count(), 1, "{said}");
    let mut process = Process::spawn(
        "--port {port} --dir file --logfile log --maxclients 100",
        &[("file", "no directory")],
        "",
    );
    process.wait();
    for text in [process.log(), process.read("log")] {
        assert_eq!(text.matches("file").count(), 1, "{text}");
    }
}

#[test]
fn data_of_redis_is_not_passed_over_in_silence() {
    let files = [("dump.rdb", "REDIS0011")];
    let process = Process::start("--port {port} --dir elsewhere", &files, "");
    let said = process.log();
    assert!(said.contains("dump.rdb contains Redis data"), "{said}");
    let mut connection = process.connect().expect("it answers");
    assert!(connection.run("SET key value").is_ok());
    drop(connection);
    let quiet = Process::start("--port {port} --dir data", &[], "");
    assert!(!quiet.log().contains("Redis data"));
}

#[test]
fn a_join_goes_on_past_a_name_that_does_not_resolve() {
    let first = Process::start("--port {port} --partitions 4", &[], "");
    // An empty label fails without a question to a name server.
    let seeds = format!("no..name:6379 127.0.0.1:{}", first.port);
    let words = format!("--port {{port}} --partitions 4 --join {seeds}");
    let log = Process::start(&words, &[], "").log();
    assert!(
        log.contains("not joined yet") && log.contains("no..name"),
        "{log}"
    );
    assert!(log.contains("joined the cluster"), "{log}");
}

#[test]
fn a_node_passes_over_its_own_address_in_the_join_list() {
    let first = Process::start("--port {port} --partitions 4", &[], "");
    let seeds = format!("127.0.0.1:{{port}} 127.0.0.1:{}", first.port);
    let words = format!("--port {{port}} --partitions 4 --join {seeds}");
    let log = Process::start(&words, &[], "").log();
    assert!(log.contains("joined the cluster"), "{log}");
}

#[test]
fn check_config_finds_what_would_stop_a_start_and_creates_nothing() {
    let files = [
        ("redis.conf", "hz 20\nlogfile log"),
        ("users", "user a wrong"),
    ];
    let mut valid = Process::spawn(
        "--check-config redis.conf --port {port} --unixsocket data/socket",
        &files,
        "",
    );
    assert!(valid.wait().success(), "{}", valid.log());
    assert!(valid.log().ends_with("the configuration is valid\n"));
    let entries = valid.directory.path().read_dir().expect("a directory");
    assert_eq!(entries.count(), 3, "the two files, and the output");
    for (words, expected) in [
        ("--maxmemory much", "maxmemory"),
        ("--aclfile users", "users can't be loaded"),
        ("--cluster-secret-file missing", "cluster-secret-file"),
        ("--tls-port {port}", "tls-cert-file"),
        ("--cluster-size 3", "needs 'join'"),
        ("--dir users", "users"),
        ("--logfile users/log", "log file"),
        ("--http-port {port}", "can't listen"),
        ("--unixsocket missing/socket", "can't listen"),
        ("--port 0 --join 127.0.0.1:{port}", "no cluster port"),
        ("--requirepass-file missing", "requirepass-file"),
        (
            "--requirepass-second-file users",
            "needs 'requirepass-file'",
        ),
    ] {
        for check in ["", "--check-config"] {
            let said = failure(&format!("{SMALL} {words} {check}"), &files);
            assert!(said.contains(expected), "{words} {check}: {said}");
        }
    }
}

#[test]
fn check_config_reads_the_data_directory_even_of_a_running_node() {
    let running = Process::start(SMALL, &[], "");
    let (data, port) = (running.directory.path().join("data"), running.port);
    let same = format!(
        "--check-config {SMALL} --port {port} --dir {}",
        data.display()
    );
    let refuses = |words: &str, expected: &str| {
        let said = failure(&format!("{same} {words}"), &[]);
        assert!(said.contains(expected), "{words}: {said}");
    };
    let mut valid = Process::spawn(&same, &[], "");
    assert!(valid.wait().success(), "{}", valid.log());
    refuses("--dir other", "in use");
    refuses("--join 127.0.0.1:{port}", "must join with an empty one");
    refuses("--partitions 8", "created with 4");
    let mut client = running.connect().expect("it answers");
    client.expect_ok("SET key 1");
    client.run("COPY key key DB 3");
    refuses("--databases 3", "database 3 has had keys");
    client.expect_ok("SAVE");
    refuses("--partitions 8", "created with 4");
    refuses("--databases 3", "database 3 has had keys");
    for line in ["FLUSHALL", "SET key intact", "SAVE"] {
        client.expect_ok(line);
    }
    let mut lowered = Process::spawn(&format!("{same} --databases 1"), &[], "");
    assert!(lowered.wait().success(), "{}", lowered.log());

    std::fs::write(data.join("following"), "damaged").expect("a file");
    refuses("", "following is damaged");
    let checkpoints = coterie_disk::wal::checkpoint::Checkpoint::list(&data).expect("a directory");
    let checkpoint = checkpoints.last().expect("a checkpoint");
    let mut bytes = std::fs::read(checkpoint).expect("a file");
    let value = bytes.windows(6).position(|it| it == b"intact");
    bytes[value.expect("the value")] ^= 1;
    std::fs::write(checkpoint, bytes).expect("a file");
    refuses("", checkpoint.to_str().expect("a path"));
    std::fs::write(data.join("FORMAT"), "coterie log\nversion 999\n").expect("a file");
    refuses("", "999");
}
