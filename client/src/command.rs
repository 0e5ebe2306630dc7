//! Routing and retry properties of commands: their first key, and whether they are idempotent.

use coterie_protocol::text::{parse_f64, parse_u64};
use coterie_protocol::{OwnedRequest, Request, Slot};

/// What happens if a command is executed twice.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Repeat {
    /// The command changes nothing.
    Read,
    /// The command is a blind write: it has the same effect again, but undoes what others have written in between.
    PlainWrite,
    /// Executing the command twice may differ from executing it once.
    Never,
}

/// Command with its routing and retry properties.
pub(crate) struct Command {
    pub(crate) request: OwnedRequest,
    /// Slot of its first key.
    pub(crate) slot: Option<Slot>,
    pub(crate) repeat: Repeat,
    /// Whether it is a write that nodes can recognize by a request id.
    pub(crate) takes_id: bool,
    /// Size of the command in the body of a call, in bytes.
    pub(crate) bytes: usize,
}

impl Command {
    pub(crate) fn new(request: OwnedRequest) -> Command {
        let words = request.request();
        let (slot, repeat) = (first_key(words).map(Slot::of), repeat(words));
        Command {
            slot,
            repeat,
            takes_id: slot.is_some()
                && repeat != Repeat::Read
                && !is_one_of(words.name(), WITHOUT_ID),
            bytes: words.iter().map(|word| 4 + word.len()).sum::<usize>() + 4,
            request,
        }
    }

    /// Returns the slot of its first key, and those of the others if a cluster splits the command.
    pub(crate) fn slots(&self) -> impl Iterator<Item = Slot> {
        let words = self.request.request();
        let (step, end) = match words.name() {
            name if is_one_of(name, &["DEL", "EXISTS", "MGET", "TOUCH", "UNLINK"]) => {
                (1, words.len())
            }
            name if is_one_of(name, &["JSON.MGET"]) => (1, words.len() - 1),
            name if is_one_of(name, &["MSET"]) => (2, words.len()),
            name if is_one_of(name, &["TS.MADD"]) => (3, words.len()),
            _ => (1, 0),
        };
        let others = (1 + step..end).step_by(step);
        (self.slot.into_iter()).chain(others.map(move |at| Slot::of(words.arg(at))))
    }
}

/// Returns why a batch must not be sent, if it has a transaction that would not be atomic. Nodes forget `MULTI` and `WATCH`
/// at the end of a call.
pub(crate) fn broken_transaction(
    batch: &[Command],
    is_one_call: impl FnOnce() -> bool,
) -> Option<&'static str> {
    let mut names = batch.iter().map(|it| it.request.request().name());
    let last =
        names.rfind(|name| is_one_of(name, &["MULTI", "WATCH", "UNWATCH", "EXEC", "DISCARD"]))?;
    (is_one_of(last, &["MULTI", "WATCH"]) || !is_one_call()).then_some(
        "ERR The native client supports MULTI and WATCH only within one small batch to a standalone server. \
         Nothing of this batch was sent. Use a script (EVAL) or a Redis client.",
    )
}

fn is_one_of(name: &[u8], names: &[&str]) -> bool {
    names
        .iter()
        .any(|other| name.eq_ignore_ascii_case(other.as_bytes()))
}

