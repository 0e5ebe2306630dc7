//! The fields of `INFO` and `ACL LOG` that came after Redis 7.0, and the version that is reported.

use coterie_harness::{Connection, Options, Program, Reply, Server, wait_until};

use super::load::{field, number, run_all};

pub fn info(connection: &mut Connection, name: &str) -> String {
    let text = connection.run("INFO").text();
    let value = (text.lines()).find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap_or_else(|| panic!("no {name}")).to_owned()
}

/// Counters, and their values after [`act`].
const COUNTERS: &[(&str, u32)] = &[
    ("expired_subkeys", 2),
    ("evicted_scripts", 3),
    ("client_query_buffer_limit_disconnections", 1),
    ("client_output_buffer_limit_disconnections", 2),
    ("acl_access_denied_auth", 1),
    ("acl_access_denied_cmd", 2),
    ("acl_access_denied_key", 3),
    ("acl_access_denied_channel", 4),
];

const GAUGES: &[(&str, u32)] = &[
    ("pubsub_clients", 1),
    ("watching_clients", 1),
    ("total_blocking_keys", 3),
    ("rdb_saves_consecutive_failures", 0),
];

/// Causes what the fields count. Returns the connections that have to stay open.
fn act(server: &Server, c: &mut Connection) -> Vec<Connection> {
    run_all(
        c,
        "HSET h a 1 b 2 c 3; HPEXPIRE h 1 FIELDS 2 a b; HSET g a 1; HEXPIRE g 1000 FIELDS 1 a",
    );
    let script = |n| vec!["EVAL".to_owned(), format!("return {n}"), "0".to_owned()];
    c.pipeline(&(0..503).map(script).collect::<Vec<_>>());
    run_all(c, "ACL SETUSER u on nopass +get +publish");
    let mut denied = server.connect();
    run_all(&mut denied, "AUTH u any");
    for (line, times) in [
        ("AUTH no no", 1),
        ("DEL k", 2),
        ("GET k", 3),
        ("PUBLISH c m", 4),
    ] {
        (0..times).for_each(|_| assert!(denied.run(line).is_error("")));
    }
    run_all(
        c,
        "CONFIG SET client-query-buffer-limit 1mb; SETRANGE big 20000000 x",
    );
    run_all(
        c,
        "CONFIG SET client-output-buffer-limit 'normal 1mb 0 0 pubsub 100kb 0 0'",
    );
    let mut slow = server.connect();
    run_all(&mut slow, "SUBSCRIBE flood");
    c.call(&["PUBLISH", "flood", &"m".repeat(200_000)]);
    let mut long = server.connect();
    // The server may close the connection before all is sent.
    let _ =
        long.send(format!("*2\r\n$4\r\nECHO\r\n$3000000\r\n{}", "x".repeat(2_000_000)).as_bytes());
    let lines = [
        "GET big",
        "SUBSCRIBE x y",
        "WATCH k l",
        "BLPOP p q 0",
        "BLPOP q r 0",
    ];
    let open = lines.map(|line| {
        let mut connection = server.connect();
        connection
            .send(format!("{line}\r\n").as_bytes())
            .expect("sent");
        connection
    });
    open.into_iter().chain([slow, long]).collect()
}

#[test]
fn fields_count_as_in_redis() {
    for program in [Program::Redis8, Program::Subject] {
        let server = Server::start(Options::new(program));
        let mut c = server.connect();
        let _open = act(&server, &mut c);
        for (name, value) in COUNTERS.iter().chain(GAUGES) {
            let what = format!("{name} of {program:?} is {value}");
            wait_until(&what, || info(&mut c, name) == value.to_string());
        }
        // The second client still waits for `q` and `r`.
        run_all(&mut c, "RPUSH p 1");
        wait_until("two keys are left", || {
            info(&mut c, "total_blocking_keys") == "2"
        });
        assert!(info(&mut c, "db0").ends_with(",subexpiry=1"));
        let listener = info(&mut c, "listener0");
        assert!(
            listener.starts_with("name=tcp,bind=127.0.0.1,"),
            "{listener}"
        );
        assert!(
            listener.ends_with(&format!(",port={}", server.port())),
            "{listener}"
        );
        let peak: u64 = info(&mut c, "used_memory_peak_time")
            .parse()
            .expect("seconds");
        let now: u64 = c.run("TIME").items()[0].text().parse().expect("seconds");
        assert!((now - 600..=now).contains(&peak));

        run_all(
            &mut c,
            "CONFIG SET slowlog-log-slower-than -1; CONFIG RESETSTAT",
        );
        // Redis 8.8 keeps its counts of denied requests.
        let is_reset = |name: &str| program == Program::Subject || !name.starts_with("acl_");
        for (name, _) in COUNTERS.iter().filter(|(name, _)| is_reset(name)) {
            assert_eq!(info(&mut c, name), "0", "{name} of {program:?}");
        }
        run_all(
            &mut c,
            "CONFIG SET slowlog-log-slower-than 0; EVAL 'for i = 1, 100000 do end' 0",
        );
        run_all(&mut c, "CONFIG SET slowlog-log-slower-than -1");
        let [count, max, sum] = ["count", "time_ms_max", "time_ms_sum"].map(|name| {
            let value = info(&mut c, &format!("slowlog_commands_{name}"));
            value.parse::<f64>().expect("a number")
        });
        assert!(
            count == 2.0 && max > 0.0 && sum >= max,
            "{count} {max} {sum}"
        );
    }
}

