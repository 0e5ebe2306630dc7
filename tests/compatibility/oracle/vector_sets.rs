//! Vector sets: generated commands and filters, and dumps in both directions.

use std::cell::RefCell;

use coterie_harness::{Connection, Protocol, Reply, Server};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use super::generated::config;

const QUANTIZATIONS: [&str; 3] = ["Q8", "NOQUANT", "BIN"];
const REDUCTIONS: [&str; 2] = ["", "REDUCE 11"];
const ATTRIBUTES: &str =
    r#"'\{"a":(-?[0-3]|true|null|"[12x]?"),("b":(1\.5|"x1"|\[1,"x"\]|\{\}),)?"c":[0-2]\}'"#;

fn vector() -> impl Strategy<Value = String> {
    vec(-9.0..9.0_f32, 21).prop_map(|numbers| {
        format!(
            "VALUES 21 {}",
            Vec::from_iter(numbers.iter().map(f32::to_string)).join(" ")
        )
    })
}

fn filter() -> impl Strategy<Value = String> {
    r#"(not |!)?(\.[abc]|\.[ac]|-?[0-3]|0\.5|null|"[12x]?"|\[1, "x"\])"#.prop_recursive(
        3,
        8,
        2,
        |inner| {
            let operator = r"[-+*/%<>]|[<>=!]=|\*\*|in|and|or|&&|\|\|";
            (inner.clone(), operator, inner, any::<bool>()).prop_map(
                |(left, operator, right, is_grouped)| match is_grouped {
                    true => format!("( {left} {operator} {right} )"),
                    false => format!("{left} {operator} {right}"),
                },
            )
        },
    )
}

fn command(
    (reduction, quantization): (&'static str, &'static str),
) -> impl Strategy<Value = String> {
    prop_oneof![
        4 => (vector(), "[a-h]( CAS| EF 9)?", "( M 8| BIN| X)||||||", prop::option::of(ATTRIBUTES)).prop_map(move |(vector, name, wrong, attributes)| {
            let attributes = attributes.map(|it| format!("SETATTR {it}")).unwrap_or_default();
            format!("VADD k {reduction} {vector} {name} {quantization} {attributes}{wrong}")
        }),
        1 => ("[a-h]", prop_oneof![ATTRIBUTES, "''"]).prop_map(|(name, text)| format!("VSETATTR k {name} {text}")),
        4 => r"V(REM|ISMEMBER|GETATTR) k [a-h]|VEMB k [a-h]( RAW)?|V(CARD|DIM) k|VRANGE k (-|[\[(][a-h]) (\+|[\[(][a-h])( -1| [0-3])?",
        2 => (prop_oneof![vector(), "ELE [a-h]"], r"( EPSILON 0\.45)?( TRUTH)?").prop_map(|(origin, options)| format!("VSIM k {origin} WITHSCORES{options}")),
        3 => (vector(), filter()).prop_map(|(origin, filter)| format!("VSIM k {origin} WITHSCORES FILTER '{filter}'")),
    ]
}

#[track_caller]
fn assert_agree(clients: &mut [Connection; 2], line: &str) {
    match clients.each_mut().map(|it| it.run(line)) {
        // Redis' sums depend on the processor.
        [Reply::Map(ours), Reply::Map(theirs)] => {
            let score = |reply: &Reply| reply.text().parse::<f64>().expect("a score");
            let is_theirs = |our: &(Reply, Reply)| {
                theirs
                    .iter()
                    .any(|it| it.0 == our.0 && (score(&it.1) - score(&our.1)).abs() < 1e-6)
            };
            assert!(
                ours.len() == theirs.len() && ours.iter().all(is_theirs),
                "{line}\n{ours:?}\n{theirs:?}"
            );
        }
        [ours, theirs] => assert!(ours == theirs, "{line}\n{ours}\n{theirs}"),
    }
}

#[test]
fn generated_commands_get_the_same_replies() {
    let servers = [Server::subject(), Server::redis_8()];
    let clients = RefCell::new(servers.each_ref().map(|it| it.connect_as(Protocol::Resp3)));
    let sequences =
        (select(&REDUCTIONS), select(&QUANTIZATIONS)).prop_flat_map(|it| vec(command(it), 0..50));
    let outcome = TestRunner::new(config()).run(&sequences, |lines| {
        let clients = &mut clients.borrow_mut();
        clients.iter_mut().for_each(|it| _ = it.run("DEL k"));
        lines.iter().for_each(|it| assert_agree(clients, it));
        Ok(())
    });
    outcome.expect("the replies agree");
}

#[test]
fn each_server_searches_and_edits_the_dumps_of_the_other() {
    let servers = [Server::subject(), Server::redis_8()];
    let clients = &mut servers.each_ref().map(|it| it.connect_as(Protocol::Resp3));
    let runner = &mut TestRunner::deterministic();
    let mut draw = || vector().new_tree(runner).expect("a vector").current();
    for (key, reduction) in QUANTIZATIONS.into_iter().zip(REDUCTIONS.iter().cycle()) {
        for names in [0..400, 350..450] {
            for name in names {
                assert_agree(
                    clients,
                    &format!(
                        "VADD {key} {reduction} {} {name} {key} M 8 SETATTR {name}",
                        draw()
                    ),
                );
            }
            assert_agree(clients, &format!("VREM {key} 360"));
            let dumps = clients.each_mut().map(|it| it.call(&["DUMP", key]));
            for (client, dump) in clients.iter_mut().rev().zip(&dumps) {
                let reply = client.call(&[
                    &b"RESTORE"[..],
                    key.as_bytes(),
                    b"0",
                    dump.bytes().expect("a dump"),
                    b"REPLACE",
                ]);
                assert!(reply.is_ok(), "{reply}");
                // This completes Coterie's graph.
                client.run(&format!("VLINKS {key} 0"));
                let hits: usize = (0..20).map(|_| hits(client, key, &draw())).sum();
                assert!(hits >= 180, "{key}: {hits}");
            }
            for line in [
                "VRANGE @ - +",
                "VEMB @ 7 RAW",
                "VGETATTR @ 7",
                "VSIM @ ELE 7 WITHSCORES COUNT 1000",
            ] {
                assert_agree(clients, &line.replace('@', key));
            }
        }
    }
}

/// Counts the results of a search that are as near as the tenth of a scan.
fn hits(client: &mut Connection, key: &str, vector: &str) -> usize {
    let [found, exact] = ["EF 30", "TRUTH"].map(|option| {
        let items = client
            .run(&format!("VSIM {key} {vector} WITHSCORES {option}"))
            .items();
        Vec::from_iter(items.into_iter().skip(1).step_by(2))
    });
    found.iter().filter(|it| exact.contains(it)).count()
}
