//! Existing files, flags and settings for `redis-server`.

use super::*;

/// Settings that are typical of Kubernetes charts, Debian packages and hand-written files.
const REDIS_CONF: &str = "\
# Network
bind 127.0.0.1 -::1
PORT 7000
protected-mode no
tcp-backlog 511\r
\tdaemonize no
supervised no
pidfile \"/run/redis 1.pid\"
save 900 1
save 300 10 60 10000
appendonly no
appendfilename \"appendonly.aof\"
appendfsync always
maxmemory 64mb
rename-command FLUSHDB \"\"
rename-command FLUSHALL ''
user alice on >secret ~app:* +@all
user bob on nopass
client-output-buffer-limit normal 1 2 3
client-output-buffer-limit replica 256mb 64mb 60
notify-keyspace-events \"\"
requirepass 'a \\'b\"'
io-threads 2
tls-port 0
replicaof no one
latency-tracking-info-percentiles 50 99
";

#[test]
fn a_redis_conf_is_read() {
    let config = from_file(REDIS_CONF).unwrap();
    assert_eq!(config.bind, ["127.0.0.1", "-::1"]);
    assert_eq!((config.port, config.protected_mode), (7000, false));
    assert_eq!(
        config.pidfile.as_deref(),
        Some(Path::new("/run/redis 1.pid"))
    );
    assert_eq!(config.durability, Durability::Always);
    assert_eq!(config.maxmemory, 64 << 20);
    assert_eq!(config.rename_command, ["FLUSHDB", "FLUSHALL"]);
    assert_eq!(
        config.user,
        ["alice on >secret ~app:* +@all", "bob on nopass"]
    );
    assert_eq!(config.client_output_buffer_limit.normal.soft, 2);
    assert_eq!(config.client_output_buffer_limit.replica.soft_seconds, 60);
    assert_eq!(config.requirepass.expose(), "a 'b\"");
    assert_eq!(config.latency_tracking_info_percentiles, [50.0, 99.0]);
    assert_eq!(get(&config, "save"), "900 1 300 10 60 10000");
    // Only settings that differ from their defaults are mentioned.
    assert_eq!(
        config.without_effect(),
        ["appendonly", "io-threads", "save"]
    );
}

#[test]
fn it_is_the_content_that_tells_the_form_of_a_file() {
    assert_eq!(from_file("port 7000").unwrap().port, 7000);
    assert_eq!(from_file("\n # x\nport=7000").unwrap().port, 7000);
    assert_eq!(from_file("# nothing\n").unwrap(), Config::default());
    for (text, expected) in [
        (
            "hz 10\nport = 7000",
            "coterie.toml:2:1: this file is read as a redis.conf because of its first line: write 'name value', without '='",
        ),
        (
            "hz 10\n  requirepass \"a",
            "coterie.toml:2:3: a quote is not closed, or something follows it directly",
        ),
        ("hz 10\nport 1 2", "coterie.toml:2:1: port takes one value"),
        (
            "hz 10\nbind",
            "coterie.toml:2:1: bind takes at least one value",
        ),
        (
            "hz 10\nprot 1",
            "coterie.toml:2:1: unknown setting 'prot' (did you mean 'port'?)",
        ),
        (
            "hz 10\nport x",
            "coterie.toml:2:1: port: argument couldn't be parsed into an integer (accepted: an integer from 0 to 65535)",
        ),
    ] {
        assert_eq!(from_file(text).unwrap_err(), expected, "{text}");
    }
}

#[test]
fn what_is_not_there_is_refused_with_another_way() {
    for (line, way) in [
        ("rename-command CONFIG secret", "-flushall"),
        ("loadmodule /usr/lib/x.so a b", "FUNCTION LOAD"),
        ("loadmodule /usr/lib/not-rejson.so", "FUNCTION LOAD"),
        ("loadmodule redisbloom.so ERROR_RATE 0.1", "bf-error-rate"),
        ("preload-file rdb:dump.rdb", "coterie-ctl import"),
        (
            "tls-expected-peer-name node.example",
            "tls-cluster-server-names",
        ),
        ("min-replicas-to-write 1", "write-quorum"),
        ("stream-idmp-duration 600", "XCFGSET"),
        ("sentinel monitor a 192.0.2.1 6379 2", "Sentinel"),
    ] {
        let error = from_file(line).unwrap_err();
        assert!(
            error.starts_with("coterie.toml:1:1: ") && error.contains(way),
            "{error}"
        );
        let error = load_error(&format!("--{line}"), &[]);
        assert!(
            error.starts_with("flag --") && error.contains(way),
            "{error}"
        );
    }
    assert!(lookup("loadmodule").is_some_and(|entry| !entry.is_shown()));
}

