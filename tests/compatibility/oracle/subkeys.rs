//! The notifications that name the fields of hashes, for generated commands.

use coterie_harness::{Connection, Server};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::string::string_regex;
use proptest::test_runner::TestRunner;

use super::generated::fewer_cases;
use super::newer_scripts::small_cluster;

/// Command lines as a regular expression, in which `#` stands for a key and `%` for a field.
const LINES: &[&str] = &[
    "HM?SET #( % 1){1,4}",
    "H(SETNX|INCRBY|INCRBYFLOAT) # % 1",
    "HDEL #( %){1,3}",
    "HEXPIREAT # (1|[45]000000000)( NX| XX| GT| LT)? FIELDS 3 % % %",
    "H(PERSIST|GETDEL) # FIELDS 2 % %",
    "HGETEX # (PERSIST|EXAT 1|EXAT 4000000000) FIELDS 3 % % %",
    "HSETEX # (KEEPTTL|FNX|EXAT 1|EXAT 4000000000) FIELDS 2 % 1 % 2",
    r#"EVAL 'for i = 1, 2 do redis\.call\("HSET", KEYS\[i\], ARGV\[i\], 1\) end' 2 # # % %"#,
];

/// Returns the messages that some lines cause, in their order for each channel.
fn messages([mut writer, mut subscriber]: [Connection; 2], lines: &[String]) -> Vec<[String; 2]> {
    writer.run("DEL one two");
    subscriber.run("PSUBSCRIBE *");
    lines.iter().for_each(|line| drop(writer.run(line)));
    writer.run("PUBLISH end now");
    let read =
        std::iter::repeat_with(|| subscriber.read().items()).map(|it| [it[2].text(), it[3].text()]);
    let mut messages = Vec::from_iter(read.take_while(|it| it[0] != "end"));
    messages.sort_by_key(|it| it[0].clone());
    messages
}

fn compare(letters: &str, connect: impl Fn(usize) -> Connection) {
    let oracle = Server::redis_8();
    for mut client in [oracle.connect(), connect(0), connect(1), connect(2)] {
        client.expect_ok(&format!("CONFIG SET notify-keyspace-events {letters}"));
    }
    let line = string_regex(
        &LINES
            .join("|")
            .replace('#', "(one|two)")
            .replace('%', "(a|b|1:c,|'')"),
    )
    .unwrap();
    let outcome = TestRunner::new(fewer_cases()).run(
        &(vec(line, 1..20), any::<bool>()),
        |(mut lines, is_atomic)| {
            if is_atomic {
                lines.insert(0, "MULTI".into());
                lines.push("EXEC".into());
            }
            prop_assert_eq!(
                messages([0, 1].map(&connect), &lines),
                messages([oracle.connect(), oracle.connect()], &lines)
            );
            Ok(())
        },
    );
    outcome.unwrap_or_else(|failure| panic!("{failure}"));
}

#[test]
fn fuzz_on_one_node() {
    let server = Server::subject();
    compare("AKESTIV", |_| server.connect());
}

/// The partitions of a distributed transaction publish independently, so only the channels of one key have an order.
#[test]
fn fuzz_with_a_subscriber_at_another_node() {
    let cluster = small_cluster();
    compare("hSIV", |node| cluster.client(node));
}

#[test]
fn a_partition_without_changes_sends_its_events() {
    let (cluster, oracle) = (small_cluster(), Server::redis_8());
    let clients = || [0, 1].map(|node| cluster.client(node));
    for mut client in clients()
        .into_iter()
        .chain([cluster.client(2), oracle.connect()])
    {
        client.expect_ok("CONFIG SET notify-keyspace-events hSIV");
    }
    let [one, two] = ["one", "two"].map(|key| format!("HSETEX {key} EXAT 1 FIELDS 1 a 1"));
    for writes in [["HSET one a 1", &two], [&one, "HSET two a 1"], [&one, &two]] {
        let lines = ["MULTI", writes[0], writes[1], "EXEC"].map(String::from);
        let expected = messages([oracle.connect(), oracle.connect()], &lines);
        assert_eq!(messages(clients(), &lines), expected, "{writes:?}");
    }
}