/// Position of a command's first key.
#[derive(Clone, Copy)]
enum FirstKey {
    /// The command has no key.
    None,
    /// At this index.
    At(usize),
    /// After the number of keys, which is at this index.
    Counted(usize),
    /// After the word `STREAMS`, which follows other options.
    Streams,
    /// Behind this subcommand; the others have no key.
    After(&'static str),
}

/// Commands whose first key is not their first argument.
const FIRST_KEYS: &[(FirstKey, &[&str])] = &[
    (FirstKey::None, KEYLESS),
    (FirstKey::At(2), KEY_SECOND),
    (FirstKey::At(3), &["MIGRATE"]),
    (FirstKey::Counted(1), COUNTED_FIRST),
    (FirstKey::Counted(2), COUNTED_SECOND),
    (FirstKey::After("APPEND"), &["COTERIE.BACKUP"]),
    (FirstKey::Streams, &["XREAD", "XREADGROUP"]),
];
const KEYLESS: &[&str] = &[
    "ACL",
    "BGREWRITEAOF",
    "BGSAVE",
    "CLUSTER",
    "COMMAND",
    "COMMANDLOG",
    "CONFIG",
    "COTERIE",
    "COTERIE.CONFIG",
    "COTERIE.LAYOUT",
    "COTERIE.NODE",
    "COTERIE.POLICY",
    "COTERIE.REGION",
    "COTERIE.TOPOLOGY",
    "COTERIE.UPGRADE",
    "COTERIE.WAITREGION",
    "COTERIE.WAITREPLICAS",
    "COTERIE.WATCH",
    "DBSIZE",
    "DEBUG",
    "DISCARD",
    "ECHO",
    "EXEC",
    "FLUSHALL",
    "FLUSHDB",
    "FUNCTION",
    "HOTKEYS",
    "INFO",
    "ITEM.FUNCTION",
    "KEYS",
    "LASTSAVE",
    "LATENCY",
    "LOLWUT",
    "MODULE",
    "MULTI",
    "PFSELFTEST",
    "PING",
    "PSYNC",
    "PUBLISH",
    "PUBSUB",
    "RANDOMKEY",
    "REPLCONF",
    "REPLICAOF",
    "ROLE",
    "SAVE",
    "SCAN",
    "SCRIPT",
    "SENTINEL",
    "SHUTDOWN",
    "SLAVEOF",
    "SLOWLOG",
    "SWAPDB",
    "SYNC",
    "TIME",
    "TS.MGET",
    "TS.MRANGE",
    "TS.MREVRANGE",
    "TS.QUERYINDEX",
    "TS.QUERYLABELS",
    "UNWATCH",
    "WAIT",
    "WAITAOF",
];
const KEY_SECOND: &[&str] = &[
    "BITOP",
    "ITEM.CALL",
    "ITEM.CALL_RO",
    "JSON.DEBUG",
    "MEMORY",
    "OBJECT",
    "PFDEBUG",
    "XGROUP",
    "XINFO",
];
const COUNTED_FIRST: &[&str] = &[
    "ITEM.BATCH",
    "LMPOP",
    "MSETEX",
    "SDIFFCARD",
    "SINTERCARD",
    "SUNIONCARD",
    "TS.NRANGE",
    "TS.NREVRANGE",
    "ZDIFF",
    "ZINTER",
    "ZINTERCARD",
    "ZMPOP",
    "ZUNION",
];
const COUNTED_SECOND: &[&str] = &[
    "BLMPOP",
    "BZMPOP",
    "EVAL",
    "EVALSHA",
    "EVALSHA_RO",
    "EVAL_RO",
    "FCALL",
    "FCALL_RO",
];

/// Returns the key that decides to which node a command is sent. A wrong one costs only an extra hop: any node serves
/// any key.
pub fn first_key(request: Request<'_>) -> Option<&[u8]> {
    let name = request.name();
    let begins_with = |head: &str| {
        name.get(..head.len())
            .is_some_and(|it| is_one_of(it, &[head]))
    };
    // The first argument of a search command is an index or a dictionary, except in those on suggestions.
    if begins_with("FT.") && !begins_with("FT.SUG") {
        return is_one_of(name, &["FT.ADD", "FT.DEL", "FT.GET", "FT.MGET"])
            .then(|| request.get(2))?;
    }
    let row = FIRST_KEYS.iter().find(|(_, names)| is_one_of(name, names));
    match row.map_or(FirstKey::At(1), |(first, _)| *first) {
        FirstKey::None => None,
        FirstKey::At(index) => request.get(index),
        FirstKey::Counted(index) => {
            let count = parse_u64(request.get(index)?)?;
            request.get(index + 1).filter(|_| count > 0)
        }
        FirstKey::Streams => first_stream(request),
        FirstKey::After(name) => is_one_of(request.get(1)?, &[name]).then(|| request.get(2))?,
    }
}

fn first_stream(request: Request<'_>) -> Option<&[u8]> {
    let mut index = 1;
    loop {
        let word = request.get(index)?;
        index += match () {
            () if is_one_of(word, &["GROUP"]) => 3,
            () if is_one_of(word, &["COUNT", "MAXCOUNT", "MAXSIZE", "BLOCK", "CLAIM"]) => 2,
            () if is_one_of(word, &["NOACK"]) => 1,
            () if is_one_of(word, &["STREAMS"]) => return request.get(index + 1),
            () => return None,
        };
    }
}

/// Whether the client considers commands of this name read-only, whatever their arguments. They are then retried when
/// there is no answer.
pub fn is_read(name: &str) -> bool {
    is_one_of(name.as_bytes(), READS)
}

const READS: &[&str] = &[
    "ARCOUNT",
    "ARGET",
    "ARGETRANGE",
    "ARGREP",
    "ARINFO",
    "ARLASTITEMS",
    "ARLEN",
    "ARMGET",
    "ARNEXT",
    "AROP",
    "ARSCAN",
    "BF.CARD",
    "BF.DEBUG",
    "BF.EXISTS",
    "BF.INFO",
    "BF.MEXISTS",
    "BF.SCANDUMP",
    "BITCOUNT",
    "BITFIELD_RO",
    "BITPOS",
    "BITRANGEINTARRAY",
    "CF.COUNT",
    "CF.DEBUG",
    "CF.EXISTS",
    "CF.INFO",
    "CF.MEXISTS",
    "CF.SCANDUMP",
    "CMS.INFO",
    "CMS.QUERY",
    "COMMAND",
    "COTERIE.WATCH",
    "DBSIZE",
    "DIGEST",
    "DUMP",
    "ECHO",
    "EVALSHA_RO",
    "EVAL_RO",
    "EXISTS",
    "EXPIRETIME",
    "FCALL_RO",
    "FT.AGGREGATE",
    "FT.ALIASLIST",
    "FT.DICTDUMP",
    "FT.EXPLAIN",
    "FT.EXPLAINCLI",
    "FT.GET",
    "FT.HYBRID",
    "FT.INFO",
    "FT.MGET",
    "FT.PROFILE",
    "FT.SEARCH",
    "FT.SPELLCHECK",
    "FT.SUGGET",
    "FT.SUGLEN",
    "FT.SYNDUMP",
    "FT.TAGVALS",
    "FT._LIST",
    "GEODIST",
    "GEOHASH",
    "GEOPOS",
    "GEORADIUSBYMEMBER_RO",
    "GEORADIUS_RO",
    "GEOSEARCH",
    "GET",
    "GETBIT",
    "GETRANGE",
    "HEXISTS",
    "HEXPIRETIME",
    "HGET",
    "HGETALL",
    "HKEYS",
    "HLEN",
    "HMGET",
    "HPEXPIRETIME",
    "HPTTL",
    "HRANDFIELD",
    "HSCAN",
    "HSTRLEN",
    "HTTL",
    "HVALS",
    "INFO",
    "ITEM.CALL_RO",
    "ITEM.GET",
    "ITEM.RANGE",
    "JSON.ARRINDEX",
    "JSON.ARRLEN",
    "JSON.DEBUG",
    "JSON.GET",
    "JSON.MGET",
    "JSON.OBJKEYS",
    "JSON.OBJLEN",
    "JSON.RESP",
    "JSON.STRLEN",
    "JSON.TYPE",
    "KEYS",
    "LCS",
    "LINDEX",
    "LLEN",
    "LOLWUT",
    "LPOS",
    "LRANGE",
    "MEMORY",
    "MGET",
    "OBJECT",
    "PEXPIRETIME",
    "PFCOUNT",
    "PING",
    "PTTL",
    "RANDOMKEY",
    "SCAN",
    "SCARD",
    "SDIFF",
    "SDIFFCARD",
    "SEXPIRETIME",
    "SIBLINGS.GET",
    "SINTER",
    "SINTERCARD",
    "SISMEMBER",
    "SMEMBERS",
    "SMISMEMBER",
    "SORT_RO",
    "SPEXPIRETIME",
    "SPTTL",
    "SRANDMEMBER",
    "SSCAN",
    "STRLEN",
    "STTL",
    "SUBSTR",
    "SUNION",
    "SUNIONCARD",
    "TDIGEST.BYRANK",
    "TDIGEST.BYREVRANK",
    "TDIGEST.CDF",
    "TDIGEST.INFO",
    "TDIGEST.MAX",
    "TDIGEST.MIN",
    "TDIGEST.QUANTILE",
    "TDIGEST.RANK",
    "TDIGEST.REVRANK",
    "TDIGEST.TRIMMED_MEAN",
    "TIME",
    "TOPK.COUNT",
    "TOPK.INFO",
    "TOPK.LIST",
    "TOPK.QUERY",
    "TOUCH",
    "TS.GET",
    "TS.INFO",
    "TS.MGET",
    "TS.MRANGE",
    "TS.MREVRANGE",
    "TS.NRANGE",
    "TS.NREVRANGE",
    "TS.QUERYINDEX",
    "TS.QUERYLABELS",
    "TS.RANGE",
    "TS.READ",
    "TS.REVRANGE",
    "TTL",
    "TYPE",
    "VCARD",
    "VDIM",
    "VEMB",
    "VGETATTR",
    "VINFO",
    "VISMEMBER",
    "VLINKS",
    "VRANDMEMBER",
    "VRANGE",
    "VSIM",
    "XINFO",
    "XLEN",
    "XPENDING",
    "XRANGE",
    "XREAD",
    "XREVRANGE",
    "ZCARD",
    "ZCOUNT",
    "ZDIFF",
    "ZINTER",
    "ZINTERCARD",
    "ZLEXCOUNT",
    "ZMSCORE",
    "ZRANDMEMBER",
    "ZRANGE",
    "ZRANGEBYLEX",
    "ZRANGEBYSCORE",
    "ZRANK",
    "ZREVRANGE",
    "ZREVRANGEBYLEX",
    "ZREVRANGEBYSCORE",
    "ZREVRANK",
    "ZSCAN",
    "ZSCORE",
    "ZUNION",
];
/// Commands with keys that nodes refuse with a request id. A missing name costs only a round trip.
const WITHOUT_ID: &[&str] = &[
    "BLMOVE",
    "BLMOVEM",
    "BLMPOP",
    "BLPOP",
    "BRPOP",
    "BRPOPLPUSH",
    "BZMOVE",
    "BZMPOP",
    "BZPOPMAX",
    "BZPOPMIN",
    "MIGRATE",
    "SPUBLISH",
    "XREADGROUP",
];
/// Writes that are blind and idempotent, whatever their arguments.
const PLAIN_WRITES: &[&str] = &[
    "DEL",
    "FLUSHALL",
    "FLUSHDB",
    "HDEL",
    "HMSET",
    "HSET",
    "MSET",
    "PSETEX",
    "SETEX",
    "SIBLINGS.DEL",
    "SIBLINGS.SET",
    "UNLINK",
    "ZREM",
];
/// Options of `SET` that set an expiry time and keep the write blind and idempotent.
const SET_TIMES: &[&str] = &["EX", "PX", "EXAT", "PXAT"];

/// Returns what happens if a command is executed twice.
pub fn repeat(request: Request<'_>) -> Repeat {
    let name = request.name();
    let is_plain = is_one_of(name, PLAIN_WRITES)
        || is_one_of(name, &["SET"]) && sets_anyway(request)
        // Options come before the score: with any option, the command counts as unsafe to repeat.
        || is_one_of(name, &["ZADD", "GEOADD"])
            && request.get(2).is_some_and(|score| parse_f64(score).is_some());
    match is_plain {
        true => Repeat::PlainWrite,
        false if is_one_of(name, READS) => Repeat::Read,
        false => Repeat::Never,
    }
}

fn sets_anyway(request: Request<'_>) -> bool {
    match request.len() {
        3 => true,
        5 => is_one_of(request.arg(3), SET_TIMES),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(line: &str) -> Command {
        let words: Vec<_> = line.split(' ').collect();
        Command::new(OwnedRequest::new(&words))
    }

    #[test]
    fn only_what_is_known_to_be_safe_is_repeated() {
        for line in ["get k", "HGETALL k", "scan 0", "PING"] {
            assert_eq!(command(line).repeat, Repeat::Read, "{line}");
        }
        for line in [
            "SET k v",
            "set k v EX 10",
            "DEL a b",
            "HSET k f v",
            "MSET a 1",
            "ZADD k 1 m",
            "ZREM k m",
        ] {
            assert_eq!(command(line).repeat, Repeat::PlainWrite, "{line}");
        }
        let never = [
            "SET k v nx",
            "SET k v EX 9 GET",
            "SET k v SOMETHING new",
            "ZADD k NX 1 m",
            "INCR k",
            "GETSET k v",
            "MSETNX a 1",
            "EXPIRE k 9",
            "NEW k",
        ];
        for line in never {
            assert_eq!(command(line).repeat, Repeat::Never, "{line}");
        }
    }

    #[test]
    fn keys_are_found() {
        let slot = |key: &str| Some(Slot::of(key.as_bytes()));
        assert_eq!(command("GET k").slot, slot("k"));
        assert_eq!(command("bitop AND to a b").slot, slot("to"));
        assert_eq!(command("OBJECT ENCODING k").slot, slot("k"));
        assert_eq!(command("EVAL text 1 k").slot, slot("k"));
        assert_eq!(command("EVAL text 0").slot, None);
        assert_eq!(command("EVAL text 0 argument").slot, None);
        assert_eq!(command("BLMPOP 0 2 k l LEFT").slot, slot("k"));
        assert_eq!(command("XREAD COUNT 1 STREAMS k 0").slot, slot("k"));
        let group = "XREADGROUP GROUP streams c STREAMS k >";
        assert_eq!(command(group).slot, slot("k"));
        assert_eq!(command("INFO server").slot, None);
        assert_eq!(command("NEW").slot, None);
    }
}
