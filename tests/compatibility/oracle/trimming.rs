//! Approximate trimming leaves as many entries as in Redis, for all sizes of entries and nodes.

use coterie_harness::Server;
use coterie_harness::scripts::report;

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

/// Compares a server with Redis.
struct Sides {
    /// Redis is the second.
    servers: [Server; 2],
    /// Commands that have yet to be sent, each with the case that it belongs to.
    queued: Vec<(String, String)>,
    differences: Vec<String>,
    about: String,
}

impl Sides {
    fn new(subject: Server, name: &str) -> Self {
        Sides {
            servers: [subject, Server::redis_8()],
            queued: Vec::new(),
            differences: Vec::new(),
            about: name.to_owned(),
        }
    }

    fn run(&mut self, line: &str) {
        self.queued.push((self.about.clone(), line.to_owned()));
    }

    /// Sends the commands in pipelines.
    fn flush(&mut self) {
        let mut clients = self.servers.each_ref().map(Server::connect);
        for lines in std::mem::take(&mut self.queued).chunks(500) {
            let commands = Vec::from_iter(lines.iter().map(|it| Vec::from_iter(it.1.split(' '))));
            let replies = clients.each_mut().map(|it| it.pipeline(&commands));
            for (index, (about, line)) in lines.iter().enumerate() {
                let [ours, theirs] = replies.each_ref().map(|it| &it[index]);
                if ours != theirs {
                    self.differences.push(format!(
                        "{about}: {line:.100}\n  oracle:  {theirs}\n  subject: {ours}"
                    ));
                }
            }
        }
    }

    fn set_nodes(&mut self, (entries, bytes): (&str, &str)) {
        self.flush();
        let line =
            format!("CONFIG SET stream-node-max-entries {entries} stream-node-max-bytes {bytes}");
        for server in &self.servers {
            server.leader().connect().expect_ok(&line);
        }
    }

    fn report(mut self) {
        self.flush();
        report(&self.differences);
    }
}

#[test]
fn each_addition_trims_as_much() {
    add_and_trim(Server::subject(), &NODES, &SIZES);
    // Nodes that are limited by their entries, and by their bytes.
    add_and_trim(Server::follower(), &NODES[..1], &[1, 500]);
}

fn add_and_trim(subject: Server, limits: &[(&str, &str)], sizes: &[usize]) {
    let mut sides = Sides::new(subject, "XADD");
    for &nodes in limits {
        sides.set_nodes(nodes);
        for &size in sizes {
            sides.about = format!("{nodes:?}, {size} bytes");
            sides.run("DEL s");
            let value = "x".repeat(size);
            for n in 0..ENTRIES {
                let id = format!("{}-{}", n * 37, n % 3 + 1);
                sides.run(&format!("XADD s MAXLEN ~ 50 {id} field {value} n {n}"));
                sides.run("XLEN s");
            }
            sides.run("XTRIM s MINID ~ 9000");
            sides.run("XTRIM s MAXLEN ~ 20 LIMIT 30");
            sides.run("XRANGE s - + COUNT 1");
        }
    }
    sides.report();
}

/// Entries with other fields than the first one of their node, and of several sizes.
#[test]
fn entries_of_several_kinds_share_a_node() {
    trim_mixed_entries(Server::subject());
    trim_mixed_entries(Server::follower());
}

fn trim_mixed_entries(subject: Server) {
    let mut sides = Sides::new(subject, "XTRIM");
    for nodes in NODES {
        sides.set_nodes(nodes);
        sides.about = format!("{nodes:?}");
        sides.run("DEL s");
        for n in 0..ENTRIES {
            let size = [3, 40, 200, 9][n % 4] * (n % 7);
            let name = ["a", "a", "other", "12345", "-7"][n % 5];
            let value = "y".repeat(size);
            sides.run(&format!("XADD s {}-1 {name} {value}", n + 1));
        }
        for most in (0..ENTRIES).rev().step_by(23) {
            sides.run(&format!("XTRIM s MAXLEN ~ {most}"));
            sides.run("XLEN s");
        }
    }
    sides.report();
}

/// Entries deleted from the beginning still count as part of the first node, if nodes are limited by number of entries.
#[test]
fn a_node_keeps_its_place_when_its_first_entries_are_deleted() {
    trim_after_exact_trim(Server::subject());
    trim_after_exact_trim(Server::follower());
}

fn trim_after_exact_trim(subject: Server) {
    let mut sides = Sides::new(subject, "XDEL");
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
    sides.report();
}

#[test]
fn a_deletion_in_the_first_node_counts_at_once() {
    trim_after_deletion(Server::subject());
    trim_after_deletion(Server::follower());
}

fn trim_after_deletion(subject: Server) {
    let mut sides = Sides::new(subject, "XDEL");
    (1..=200).for_each(|n| sides.run(&format!("XADD s {n}-1 f v")));
    for line in [
        "XTRIM s MAXLEN ~ 199",
        "XDEL s 50-1",
        "XTRIM s MAXLEN ~ 100",
    ] {
        sides.run(line);
    }
    sides.report();
}
