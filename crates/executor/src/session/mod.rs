//! State of one connection, without I/O.

pub mod backup;
pub mod client_info;
pub mod follower_reads;
pub mod multi;
pub mod replica;
pub(crate) mod request_ids;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use coterie_base::databases::Databases;
use coterie_config::acl::Account;
use coterie_disk::wal::LogOffset;
use coterie_protocol::{DatabaseId, PartitionId, Request, RespVersion};
use coterie_replication::Operation;

use crate::call::offload_policy::OffloadPolicy;
use crate::clients::Client;
use crate::clients::outstanding::Outstanding;
use crate::messaging::monitor::Monitor;
use crate::messaging::pubsub::{Subscriptions, Topic};
use crate::messaging::tracking::Tracked;
use crate::spec::{CommandSpec, Flags};
use backup::Reading;
use follower_reads::FollowerReads;
use multi::{Queue, Watched};
use replica::Handshake;

pub use crate::clients::origin::{Consistency, Origin};

/// Whether replies are sent (`CLIENT REPLY`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ReplyMode {
    /// Every reply is sent.
    #[default]
    On,
    /// No reply is sent.
    Off,
    /// The reply to the next command is withheld. The command that requests it sets this.
    SkipNext,
    /// The reply to this command is withheld.
    Skip,
}

/// State of one connection, owned by its task.
pub struct Session {
    /// Client and settings that its requests are executed with.
    pub origin: Origin,
    /// The request that is being executed.
    pub request: RequestState,
    /// Conditions that the replies so far wait for.
    pub outstanding: Outstanding,
    /// How a follower treats the reads that have arrived. Its front end renews this when more arrive.
    pub follower_reads: FollowerReads,
    /// Whether it may use commands that need authentication.
    pub authenticated: bool,
    /// Whether replies are sent.
    pub reply_mode: ReplyMode,
    /// Full name of the last command.
    pub last_command: &'static str,
    /// Receives a copy of every command (`MONITOR`).
    pub monitor: bool,
    /// Source of these copies, until the connection's task takes it.
    pub monitoring: Option<Monitor>,
    /// Subscribed channels and patterns; `None` before the first.
    pub subscriptions: Option<Box<Subscriptions>>,
    /// Keys that the client caches (`CLIENT TRACKING`); `None` if it does not track any.
    pub tracking: Option<Box<Tracked>>,
    /// Commands queued since `MULTI`; `None` outside a transaction.
    pub queue: Option<Arc<Queue>>,
    /// Keys that were watched for the next `EXEC`.
    pub watched: Vec<Watched>,
    /// End of the last log record that the connection has written (`WAIT`).
    pub last_write: Option<LogOffset>,
    /// Whether it may have writes that `last_write` does not cover, because another node or session has executed them.
    pub writes_elsewhere: bool,
    /// Whether to close the connection once the replies so far are sent.
    pub close_after_reply: bool,
    /// Scratch space for a transaction's effects.
    pub payload: Vec<u8>,
    /// Whether its requests may take their time.
    pub offload_policy: OffloadPolicy,
    /// The backup that it reads; `None` if it makes none.
    pub backup: Option<Arc<Reading>>,
    /// Its state as a Redis replica; `None` before `REPLCONF`, `PSYNC` or `SYNC`.
    pub handshake: Option<Box<Handshake>>,
}

/// Progress of one request, over all attempts to execute it.
#[derive(Default)]
pub struct RequestState {
    /// Number of times that it has waited for a replica that its partition moves to.
    pub waits: u8,
    /// Number of times that this node did not lead any more when it was to be executed.
    pub refusals: u16,
    /// Whether it accepts stale data, but this replica may have uncommitted changes.
    pub needs_latest: bool,
    /// Whether a script has called the command that is being executed.
    pub is_in_script: bool,
    /// Whether it is a script that monitors have seen.
    pub is_shown: bool,
    /// Whether an earlier attempt has come past the command of its script or transaction that is being admitted.
    pub is_admitted_again: bool,
    /// Whether it has waited for a long command.
    pub has_given_way: bool,
    /// Number of times that it has waited for a large record of another client.
    pub log_waits: u8,
    /// Identity of the request if it must be executed exactly once.
    pub operation: Option<Operation>,
    /// Whether the node that it is sent to may pass it on to the leader, which the node of the client can't reach.
    pub is_relayed: bool,
    /// Partitions that an iteration over all keys is limited to, because other nodes cover the rest.
    pub partitions: Option<Arc<[PartitionId]>>,
    /// Databases that a `FLUSHALL` leaves alone, because other nodes clear them.
    pub spared: Databases,
    /// Whether it is a flush whose caller changes the metadata.
    pub keeps_indexes: bool,
    /// Messages that `EXEC` publishes once another node has executed the rest of the transaction; `None` otherwise.
    pub messages: Option<Vec<Message>>,
    /// Whether the command itself has decided which of its replies are withheld.
    pub answered: bool,
}

impl RequestState {
    /// Clears the state of earlier attempts, once the request is executed or sent on.
    pub fn routed(&mut self) {
        self.waits = 0;
    }
}

