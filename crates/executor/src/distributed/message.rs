//! The messages of distributed transactions.
//!
//! Each is the argument of an internal data command, followed by a key of its partition. So it is routed, retried and
//! committed like any request, and its reply holds only if a leader has given it.

use std::time::Duration;

use coterie_cluster::transport::endpoint::encode;
use coterie_engine::links::Links;
use coterie_protocol::{DatabaseId, OwnedRequest, Request, RespVersion};
use coterie_store::byte_string;
use coterie_store::linearizable::intents::{Changes, Event, Owner};
use coterie_store::linearizable::staged_events;
use serde::{Deserialize, Serialize};

use crate::node::distributed::Progress;
use crate::spec::Awaited;
use crate::{CommandError, Wait};

/// The command for messages that log nothing.
pub const STAGE: &str = "coterie.stage";
/// The command for those that do, or whose reply must be as durable as their records.
pub const LOG: &str = "coterie.log";
/// The same, but refused while memory is over its limit.
pub const GROW: &str = "coterie.grow";
/// The command that blocks until a key may have data: key, kind, and the client's request for that key.
pub const AWAIT: &str = "coterie.await";

/// Reply of a participant that has no active intent with the quoted token. The attempt can never commit.
pub(super) const ABORTED: &str = "ABORTED The transaction has lost its locks";
pub(super) const MALFORMED: CommandError =
    CommandError::line("ERR malformed message of a distributed transaction");

pub(super) const TOO_MUCH: CommandError =
    CommandError::line("ERR The distributed transaction needs over 1 GiB. Nothing was done.");

/// The token of an attempt's first message to a partition.
pub(super) const NO_TOKEN: u64 = 0;

/// An active intent, in the state that its coordinator knows.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Handle {
    pub id: u64,
    pub token: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Message {
    /// Reads without taking locks. The reply is a [`Snapshot`].
    Read(Invocation),
    /// The reply is a [`Stepped`].
    Step(Step),
    /// Ends an active intent. `OK` if it has held its locks until now.
    Release(Handle),
    /// Logs a participant's vote. [`Unsent`] changes may follow the message.
    Prepare { handle: Handle, home: Vec<u8> },
    /// Commits at the home once the others have prepared. It answers with `reply`. [`Unsent`] changes may follow.
    Decide {
        handle: Handle,
        participants: Vec<Vec<u8>>,
        #[serde(with = "byte_string")]
        reply: Vec<u8>,
    },
    /// Asks a partition for its vote, and keeps it from giving one later. The reply is an [`Answer`](coterie_store::linearizable::intents::phase::Answer).
    Resolve(u64),
    /// Ends an intent in any phase.
    Finish { id: u64, commits: bool },
    /// Asks a coordinator whether it still works on an attempt. The reply is a `bool`.
    IsRunning(u64),
    /// Nothing sends it. It keeps the indices of the later variants.
    EarlyPrepare,
    /// Commits in the only partition with changes, like any write. [`Unsent`] changes may follow.
    Commit(Handle),
    /// Logs the home's vote, beside those of the `participants` (X11). [`Unsent`] changes may follow.
    PrepareHome {
        handle: Handle,
        participants: Vec<Vec<u8>>,
    },
    /// Applies the changes that all have voted for (X12).
    Apply(u64),
    /// Has the home record the outcome of the votes, unless it knows better. The reply says whether it has committed.
    Conclude { id: u64, commits: bool },
}

/// What a coordinator has staged by itself for keys that it has fetched (X14).
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Unsent {
    pub changes: Changes,
    #[serde(with = "staged_events")]
    pub events: Vec<Event>,
}

/// Locks keys, and works on them tentatively.
#[derive(Serialize, Deserialize)]
pub(crate) struct Step {
    pub owner: Owner,
    pub token: u64,
    /// Whether the attempt has no other lock, so that it can wait for anyone without a deadlock.
    pub may_wait: bool,
    /// Whether the changes are discarded.
    pub is_dry_run: bool,
    pub actions: Vec<Action>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Action {
    /// Executes a command. Keys of other partitions are missing unless they are among the copies.
    Run(Invocation, Changes),
    /// Returns the size of a key.
    Measure(DatabaseId, Vec<u8>),
    /// Returns the members of a set or sorted set.
    Members(DatabaseId, Vec<u8>),
    /// Returns a copy of a key.
    Export(Vec<u8>, Extent),
    /// Takes over the changes that a command has made to a copy.
    Adopt(Changes, #[serde(with = "staged_events")] Vec<Event>),
    /// Like `Run`, for a command that also uses these linked keys.
    RunLinked(Invocation, Changes, Links),
    /// Returns a copy of a key if commands can use that anywhere (X14).
    Fetch(DatabaseId, Vec<u8>),
}

/// How much of a key is copied. Databases that it does not name get an outline.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Extent {
    /// The outline of a set tells whether it has this member.
    Outline(Vec<u8>),
    Whole(DatabaseId),
    /// Those of some members that a set or sorted set has, and enough others to reach a cardinality.
    Subset {
        database: DatabaseId,
        #[serde(with = "byte_string::each")]
        members: Vec<Vec<u8>>,
        cardinality: usize,
    },
}

/// A data command with the settings of its caller.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Invocation {
    pub database: DatabaseId,
    pub is_resp3: bool,
    #[serde(with = "byte_string::each")]
    pub words: Vec<Vec<u8>>,
}

