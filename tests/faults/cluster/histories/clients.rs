//! Clients that use keys of all types at one node, and record what they are told.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use coterie_harness::{Connection, Door, Reply};
use coterie_torture::history::{Event, Outcome, Request};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// The library that the clients call.
pub const LIBRARY: &str = "#!lua name=histories
redis.register_function('swap', function(keys, args)
    if redis.call('GET', keys[1]) ~= args[1] then return 0 end
    redis.call('SET', keys[1], args[2])
    return 1
end)";
const UNLOCK: &str =
    r#""return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0""#;
const INCREMENT: &str = r#""return redis.call('INCR', KEYS[1])""#;

/// Errors after which nothing was done.
const REFUSALS: [&str; 4] = ["CLUSTERDOWN", "TRYAGAIN", "MISCONF", "EXECABORT"];
/// Number of steps after which the clients go on to new keys: the checker needs short histories.
const STEPS_PER_KEYS: i64 = 500;
const KINDS: [Kind; 8] = [
    Kind::Register,
    Kind::Lock,
    Kind::Counter,
    Kind::Hash,
    Kind::List,
    Kind::Set,
    Kind::SortedSet,
    Kind::Stream,
];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    Register,
    Lock,
    Counter,
    Hash,
    List,
    Set,
    SortedSet,
    Stream,
}

/// The use of a key, and its number.
pub type Name = (Kind, i64);

/// The requests of all clients.
pub struct Histories {
    began: Instant,
    steps: AtomicI64,
    pub by_key: Mutex<BTreeMap<Name, Vec<Event>>>,
}

impl Histories {
    pub fn new() -> Self {
        Histories {
            began: Instant::now(),
            steps: AtomicI64::new(1),
            by_key: Mutex::default(),
        }
    }
}

pub struct Client<'h> {
    pub node: usize,
    pub answers: usize,
    pub errors: Vec<String>,
    pub longest_wait: Duration,
    door: Door,
    connection: Option<Connection>,
    histories: &'h Histories,
    random: StdRng,
}

/// Why a request has no reply to judge.
enum Failed {
    Refused,
    Unknown,
}

impl<'h> Client<'h> {
    pub fn new(node: usize, door: Door, histories: &'h Histories, seed: u64) -> Self {
        Client {
            node,
            answers: 0,
            errors: Vec::new(),
            longest_wait: Duration::ZERO,
            door,
            connection: None,
            histories,
            random: StdRng::seed_from_u64(seed),
        }
    }

    /// Makes a random request, or a few that belong together.
    pub fn step(&mut self) {
        use Request::*;
        let new = self.histories.steps.fetch_add(1, Ordering::Relaxed);
        let name = (
            KINDS[self.random.random_range(0..KINDS.len())],
            new / STEPS_PER_KEYS,
        );
        let few = new % 5;
        let (request, lines) = match (name.0, self.random.random_range(0..5)) {
            (_, 0) => {
                self.read(name);
                return;
            }
            (Kind::Register, 1) => (Set(new), format!("SET @ {new}")),
            (Kind::Register, 2) => {
                let Some(Some(old)) = self.read(name) else {
                    return;
                };
                (
                    Swap(Some(old), Some(new)),
                    format!("FCALL swap 1 @ {old} {new}"),
                )
            }
            (Kind::Register, _) => {
                let watched = self.send(name, "WATCH @").ok();
                let Some(old) = watched.and_then(|_| self.read(name)) else {
                    return;
                };
                (Swap(old, Some(new)), format!("MULTI; SET @ {new}; EXEC"))
            }
            (Kind::Lock, 1 | 2) => (Swap(None, Some(new)), format!("SET @ {new} NX EX 1800")),
            (Kind::Lock, _) => {
                let Some(Some(old)) = self.read(name) else {
                    return;
                };
                (Swap(Some(old), None), format!("EVAL {UNLOCK} 1 @ {old}"))
            }
            (Kind::Counter, 1 | 2) => (Increment, "INCR @".to_owned()),
            (Kind::Counter, _) => (Increment, format!("EVAL {INCREMENT} 1 @")),
            (Kind::Hash, _) => (Increment, "HINCRBY @ field 1".to_owned()),
            (Kind::List, 1 | 2) => (Push(new), format!("RPUSH @ {new}")),
            (Kind::List, 3) => (Pop, "LPOP @".to_owned()),
            (Kind::List, _) => (Pop, "BLPOP @ 0.01".to_owned()),
            (Kind::Set, 1 | 2) => (Insert(few), format!("SADD @ {few}")),
            (Kind::Set, _) => (Remove(few), format!("SREM @ {few}")),
            (Kind::SortedSet, 1 | 2) => (Insert(few), format!("ZADD @ {few} {few}")),
            (Kind::SortedSet, _) => (Pop, "ZPOPMIN @".to_owned()),
            (Kind::Stream, _) => (
                Push(new),
                format!("MULTI; XADD @ * item {new}; XLEN @; EXEC"),
            ),
        };
        self.record(name, request, &lines);
    }

