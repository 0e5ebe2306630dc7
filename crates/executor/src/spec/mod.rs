//! Static descriptions of commands. One description drives dispatch, `COMMAND`, `COMMAND DOCS`, the permissions of
//! users, the hiding of secrets, the audit log, and routing in a cluster.

mod builder;
pub mod categories;
mod databases;
mod docs;
pub mod exec_conditions;
mod guarded;
pub mod key_access;
mod keys;
pub mod routing_keys;
mod spread;

use bitflags::bitflags;
use coterie_config::Config;
use coterie_lua::functions::FunctionFlags;
use coterie_protocol::{OwnedRequest, Request};

use crate::local::transaction::{ClientTransaction, Opening};
use crate::node::Node;
use crate::{Call, CommandError, CommandResult, Control, Deferred};

pub use builder::{command, container};
pub use coterie_base::audit::Kind as Audit;
pub use databases::Databases;
pub use docs::{
    Argument, Docs, KEY, KEYS, block, double, integer, key, one_of, pattern, string, unix_time,
    word,
};
pub use guarded::{Channels, Secrets};
pub use keys::{Begin, Find, KeyFlags, KeySpec, Keys, Positions};
pub use spread::{Parts, Plain, Portable};

/// The condition for replying to a two-phase commit message that is logged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Awaited {
    /// A majority has synced its record (X10).
    Sync,
    /// The commit, as for any write.
    Commit,
    /// Its changes are durable already, as prepares.
    Nothing,
}

/// How a command is executed.
#[derive(Clone, Copy)]
pub enum Handler {
    /// Works on keys, under the locks that [`CommandSpec::locks`] names. Its changes are one log record.
    Data(fn(&mut Call<'_, '_>) -> CommandResult),
    /// Needs no lock: concerns the connection or the server, or many partitions one at a time.
    Control(fn(&mut Control<'_, '_>) -> CommandResult),
    /// Takes long or has to wait: a future writes the reply, while other connections go on.
    Deferred(fn(&mut Control<'_, '_>) -> Result<Deferred, CommandError>),
    /// As `Control`, but returns a future in place of a reply if it needs the cluster, as for agreeing on a change.
    Agreed(fn(&mut Control<'_, '_>) -> Result<Option<Deferred>, CommandError>),
    /// Opens a transaction, in which it executes other commands.
    Transaction(TransactionHandler),
    /// Executes other commands in a transaction: its own, or the one that it is called in.
    Script(ScriptHandler),
    /// Has only subcommands.
    Container,
}

/// Function that executes a script and writes its reply.
pub type ScriptHandler = fn(&mut ClientTransaction<'_>, Request<'_>, &mut Vec<u8>) -> CommandResult;

/// Function that returns what a script or function declares, given the command's first argument: its text, its digest
/// or its name. `None` if it declares nothing.
pub type Declares = fn(&Node, &[u8]) -> Option<FunctionFlags>;

/// Function that executes a command which opens a transaction. It writes the reply, or returns it if it is deferred.
pub type TransactionHandler =
    fn(Opening<'_>, Request<'_>, &mut Vec<u8>) -> Result<Option<Deferred>, CommandError>;

/// Partitions that a data command locks. Other commands lock them only as part of a transaction, if they read data.
#[derive(Clone, Copy)]
pub enum Locks {
    /// Those of its keys. A command that is called with exactly one key may make at most one change.
    Keys,
    /// Those of its keys. Changes can be undone until all are made, for commands that make several changes to a single
    /// key (`MOVE`, in two databases).
    KeysWithUndo,
    /// All partitions.
    All,
    /// All partitions if this function returns `true`, or else those of its keys. For commands that may read keys whose
    /// names depend on data. They do so on a single node only.
    Asked(fn(Request<'_>) -> bool),
}

impl Locks {
    /// Returns whether every command of this kind locks all partitions.
    pub fn is_all(self) -> bool {
        matches!(self, Locks::All)
    }

    /// Returns whether this request locks all partitions.
    pub fn covers_everything(self, request: Request<'_>) -> bool {
        match self {
            Locks::Keys | Locks::KeysWithUndo => false,
            Locks::All => true,
            Locks::Asked(asks) => asks(request),
        }
    }
}

/// How the later commands with keys of a transaction depend on a command without keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Precedes {
    /// Only as far as its flags tell.
    Unsaid,
    /// They need its effect, and it may be executed twice.
    Repeatably,
    /// They need its effect, which can't be undone.
    Irrevocably,
}

/// The kind of cluster-wide metadata that a command reads or changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Metadata {
    /// Settings and users.
    Settings,
    /// Libraries and the functions of items.
    Functions,
}

