//! The limits of the commands, and their changes. The server's tests compare their replies with those of Redis.

use coterie_base::test_hooks::unit_tests::quick_or_full;
use coterie_protocol::RespVersion;
use coterie_types::{DataType, Event, Value};
use proptest::prelude::*;

use super::database::{COMMANDS, Database};
use super::paths::paths;
use super::{models, text_of};
use crate::commands::{Change, Error};
use crate::{Exhausted, JsonType, LEVELS_MAX};

fn database(document: &str) -> Database {
    let mut database = Database::default();
    database.run(&["SET", "k", "$", document]).unwrap();
    database
}

fn text(database: &Database) -> Option<String> {
    database.documents.get(&b"k"[..]).map(text_of)
}

#[test]
fn matches_that_overlap_see_each_other() {
    let cases = [
        ("[1]", "NUMINCRBY k $[0,0] 2", "[5]"),
        ("[[1,2,3]]", "ARRPOP k $[0,0]", "[[1]]"),
        ("[[[1]]]", "ARRAPPEND k $..* 0", "[[[1,0],0]]"),
        ("[[[1]]]", "ARRPOP k $..*", "[[]]"),
        (r#"{"a":{"a":1}}"#, "SET k $..a 2", r#"{"a":2}"#),
        ("[0,1,2,3]", "DEL k $[0,2,0]", "[1,3]"),
        ("{}", "MSET k $.a 1 k $ {} k $.b 2", r#"{"b":2}"#),
        (
            r#"{"a":{"a":{}}}"#,
            r#"MERGE k $..a {"b":1}"#,
            r#"{"a":{"a":{"b":1},"b":1}}"#,
        ),
        (
            r#"{"a":{"a":1}}"#,
            r#"MERGE k $..a {"a":"b"}"#,
            r#"{"a":{"a":{"a":"b"}}}"#,
        ),
        ("{}", "MSET k $.a [] k $.b 1 k $.b 2", r#"{"a":[],"b":2}"#),
    ];
    for (before, command, after) in cases {
        let mut database = database(before);
        database.run(&Vec::from_iter(command.split(' '))).unwrap();
        assert_eq!(text(&database).unwrap(), after, "{command}");
    }
}

#[test]
fn missing_members_are_created_on_request() {
    // The document, the command, its reply or error, and the document afterwards.
    let cases = r#"
        - | SET k $.a['b'] 1 | +OK | {"a":{"b":1}}
        - | MERGE k a.b {"c":null} | +OK | {"a":{"b":{"c":null}}}
        - | MSET k $.a.b 1 k $.a.c.d 2 | +OK | {"a":{"b":1,"c":{"d":2}}}
        - | SET k $.a.b 1 XX | $-1 | -
        - | SET k $..a 1 | NotAtRoot | -
        - | SET k $.a[0] 1 | NotAtRoot | -
        - | ARRAPPEND k $.a 1 | NoKey | -
        {"a":{}} | SET k $.a.b.c 5 | +OK | {"a":{"b":{"c":5}}}
        {"a":{}} | SET k $.a.b.c 5 XX | $-1 | {"a":{}}
        {"a":1} | SET k $.a.b.c 5 | $-1 | {"a":1}
        {"a":[]} | SET k $.a[0].b 5 | $-1 | {"a":[]}
        {"a":[]} | SET k $.a[0] 5 | NoElement | {"a":[]}
        [1] | SET k $.*.a 5 | NotSingular | [1]
        {"a":1} | MSET k $.a.b 1 k $.c.d 2 k $.c[0] 3 | $-1 | {"a":1,"c":{"d":2}}
        [{"n":1},{},2] | SET k $.*.n 5 | +OK | [{"n":5},{"n":5},2]
        [{"n":1},{}] | SET k $.*.n 5 NX | +OK | [{"n":1},{"n":5}]
        [{"n":1}] | SET k $.*.n 5 NX | $-1 | [{"n":1}]
        {"a":{}} | SET k $..n 7 | +OK | {"a":{"n":7},"n":7}
        {"a":{"a":{}},"b":{}} | SET k $..a.a 5 | +OK | {"a":{"a":5},"b":{"a":{"a":5}}}
        {"a":{"a":{}}} | MERGE k $..a.a 5 | +OK | {"a":{"a":5}}
        {"a":{}} | SET k $..a.a 5 | Expected("object") | {"a":{}}
        {"a":{}} | SET k $..a.a {"a":1,"z":2} | +OK | {"a":{"a":{"a":{"a":1,"z":2},"z":2}}}
        {"a":{}} | MERGE k $..a {"a":{"x":1}} | +OK | {"a":{"a":{"a":{"x":1},"x":1}}}
        {"a":{}} | NUMINCRBY k $..a.a.b 5 | $5 [5,5] | {"a":{"a":{"b":5,"a":{"b":5}}}}
        [{}] | NUMINCRBY k $[0,0].a.b 2 | $5 [2,4] | [{"a":{"b":4}}]
        [{},{"n":""},{"n":1}] | NUMINCRBY k $.*.n 2 | $10 [2,null,3] | [{"n":2},{"n":""},{"n":3}]
        {} | NUMINCRBY k $.a "x" | NotNumber | {}
        {} | NUMMULTBY k $.a 2 | $2 [] | {}
        {} | STRAPPEND k a.b "x" | :1 | {"a":{"b":"x"}}
        {} | ARRAPPEND k $.a.b 1 2 | *1 :2 | {"a":{"b":[1,2]}}
        {"a":[{}]} | ARRINSERT k $..a 0 1 | *2 :2 :1 | {"a":[1,{"a":[1]}]}
        {} | ARRINSERT k $.a -1 1 | *0 | {}"#;
    for case in cases.trim().lines() {
        let [before, command, reply, after] = Vec::from_iter(case.trim().split(" | "))[..] else {
            panic!("{case}");
        };
        let mut database = match before {
            "-" => Database::default(),
            _ => database(before),
        };
        database.creates_paths = true;
        let got = match database.run(&Vec::from_iter(command.split(' '))) {
            Ok(reply) => String::from_utf8(reply).unwrap().replace("\r\n", " "),
            Err(error) => format!("{error:?}"),
        };
        assert_eq!(got.trim_end(), reply, "{case}");
        assert_eq!(text(&database).as_deref().unwrap_or("-"), after, "{case}");
    }
}

#[test]
fn created_members_count_as_levels() {
    for mut database in [Database::default(), database("{}")] {
        database.creates_paths = true;
        let mut set =
            |levels| database.run(&["SET", "k", &format!("${}", ".a".repeat(levels)), "1"]);
        assert_eq!(set(LEVELS_MAX + 1), Err(Error::TooDeep));
        assert_eq!(set(10_000), Err(Error::TooDeep));
        assert!(set(LEVELS_MAX).is_ok());
    }
}

#[test]
fn changes_are_described_to_watchers() {
    let mut database = database(r#"{"it's":[1,2,3],"s":"é","o":{"a":1}}"#);
    let mut events = |command: &str| {
        database.run(&Vec::from_iter(command.split(' '))).unwrap();
        let change = match &database.changes[0] {
            Change::Put(bytes) => coterie_types::Change::Put(bytes),
            Change::Edit(bytes) => coterie_types::Change::Edit(bytes),
            Change::Delete => panic!("{command} deletes the key"),
        };
        JsonType.describe(change).unwrap()
    };
    let event = |name, path: &str, value: Option<&str>, range: Option<(u64, u64)>| Event {
        name,
        element: Some(path.into()),
        value: value.map(Into::into),
        offset: range.map(|it| it.0),
        count: range.map(|it| it.1),
    };
    assert_eq!(
        events("ARRINSERT k $.* 1 7 8"),
        [event(
            "jsonsplice",
            r"$['it\'s']",
            Some("[7,8]"),
            Some((1, 0))
        )]
    );
    assert_eq!(
        events("ARRPOP k $.*"),
        [event("jsonsplice", r"$['it\'s']", Some("[]"), Some((4, 1)))]
    );
    assert_eq!(
        events("STRAPPEND k s \"x\""),
        [event("jsonsplice", "$['s']", Some("\"x\""), Some((2, 0)))]
    );
    assert_eq!(
        events(r#"MERGE k o {"a":null,"b":2}"#),
        [
            event("jsonset", "$['o']['b']", Some("2"), None),
            event("jsondel", "$['o']['a']", None, None)
        ]
    );
    assert_eq!(
        events("SET k $ [1]"),
        [event("jsonset", "$", Some("[1]"), None)]
    );
}

#[test]
fn no_edit_nests_too_deeply() {
    let nested = |levels: usize| "[".repeat(levels) + &"]".repeat(levels);
    let mut database = database(r#"{"a":[]}"#);
    for (command, path, levels) in [
        ("ARRAPPEND", "a", LEVELS_MAX - 2),
        ("SET", "b", LEVELS_MAX - 1),
        ("MERGE", "b", LEVELS_MAX - 1),
    ] {
        assert_eq!(
            database.run(&[command, "k", path, &nested(levels + 1)]),
            Err(Error::TooDeep)
        );
        database
            .run(&[command, "k", path, &nested(levels)])
            .unwrap();
    }
}

#[test]
fn replies_and_edits_that_explode_fail() {
    let mut database = database(&format!("[[[\"{}\"]]]", "x".repeat(10_000)));
    let union = format!("[{}0]", "0,".repeat(300));
    let path = format!("${union}{union}");
    for command in [
        &["GET", "k", &path][..],
        &["RESP", "k", &path],
        &["ARRAPPEND", "k", &path, "1"],
    ] {
        assert_eq!(
            database.run(command),
            Err(Error::Exhausted(Exhausted)),
            "{}",
            command[0]
        );
    }
}

#[test]
fn long_work_is_refused_on_a_shared_thread() {
    let mut database = database(&format!("[{}1]", "1,".repeat(50_000)));
    for command in [
        &["GET", "k", "$[*]"][..],
        &["ARRINDEX", "k", "$", "2"],
        &["NUMINCRBY", "k", "$[*]", "1"],
    ] {
        database.is_shared = true;
        assert_eq!(database.run(command), Err(Error::Exhausted(Exhausted)));
        database.is_shared = false;
        database.run(command).unwrap();
    }
    database.is_shared = true;
    assert_eq!(
        database.run(&["ARRAPPEND", "k", "$", "1"]).unwrap(),
        b"*1\r\n:50002\r\n"
    );
}

fn operands() -> BoxedStrategy<String> {
    let words = [
        "0",
        "1",
        "-1",
        "2",
        "-9223372036854775808",
        "9223372036854775807",
        "\"s\"",
        r#"{"a":null,"":null}"#,
        "NX",
    ];
    prop_oneof![3 => prop::sample::select(words.to_vec()).prop_map(String::from), 1 => models().prop_map(|it| it.text())].boxed()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(quick_or_full(32, 256)))]

    #[test]
    fn fuzz_a_replica_that_gets_commands_agrees(
        model in models(),
        is_resp3: bool,
        commands in prop::collection::vec((0..COMMANDS.len(), paths(), operands(), operands(), 0..2usize), 1..24),
    ) {
        let mut primary = database(&model.text());
        primary.version = if is_resp3 { RespVersion::Resp3 } else { RespVersion::Resp2 };
        for (command, path, first, second, more) in commands {
            let (name, fewest, _) = COMMANDS[command];
            let mut replica = primary.clone();
            let _ = primary.run(&[name, "k", &path, &first, &second][..(fewest.max(3) + more).min(5)]);
            if let [Change::Edit(edit)] = &primary.changes[..] {
                for command in replica.documents[&b"k"[..]].commands_for(edit).unwrap() {
                    replica.run(&[vec![command.name.into(), "k".into()], command.arguments].concat()).unwrap();
                }
                prop_assert_eq!(text(&replica), text(&primary));
            }
        }
    }
}
