//! Cursors that load a page at a time.

use coterie_harness::{Cluster, Connection, Link, Reply, Setup};

use super::{CREATE, fill, flat, indexed, options, run};

const OPEN: &str =
    "FT.AGGREGATE idx '@tag:{even}' LOAD 1 text APPLY upper(@text) AS text WITHCURSOR COUNT";

/// Returns the numbers of a page's documents, and the command for the next page.
#[track_caller]
fn page(reply: &Reply) -> (Vec<usize>, Option<String>) {
    assert!(!reply.is_error(""), "{reply}");
    let (rows, id) = (reply.items()[0].items(), reply.items()[1].text());
    let number = |row| {
        flat(row)
            .strip_prefix("text WORD")
            .unwrap()
            .parse()
            .unwrap()
    };
    let next = (id != "0").then(|| format!("FT.CURSOR READ idx {id}"));
    (rows[1..].iter().map(number).collect(), next)
}

fn read_rest(client: &mut Connection, mut next: Option<String>) -> Vec<usize> {
    let mut all = Vec::new();
    while let Some(line) = next {
        let numbers;
        (numbers, next) = page(&client.run(&line));
        all.extend(numbers);
    }
    all
}

#[test]
fn each_document_comes_once_as_it_is_then_unless_it_no_longer_matches() {
    let (_server, mut client) = indexed(options());
    fill(&mut client, 20);
    let (first, next) = page(&client.run(&format!("{OPEN} 3")));
    assert_eq!(first, [0, 2, 4]);
    let changes = [
        "HSET doc:0 n 100",
        "DEL doc:6",
        "HSET doc:8 tag odd",
        "HSET doc:10 text word1000",
        "HSET doc:new tag even text word2000",
    ];
    run(&mut client, &changes);
    let (second, next) = page(&client.run(&next.unwrap()));
    assert_eq!(second, [1000, 12, 14]);
    assert_eq!(read_rest(&mut client, next), [16, 18]);
    assert_eq!(client.info("search_cursors"), 0);
}

#[test]
fn a_page_can_take_several_questions() {
    let (_server, mut client) = indexed(options());
    fill(&mut client, 10_000);
    let (all, next) = page(&client.run(&format!("{OPEN} 9000")));
    assert_eq!((all, next), (Vec::from_iter((0..10_000).step_by(2)), None));
}

#[test]
fn many_documents_that_are_gone_take_few_questions() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", "single"));
    let leader = cluster.only_leader();
    let client = &mut cluster.client((leader + 1) % 3);
    client.expect_ok(CREATE);
    fill(client, 20_000);
    let next = page(&client.run(&format!("{OPEN} 1"))).1;
    let gone = (2..19_990).step_by(2).filter(|it| *it != 9000);
    let keys = Vec::from_iter(gone.map(|it| format!("doc:{it}")));
    run(client, &[&format!("DEL {}", keys.join(" "))]);
    cluster.client(leader).expect_ok("CONFIG RESETSTAT");
    let rest = read_rest(client, next);
    assert_eq!(rest, [9000, 19_990, 19_992, 19_994, 19_996, 19_998]);
    let statistics = cluster.client(leader).run("INFO commandstats").text();
    let calls = statistics.split(":calls=").skip(1);
    let questions: u64 = (calls.filter_map(|it| it.split(',').next()?.parse::<u64>().ok())).sum();
    assert!((7..100).contains(&questions), "{questions}");
}

#[test]
fn a_transaction_that_reads_a_cold_value_loses_no_page() {
    let (_server, mut client) = indexed(super::cold::tiered());
    fill(&mut client, 10);
    let read = page(&client.run(&format!("{OPEN} 1 LIMIT 0 10")))
        .1
        .unwrap();
    crate::disk_tier::spill(&mut client);
    run(&mut client, &["MULTI", &read, "HGET doc:9 text"]);
    assert_eq!(page(&client.run("EXEC").items()[0]).0, [2]);
}

#[test]
fn transactions_and_scripts_read_pages() {
    let (_server, mut client) = indexed(options());
    fill(&mut client, 10);
    let read = page(&client.run(&format!("{OPEN} 1"))).1.unwrap();
    run(&mut client, &["MULTI", "DEL doc:2", &read, &read]);
    let replies = client.run("EXEC").items();
    assert_eq!([page(&replies[1]).0, page(&replies[2]).0], [[4], [6]]);
    let script = format!("EVAL 'return redis.call(unpack(ARGV))' 0 {read}");
    assert_eq!(page(&client.run(&script)).0, [8]);
}

#[test]
fn a_cursor_outlives_the_other_leaders() {
    for layout in ["single", "sharded"] {
        let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", layout));
        let leader = if layout == "single" {
            cluster.only_leader()
        } else {
            0
        };
        let client = &mut cluster.client((leader + 1) % 3);
        client.expect_ok(CREATE);
        fill(client, 100);
        let (mut all, next) = page(&client.run(&format!("{OPEN} 7")));
        let read = next.as_deref().unwrap();
        run(
            client,
            &[
                "WATCH other",
                "SET other 0",
                "MULTI",
                read,
                "SET other 1",
                "EXEC",
            ],
        );
        run(client, &["MULTI", read, "SET other 1", read]);
        let replies = client.run("EXEC").items();
        all.extend(
            [&replies[0], &replies[2]]
                .into_iter()
                .flat_map(|it| page(it).0),
        );
        cluster.kill(leader);
        all.extend(read_rest(client, next));
        all.sort_unstable();
        assert_eq!(all, Vec::from_iter((0..100).step_by(2)), "{layout}");
    }
}