/// Where a command is served although most are refused.
#[derive(Clone, Copy, Debug)]
pub struct Allowed {
    /// On a node whose users may have been deleted. Such a command returns no data and no code. It connects, finds the other
    /// nodes, diagnoses or repairs, or its refusal would give the rest of a pipeline another meaning.
    pub with_stale_users: bool,
    /// At the `sentinel-port`. Who means a sentinel must not stop a node or change its users, so `SHUTDOWN` and `ACL` are not.
    pub at_sentinel_port: bool,
    /// For the console of another node. Any thread runs it then, so it must lock no partition.
    pub from_other_consoles: bool,
}

bitflags! {
    /// Flags of a command, as `COMMAND INFO` names them. Those from `INTERNAL` on are not shown to clients.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub struct Flags: u32 {
        /// May change data.
        const WRITE = 1 << 0;
        /// Reads data.
        const READONLY = 1 << 1;
        /// Refused when memory is over its limit.
        const DENYOOM = 1 << 2;
        /// Administrative.
        const ADMIN = 1 << 3;
        /// Pub/sub.
        const PUBSUB = 1 << 4;
        /// Not allowed in scripts.
        const NOSCRIPT = 1 << 5;
        /// May block until there is data.
        const BLOCKING = 1 << 6;
        /// Allowed while data is loaded.
        const LOADING = 1 << 7;
        /// Allowed on a stale replica.
        const STALE = 1 << 8;
        /// Not shown to `MONITOR`.
        const SKIP_MONITOR = 1 << 9;
        /// Not in the slow log.
        const SKIP_SLOWLOG = 1 << 10;
        /// Constant or logarithmic time.
        const FAST = 1 << 11;
        /// Allowed before authentication.
        const NO_AUTH = 1 << 12;
        /// Replicated in some cases although not a write.
        const MAY_REPLICATE = 1 << 13;
        /// Not allowed while a replica loads asynchronously.
        const NO_ASYNC_LOADING = 1 << 14;
        /// First key, last key and step alone can't describe where the keys are.
        const MOVABLEKEYS = 1 << 15;
        /// May have no key at all.
        const NO_MANDATORY_KEYS = 1 << 16;
        /// Not allowed inside `MULTI`.
        const NO_MULTI = 1 << 17;
        /// Allowed while a script runs too long.
        const ALLOW_BUSY = 1 << 18;
        /// Only for requests of this server and of other nodes.
        const INTERNAL = 1 << 19;
        /// Ends a transaction, so it is executed instead of queued.
        const ENDS_MULTI = 1 << 20;
        /// Refuses to be part of a transaction with an error of its own, so it is not queued either.
        const REFUSES_MULTI = 1 << 21;
        /// Allowed for subscribed clients in RESP2.
        const WHILE_LISTENING = 1 << 22;
        /// Reads state that a later write is compared with, as `WATCH` does. Executed on the replica that will execute the write.
        const BEFORE_WRITE = 1 << 23;
        /// The deferred reply depends on no other event, so a script may wait for it.
        const ENDS_BY_ITSELF = 1 << 24;
        /// Refused by a server that clients see as a single one, not as part of a cluster.
        const IN_CLUSTER = 1 << 25;
        /// Changes the state of its connection, or ends it. Not available to callers without a connection.
        const ABOUT_CONNECTION = 1 << 26;
        /// May go through the whole values of its keys, and takes long if they are large.
        const WHOLE_VALUES = 1 << 27;
        /// Calls a function of a library.
        const CALLS_FUNCTION = 1 << 28;
        /// Its result has only members that all source keys have.
        const INTERSECTION = 1 << 29;
        /// Its result has only members that the first source key has.
        const DIFFERENCE = 1 << 30;
        /// Belongs to a distributed transaction. It deals with key locks itself, and never queues behind requests that wait for them.
        const TWO_PHASE = 1 << 31;
    }
}

impl Flags {
    /// May change data, and is refused when memory is over its limit.
    pub const GROWS: Flags = Flags::WRITE.union(Flags::DENYOOM);
    /// Allowed while data is loaded, and on a stale replica.
    pub const ANYTIME: Flags = Flags::LOADING.union(Flags::STALE);
    /// Neither shown to `MONITOR` nor in the slow log.
    pub const UNLOGGED: Flags = Flags::SKIP_MONITOR.union(Flags::SKIP_SLOWLOG);