#[test]
fn the_settings_of_the_latest_redis_and_valkey_are_known() {
    let text = "backupdirname backupdir\nhash-min-template-entries 4\nrepl-compression 3\nrepl-compression zstd\n\
        rdbcompression lz4\nsearch-workers 8\njson-auto-create-deep-paths no\nloadmodule ./modules/redisjson/rejson.so\n\
        loadmodule \"/my modules/libvalkey_bloom.so\"\nport 7000";
    let config = from_file(text).unwrap();
    let without_effect = [
        "hash-min-template-entries",
        "repl-compression",
        "search-workers",
    ];
    assert_eq!(
        (config.port, &config.without_effect()[..]),
        (7000, &without_effect[..])
    );
}

#[test]
fn one_run_reports_all_refused_lines() {
    for text in [
        "prot 1\nhz 10\nimport-mode yes\nport x",
        "prot = 1\nhz = 10\nimport-mode = true\nport = 'x'",
    ] {
        let error = from_file(text).unwrap_err();
        let lines = error.lines().map(|it| it.split(':').nth(1).unwrap());
        assert_eq!(Vec::from_iter(lines), ["1", "3", "4"], "{error}");
    }
    let many = format!("hz 10\n{}", "prot 1\n".repeat(100_000));
    assert_eq!(from_file(&many).unwrap_err().lines().count(), 50);
}

#[test]
fn one_run_reports_the_errors_of_all_included_files() {
    let directory = tempfile::tempdir().unwrap();
    for number in 0..20 {
        std::fs::write(directory.path().join(format!("{number}.conf")), "port x").unwrap();
    }
    let one = format!("include {}/0.conf\n", directory.path().display());
    for text in [one.repeat(20), one.replace("/0.conf", "/*.conf")] {
        let error = from_file(&text).unwrap_err();
        assert_eq!(error.matches(".conf:1:1: port:").count(), 20, "{error}");
    }
}

#[test]
fn errors_show_only_the_first_line_of_a_file_without_settings() {
    let error = from_file("BEGIN KEY\nsecret\nEND KEY").unwrap_err();
    assert!(
        error.contains("BEGIN") && !error.contains("secret"),
        "{error}"
    );
}

#[test]
fn files_include_others() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    let write = |name: &str, text: String| std::fs::write(path(name), text).unwrap();
    write(
        "a.conf",
        format!("port 1\ninclude {}\nhz 5\n", path("b*.conf")),
    );
    write("b1.conf", "port 2\nhz 3\nuser a on\n".into());
    write("b2.conf", "port 3\nuser b on\n".into());
    write("c.toml", "timeout = 7\n".into());
    let config = load(&path("a.conf"), &[]).unwrap();
    assert_eq!((config.port, config.hz), (3, 5));
    assert_eq!(config.user, ["a on", "b on"]);
    // The command line of Bitnami's chart.
    let flags = format!(
        "--port 9 --include {} --include {} --hz 8",
        path("b1.conf"),
        path("c.toml")
    );
    let config = load(&flags, &[]).unwrap();
    assert_eq!((config.port, config.hz, config.timeout), (2, 8, 7));

    assert!(load(&format!("--include {}", path("none*")), &[]).is_ok());
    assert!(load_error(&format!("--include {}", path("none")), &[]).contains("can't read"));
    write("loop.conf", format!("include {}\n", path("loop.conf")));
    assert!(
        load_error(&path("loop.conf"), &[]).contains("does"),
        "it includes itself"
    );
}

#[test]
fn flags_add_up_as_lines_of_the_file_do() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("redis.conf").display().to_string();
    std::fs::write(&path, "save 900 1\nuser a on\n").unwrap();
    let config = load(&format!("{path} --save 60 1 --user b on nopass"), &[]).unwrap();
    assert_eq!(get(&config, "save"), "900 1 60 1");
    assert_eq!(config.user, ["a on", "b on nopass"]);
    let config = load(
        &format!("{path} --save --user b on"),
        &[("COTERIE_USER", "c on")],
    )
    .unwrap();
    assert_eq!(
        (get(&config, "save"), config.user),
        (String::new(), vec!["b on".to_owned()])
    );
}

#[test]
fn values_may_look_like_flags_and_stand_with_them() {
    let load = |args: &[&str]| match load_args(args.iter().map(OsString::from).collect(), &[]) {
        Ok(Loaded::Run(config)) => *config,
        other => panic!("{other:?}"),
    };
    let config = load(&["--requirepass", "--x", "--port 7001", "--save", "60 1"]);
    assert_eq!((config.requirepass.expose(), config.port), ("--x", 7001));
    assert_eq!(get(&config, "save"), "60 1");
    assert_eq!(
        load(&["--requirepass=a b --port 1"]).requirepass.expose(),
        "a b --port 1"
    );
    assert_eq!(
        load_error("--requirepass --port 1", &[]),
        "flag --requirepass takes one value"
    );
}

