//! `/metrics` is well-formed, and its figures are those of the server.

use std::collections::BTreeSet;

use coterie_harness::site::server;
use coterie_harness::wait_until;

#[test]
fn every_metric_has_help_a_type_and_samples_that_are_numbers() {
    let (server, site) = server(&[]);
    assert!(server.connect().run("NONSENSE").is_error("ERR"));
    let mut text = String::new();
    wait_until("the keys are counted", || {
        text = site.text("/metrics");
        text.contains("coterie_keys_counted 1")
    });
    let (mut names, mut series) = (BTreeSet::new(), BTreeSet::new());
    for family in text.split("# HELP ").skip(1) {
        let mut lines = family.lines();
        let (name, help) = lines
            .next()
            .and_then(|line| line.split_once(' '))
            .expect("help");
        assert!(help.ends_with('.') && names.insert(name), "{name}");
        assert!(
            lines
                .next()
                .is_some_and(|line| line.starts_with(&format!("# TYPE {name} ")))
        );
        let is_unused = ["_peer_", "_replica_", "_tls_"]
            .iter()
            .any(|it| name.contains(it));
        assert!(
            is_unused || lines.clone().count() > 0,
            "{name} has no sample"
        );
        for line in lines {
            let (labelled, value) = line.rsplit_once(' ').expect("a value");
            assert!(
                labelled.starts_with(name) && series.insert(labelled),
                "{line}"
            );
            assert!(value.parse::<f64>().is_ok_and(f64::is_finite), "{line}");
        }
    }
    assert!(names.len() > 100, "{} metrics", names.len());
}

#[test]
fn figures_follow_what_clients_do() {
    let (server, site) = server(&[("maxmemory", "1gb")]);
    let mut client = server.connect();
    for line in [
        "SET a 1",
        "SET b 2 EX 1000",
        "GET a",
        "GET c",
        "LPUSH a 1",
        "SAVE",
    ] {
        client.run(line);
    }
    client.call(&["EVAL", r#"return redis.error_reply('A"\\B c')"#, "0"]);
    for (series, value) in [
        (r#"redis_db_keys{db="db0"}"#, 2.0),
        (r#"redis_db_keys{db="db1"}"#, 0.0),
        (r#"redis_db_keys_expiring{db="db0"}"#, 1.0),
        (r#"redis_commands_total{cmd="set"}"#, 2.0),
        (r#"redis_commands_failed_calls_total{cmd="lpush"}"#, 1.0),
        (
            r#"redis_commands_latencies_usec_bucket{cmd="get",le="+Inf"}"#,
            2.0,
        ),
        (r#"redis_errors_total{err="WRONGTYPE"}"#, 1.0),
        (r#"redis_errors_total{err="A\"\\B"}"#, 1.0),
        ("redis_keyspace_misses_total", 1.0),
        ("redis_connected_clients", 1.0),
        ("redis_memory_max_bytes", f64::from(1 << 30)),
        ("redis_rdb_last_bgsave_status", 1.0),
        ("coterie_checkpoints_total", 1.0),
        ("coterie_partitions_led", 256.0),
        ("coterie_ready", 1.0),
    ] {
        wait_until(series, || site.metric(series) == Some(value));
    }
}
