//! The uses of keys, the commands of each, and the meaning of their replies.

use rand::RngExt;
use rand::rngs::StdRng;

use crate::connection::{Frame, numbers, scalars, text};
use crate::history::{ACCOUNTS, Outcome, Request};

/// Loads the function that clients call.
pub const LOAD_LIBRARY: &str = "FUNCTION LOAD REPLACE `#!lua name=torture
redis.register_function('swap', function(keys, args)
    if redis.call('GET', keys[1]) ~= args[1] then return 0 end
    return redis.call('SET', keys[1], args[2]) and 1
end)`";
const UNLOCK: &str =
    "`return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0`";
const INCREMENT: &str = "`return redis.call('INCR', KEYS[1])`";
const TRANSFER: &str =
    "`return {redis.call('DECRBY', KEYS[1], ARGV[1]), redis.call('INCRBY', KEYS[2], ARGV[1])}`";
const FINISH: &str = "`local first = redis.pcall('XPENDING', KEYS[1], 'group', '-', '+', 1)[1]
if not first then return {} end
local entry = redis.call('XRANGE', KEYS[1], first[1], first[1])
redis.call('XACK', KEYS[1], 'group', first[1])
redis.call('XDEL', KEYS[1], first[1])
return entry`";
/// Longest value: more than the start of a term brings along, so that copies have to be filled too.
const PADDING_MAX: usize = 80_000;

/// The use of a key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    Register,
    /// Large values, which also make the log grow and checkpoints start.
    Text,
    Lock,
    /// A lock that expires.
    Lease,
    Counter,
    Hash,
    Bank,
    List,
    /// A list whose items move to a second one while they are worked on.
    Queue,
    Stream,
    Set,
    SortedSet,
    Channel,
}

/// A request and its commands, in which `@` stands for the key. Several commands are a transaction.
pub type Call = (Request, String);

impl Kind {
    pub const ALL: [Kind; 13] = [
        Kind::Register,
        Kind::Text,
        Kind::Lock,
        Kind::Lease,
        Kind::Counter,
        Kind::Hash,
        Kind::Bank,
        Kind::List,
        Kind::Queue,
        Kind::Stream,
        Kind::Set,
        Kind::SortedSet,
        Kind::Channel,
    ];

    /// Returns the call that reads all of a key.
    pub fn read(self) -> Call {
        let line = match self {
            Kind::Bank => return (Request::Balances, "MGET @0 @1 @2".to_owned()),
            Kind::Hash => "HGET @ field",
            Kind::List => "LRANGE @ 0 -1",
            Kind::Queue => "LRANGE @0 0 -1; LRANGE @ 0 -1; EXEC",
            Kind::Stream => "XRANGE @ - +",
            Kind::Set => "SMEMBERS @",
            Kind::SortedSet => "ZRANGE @ 0 -1",
            _ => "GET @",
        };
        (Request::All, line.to_owned())
    }

    /// Returns a write that depends on no read. No other write has the value `new`.
    pub fn write(self, new: i64, random: &mut StdRng) -> Call {
        use Request::*;
        let few = new % 7;
        let group = "XREADGROUP GROUP group worker COUNT 1";
        match (self, random.random_range(0..6)) {
            (Kind::Register, 0) => (Delete, "DEL @".to_owned()),
            (Kind::Register, _) => (Set(new), format!("SET @ {new}")),
            (Kind::Text, 0 | 1) => {
                let padding = "x".repeat(random.random_range(0..PADDING_MAX));
                (Set(new), format!("SET @ `{new} {padding}`"))
            }
            (Kind::Text, _) => (Append(new), format!("APPEND @ ` {new}`")),
            (Kind::Lock, _) => (Swap(None, Some(new)), format!("SET @ {new} NX")),
            (Kind::Lease, _) => {
                let lasts = random.random_range(150..1500);
                (
                    Lease(new, lasts * 1000),
                    format!("SET @ {new} NX PX {lasts}"),
                )
            }
            (Kind::Counter, 0..3) => (Increment, "INCR @".to_owned()),
            (Kind::Counter, _) => (Increment, format!("EVAL {INCREMENT} 1 @")),
            (Kind::Hash, _) => (Increment, "HINCRBY @ field 1".to_owned()),
            (Kind::Bank, way) => {
                let (from, to) = two_accounts(new);
                let line = match way {
                    0..3 => format!("EVAL {TRANSFER} 2 @{from} @{to} {new}"),
                    _ => format!("DECRBY @{from} {new}; INCRBY @{to} {new}; EXEC"),
                };
                (Transfer(from, to, new), line)
            }
            (Kind::List, 0..3) => (Push(new), format!("RPUSH @ {new}")),
            (Kind::List, 3) => (Pop, "LPOP @".to_owned()),
            (Kind::List, _) => (Pop, "BLPOP @ 0.1".to_owned()),
            (Kind::Queue, 0 | 1) => (Append(new), format!("RPUSH @ {new}")),
            (Kind::Queue, 2) => (Deliver, "LMOVE @ @0 LEFT RIGHT".to_owned()),
            (Kind::Queue, 3) => (Deliver, "BLMOVE @ @0 LEFT RIGHT 0.1".to_owned()),
            (Kind::Queue, _) => (Finish, "LPOP @0".to_owned()),
            (Kind::Stream, 0 | 1) => (Append(new), format!("XADD @ * item {new}")),
            (Kind::Stream, 2) => (Deliver, format!("{group} STREAMS @ >")),
            (Kind::Stream, 3) => (Deliver, format!("{group} BLOCK 100 STREAMS @ >")),
            (Kind::Stream, _) => (Finish, format!("EVAL {FINISH} 1 @")),
            (Kind::Set, 0..3) => (Insert(few), format!("SADD @ {few}")),
            (Kind::Set, _) => (Remove(few), format!("SREM @ {few}")),
            (Kind::SortedSet, 0..3) => (Insert(few), format!("ZADD @ {few}.5 {few}")),
            (Kind::SortedSet, 3) => (Remove(few), format!("ZREM @ {few}")),
            (Kind::SortedSet, 4) => (Pop, "ZPOPMIN @".to_owned()),
            (Kind::SortedSet, _) => (Pop, "BZPOPMIN @ 0.1".to_owned()),
            (Kind::Channel, _) => (Publish(new), format!("PUBLISH @ {new}")),
        }
    }

    /// Returns a write that is only right if the key still has the values that were read, after `WATCH` or not.
    pub fn update(self, read: &[i64], new: i64, is_watched: bool) -> Option<Call> {
        let old = read.first().copied();
        let swap = Request::Swap(old, Some(new));
        Some(match (self, is_watched) {
            (Kind::Bank, _) => {
                let (from, to) = two_accounts(new);
                let (less, more) = (read.get(from)? - new, read.get(to)? + new);
                let line =
                    format!("SET @{from} {less}; SET @{to} {more}; MGET @{from} @{to}; EXEC");
                (Request::Transfer(from, to, new), line)
            }
            (Kind::Lock, false) => (
                Request::Swap(old, None),
                format!("EVAL {UNLOCK} 1 @ {}", old?),
            ),
            (_, false) => (swap, format!("FCALL swap 1 @ {} {new}", old?)),
            (_, true) => (swap, format!("SET @ {new}; EXEC")),
        })
    }

    /// Interprets the reply to the last command of a call.
    pub fn outcome(self, (request, line): &Call, reply: &Frame) -> Outcome {
        let text = text(reply);
        let has_error = scalars(reply)
            .iter()
            .any(|it| matches!(it, Frame::Error(_)));
        let may_give_up =
            line.starts_with('B') || line.contains(" BLOCK ") || line.ends_with("EXEC");
        let mut numbers = match (reply, request) {
            (Frame::Error(_), _) if !text.starts_with("NOQUORUM") => return Outcome::Refused(text),
            _ if has_error => return Outcome::Unknown(text),
            (Frame::Null, _) if may_give_up => return Outcome::GaveUp,
            (_, Request::Append(_) | Request::Delete) => Vec::new(),
            (_, Request::Set(_) | Request::Swap(..) | Request::Lease(..) | Request::Balances) => {
                numbers(&text.replace("OK", "1").replace("nil", "0"))
            }
            _ => numbers(&text),
        };
        if self == Kind::Set {
            numbers.sort_unstable();
        }
        Outcome::Told(numbers)
    }
}

fn two_accounts(number: i64) -> (usize, usize) {
    let from = number as usize % ACCOUNTS;
    (from, (from + 1) % ACCOUNTS)
}
