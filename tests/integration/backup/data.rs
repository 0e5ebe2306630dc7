//! Data of all types, and writers whose data tells whether a copy of it is a state that it had.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};
use std::time::{SystemTime, UNIX_EPOCH};

use coterie_harness::{Connection, Protocol, wait_until};

const ALL_TYPES: &[&str] = &[
    "SET plain text",
    "SET lasting text EX 100000",
    "INCRBY counter 7",
    "SETBIT bits 1000 1",
    "PFADD sketch a b c",
    "HSET hash one 1 two zwei three 3",
    "HEXPIRE hash 100000 FIELDS 1 two",
    "HINCRBY hash one 4",
    "RPUSH list a 2 c",
    "LINSERT list BEFORE c b",
    "PEXPIRE list 100000000",
    "SADD numbers 1 2 3",
    "SADD words a b",
    "ZADD ranks 1.5 a -inf b",
    "XADD stream 1-1 name a",
    "XADD stream 2-1 name b",
    "XADD stream 3-1 other c",
    "XGROUP CREATE stream group 0",
    "XREADGROUP GROUP group alice COUNT 2 STREAMS stream >",
    "XGROUP CREATECONSUMER stream group bob",
    "XDEL stream 1-1",
    "XGROUP CREATE empty group $ MKSTREAM",
];

pub const LIBRARY: &str =
    "#!lua name=kept\nredis.register_function('answer', function() return 42 end)";

#[track_caller]
pub fn run(client: &mut Connection, lines: &[&str]) {
    for line in lines {
        let reply = client.run(line);
        assert!(!reply.is_error(""), "{line}: {reply}");
    }
}

pub fn write_all_types(client: &mut Connection, database: u16) {
    run(client, &[&format!("SELECT {database}")]);
    run(client, ALL_TYPES);
    run(client, &["SELECT 0"]);
}

/// Writes a string of this many bytes, and collections that a walk reads in slices.
pub fn write_large_values(client: &mut Connection, bytes: usize) {
    let mut writes = vec![vec![
        "SET".to_owned(),
        "large".to_owned(),
        "0123456789".repeat(bytes / 10),
    ]];
    for command in ["RPUSH", "SADD", "HSET"] {
        let elements = (0..6000).map(|number| format!("element number {number}"));
        writes.push(
            [command.to_owned(), format!("large {command}")]
                .into_iter()
                .chain(elements)
                .collect(),
        );
    }
    for write in writes {
        let reply = client.call(&write);
        assert!(!reply.is_error(""), "{}: {reply}", write[0]);
    }
}

pub fn digest(client: &mut Connection) -> String {
    let digest = client.run("DEBUG DIGEST").text();
    assert_eq!(digest.len(), 40, "{digest}");
    digest
}

/// Returns a time after all writes so far, and before all later ones, by any of the clocks of this machine's nodes.
pub fn moment() -> u64 {
    let now_ms = || {
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .expect("a time")
            .as_millis() as u64
    };
    let moment = now_ms() + 100;
    wait_until("the clock goes on", || now_ms() > moment + 100);
    moment
}

/// Number of accounts.
const ACCOUNTS: usize = 12;

/// Accounts of three keys each, which one transaction after the other counts up together.
pub struct Accounts {
    /// Whether the keys of an account are in one partition.
    has_tags: bool,
    acknowledged: [AtomicI64; ACCOUNTS],
    is_over: AtomicBool,
}

/// Ends the writers, also when the test fails.
struct End<'a>(&'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

impl Accounts {
    pub fn new(has_tags: bool) -> Accounts {
        Accounts {
            has_tags,
            acknowledged: Default::default(),
            is_over: AtomicBool::new(false),
        }
    }

    fn key(&self, account: usize, name: &str) -> String {
        match self.has_tags {
            true => format!("{{{account}}}{name}"),
            false => format!("{account}{name}"),
        }
    }

    /// Does something while they are written through a node.
    pub fn while_written<T>(&self, port: u16, work: impl FnOnce() -> T) -> T {
        std::thread::scope(|scope| {
            let _end = End(&self.is_over);
            scope.spawn(|| self.write(port));
            work()
        })
    }

    fn write(&self, port: u16) {
        let mut client = Connection::open(port, Protocol::Resp2).expect("a connection");
        for account in (0..ACCOUNTS)
            .cycle()
            .take_while(|_| !self.is_over.load(SeqCst))
        {
            let [left, right, log] = ["left", "right", "log"].map(|name| self.key(account, name));
            let transaction = [
                vec!["MULTI"],
                vec!["INCR", &left],
                vec!["RPUSH", &log, "entry"],
                vec!["INCR", &right],
                vec!["EXEC"],
            ];
            // While a node fails, so may a transaction.
            let replies = client.pipeline(&transaction)[4].items();
            if let Some(count) = replies.first().and_then(|it| it.integer()) {
                self.acknowledged[account].store(count, SeqCst);
            }
        }
    }

    /// Waits until each account has gone on. Returns what is acknowledged then.
    pub fn advance(&self) -> Vec<i64> {
        let counts =
            || -> Vec<i64> { self.acknowledged.iter().map(|it| it.load(SeqCst)).collect() };
        let before = counts();
        wait_until("all accounts are written", || {
            counts().iter().zip(&before).all(|(now, then)| now > then)
        });
        counts()
    }

    /// Checks that a copy has whole transactions, and at least those that were acknowledged.
    pub fn check(&self, client: &mut Connection, acknowledged: &[i64]) {
        for (account, least) in acknowledged.iter().enumerate() {
            let counts =
                [("GET", "left"), ("GET", "right"), ("LLEN", "log")].map(|(command, name)| {
                    let reply = client.call(&[command, &self.key(account, name)]);
                    reply.text().parse::<i64>().expect("a count")
                });
            assert!(
                counts == [counts[0]; 3] && counts[0] >= *least,
                "account {account}: {counts:?}, {least}"
            );
        }
    }
}
