//! Time series beyond one key: compaction rules across partitions, queries by label, and reads that wait.

use coterie_harness::{Cluster, Connection, Link, Protocol, Server, Setup, wait_until};

use super::{flat, options, refuses, run};

/// No two keys have a common hash tag.
const RULES: &[&str] = &[
    "TS.CREATE raw CHUNK_SIZE 48 DUPLICATE_POLICY LAST LABELS room hall kind raw",
    "TS.CREATE sums CHUNK_SIZE 48 LABELS room hall kind sum",
    "TS.CREATE peaks LABELS room hall kind max",
    "TS.CREATE other LABELS room attic",
    "TS.CREATERULE raw sums AGGREGATION sum 10",
    "TS.CREATERULE raw peaks AGGREGATION max 20",
];

fn setup() -> Setup {
    Setup::new(3, Link::Loopback).flag("partitions", "16")
}

#[track_caller]
fn expect(client: &mut Connection, line: &str, expected: &str) {
    let reply = flat(&client.run(line));
    assert_eq!(
        Vec::from_iter(reply.split_whitespace()).join(" "),
        expected,
        "{line}"
    );
}

fn pipeline(client: &mut Connection, lines: impl Iterator<Item = String>) -> Vec<String> {
    let commands = Vec::from_iter(lines.map(|it| Vec::from_iter(it.split(' ').map(String::from))));
    client.pipeline(&commands).iter().map(flat).collect()
}

/// Closes buckets in each way in which a command can run.
fn write(client: &mut Connection) {
    run(client, RULES);
    run(
        client,
        &["TS.ADD raw 1 1", "TS.ADD raw 2 2", "TS.ADD raw 10 4"],
    );
    expect(
        client,
        "TS.MADD raw 11 1 other 5 5 raw 20 6 raw 21 1",
        "11 5 20 21",
    );
    run(
        client,
        &["MULTI", "INCR runs", "TS.ADD raw 30 8", "TS.GET sums"],
    );
    expect(client, "EXEC", "1 30 20 7");
    run(client, &["MULTI", "TS.ADD raw 31 1", "TS.ADD raw 40 1"]);
    expect(client, "EXEC", "31 40");
    let script = "redis.call('INCR', 'runs') return redis.call('TS.ADD', KEYS[1], 50, 1)";
    assert_eq!(
        client.call(&["EVAL", script, "1", "raw"]).integer(),
        Some(50)
    );
    let adds = (6..40).map(|it| format!("TS.ADD raw {it}0 {it}.1"));
    assert_eq!(
        pipeline(client, adds.chain(["TS.GET sums".into()]))
            .pop()
            .unwrap(),
        "380 38.1"
    );
    // This bucket is in a sealed chunk by now.
    expect(client, "TS.ADD raw 3 10", "3");
    run(
        client,
        &[
            "RENAME sums totals",
            "RENAME raw input",
            "TS.ADD input 400 2",
        ],
    );
}

fn check(client: &mut Connection) {
    expect(client, "GET runs", "2");
    expect(
        client,
        "TS.RANGE totals - 50",
        "0 13 10 5 20 7 30 9 40 1 50 1",
    );
    expect(client, "TS.RANGE peaks - 20", "0 10 20 8");
    expect(client, "TS.GET totals", "390 39.1");
    expect(client, "TS.GET totals LATEST", "400 2");
    expect(
        client,
        "TS.QUERYINDEX room=(hall,attic) kind!=max",
        "input other totals",
    );
    expect(
        client,
        "TS.MGET LATEST FILTER kind=(sum,max)",
        "peaks 400 2 totals 400 2",
    );
    expect(
        client,
        "TS.MRANGE 0 0 FILTER room=hall GROUPBY room REDUCE sum",
        "room=hall 0 23",
    );
    expect(
        client,
        "TS.MRANGE 5 5 EXCLUDEEMPTY FILTER room=(hall,attic)",
        "other 5 5",
    );
    expect(client, "TS.QUERYLABELS LABELS", "kind room");
    expect(
        client,
        "TS.QUERYLABELS VALUES kind FILTER room=hall",
        "max raw sum",
    );
    expect(
        client,
        "TS.NRANGE 3 totals peaks other - 10",
        "0 13 10 NaN 5 NaN NaN 5 10 5 NaN NaN",
    );
    expect(
        client,
        "TS.NREVRANGE 2 totals peaks - + LATEST COUNT 1",
        "400 2 2",
    );
    expect(client, "TS.READ totals 10 MAX_COUNT 2", "10 5 20 7");
}

