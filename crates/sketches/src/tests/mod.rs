//! Tests through the commands. Recorded scripts compare the replies and the hash functions with those of Redis.

mod arrays;
mod damage;
mod estimates;
mod filters;
mod handlers;

use coterie_protocol::frame;
use coterie_types::Change;
use coterie_types::command::{Outcome, Write};
use coterie_types::testing::Database;

/// Runs commands whose words are separated by spaces.
struct Client(Database);

impl Client {
    fn new() -> Client {
        crate::TYPES
            .iter()
            .for_each(|it| coterie_types::register(*it));
        Client(Database::default())
    }

    fn call(&mut self, line: &str) -> Outcome<Vec<u8>> {
        let words = Vec::from_iter(line.split_whitespace());
        self.0.run(handlers::named(words[0]), &words)
    }

    /// Returns the strings and numbers of the reply.
    #[track_caller]
    fn run(&mut self, line: &str) -> Vec<String> {
        let reply = self.call(line).expect("the command succeeds");
        assert_eq!(frame::length(&reply), Some(reply.len()));
        let text = String::from_utf8_lossy(&reply);
        let lines = text.lines().filter(|it| !it.starts_with(['*', '$']));
        lines
            .map(|it| it.trim_start_matches([':', '+']).to_owned())
            .collect()
    }

    #[track_caller]
    fn numbers(&mut self, line: &str) -> Vec<f64> {
        self.run(line)
            .iter()
            .map(|it| it.parse().expect("a number"))
            .collect()
    }

    /// Runs a command, and returns how many bytes it logs.
    fn logged(&mut self, line: &str) -> usize {
        self.run(line);
        let bytes = self.0.writes.iter().map(|(_, write)| match write {
            Write::Change(_, Change::Put(bytes) | Change::Edit(bytes)) => bytes.len(),
            _ => 0,
        });
        bytes.sum()
    }

    fn encoded(&self, key: &str) -> Vec<u8> {
        self.0.values[key.as_bytes()].encoded()
    }
}

fn words(items: impl IntoIterator<Item: ToString>) -> String {
    Vec::from_iter(items.into_iter().map(|it| it.to_string())).join(" ")
}

#[test]
fn large_sketches_log_only_parameters_and_changes() {
    for (creation, addition) in [
        ("BF.RESERVE k 0.01 50000000", "BF.ADD k a"),
        ("CF.RESERVE k 50000000", "CF.ADD k a"),
        ("CMS.INITBYDIM k 3000000 5", "CMS.INCRBY k a 1"),
        ("TOPK.RESERVE k 1000 2000000 3 0.9", "TOPK.ADD k a"),
        ("TDIGEST.CREATE k COMPRESSION 500000", "TDIGEST.ADD k 1"),
    ] {
        let mut client = Client::new();
        assert!((1..40).contains(&client.logged(creation)), "{creation}");
        assert!((1..100).contains(&client.logged(addition)), "{addition}");
        assert!(client.0.writes.is_verbatim && client.encoded("k").len() < 500);
    }
}

#[test]
fn sizes_are_checked_before_anything_is_allocated() {
    let mut client = Client::new();
    client.run("BF.RESERVE grows 0.000001 4000 EXPANSION 32768");
    client.run("CF.RESERVE too 16384 EXPANSION 32768");
    for line in [
        "BF.RESERVE k 0.01 1000000000",
        "BF.INSERT k CAPACITY 1000000000 ITEMS a",
        "CF.RESERVE k 1000000000",
        "CMS.INITBYDIM k 1000000000 10",
        "TOPK.RESERVE k 1000000000",
        "TDIGEST.CREATE k COMPRESSION 100000000",
        &format!("BF.MADD grows {}", words(0..4010)),
        "CF.INSERT too ITEMS a a a a a",
    ] {
        assert_eq!(client.call(line).unwrap_err().to_string(), "OOM");
    }
}

proptest::proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(16))]

    #[test]
    fn one_command_for_many_items_equals_one_for_each(items in proptest::collection::vec("[1-9]{1,2}|[1-9]{1,90}", 1..100)) {
        for (creation, addition) in [
            ("BF.RESERVE k 0.001 20", "BF.MADD k"),
            ("CF.RESERVE k 16 EXPANSION 2", "CF.INSERTNX k ITEMS"),
            ("TOPK.RESERVE k 7 20 3 1", "TOPK.ADD k"),
            ("TDIGEST.CREATE k COMPRESSION 3", "TDIGEST.ADD k"),
        ] {
            let [together, apart] = [items.len(), 1].map(|count| {
                let mut client = Client::new();
                client.run(creation);
                items.chunks(count).for_each(|it| _ = client.run(&format!("{addition} {}", words(it))));
                client.0.values[&b"k"[..]].clone()
            });
            assert_eq!(together.to_rdb(Default::default()), apart.to_rdb(Default::default()));
        }
    }
}
