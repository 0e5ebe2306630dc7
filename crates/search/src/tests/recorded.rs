//! Compares with answers that valkey-search's contributors recorded from Redis.
//!
//! `COTERIE_TEST_SEARCH_ANSWERS` names their folder. Its files are compressed JSON Lines: `search-fixtures` has the
//! commands that make each fixture, and the others have a command and its reply or error.

use std::collections::BTreeMap;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use coterie_json::Document;
use serde_json::Value as Json;

use super::store::{Store, Stored, slices, string};
use crate::{Command, Definition};

fn lines(folder: &Path, name: &str) -> Vec<Json> {
    let file = folder.join(format!("search-{name}.jsonl.xz"));
    let output = std::process::Command::new("xz")
        .arg("-dc")
        .arg(&file)
        .output()
        .expect("xz is installed");
    assert!(output.status.success(), "{} can't be read", file.display());
    serde_json::Deserializer::from_slice(&output.stdout)
        .into_iter()
        .map(Result::unwrap)
        .collect()
}

fn bytes(word: &Json) -> Vec<u8> {
    word.as_str().map_or_else(
        || {
            BASE64_STANDARD
                .decode(word["base64"].as_str().unwrap())
                .unwrap()
        },
        Vec::from,
    )
}

fn words(command: &Json) -> Vec<Vec<u8>> {
    command.as_array().unwrap().iter().map(bytes).collect()
}

fn fixture(commands: &[Json]) -> Store {
    let mut store = Store::new(Definition::parse(&slices(&words(&commands[0])[1..])).unwrap());
    for command in commands[1..].iter().map(words) {
        let value = match &command[0][..] {
            b"HSET" => Stored::hash(&command[2..]),
            _ => Stored::Json(Document::parse(&command[3]).unwrap()),
        };
        store.put(&command[1], value, None);
    }
    store
}

/// Writes a value so that equivalent ones are equal: numbers are rounded, and lists are sorted.
fn canonical(value: &Json) -> String {
    match value {
        Json::Object(_) => canonical(&string(&bytes(value))),
        Json::String(text) => match text.parse::<f64>() {
            Ok(number) if number.abs() < 1e-6 => "0".into(),
            Ok(number) => format!("{number:.4e}"),
            Err(_) => text.clone(),
        },
        Json::Array(items) => sorted(items.iter().map(canonical).collect()).join(","),
        other => other.to_string(),
    }
}

fn sorted(mut items: Vec<String>) -> Vec<String> {
    items.sort();
    items
}

/// Returns each row as a text, in which the fields are sorted.
fn rows(reply: &Json) -> Vec<String> {
    let part = |part: &Json| match part {
        Json::Array(fields) => sorted(
            fields
                .chunks(2)
                .map(|pair| format!("{}={}", pair[0], canonical(&pair[1])))
                .collect(),
        )
        .join(" "),
        other => canonical(other),
    };
    let rows = reply.as_array().unwrap()[1..].split_inclusive(Json::is_array);
    rows.map(|row| Vec::from_iter(row.iter().map(part)).join(" "))
        .collect()
}

/// Returns our answer if it differs from the recorded one.
fn difference(store: &Store, case: &Json) -> Option<String> {
    let args = words(&case["command"]);
    let has = |word: &str| {
        args.iter()
            .any(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
    };
    let command = if has("FT.SEARCH") {
        Command::Search
    } else {
        Command::Aggregate
    };
    let (ours, theirs) = match (store.run(command, &args[2..]), case.get("reply")) {
        (Ok(ours), Some(theirs)) => (ours, theirs),
        (Err(_), None) => return None,
        (ours, _) => return Some(format!("{ours:?}")),
    };
    let same_rows = if has("SORTBY") {
        rows(&ours) == rows(theirs)
    } else {
        sorted(rows(&ours)) == sorted(rows(theirs))
    };
    (!same_rows || (command == Command::Search && ours[0] != theirs[0])).then(|| ours.to_string())
}

#[test]
#[ignore = "needs the recorded answers: tests/run search-answers"]
fn answers_as_redis_did() {
    let folder = std::env::var_os("COTERIE_TEST_SEARCH_ANSWERS")
        .expect("COTERIE_TEST_SEARCH_ANSWERS is set");
    let folder = Path::new(&folder);
    let fixtures = lines(folder, "fixtures");
    let stores: BTreeMap<_, _> = fixtures
        .iter()
        .map(|line| {
            (
                line["fixture"].as_str(),
                fixture(line["commands"].as_array().unwrap()),
            )
        })
        .collect();
    let mut enough = true;
    for name in ["text", "aggregate", "expressions"] {
        let cases = lines(folder, name);
        let mut differences = BTreeMap::<_, usize>::new();
        for case in &cases {
            let Some(ours) = difference(&stores[&case["fixture"].as_str()], case) else {
                continue;
            };
            let count = differences
                .entry(case["group"].as_str().unwrap())
                .or_default();
            *count += 1;
            if *count <= 4 {
                println!(
                    "{} {}\n  Redis: {:.300}\n  ours:  {ours:.300}",
                    case["fixture"],
                    case["command"],
                    case["reply"].to_string()
                );
            }
        }
        let differing: usize = differences.values().sum();
        println!(
            "{name}: {} of {} answers agree {differences:?}",
            cases.len() - differing,
            cases.len()
        );
        enough &= differing * 100 <= cases.len();
    }
    assert!(enough, "over 1% of the answers in a file differ");
}