/// Ends a blocked `TS.READ` in each way. `queued` counts the clients in the queues of all nodes.
fn wait_for_samples(connect: impl Fn() -> Connection, queued: impl Fn() -> u64) {
    let (reader, second, writer) = (&mut connect(), &mut connect(), &mut connect());
    let block = |client: &mut Connection, line: &str, others: u64| {
        wait_until("earlier readers have left", || queued() == others);
        client.send(format!("{line}\r\n").as_bytes()).unwrap();
        wait_until("the reader waits", || queued() == others + 1);
    };
    block(reader, "TS.READ feed $ BLOCK 0 1", 0);
    run(writer, &["TS.CREATE feed", "TS.ADD feed 1 1"]);
    assert_eq!(flat(&reader.read()), "1 1");

    // The first reader doesn't hold up the second, and its `$` stays where it was.
    block(reader, "TS.READ feed $ BLOCK 0 2 MAX_COUNT 2", 0);
    block(second, "TS.READ feed + BLOCK 0 2", 1);
    run(writer, &["TS.ADD feed 2 2"]);
    assert_eq!(flat(&second.read()), "1 1 2 2");
    run(writer, &["TS.MADD feed 3 3 feed 4 4"]);
    assert_eq!(flat(&reader.read()), "2 2 3 3");

    expect(reader, "TS.READ feed + BLOCK 10 5", "4 4");
    assert_eq!(reader.run("TS.READ feed $ BLOCK 10 1").kind(), "array");
    let id = reader.run("CLIENT ID").text();
    block(reader, "TS.READ feed $ BLOCK 0 2", 0);
    run(writer, &["TS.ADD feed 5 5"]);
    wait_until("the reader is unblocked", || {
        writer.run(&format!("CLIENT UNBLOCK {id}")).integer() == Some(1)
    });
    assert_eq!(flat(&reader.read()), "5 5");

    run(
        writer,
        &[
            "TS.CREATE digest",
            "TS.CREATERULE feed digest AGGREGATION sum 10",
        ],
    );
    block(reader, "TS.READ digest - BLOCK 0 1", 0);
    run(writer, &["TS.ADD feed 10 6", "TS.ADD feed 20 7"]);
    assert_eq!(flat(&reader.read()), "10 6");

    run(
        reader,
        &[
            "MULTI",
            "TS.READ feed + BLOCK 0 1",
            "TS.READ digest $ BLOCK 0 1",
        ],
    );
    let replies = flat(&reader.run("EXEC"));
    assert!(
        replies.starts_with("20 7 -TSDB: blocking TS.READ"),
        "{replies}"
    );
    refuses(
        reader,
        r#"EVAL "return redis.call('TS.READ', KEYS[1], '$', 'BLOCK', 0, 1)" 1 feed"#,
        "not allowed inside",
    );

    for (key, end) in [("digest", "DEL digest"), ("feed", "PEXPIRE feed 20")] {
        block(reader, &format!("TS.READ {key} $ BLOCK 0 1"), 0);
        run(writer, &[end]);
        let reply = reader.read();
        assert_eq!((reply.kind(), reply.items().len()), ("array", 0), "{end}");
    }
}

#[test]
fn reads_wait_for_samples_and_have_the_forms_of_both_protocols() {
    let server = Server::start(options());
    wait_for_samples(
        || server.connect(),
        || server.connect().info("clients_in_queues"),
    );
    run(
        &mut server.connect(),
        &["TS.ADD a 1 2.5 LABELS l v", "TS.CREATE b", "SET text x"],
    );
    for (protocol, value, nan, set) in [
        (Protocol::Resp2, "+2.5", "+NaN", '*'),
        (Protocol::Resp3, ",2.5", ",nan", '~'),
    ] {
        let client = &mut server.connect_as(protocol);
        for (line, expected) in [
            ("TS.NRANGE 2 a b - +", format!("*1 *2 :1 *2 {value} {nan} ")),
            ("TS.READ a -", format!("*1 *2 :1 {value} ")),
            ("TS.READ b - BLOCK 1 1", "*0 ".to_owned()),
            ("TS.QUERYLABELS VALUES l", format!("{set}1 $1 v ")),
        ] {
            let (_, bytes) = client
                .try_call_raw(&Vec::from_iter(line.split(' ')))
                .unwrap();
            assert_eq!(
                String::from_utf8_lossy(&bytes).replace("\r\n", " "),
                expected
            );
        }
        refuses(client, "TS.READ text $ BLOCK 0 1", "-WRONGTYPE");
        refuses(client, "TS.NRANGE 2 a text - +", "-ERR WRONGTYPE");
    }
}

