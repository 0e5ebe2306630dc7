//! Tests of vector sets through their commands, and the client that they share.

mod filters;
mod fuzz;
mod graphs;

use std::ops::Range;
use std::sync::Arc;

use coterie_types::command::{Handler, Host, Outcome};
use coterie_types::testing::Database;
use coterie_types::{DataType, RdbPlace, Value};

use crate::VectorSetType;
use crate::commands::*;
use crate::set::VectorSet;

/// Each command with the least number of arguments after its key.
const COMMANDS: &[(&str, Handler, usize)] = &[
    ("VADD", vadd, 3),
    ("VCARD", vcard, 0),
    ("VDIM", vdim, 0),
    ("VEMB", vemb, 1),
    ("VGETATTR", vgetattr, 1),
    ("VINFO", vinfo, 0),
    ("VISMEMBER", vismember, 1),
    ("VLINKS", vlinks, 1),
    ("VRANDMEMBER", vrandmember, 0),
    ("VRANGE", vrange, 2),
    ("VREM", vrem, 1),
    ("VSETATTR", vsetattr, 2),
    ("VSIM", vsim, 2),
];
const KEY: &[u8] = b"k";

/// Runs commands on one key, which they leave out.
struct Client(Database);

impl Client {
    fn new() -> Self {
        coterie_types::register(&VectorSetType);
        Client(Database::default())
    }

    fn unchecked() -> Self {
        let mut client = Client::new();
        client.0.skips_checks = true;
        client
    }

    fn with(value: Arc<dyn Value>) -> Self {
        let mut client = Client::unchecked();
        client.0.values.insert(KEY.into(), value);
        client
    }

    /// Returns the lines of the reply, without the lengths of strings and arrays.
    fn call(&mut self, name: &str, arguments: &[impl AsRef<[u8]>]) -> Outcome<Vec<String>> {
        let handler = COMMANDS.iter().find(|it| it.0 == name).unwrap().1;
        let words = Vec::from_iter(
            [name.as_bytes(), KEY]
                .into_iter()
                .chain(arguments.iter().map(AsRef::as_ref)),
        );
        let reply = self.0.run(handler, &words)?;
        Ok(String::from_utf8_lossy(&reply)
            .lines()
            .filter(|it| !it.starts_with(['*', '$']))
            .map(String::from)
            .collect())
    }

    #[track_caller]
    fn run(&mut self, line: &str) -> Vec<String> {
        let words = Vec::from_iter(line.split_whitespace());
        self.call(words[0], &words[1..]).unwrap()
    }

    fn vector(&self, dimensions: usize) -> String {
        let numbers = Vec::from_iter((0..dimensions).map(|_| (self.0.random() as i16).to_string()));
        format!("VALUES {dimensions} {}", numbers.join(" "))
    }

    fn fill(&mut self, names: Range<usize>, dimensions: usize, options: &str) {
        for name in names {
            self.run(&format!(
                r#"VADD {} {name} SETATTR {{"n":{name}}} {options}"#,
                self.vector(dimensions)
            ));
        }
    }

    fn value(&self) -> Arc<dyn Value> {
        self.0.values[KEY].clone()
    }

    fn set(&self) -> &VectorSet {
        self.0.values[KEY].downcast().unwrap()
    }

    fn settle(&self) {
        while self.set().needs_maintenance() {
            self.set().maintain();
        }
    }
}

/// Copies a value as a checkpoint does.
fn checkpointed(value: &dyn Value) -> Arc<dyn Value> {
    let mut copy = VectorSetType.decode(&value.encoded_head()).unwrap();
    for slice in value.slices().chain(value.derived_slices()) {
        coterie_types::edit(&mut copy, &slice).unwrap();
    }
    assert!(copy.encoded() == value.encoded());
    copy
}

fn restored(value: &dyn Value) -> Arc<dyn Value> {
    VectorSetType
        .read_rdb(0, &value.to_rdb(RdbPlace::default()))
        .unwrap()
}

#[test]
fn the_commands_for_edits_repeat_them() {
    use coterie_types::{Change, command::Write};
    for (reduce, options) in [("", "NOQUANT M 5"), ("", "EF 7"), ("REDUCE 2", "BIN")] {
        let add = |rest: &str| format!("VADD {reduce} VALUES 3 {rest} {options}");
        let mut source = Client::new();
        source.run(&add("1 2 3 a"));
        let mut replica = Client::with(restored(source.set()));
        for line in [
            &add("0 -4 0 b SETATTR x"),
            &add("2 0.3 7 b"),
            "VSETATTR a y",
            "VREM a",
        ] {
            source.run(line);
            for (_, write) in source.0.writes.iter() {
                let Write::Change(_, Change::Edit(edit)) = write else {
                    panic!("{write:?}")
                };
                for command in source.set().commands_for(edit).unwrap() {
                    replica.call(command.name, &command.arguments).unwrap();
                }
            }
        }
        assert_eq!(replica.value().encoded(), source.value().encoded());
    }
}

#[test]
fn a_projection_that_keeps_the_dimensions_applies_to_queries() {
    let mut client = Client::new();
    client.run("VADD REDUCE 2 VALUES 2 1 0 a");
    client.run("VADD REDUCE 2 VALUES 2 1 1 b");
    assert_eq!(client.run("VSIM VALUES 2 1 0"), ["a", "b"]);
    assert_eq!(client.run("VSIM ELE a"), ["a", "b"]);
}

#[test]
fn sizes_that_would_exhaust_memory_are_refused() {
    let (mut client, blob) = (Client::new(), "abcd".repeat(65_536));
    let error = client
        .call("VADD", &["REDUCE", "65536", "FP32", &blob, "a"])
        .unwrap_err();
    assert!(error.to_string().contains("matrix") && client.0.values.is_empty());
    client.fill(0..1, 2, "");
    assert_eq!(
        client
            .call("VRANDMEMBER", &[i64::MIN.to_string()])
            .unwrap_err()
            .to_string(),
        "OOM"
    );
    let error = client
        .call("VSIM", &["ELE", "0", "FILTER", &blob.repeat(5)])
        .unwrap_err();
    assert!(error.to_string().contains("exceeds"));
}

#[test]
fn random_members_are_distinct_and_equally_likely() {
    let (mut client, mut counts) = (Client::new(), [0; 5]);
    client.fill(0..5, 2, "");
    for _ in 0..1000 {
        let names = std::collections::BTreeSet::from_iter(client.run("VRANDMEMBER 3"));
        assert_eq!(names.len(), 3);
        names
            .iter()
            .for_each(|it| counts[it.parse::<usize>().unwrap()] += 1);
    }
    assert!(
        counts.iter().all(|it| (540..660).contains(it)),
        "{counts:?}"
    );
}