    /// Returns whether the leader executes a command whatever the consistency of its database, as it must for a standby's marks.
    pub(crate) fn is_for_leader(self) -> bool {
        self.contains(Flags::TWO_PHASE | Flags::STALE)
    }

    /// Returns whether a command's first argument is a message that may read values for a distributed transaction.
    pub fn is_staging(self) -> bool {
        self.contains(Flags::TWO_PHASE | Flags::READONLY)
            && !self.intersects(Flags::BLOCKING | Flags::STALE)
    }

    /// Returns whether a command may change anything, be it only a cached count. A pause of writes delays it.
    #[inline]
    pub fn may_write(self) -> bool {
        self.intersects(Flags::MAY_REPLICATE | Flags::WRITE)
    }

    /// Returns whether a command may change data in a cluster, where `PFCOUNT` caches nothing.
    #[inline]
    pub fn is_write(self) -> bool {
        self.may_write() && !self.contains(Flags::READONLY)
    }
}

bitflags! {
    /// ACL categories that do not follow from the flags (`@read`, `@write`, `@fast`, `@slow`, `@admin`,
    /// `@dangerous`, `@pubsub` and `@blocking` do).
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub struct Categories: u32 {
        /// `@keyspace`
        const KEYSPACE = 1 << 0;
        /// `@string`
        const STRING = 1 << 1;
        /// `@bitmap`
        const BITMAP = 1 << 2;
        /// `@connection`
        const CONNECTION = 1 << 3;
        /// `@dangerous`, where the flag `ADMIN` does not imply it
        const DANGEROUS = 1 << 4;
        /// `@admin`, where the flag `ADMIN` does not imply it
        const ADMIN = 1 << 5;
        /// `@json`
        const JSON = 1 << 15;
        /// `@search`
        const SEARCH = 1 << 16;
        /// `@hash`
        const HASH = 1 << 6;
        /// `@transaction`
        const TRANSACTION = 1 << 7;
        /// `@set`
        const SET = 1 << 8;
        /// `@sortedset`
        const SORTED_SET = 1 << 9;
        /// `@list`
        const LIST = 1 << 10;
        /// `@stream`
        const STREAM = 1 << 11;
        /// `@geo`
        const GEO = 1 << 12;
        /// `@hyperloglog`
        const HYPERLOGLOG = 1 << 13;
        /// `@scripting`
        const SCRIPTING = 1 << 14;
        /// `@array`
        const ARRAY = 1 << 17;
        /// `@bloom`
        const BLOOM = 1 << 18;
        /// `@cuckoo`
        const CUCKOO = 1 << 19;
        /// `@cms`
        const CMS = 1 << 20;
        /// `@topk`
        const TOPK = 1 << 21;
        /// `@tdigest`
        const TDIGEST = 1 << 22;
        /// `@timeseries`
        const TIMESERIES = 1 << 23;
    }
}