#[test]
fn rules_and_labels_on_one_node_and_after_a_restart() {
    let mut server = Server::start(options());
    expect(&mut server.connect(), "TS.QUERYINDEX room=hall", "");
    write(&mut server.connect());
    check(&mut server.connect());
    server.kill();
    server.restart();
    check(&mut server.connect());
}

fn through_each_node_and_a_failover(setup: Setup) {
    let mut cluster = Cluster::start(setup);
    let queued = || -> u64 {
        (0..3)
            .map(|it| cluster.client(it).info("clients_in_queues"))
            .sum()
    };
    for node in 0..3 {
        wait_for_samples(|| cluster.client(node), queued);
        run(
            &mut cluster.client(node),
            &["DEL input totals peaks other runs"],
        );
        write(&mut cluster.client(node));
        (0..3).for_each(|node| check(&mut cluster.client(node)));
    }
    cluster.wait_until_replicas_agree(3);
    for node in 0..3 {
        let stale = &mut cluster.client(node);
        stale.expect_ok("READONLY");
        check(stale);
    }
    cluster.kill(0);
    check(&mut cluster.client(1));
}

#[test]
fn rules_and_labels_in_the_single_layout() {
    through_each_node_and_a_failover(setup());
}

#[test]
fn rules_and_labels_in_the_sharded_layout() {
    through_each_node_and_a_failover(setup().sharded());
}

#[test]
fn a_pipeline_keeps_its_order_between_the_ends_of_a_rule() {
    let cluster = Cluster::start(setup().sharded());
    run(&mut cluster.client(0), RULES);
    for node in 0..3 {
        let (client, start) = (&mut cluster.client(node), node * 20);
        let mut send = |lines: &[String]| pipeline(client, lines.iter().cloned());
        let add = |offset: usize| format!("TS.ADD raw {} 1", start + offset);
        send(&[add(1)]);
        assert_eq!(
            send(&["TS.GET sums LATEST".into(), add(2)])[0],
            format!("{start} 1")
        );
        send(&[add(10), format!("TS.ADD sums {start} 9 ON_DUPLICATE LAST")]);
        expect(client, "TS.GET sums", &format!("{start} 9"));
    }
}

#[test]
fn default_rules_work_for_clients_that_are_redirected() {
    let setup = setup().sharded().flag("redirect", "moved");
    let cluster = Cluster::start(setup.flag("ts-compaction-policy", "sum:10m:0m;max:10m:0m"));
    let at_master = |lines: &[&str]| {
        let mut replies = (0..3).map(|node| {
            pipeline(
                &mut cluster.client(node),
                lines.iter().map(|it| it.to_string()),
            )
            .join(" ")
        });
        replies.find(|it| !it.contains("MOVED")).unwrap()
    };
    assert_eq!(at_master(&["TS.ADD raw 1 1"]), "1");
    assert_eq!(
        at_master(&["MULTI", "TS.ADD raw 10 2", "EXEC"]),
        "OK QUEUED 10"
    );
    assert_eq!(at_master(&["TS.RANGE raw_SUM_10 - + LATEST"]), "0 1 10 2");
}

/// Connects to the node that does not redirect a key.
fn master_of(cluster: &Cluster, key: &str) -> Connection {
    let is_master = |node: &usize| {
        !cluster
            .client(*node)
            .call(&["PERSIST", key])
            .is_error("MOVED")
    };
    cluster.client((0..3).find(is_master).unwrap())
}