/// Redis changes into `dir` before it opens the files that its file names; paths in flags are relative to where the
/// server starts.
#[test]
fn files_that_a_redis_conf_names_are_in_dir() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("redis.conf");
    let text = "aclfile users.acl\nlogfile /var/log/r.log\npidfile r.pid\ndir data\n";
    std::fs::write(&file, text).unwrap();
    let load_with = |flags: &str| load(&format!("{} {flags}", file.display()), &[]).unwrap();
    let here = std::env::current_dir().unwrap();
    let config = load_with("--pidfile own.pid");
    assert_eq!(config.aclfile, Some(here.join("data/users.acl")));
    assert_eq!(config.logfile, Some("/var/log/r.log".into()));
    assert_eq!(config.pidfile, Some("own.pid".into()));
    let config = load_with("--dir /srv");
    assert_eq!(config.aclfile, Some("/srv/users.acl".into()));

    load_with("--pidfile own.pid").rewrite().unwrap();
    let own = here.join("own.pid");
    let expected = text.replace("r.pid", &own.display().to_string());
    assert_eq!(std::fs::read_to_string(&file).unwrap(), expected);
}

#[test]
fn harmless_settings_are_kept() {
    let config = Config::default();
    for (name, default, value) in [
        ("stop-writes-on-bgsave-error", "yes", "no"),
        ("auto-aof-rewrite-min-size", "67108864", "1048576"),
        ("slave-priority", "100", "50"),
        ("repl-diskless-load", "disabled", "swapdb"),
        ("appendonly", "yes", "no"),
        ("save", "", "3600 1"),
        ("tls-key-file-pass", "", "hunter2"),
        ("shutdown-on-sigterm", "default", "save now"),
    ] {
        assert_eq!(get(&config, name), default);
        let changed = set(&config, &[(name, value)]).unwrap();
        assert_eq!(get(&changed, name), value);
        assert_eq!(changed.without_effect().len(), 1);
        assert!(!format!("{changed:?}").contains("hunter2"));
        assert_eq!(set(&changed, &[(name, default)]).unwrap(), config);
    }
    assert_eq!(
        get(
            &set(&config, &[("replica-priority", "7")]).unwrap(),
            "slave-priority"
        ),
        "7"
    );
    assert!(Config::is_secret(b"masterauth") && !Config::is_secret(b"masteruser"));
}

#[test]
fn a_redis_conf_is_rewritten_as_one() {
    let path = Path::new("redis.conf");
    let text = "# Mine\nport 7000\nsave 900 1\nhz 10\nsave 60 1\n# Users\nuser a on nopass\n";
    let config = from_file(text).unwrap();
    let rewritten = |config: &Config| redis_conf::rewritten(config, path, text).unwrap();
    assert_eq!(rewritten(&config), text);
    let changes = [
        ("save", "5 5"),
        ("requirepass", "a \"b"),
        ("hz", "20"),
        ("appendfsync", "no"),
    ];
    let mut config = set(&config, &changes).unwrap();
    config.user.push("b on ~a\"b".to_owned());
    assert_eq!(
        rewritten(&config),
        "# Mine\nport 7000\nsave \"\"\nsave 5 5\nhz 20\n# Users\nuser a on nopass\nuser \"b on ~a\\\"b\"\n\n\
         # Written by CONFIG REWRITE\nrequirepass \"a \\\"b\"\ndurability os\n"
    );
    assert_eq!(from_file(rewritten(&config)).unwrap(), config);
}

#[test]
fn files_are_read_as_editors_save_them() {
    let utf16 =
        |text: &str| -> Vec<u8> { text.encode_utf16().flat_map(u16::to_le_bytes).collect() };
    for text in ["port = 7000\ntimeout = 5\n", "port 7000\ntimeout 5\n"] {
        let marked = format!("\u{feff}{text}");
        for saved in [
            marked.clone().into_bytes(),
            utf16(&marked),
            text.replace('\n', "\r\n").into(),
            text.replace('\n', "\r").into(),
            text.replace(' ', "\t").into(),
        ] {
            let config = from_file(&saved).unwrap();
            assert_eq!((config.port, config.timeout), (7000, 5), "{saved:?}");
        }
    }
    for (saved, cause) in [
        (b"port 1\n # caf\xe9\r\nhz 5".to_vec(), "not UTF-8"),
        (b"port 1\nzone caf\xe9".to_vec(), "not UTF-8"),
        (utf16("port 1"), "UTF-16 without a byte-order mark"),
    ] {
        let error = from_file(saved).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
    for text in ["port\u{a0}7000", "port\u{a0}= 7000"] {
        let error = from_file(text).unwrap_err();
        assert!(error.contains("U+00A0"), "{error}");
    }
}