    /// Reads a key. `None` if there was no answer.
    pub fn read(&mut self, name: Name) -> Option<Option<i64>> {
        let (request, line) = match name.0 {
            Kind::Register | Kind::Lock | Kind::Counter => (Request::Last, "GET @"),
            Kind::Hash => (Request::Last, "HGET @ field"),
            Kind::List => (Request::Count, "LLEN @"),
            Kind::Set => (Request::Count, "SCARD @"),
            Kind::SortedSet => (Request::Count, "ZCARD @"),
            Kind::Stream => (Request::Last, "XREVRANGE @ + - COUNT 1"),
        };
        self.record(name, request, line)
    }

    /// Sends commands, and records the reply to the last one as that to a request.
    fn record(&mut self, name: Name, request: Request, lines: &str) -> Option<Option<i64>> {
        let began = self.histories.began;
        let now = || began.elapsed().as_micros() as u64;
        let sent = now();
        let reply = lines
            .split("; ")
            .try_fold(Reply::Null, |_, line| self.send(name, line));
        let told = match reply {
            // These may give up without a reason.
            Ok(Reply::Null) if lines.ends_with("EXEC") || lines.starts_with("BLPOP") => {
                return None;
            }
            Ok(Reply::Null) if matches!(request, Request::Swap(..)) => Some(Some(0)),
            Ok(reply) => Some(last_number(&reply)),
            Err(Failed::Unknown) if !request.is_read() => None,
            Err(_) => return None,
        };
        let outcome = match told {
            Some(number) => Outcome::Told(number.into_iter().collect()),
            None => Outcome::Unknown(lines.to_owned()),
        };
        let event = Event::new(sent, now(), request, outcome);
        let mut by_key = self.histories.by_key.lock().unwrap();
        by_key.entry(name).or_default().push(event);
        told
    }

    /// Sends a command in which `@` stands for the key. After an error, the next one has a new connection.
    fn send(&mut self, (kind, number): Name, line: &str) -> Result<Reply, Failed> {
        let line = line.replace('@', &format!("{kind:?}:{number}"));
        let Some(mut connection) = self.connection.take().or_else(|| self.door.enter().ok()) else {
            return self.fail("no connection".to_owned(), Failed::Refused);
        };
        let sent = Instant::now();
        let reply = connection.try_run(&line);
        self.longest_wait = self.longest_wait.max(sent.elapsed());
        match reply {
            Ok(reply) if REFUSALS.iter().any(|code| reply.is_error(code)) => {
                self.fail(format!("{line}: {reply}"), Failed::Refused)
            }
            Ok(reply) if reply.is_error("") || reply.items().iter().any(|it| it.is_error("")) => {
                self.fail(format!("{line}: {reply}"), Failed::Unknown)
            }
            Err(error) => self.fail(format!("{line}: {error}"), Failed::Unknown),
            Ok(reply) => {
                self.answers += 1;
                self.connection = Some(connection);
                Ok(reply)
            }
        }
    }

    fn fail(&mut self, error: String, failed: Failed) -> Result<Reply, Failed> {
        self.errors.push(error);
        // Every unknown outcome doubles the work of the checker.
        std::thread::sleep(Duration::from_millis(50));
        Err(failed)
    }
}

/// Returns the number with which a reply ends; 1 for `OK`.
fn last_number(reply: &Reply) -> Option<i64> {
    match reply {
        Reply::Null => None,
        Reply::Array(items) => items.last().and_then(last_number),
        _ if reply.is_ok() => Some(1),
        _ => Some(reply.text().parse().expect("a number")),
    }
}