/// A message to publish later.
pub struct Message {
    /// Whether the channel is a shard channel.
    pub shard: bool,
    /// The channel's name.
    pub channel: Vec<u8>,
    /// Content of the message.
    pub text: Vec<u8>,
}

impl Session {
    /// Creates the state of a new connection.
    pub fn new(client: Arc<Client>, authenticated: bool) -> Self {
        Session {
            authenticated,
            ..Session::of(Origin::new(client))
        }
    }

    /// Creates a separate session for a request, or a part of one, of the same client. It needs no password.
    pub fn of(origin: Origin) -> Self {
        Session {
            origin,
            request: RequestState::default(),
            outstanding: Outstanding::default(),
            follower_reads: FollowerReads::default(),
            authenticated: true,
            reply_mode: ReplyMode::On,
            last_command: "NULL",
            monitor: false,
            monitoring: None,
            subscriptions: None,
            tracking: None,
            queue: None,
            watched: Vec::new(),
            last_write: None,
            writes_elsewhere: false,
            close_after_reply: false,
            payload: Vec::new(),
            offload_policy: OffloadPolicy::Never,
            backup: None,
            handshake: None,
        }
    }

    /// Like [`Session::of`], for a request that the statistics, the slow log and the monitors of this node know already.
    pub(crate) fn for_part(origin: Origin) -> Self {
        let mut session = Session::of(origin);
        session.outstanding.is_part = true;
        session
    }

    /// Returns whether its request is a part of a command that enters the slow log as a whole. A retry is none: the first
    /// attempt was only forwarded.
    #[inline]
    pub(crate) fn is_timed_as_a_whole(&self) -> bool {
        self.outstanding.is_part && self.origin.tries == 0
            || self.origin.sender.as_ref().is_some_and(|it| it.is_part)
    }

    /// `RESET`: returns to the state of a new connection. Like Redis, keeps the name and version of the client library.
    pub fn reset(&mut self) {
        self.origin.database = DatabaseId(0);
        self.set_resp(RespVersion::Resp2);
        self.monitor = false;
        self.monitoring = None;
        self.subscriptions = None;
        self.tracking = None;
        self.backup = None;
        self.origin.no_touch = false;
        self.origin.consistency = Consistency::default();
        self.end_transaction();
        if self.reply_mode == ReplyMode::Off {
            self.reply_mode = ReplyMode::On;
        }
        let mut details = self.origin.client.details.lock();
        details.set_name(&[]);
        details.no_evict = false;
        details.awaits_notice = None;
    }

    /// Returns a function that restores the client's present settings.
    pub fn choices(&self) -> impl FnOnce(&mut Session) + use<> {
        let (origin, reply_mode) = (self.origin.clone(), self.reply_mode);
        let (authenticated, last_write) = (self.authenticated, self.last_write);
        move |session| {
            session.set_resp(origin.resp);
            if let Some(user) = &origin.user {
                session.log_in(user);
            }
            session.origin = origin;
            session.reply_mode = reply_mode;
            session.authenticated = authenticated;
            session.last_write = last_write;
        }
    }

    /// Drops the queued commands and the watched keys.
    pub fn end_transaction(&mut self) {
        self.queue = None;
        self.watched.clear();
    }

    /// Switches to another version of the protocol.
    pub fn set_resp(&mut self, version: RespVersion) {
        self.origin.resp = version;
        self.origin.client.outbox.set_version(version);
    }

    /// Returns whether the connection is subscribed to anything.
    #[inline]
    pub fn is_subscriber(&self) -> bool {
        self.subscriptions.as_ref().is_some_and(|s| !s.is_empty())
    }

    /// Returns whether the client must authenticate first.
    #[inline]
    pub fn needs_password(&self) -> bool {
        !self.authenticated
            && self
                .origin
                .user
                .as_ref()
                .is_some_and(|user| !user.is_open())
    }

    /// Logs in as the default user. The client need not authenticate if that user is open to everyone.
    pub fn begin_as(&mut self, default: &Arc<Account>) {
        self.log_in(default);
        self.authenticated = default.is_open();
    }

    /// Logs in as this user.
    pub fn log_in(&mut self, account: &Arc<Account>) {
        self.authenticated = true;
        self.origin.client.details.lock().set_user(account);
        self.origin.user = Some(account.clone());
    }

    /// Ends a command. Returns whether its reply is withheld. `CLIENT REPLY SKIP` advances by one command.
    #[inline]
    pub fn end_command(&mut self) -> bool {
        self.request.refusals = 0;
        self.request.needs_latest = false;
        self.request.is_shown = false;
        self.request.has_given_way = false;
        self.request.log_waits = 0;
        self.outstanding.memory_deadline = None;
        self.outstanding.loads.request = Default::default();
        if let Some(tracked) = &mut self.tracking
            && self.queue.is_none()
            && !self.last_command.starts_with("client")
        {
            tracked.end_caching();
        }
        if std::mem::take(&mut self.request.answered) {
            if self.reply_mode == ReplyMode::SkipNext {
                self.reply_mode = ReplyMode::Skip;
            }
            return false;
        }
        match self.reply_mode {
            ReplyMode::On => false,
            ReplyMode::Off => true,
            ReplyMode::SkipNext => {
                self.reply_mode = ReplyMode::Skip;
                true
            }
            ReplyMode::Skip => {
                self.reply_mode = ReplyMode::On;
                true
            }
        }
    }