impl Invocation {
    pub fn new(database: DatabaseId, resp: RespVersion, request: Request<'_>) -> Self {
        Invocation {
            database,
            is_resp3: resp == RespVersion::Resp3,
            words: request.iter().map(Vec::from).collect(),
        }
    }

    pub fn resp(&self) -> RespVersion {
        if self.is_resp3 {
            RespVersion::Resp3
        } else {
            RespVersion::Resp2
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) enum Stepped {
    Done {
        token: u64,
        has_changes: bool,
        /// By how much the staged changes have grown.
        added_bytes: usize,
        outputs: Vec<Output>,
    },
    /// An older transaction has locked this key. Nothing was done.
    Conflict(Vec<u8>),
    /// It would change keys during `CLIENT PAUSE`. Nothing was done.
    Paused,
}

/// The result of an action.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Output {
    #[serde(with = "byte_string")]
    pub reply: Vec<u8>,
    /// What the command would wait for outside a transaction.
    pub blocked: Option<Blocked>,
    /// The memory of a key; 0 if it is missing.
    pub bytes: u64,
    /// Of a set or sorted set.
    pub cardinality: usize,
    #[serde(with = "byte_string::each")]
    pub members: Vec<Vec<u8>>,
    /// Copies, or the changes that a command has made to copies, with their events.
    pub changes: Changes,
    #[serde(with = "staged_events")]
    pub events: Vec<Event>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Blocked {
    pub kind: u8,
    pub timeout: Option<Duration>,
    pub anew_after: Option<Duration>,
    pub keys: Vec<Vec<u8>>,
    /// The request to execute once there is data.
    pub words: Vec<Vec<u8>>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Snapshot {
    #[serde(with = "byte_string")]
    pub reply: Vec<u8>,
    pub progress: Progress,
    /// No key has changed after this version.
    pub changed_at: u64,
    pub fingerprints: Vec<u64>,
}

impl Message {
    /// Returns the request for the partition of a key.
    pub fn to(&self, command: &str, key: &[u8]) -> OwnedRequest {
        OwnedRequest::new(&[command.as_bytes(), &encode(self), key])
    }

    /// The same for a message that logs an intent, whose partition may lack some changes.
    pub(super) fn with(&self, unsent: Option<Unsent>, command: &str, key: &[u8]) -> OwnedRequest {
        match unsent {
            Some(unsent) => OwnedRequest::new(&[command.as_bytes(), &encode(&(self, unsent)), key]),
            None => self.to(command, key),
        }
    }
}

/// Returns what the reply to a request with a message of two-phase commit waits for.
pub fn awaited_by(request: Request<'_>) -> Awaited {
    /// The messages that need no sync are shorter, and the others need not be decoded.
    const HEAD_BYTES: usize = 32;
    let message = request.arg(1);
    match postcard::from_bytes(&message[..message.len().min(HEAD_BYTES)]) {
        Ok(Message::Apply(_)) => Awaited::Nothing,
        Ok(Message::Commit(_)) => Awaited::Commit,
        _ => Awaited::Sync,
    }
}

/// Returns what follows the first line of a reply.
pub(super) fn body(reply: &[u8]) -> &[u8] {
    memchr::memchr(b'\n', reply).map_or(&[], |end| &reply[end + 1..])
}

impl Output {
    /// Begins the reply of a command that has done nothing, because it needs the linked keys that follow.
    const UNLINKED: &[u8] = b"-UNLINKED ";

    pub(crate) fn ask_for(&mut self, links: &Links) {
        self.reply = [Self::UNLINKED, &encode(links)].concat();
    }

    pub(crate) fn missing_links(&self) -> Option<Links> {
        postcard::from_bytes(self.reply.strip_prefix(Self::UNLINKED)?).ok()
    }
}

impl Blocked {
    pub fn of(wait: &Wait, request: Request<'_>) -> Self {
        let repeated = wait
            .repeated
            .as_ref()
            .map_or(request, OwnedRequest::request);
        Blocked {
            kind: wait.kind as u8,
            timeout: wait.timeout(),
            anew_after: wait.anew_after,
            keys: wait
                .keys
                .clone()
                .map(|index| request.arg(index).to_vec())
                .collect(),
            words: repeated.iter().map(Vec::from).collect(),
        }
    }
}
