//! Flags and configuration files written for `redis-server`.

use coterie_harness::process::{Process, failure};

/// Starts a server with these arguments after those that every test needs.
fn with(words: &str) -> Process {
    Process::start(&format!("--port {{port}} --dir data {words}"), &[], "")
}

fn get(process: &Process, name: &str) -> String {
    let mut connection = process.connect().expect("it answers");
    connection.call(&["CONFIG", "GET", name]).items()[1].text()
}

#[test]
fn flags_of_redis_server_start_it() {
    for (words, name, value) in [
        (
            "--appendonly yes --maxmemory-policy allkeys-lru",
            "maxmemory-policy",
            "allkeys-lru",
        ),
        ("--save 60 1 --loglevel warning", "save", "60 1"),
        (
            "--appendfilename app.aof --dbfilename app.rdb",
            "appendfilename",
            "app.aof",
        ),
        (
            "--daemonize no --supervised no --tls-port 0",
            "tls-port",
            "0",
        ),
        (
            "--io-threads 2 --save '' --bind 127.0.0.1 -::1",
            "io-threads",
            "2",
        ),
    ] {
        assert_eq!(get(&with(words), name), value, "{words}");
    }
    let process = with("--io-threads 2 --save 60 1");
    let warnings = process
        .log()
        .matches("no effect here: io-threads\n")
        .count();
    assert_eq!(warnings, 1, "{}", process.log());
}

/// The files are laid out as in the Kubernetes charts for Redis.
#[test]
fn a_redis_conf_starts_it_with_what_it_includes() {
    let files = [
        (
            "redis.conf",
            "# Common\r\nport {port}\r\nbind 127.0.0.1\r\ndir \"data\"\r\nappendonly yes\r\nsave \"\"\r\ninclude master.conf\r\n",
        ),
        (
            "master.conf",
            "aclfile users.acl\nrename-command FLUSHDB \"\"\nrename-command FLUSHALL \"\"\n",
        ),
        (
            "data/users.acl",
            "\u{feff}user default on nopass ~* &* +@all\r\nuser alice on\t>secret ~* &* +@all\r\n",
        ),
    ];
    let process = Process::start("redis.conf --timeout 100", &files, "");
    let mut connection = process.connect().expect("it answers");
    for login in ["AUTH default any", "AUTH alice secret"] {
        assert!(connection.run(login).is_ok(), "{login}");
        for line in ["FLUSHALL SYNC", "FLUSHALL of what"] {
            let refused = connection.run(line).to_string();
            assert!(refused.starts_with("-ERR unknown command"), "{refused}");
        }
        let refused = connection.call(&["EVAL", "return redis.call('flushdb')", "0"]);
        assert!(
            refused.to_string().contains("Unknown Redis command"),
            "{refused}"
        );
        assert!(connection.run("SET key value").is_ok());
    }
    assert!(connection.run("CONFIG SET timeout 50").is_ok());
    assert!(connection.run("CONFIG REWRITE").is_ok());
    let written = process.read("redis.conf");
    assert!(
        written.starts_with("# Common\r\nport ") && written.contains("\ntimeout 50\n"),
        "{written}"
    );
}

#[test]
fn the_standard_input_may_have_the_settings() {
    let process = Process::start(
        "- --hz 20",
        &[],
        "port {port}\ndir data\nhz 50\ntimeout 7\n",
    );
    assert_eq!(
        (get(&process, "timeout"), get(&process, "hz")),
        ("7".into(), "20".into())
    );
}

#[test]
fn settings_of_redis_8_and_valkey_start_it() {
    let text = "array-slice-size 512\nprimaryauth word\nmaxmemory-policy volatile-lrm\nloglevel nothing\n\
                log-format legacy\nbusy-reply-threshold 0\nnotify-keyspace-events Kga\nserver-cpulist 0\n\
                user default on nopass ~* &* alldbs +@all -@array -vadd\n";
    let process = Process::start(
        "conf --port {port} --log-segment-size 1mb",
        &[("conf", text)],
        "",
    );
    for (name, value) in [
        ("masterauth", "word"),
        ("maxmemory-policy", "volatile-lru"),
        ("loglevel", "warning"),
        ("lua-time-limit", "86400000"),
        ("notify-keyspace-events", "gaK"),
    ] {
        assert_eq!(get(&process, name), value);
    }
    for warning in [
        "no effect here: array-slice-size, server_cpulist",
        "'maxmemory-policy volatile-lrm' is read as 'maxmemory-policy volatile-lru'",
    ] {
        assert!(process.log().contains(warning), "{}", process.log());
    }
}

#[test]
fn what_is_unsafe_to_ignore_is_refused_with_the_reason() {
    for (line, reason) in [
        ("tls-auth-clients-user URI", "CN, off"),
        ("unixsocketgroup web", "a different group"),
        ("cluster-announce-client-ipv6 ::1", "a different address"),
        ("user app on (+get db=0,-1)", "ID is out of range"),
    ] {
        let said = failure(
            "conf --port {port} --log-segment-size 1mb",
            &[("conf", line)],
        );
        assert!(said.contains(reason), "{line}: {said}");
    }
}