#[test]
fn entries_of_the_acl_log_keep_their_id_and_first_time() {
    let names = |program| {
        let server = Server::start(Options::new(program));
        let mut c = server.connect();
        let mut fail = |user: &str| {
            assert!(c.run(&format!("AUTH {user} x")).is_error("WRONGPASS"));
            c.run("ACL LOG 1").items().remove(0)
        };
        let first = fail("a");
        let created = number(&first, "timestamp-created");
        assert!(created > 1_600_000_000_000);
        assert_eq!(number(&first, "timestamp-last-updated"), created);
        assert_eq!(
            [&first, &fail("b")].map(|it| number(it, "entry-id")),
            [0, 1]
        );
        wait_until("a later refusal is merged", || {
            let again = fail("a");
            assert_eq!(number(&again, "entry-id"), 0);
            assert_eq!(number(&again, "timestamp-created"), created);
            number(&again, "timestamp-last-updated") > created
        });
        first
            .items()
            .iter()
            .step_by(2)
            .map(Reply::text)
            .collect::<Vec<_>>()
    };
    assert_eq!(names(Program::Subject), names(Program::Redis8));
}

#[test]
fn the_version_is_the_same_everywhere_and_can_be_chosen() {
    let server = Server::subject();
    let mut c = server.connect();
    let library = "#!lua name=l\nlocal loaded = redis.REDIS_VERSION\n\
                   redis.register_function('f', function() return loaded end)";
    for (version, number) in [("8.8.0", 0x0008_0800), ("7.0.15", 0x0007_000f)] {
        assert_eq!(info(&mut c, "redis_version"), version);
        assert_eq!(field(&c.run("HELLO 2"), "version").text(), version);
        assert!(c.run("LOLWUT").text().contains(version));
        assert_eq!(c.run("EVAL 'return redis.REDIS_VERSION' 0").text(), version);
        assert_eq!(
            c.run("EVAL 'return redis.REDIS_VERSION_NUM' 0").integer(),
            Some(number)
        );
        c.call(&["FUNCTION", "LOAD", "REPLACE", library]);
        assert_eq!(c.run("FCALL f 0").text(), version);
        run_all(&mut c, "CONFIG SET redis-version 7.0.15");
    }
    for wrong in ["", "8", "8.2", "8.2.3.4", "8.256.0", "8.2.x", "8..3"] {
        let reply = c.call(&["CONFIG", "SET", "redis-version", wrong]);
        assert!(reply.text().contains("three numbers"), "{wrong}: {reply}");
    }
    let chosen = Server::start(Options::new(Program::Subject).flag("redis-version", "7.4.0"));
    assert_eq!(
        chosen
            .connect()
            .run("EVAL 'return redis.REDIS_VERSION' 0")
            .text(),
        "7.4.0"
    );
}

/// The commands of modules have their own tests.
#[test]
fn every_command_after_7_0_up_to_the_reported_version_is_there() {
    let (subject, reference) = (
        Server::subject(),
        Server::start(Options::new(Program::Redis8)),
    );
    let (mut ours, mut theirs) = (subject.connect(), reference.connect());
    let series = |version: &str| -> Vec<u32> {
        let numbers = version.split('.').take(2);
        numbers.map(|it| it.parse().expect("a number")).collect()
    };
    let wanted = vec![7, 1]..=series(&info(&mut ours, "redis_version"));
    let known = ours.run("COMMAND LIST").items();
    let mut names = theirs.run("COMMAND LIST").items();
    names.retain(|name| {
        let docs = theirs
            .call(&["COMMAND", "DOCS", &name.text()])
            .items()
            .remove(1);
        field(&docs, "group").text() != "module"
            && wanted.contains(&series(&field(&docs, "since").text()))
    });
    assert!(names.len() > 10);
    // Rebalancing is automatic.
    let migration = ["trimslots", "cluster|migration", "cluster|syncslots"];
    names.retain(|name| !known.contains(name) && !migration.contains(&&*name.text()));
    assert_eq!(names.iter().map(Reply::text).collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn settings_of_redis_8_are_taken_or_name_the_way_on() {
    let server = Server::subject();
    let mut c = server.connect();
    for (given, shown) in [("cpu net", "yes"), ("no", "no"), ("yes", "yes")] {
        let name = "cluster-slot-stats-enabled";
        assert!(c.call(&["CONFIG", "SET", name, given]).is_ok(), "{given}");
        assert_eq!(field(&c.call(&["CONFIG", "GET", name]), name).text(), shown);
    }
    for name in ["stream-idmp-duration", "stream-idmp-maxsize"] {
        assert!(c.call(&["CONFIG", "SET", name, "100"]).is_ok());
        let refused = c.call(&["CONFIG", "SET", name, "600"]);
        assert!(refused.text().contains("XCFGSET"), "{refused}");
    }
}
