//! Approximate trimming leaves as many entries as in Redis, for all sizes of entries and nodes.

use coterie_harness::scripts::report;
use coterie_harness::{Connection, Server};

/// `stream-node-max-entries` and `stream-node-max-bytes`.
const NODES: [(&str, &str); 7] = [
    ("100", "4096"),
    ("10", "4096"),
    ("200", "1000000"),
    ("0", "500"),
    ("100", "300"),
    ("0", "0"),
    ("1", "4096"),
];
/// Lengths of the values, in bytes.
const SIZES: [usize; 8] = [0, 1, 30, 62, 70, 500, 1500, 5000];
const ENTRIES: usize = 450;

struct Sides {
    sides: [Connection; 2],
    differences: Vec<String>,
    about: String,
}

impl Sides {
    fn run(&mut self, line: &str) {
        let [ours, theirs] = self.sides.each_mut().map(|side| side.run(line));
        if ours != theirs {
            let line = &line[..line.len().min(100)];
            let about = &self.about;
            self.differences.push(format!(
                "{about}: {line}\n  oracle:  {theirs}\n  subject: {ours}"
            ));
        }
    }
}

fn sides(name: &str) -> (Sides, [Server; 2]) {
    let servers = [Server::subject(), Server::redis_8()];
    let sides = servers.each_ref().map(Server::connect);
    let about = name.to_owned();
    let differences = Vec::new();
    (
        Sides {
            sides,
            differences,
            about,
        },
        servers,
    )
}

fn set_nodes(sides: &mut Sides, (entries, bytes): (&str, &str)) {
    sides.run(&format!(
        "CONFIG SET stream-node-max-entries {entries} stream-node-max-bytes {bytes}"
    ));
}

#[test]
fn each_addition_trims_as_much() {
    let (mut sides, _servers) = sides("XADD");
    for nodes in NODES {
        set_nodes(&mut sides, nodes);
        for size in SIZES {
            sides.about = format!("{nodes:?}, {size} bytes");
            sides.run("DEL s");
            let value = "x".repeat(size);
            for n in 0..ENTRIES {
                let id = format!("{}-{}", n * 37, n % 3 + 1);
                sides.run(&format!("XADD s MAXLEN ~ 50 {id} field \"{value}\" n {n}"));
                sides.run("XLEN s");
            }
            sides.run("XTRIM s MINID ~ 9000");
            sides.run("XTRIM s MAXLEN ~ 20 LIMIT 30");
            sides.run("XRANGE s - + COUNT 1");
        }
    }
    report(&sides.differences);
}

/// Entries with other fields than the first one of their node, and of several sizes.
#[test]
fn entries_of_several_kinds_share_a_node() {
    let (mut sides, _servers) = sides("XTRIM");
    for nodes in NODES {
        set_nodes(&mut sides, nodes);
        sides.about = format!("{nodes:?}");
        sides.run("DEL s");
        for n in 0..ENTRIES {
            let size = [3, 40, 200, 9][n % 4] * (n % 7);
            let name = ["a", "a", "other", "12345", "-7"][n % 5];
            let value = "y".repeat(size);
            sides.run(&format!("XADD s {}-1 {name} \"{value}\"", n + 1));
        }
        for most in (0..ENTRIES).rev().step_by(23) {
            sides.run(&format!("XTRIM s MAXLEN ~ {most}"));
            sides.run("XLEN s");
        }
    }
    report(&sides.differences);
}

/// Entries deleted from the beginning still count as part of the first node, if nodes are limited by number of entries.
#[test]
fn a_node_keeps_its_place_when_its_first_entries_are_deleted() {
    let (mut sides, _servers) = sides("XDEL");
    for exact in [3, 50, 99, 100, 130] {
        sides.about = format!("{exact} entries gone");
        sides.run("DEL s");
        for n in 1..=ENTRIES {
            sides.run(&format!("XADD s {n} f {n}"));
        }
        sides.run(&format!("XTRIM s MINID = {}", exact + 1));
        for most in [440, 350, 340, 200, 100, 0] {
            sides.run(&format!("XTRIM s MAXLEN ~ {most}"));
        }
    }
    report(&sides.differences);
}

#[test]
fn a_deletion_in_the_first_node_counts_at_once() {
    let (mut sides, _servers) = sides("XDEL");
    (1..=200).for_each(|n| sides.run(&format!("XADD s {n}-1 f v")));
    for line in [
        "XTRIM s MAXLEN ~ 199",
        "XDEL s 50-1",
        "XTRIM s MAXLEN ~ 100",
    ] {
        sides.run(line);
    }
    report(&sides.differences);
}