    /// Publishes the connection's state for other connections (`CLIENT LIST`): after each batch of commands, and when a
    /// command shows it.
    pub fn publish(&self, now_ms: u64) {
        self.origin
            .client
            .active_ms
            .store(now_ms, Ordering::Relaxed);
        self.origin.client.buffers.set_queued(self.queued_bytes());
        self.origin.client.change_details(|details| {
            details.database = self.origin.database;
            details.resp = self.origin.resp;
            details.last_command = self.last_command;
            details.monitor = self.monitor;
            details.no_touch = self.origin.no_touch;
            if let Some(subscriptions) = &self.subscriptions {
                details.listens_to = Topic::ALL.map(|topic| subscriptions.count(topic));
            } else {
                details.listens_to = [0; 3];
            }
            details.queued = self.queue.as_ref().map(|queue| queue.commands.len());
            details.watched = self.watched.len();
        });
    }

    /// Returns the memory of the queued commands and watched keys, in bytes.
    pub fn queued_bytes(&self) -> usize {
        let queue = self.queue.as_ref();
        queue.map_or(0, |queue| queue.allocated_bytes()) + self.watched_bytes()
    }

    #[inline]
    pub fn watched_bytes(&self) -> usize {
        let sizes = self
            .watched
            .iter()
            .map(|it| size_of::<Watched>() + it.key.len());
        sizes.sum()
    }

    /// Publishes whether the connection waits for something other than its client.
    pub fn set_blocked(&self, blocked: bool) {
        self.origin.client.change_details(|it| it.blocked = blocked);
    }
}

/// The part of a [`Session`] that lasts from one request to the next.
pub struct PackedSession {
    origin: Origin,
    authenticated: bool,
    reply_mode: ReplyMode,
    last_command: &'static str,
    subscriptions: Option<Box<Subscriptions>>,
    tracking: Option<Box<Tracked>>,
    last_write: Option<LogOffset>,
    writes_elsewhere: bool,
}

impl Session {
    /// Returns whether a [`PackedSession`] holds all of its state, between two requests.
    pub fn can_pack(&self) -> bool {
        self.outstanding.is_empty()
            && !(self.monitor || self.close_after_reply)
            && self.queue.is_none()
            && self.watched.is_empty()
            && self.backup.is_none()
            && self.handshake.is_none()
    }

    /// Gives up the memory for executing requests.
    pub fn pack(self) -> PackedSession {
        assert!(self.can_pack());
        // Names every field, so that a new one is not lost unnoticed.
        let Session {
            origin,
            authenticated,
            reply_mode,
            last_command,
            subscriptions,
            tracking,
            last_write,
            writes_elsewhere,
            // Empty or unset.
            outstanding: _,
            monitor: _,
            monitoring: _,
            close_after_reply: _,
            queue: _,
            watched: _,
            backup: _,
            handshake: _,
            // Used only while a request is executed.
            request: _,
            follower_reads: _,
            payload: _,
            offload_policy: _,
        } = self;
        PackedSession {
            origin,
            authenticated,
            reply_mode,
            last_command,
            subscriptions,
            tracking,
            last_write,
            writes_elsewhere,
        }
    }
}

impl PackedSession {
    pub fn client(&self) -> &Client {
        &self.origin.client
    }

    pub fn unpack(self) -> Session {
        Session {
            authenticated: self.authenticated,
            reply_mode: self.reply_mode,
            last_command: self.last_command,
            subscriptions: self.subscriptions,
            tracking: self.tracking,
            last_write: self.last_write,
            writes_elsewhere: self.writes_elsewhere,
            ..Session::of(self.origin)
        }
    }
}

/// Registers the keys of a read for invalidation, if its client caches them (`CLIENT TRACKING`).
#[inline(always)]
pub fn track_read(tracking: Option<&Tracked>, spec: &CommandSpec, request: Request<'_>) {
    if let Some(tracked) = tracking
        && spec.flags.contains(Flags::READONLY)
    {
        tracked.remember(spec.keys.of(request));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_packed_session_knows_which_writes_to_wait_for() {
        let client = Client::new(1, "a:1".into(), "b:2".into(), true, -1, 0);
        let mut session = Session::new(client.into(), true);
        (session.last_write, session.writes_elsewhere) = (Some(LogOffset::MAX), true);
        let session = session.pack().unpack();
        assert!(session.last_write == Some(LogOffset::MAX) && session.writes_elsewhere);
    }

    #[test]
    fn skipping_a_reply_lasts_for_one_command() {
        let client = Client::new(1, "a:1".into(), "b:2".into(), true, -1, 0);
        let mut session = Session::new(client.into(), true);
        session.reply_mode = ReplyMode::SkipNext;
        let withheld: Vec<bool> = (0..3).map(|_| session.end_command()).collect();
        assert_eq!(withheld, [true, true, false]);
    }
}