/// Static description of a command.
#[derive(Clone, Copy)]
pub struct CommandSpec {
    /// Name in lower case. A subcommand's includes its container: `client|list`.
    pub name: &'static str,
    /// Number of arguments, the name included; negative for at least that many. For a subcommand, both names count.
    pub arity: i32,
    /// How the command is executed.
    pub handler: Handler,
    /// Partitions that the command locks.
    pub locks: Locks,
    /// Flags, some of which `COMMAND INFO` shows.
    pub flags: Flags,
    /// ACL categories that do not follow from the flags.
    pub categories: Categories,
    /// Positions of its keys, for locks and for `COMMAND`.
    pub keys: Keys,
    /// Key specifications, for `COMMAND` and for the permissions of users.
    pub key_specs: &'static [KeySpec],
    /// Databases that it uses, for the permissions of users.
    pub databases: Databases,
    /// Whether it returns the values of all databases, as for a backup or a replica.
    pub returns_all_values: bool,
    /// Whether it only describes the server, so that a read-only console runs it.
    pub describes_server: bool,
    /// Whether it counts as a read, but changes what other clients see or runs a user's code.
    pub has_side_effects: bool,
    /// The metadata that it reads or changes.
    pub metadata: Option<Metadata>,
    /// Where it is served although most commands are refused.
    pub allowed: Allowed,
    /// Category of its event in the audit log, if it has one.
    pub audit: Option<Audit>,
    /// Whether `ACL LOG` records that a user may not call it, with these settings.
    pub logs_denials: fn(&Config) -> bool,
    /// Function that returns what its reply waits for at any durability, if it writes and has [`Flags::TWO_PHASE`].
    pub awaits: fn(Request<'_>) -> Awaited,
    /// Function that returns the request which answers a blocked one at its timeout, if that reply is no null array.
    pub at_timeout: Option<fn(Request<'_>) -> OwnedRequest>,
    /// Whether it has to precede the later commands with keys of its transaction.
    pub precedes: Precedes,
    /// Arguments that are channels, for the permissions of users.
    pub channels: Channels,
    /// Arguments that are secrets, and are hidden from others.
    pub secrets: Secrets,
    /// How the command is executed if it concerns several partitions of a cluster.
    pub parts: Parts,
    /// Whether its writes are blind and idempotent.
    pub plain: Plain,
    /// Whether a node may execute it on copies of its keys.
    pub portable: Portable,
    /// Function that returns what the called script or function declares, for commands that call one.
    pub declares: Option<Declares>,
    /// Hints for clients and proxies (`request_policy:all_shards`, `nondeterministic_output`, …).
    pub tips: &'static [&'static str],
    /// Documentation for `COMMAND DOCS`.
    pub docs: Docs,
    /// Subcommands of a container.
    pub subcommands: &'static [CommandSpec],
}

impl CommandSpec {
    /// Returns whether a restart of its transaction undoes all that the command has done.
    pub fn may_be_repeated(&self) -> bool {
        match self.handler {
            Handler::Data(_) | Handler::Script(_) => true,
            // The only read of this kind advances a cursor.
            Handler::Agreed(_) => false,
            _ => self.flags.intersects(Flags::FAST | Flags::READONLY),
        }
    }

    /// Returns whether it may read any partition, and changes nothing.
    pub fn reads_all_partitions(&self) -> bool {
        self.locks.is_all() && self.flags.contains(Flags::READONLY)
    }

    /// Returns whether it names an index or a dictionary. The other search commands begin with a key of suggestions.
    pub fn uses_search_metadata(&self) -> bool {
        self.categories.contains(Categories::SEARCH)
            && !matches!(self.keys, Keys::Range { first: 1, .. })
    }

    /// Returns `false` only if a request will not wait for data.
    pub(crate) fn may_block(&self, request: Request<'_>) -> bool {
        let has_option = || request.iter().any(|it| it.eq_ignore_ascii_case(b"block"));
        self.flags.contains(Flags::BLOCKING)
            && (!self.categories.contains(Categories::STREAM) || has_option())
    }

    /// Returns whether it reads an index.
    pub fn is_query(&self) -> bool {
        matches!(self.handler, Handler::Deferred(_))
            && self
                .categories
                .intersects(Categories::SEARCH | Categories::TIMESERIES)
    }

    /// Default values, from which the base of a family is built. See [`command`].
    pub const NEW: CommandSpec = CommandSpec {
        name: "",
        arity: 1,
        handler: Handler::Container,
        locks: Locks::Keys,
        flags: Flags::empty(),
        categories: Categories::empty(),
        keys: Keys::None,
        key_specs: &[],
        databases: Databases::Unsaid,
        returns_all_values: false,
        describes_server: false,
        has_side_effects: false,
        metadata: None,
        allowed: Allowed {
            with_stale_users: false,
            at_sentinel_port: false,
            from_other_consoles: false,
        },
        audit: None,
        logs_denials: |_| true,
        awaits: |_| Awaited::Sync,
        at_timeout: None,
        precedes: Precedes::Unsaid,
        channels: Channels::Unsaid,
        secrets: Secrets::Unsaid,
        parts: Parts::Refused,
        plain: Plain::Never,
        portable: Portable::Never,
        declares: None,
        tips: &[],
        docs: Docs::NEW,
        subcommands: &[],
    };

    /// Returns whether the command is part of a container.
    pub fn is_subcommand(&self) -> bool {
        self.name.bytes().any(|byte| byte == b'|')
    }

    /// Returns whether the command accepts this number of arguments.
    #[inline]
    pub fn accepts(&self, arguments: usize) -> bool {
        let arguments = arguments as i64;
        let arity = i64::from(self.arity);
        if arity >= 0 {
            arguments == arity
        } else {
            arguments >= -arity
        }
    }
}