#[test]
fn madd_keeps_its_order_between_the_ends_of_a_rule() {
    for setup in [setup(), setup().flag("redirect", "moved")] {
        let setup = setup.sharded().flag("ts-duplicate-policy", "sum");
        let cluster = Cluster::start(setup.flag("ts-compaction-policy", "sum:10m:0m"));
        for key in ["a", "b", "c"] {
            let (client, sums) = (&mut master_of(&cluster, key), format!("{key}_SUM_10"));
            expect(client, &format!("TS.ADD {key} 1 1"), "1");
            // The rule replaces the first of these sums, and the second is added to its result.
            let line = format!("TS.MADD {sums} 0 100 {key} 10 2 {key} 20 4 {sums} 10 200");
            expect(client, &line, "0 10 20 10");
            expect(
                &mut master_of(&cluster, &sums),
                &format!("TS.RANGE {sums} - +"),
                "0 1 10 202",
            );
        }
    }
}

#[test]
fn a_redirected_script_that_needs_another_slot_for_a_rule_changes_nothing() {
    let setup = setup().sharded().flag("redirect", "moved");
    let cluster = Cluster::start(setup.flag("ts-compaction-policy", "sum:10m:0m;max:10m:0m"));
    let client = &mut master_of(&cluster, "raw");
    let script = "EVAL \"redis.call('TS.ADD', KEYS[1], 2, 1) return redis.pcall('TS.ADD', KEYS[1], 10, 1)\" 1";
    run(client, &["TS.ADD raw 1 1"]);
    refuses(client, &format!("{script} raw"), "hash tag");
    run(client, &["MULTI", &format!("{script} raw")]);
    refuses(client, "EXEC", "hash tag");
    expect(client, "TS.RANGE raw - +", "1 1");
    expect(client, &format!("{script} {{raw}}"), "10");
}

#[test]
fn samples_that_redis_has_out_of_order_are_sorted_in() {
    // Redis 8.8 has dumped this destination of a rule in both encodings. Its timestamps are 0, 20, 10 and 20.
    let dumps = [
        "07814d20c1f9360f1009050164020002300202021404000000000000204002040201020002000400000000000000000200020002010230\
         020402404b02813ff000000000000002000214020a028140200000000000000201023205c3113009a330f103b3ff47d10300e01b000100\
         00000e007e53f69b44c5c360",
        "07814d20c1f9360f1009050164020002300201021404000000000000204002040201020002000400000000000000000200020002020200\
         0203023005c31930010000e0030002f03f14e0030e200f000a2005e00100011c4002140201023005c31130011400e00300012040e0030d\
         e00a000000000e00463036cf3a2e93d2",
    ];
    let server = Server::start(options());
    let client = &mut server.connect();
    for dump in dumps {
        let bytes = (0..dump.len())
            .step_by(2)
            .map(|at| format!("\\x{}", &dump[at..at + 2]));
        client.expect_ok(&format!(
            "RESTORE d 0 \"{}\" REPLACE",
            String::from_iter(bytes)
        ));
        expect(client, "TS.RANGE d - +", "0 1 10 7 20 8");
    }
}

#[test]
fn a_key_stays_indexed_after_another_partition_has_had_a_copy() {
    let cluster = Cluster::start(setup().sharded());
    let client = &mut cluster.client(0);
    run(
        client,
        &[
            "FT.CREATE idx SCHEMA n NUMERIC",
            "TS.CREATE raw",
            "HSET source n 0",
        ],
    );
    // Some of these keys have the same leader as the source, in another partition.
    let numbers = || 10..26;
    pipeline(
        client,
        numbers().flat_map(|it| {
            [
                format!("HSET h{it} n 1"),
                format!("TS.CREATE s{it} LABELS l v"),
            ]
        }),
    );
    let all = Vec::from_iter(numbers().map(|it| format!("s{it}"))).join(" ");
    expect(client, "TS.QUERYINDEX l=v", &all);
    pipeline(
        client,
        numbers().flat_map(|it| [format!("COPY source h{it}"), format!("COPY raw s{it}")]),
    );
    expect(client, "FT.SEARCH idx * LIMIT 0 0", "17");
    expect(client, "TS.QUERYINDEX l=v", &all);
}

#[test]
fn the_first_query_by_labels_may_be_in_a_transaction() {
    let server = Server::start(options());
    let client = &mut server.connect();
    run(
        client,
        &["TS.CREATE a LABELS l v", "MULTI", "TS.QUERYINDEX l=v"],
    );
    expect(client, "EXEC", "a");
}

#[test]
fn a_new_name_revives_no_broken_rule() {
    let server = Server::start(options());
    let client = &mut server.connect();
    run(client, RULES);
    run(
        client,
        &[
            "TS.ADD raw 1 1",
            "COPY raw copy",
            "RENAME copy raw",
            "TS.ADD raw 10 1",
        ],
    );
    expect(client, "TS.GET sums LATEST", "");
}

#[test]
fn a_sharded_cluster_follows_the_rules_of_a_source() {
    let (source, cluster) = (Server::start(options()), Cluster::start(setup().sharded()));
    let (writer, reader) = (&mut source.connect(), &mut cluster.client(1));
    cluster
        .client(0)
        .expect_ok(&format!("REPLICAOF 127.0.0.1 {}", source.port()));
    let mut reaches = |writer: &mut Connection, mark: &str| {
        writer.expect_ok(&format!("SET mark {mark}"));
        wait_until("the cluster has the mark", || {
            reader.run("GET mark").text() == mark
        });
    };
    reaches(writer, "empty");
    run(writer, RULES);
    run(
        writer,
        &["TS.ADD raw 1 1", "TS.ADD raw 10 4", "TS.ADD raw 11 1"],
    );
    reaches(writer, "written");
    wait_until("the bucket is open", || {
        flat(&reader.run("TS.RANGE sums - + LATEST")) == "0 1 10 5"
    });
}

#[test]
fn transactions_that_contend_for_destinations_run_once() {
    let server = Server::start(options().flag("threads", "4"));
    std::thread::scope(|scope| {
        for number in 0..4 {
            let mut client = server.connect();
            scope.spawn(move || {
                let (source, sums) = (format!("source{number}"), format!("{{sums}}{number}"));
                let rule = format!("TS.CREATERULE {source} {sums} AGGREGATION sum 1");
                run(
                    &mut client,
                    &[
                        &format!("TS.CREATE {source}"),
                        &format!("TS.CREATE {sums}"),
                        &rule,
                    ],
                );
                let lines = (0..=300).flat_map(|at| {
                    [
                        "MULTI".into(),
                        format!("INCR n{number}"),
                        format!("TS.ADD {source} {at} 1"),
                        "EXEC".into(),
                    ]
                });
                assert_eq!(pipeline(&mut client, lines).pop().unwrap(), "301 300");
                expect(
                    &mut client,
                    &format!("TS.RANGE {sums} - + AGGREGATION sum 1000"),
                    "0 300",
                );
            });
        }
    });
}

#[test]
fn the_index_follows_every_change_of_labels() {
    let server = Server::start(options());
    let client = &mut server.connect();
    for (change, expected) in [
        ("TS.ADD a 1 1 LABELS l v", "a"),
        ("COPY a b", "a b"),
        ("TS.ALTER a LABELS l V", "b"),
        ("TS.ALTER a LABELS m n l v", "a b"),
        ("SET b text", "a"),
        ("SWAPDB 0 1", ""),
        ("SWAPDB 0 1", "a"),
        ("PEXPIREAT a 1", ""),
    ] {
        run(client, &[change]);
        expect(client, "TS.QUERYINDEX l=v", expected);
    }
    run(
        client,
        &[
            "MULTI",
            "TS.ADD c 1 2 LABELS l v",
            "TS.MGET LATEST FILTER l=v",
            "DEL c",
        ],
    );
    expect(client, "EXEC", "1 c 1 2 1");
    expect(client, "FT._LIST", "");
}

#[test]
fn a_user_gets_samples_only_if_all_matching_keys_are_readable() {
    let server = Server::start(options());
    let client = &mut server.connect();
    run(client, RULES);
    run(
        client,
        &["ACL SETUSER guest on nopass +@all ~raw", "AUTH guest any"],
    );
    expect(client, "TS.MGET FILTER kind=raw", "raw");
    refuses(client, "TS.MGET FILTER room=hall", "NOPERM");
    refuses(client, "TS.MRANGE - + FILTER room=hall", "NOPERM");
    refuses(client, "TS.NRANGE 2 raw sums - +", "NOPERM");
    refuses(client, "TS.READ sums -", "NOPERM");
    expect(client, "TS.QUERYLABELS VALUES kind", "raw");
    expect(
        client,
        "TS.QUERYLABELS VALUES room FILTER kind=(raw,sum,max)",
        "hall",
    );
    expect(client, "TS.QUERYLABELS LABELS FILTER room=attic", "");
}
