//! A client's transaction (`EXEC` or a script): several commands in one engine transaction, with one log record.

mod commands;

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coterie_config::Config;
use coterie_disk::wal::MAX_PAYLOAD;
use coterie_engine::links::Linking;
use coterie_engine::{Scope, Transaction};
use coterie_protocol::{DatabaseId, Request};
use coterie_store::Store;
use smallvec::SmallVec;

use super::idempotency::Once;
use crate::admission::{Source, admit};
use crate::batch::Batch;
use crate::batch::held::Named;
use crate::call::offload_policy::OffloadPolicy;
use crate::call::size::record_bytes;
use crate::cold::ahead::pin_commands;
use crate::cold::load_values;
use crate::conditions::{Basis, await_record};
use crate::node::Node;
use crate::offload::narrowing;
use crate::reply::limit::{self, Budget};
use crate::routing::router::{LocalRoute, may_execute, may_lock_any, not_led};
use crate::session::{Origin, Session};
use crate::spec::{CommandSpec, Flags, Handler};
use crate::statistics::Pending;
use crate::table::Command;
use crate::{CommandError, CommandResult};

/// Size of a transaction's changes in bytes beyond which further writes are refused. A log record can't be larger, and one
/// more command may add the largest possible value.
pub(crate) const CHANGED_BYTES_MAX: usize = 1 << 30;

/// Size of its writes' arguments from which a forwarded transaction is not tried in place.
const IN_PLACE_BYTES_MAX: usize = 64 * 1024;
/// Time after which it starts over on another thread, since other requests wait behind it.
const IN_PLACE_FOR: Duration = Duration::from_millis(5);

/// Refusal of a command whose database has another consistency mode than the one that the transaction began with.
pub(crate) const OTHER_DATABASE: CommandError = CommandError::line(
    "ERR A script can't use both an eventually consistent database and a linearizable one (see COTERIE.POLICY)",
);

/// Context of a command that opens a transaction.
pub struct Opening<'c> {
    /// The server.
    pub node: &'c Arc<Node>,
    /// The connection's state.
    pub session: &'c mut Session,
    /// State shared with the commands before and after it.
    pub batch: &'c mut Batch,
    /// In a cluster, its partition and the quorums that it must reach.
    pub here: Option<&'c LocalRoute>,
    /// Size of the replies to earlier commands that are not sent yet, in bytes.
    pub unsent_bytes: usize,
}

impl Opening<'_> {
    /// Borrows the context for a shorter time.
    pub fn reborrow(&mut self) -> Opening<'_> {
        Opening {
            node: self.node,
            session: self.session,
            batch: self.batch,
            here: self.here,
            unsent_bytes: self.unsent_bytes,
        }
    }
}

/// Locks and log room that a transaction needs, gathered from its commands.
#[derive(Default)]
pub struct Reach<'k> {
    /// Keys whose partitions must be locked.
    pub keys: SmallVec<&'k [u8], 4>,
    /// Whether all partitions must be locked.
    pub everything: bool,
    /// Whether other keys of their partitions may be used, too.
    pub is_open: bool,
    /// Upper bound of what its changes add to the log in bytes, as far as the arguments tell.
    pub bytes: usize,
}

impl<'k> Reach<'k> {
    /// Returns whether a transaction may be long, or may have to wait for a lock that a script holds.
    fn may_hold_up(&self, store: &Store) -> bool {
        let is_locked = |key: &&[u8]| store.lock_briefly(store.partition_of(key)).is_none();
        self.everything || self.bytes > IN_PLACE_BYTES_MAX || self.keys.iter().any(is_locked)
    }

    /// Adds what a command needs. `is_clustered` means that this node does not hold all data.
    pub fn add(&mut self, spec: &CommandSpec, request: Request<'k>, is_clustered: bool) {
        // A script may access more than its declared keys, which is only known when it runs. In a cluster, it may
        // access other keys of their partition only.
        let is_open =
            matches!(spec.handler, Handler::Script(_)) || spec.locks.covers_everything(request);
        self.everything |= spec.locks.is_all() || is_open && !is_clustered;
        self.is_open |= is_open;
        self.keys.extend(spec.keys.of(request));
        self.bytes += later_bytes(spec, request);
    }
}

/// Returns an upper bound of what a command adds to the log in bytes, as far as its arguments tell.
pub fn later_bytes(spec: &CommandSpec, request: Request<'_>) -> usize {
    if spec.flags.contains(Flags::WRITE) {
        record_bytes(request)
    } else {
        0
    }
}

/// Several commands that are executed as one transaction. Dropping it without [`ClientTransaction::commit`] undoes their changes.
pub struct ClientTransaction<'u> {
    node: &'u Arc<Node>,
    session: &'u mut Session,
    batch: &'u mut Batch,
    here: Option<&'u LocalRoute>,
    transaction: Transaction<'u>,
    unsent_bytes: usize,
    /// Database of its first command. `is_wide` tells whether the transaction concerns others, too.
    database: DatabaseId,
    is_wide: bool,
    began: u64,
    /// Number of commands that it has begun.
    commands: u32,
    later: Vec<(usize, Pending)>,
    /// What is left for the replies of its commands.
    replies: Budget,
    /// Size of the changes that the arguments of its queued commands make.
    requested_bytes: usize,
    /// Whether a rollback undoes all that its commands have done.
    is_repeatable: bool,
    /// Identity of the request if it must be executed exactly once.
    once: Option<Once>,
    /// Lets a long command restart the transaction on another thread, as long as all that it did can be undone.
    offload_policy: OffloadPolicy,
    /// When it has to [start over](ClientTransaction::restart_offloaded), if it runs in place.
    pub moves_at: Option<Instant>,
    /// The undeclared key that a script could not lock.
    pub(super) missed_key: Option<Vec<u8>>,
    /// Executes the data commands instead, if this is a script in a distributed transaction.
    pub remote: Option<Box<dyn Remote>>,
}

/// Executes the data commands of a script at the leaders of their keys.
pub trait Remote {
    /// Executes a command, and blocks until its reply is there. `None` if it uses no data, and is executed here.
    fn call(
        &mut self,
        origin: &Origin,
        spec: &'static CommandSpec,
        request: Request<'_>,
    ) -> Result<Option<Vec<u8>>, CommandError>;

    /// Returns the time of waiting for other nodes that does not count against the script's limit.
    fn excused(&self) -> Rc<Cell<Duration>>;
}

/// Returns whether a transaction holds up other requests of its node, and so must start over on another thread once it is long.
fn is_in_place(session: &Session, offload_policy: &OffloadPolicy) -> bool {
    session.origin.forwarded && matches!(offload_policy, OffloadPolicy::Shared)
}

impl<'u> ClientTransaction<'u> {
    /// Locks what the following commands need, once the log has room for their changes. `payload` is scratch space.
    ///
    /// # Errors
    /// The log has no room, or none yet.
    pub fn begin(
        opening: Opening<'u>,
        reach: &Reach<'_>,
        payload: &'u mut Vec<u8>,
    ) -> Result<Self, CommandError> {
        let Opening {
            node,
            session,
            batch,
            here,
            unsent_bytes,
        } = opening;
        if is_in_place(session, &session.offload_policy) && reach.may_hold_up(node.engine.store()) {
            return Err(CommandError::TakesLong);
        }
        let log = node.engine.log();
        log.room(reach.bytes)
            .map_err(|error| CommandError::NoRoom(error, reach.bytes))?;
        let mut keys = reach.keys.iter().copied();
        let scope = match reach.keys[..] {
            _ if reach.everything => Scope::All,
            [only] => Scope::Key(only),
            _ => Scope::Keys(&mut keys),
        };
        let mut moment = batch.moment;
        moment.client = session.origin.client.id;
        moment.database = session.origin.database;
        let named = || Named {
            keys: (!reach.everything).then(|| reach.keys.to_vec()),
            writes: true,
            // Transactions that are forwarded by themselves are offloaded however short they are.
            narrows: !reach.is_open && !session.origin.forwarded,
            // A later command may read the version of an earlier one.
            lets_others_write: false,
        };
        let way = (&mut *batch, &session.offload_policy);
        let mut transaction = narrowing::begin(node, way, (scope, named), moment, payload)?;
        if !may_execute(&transaction, here, true) {
            return Err(not_led(&session.origin));
        }
        if transaction.has_key_locks() {
            transaction.check_keys(&mut reach.keys.iter().copied())?;
        }
        if session.reads_under_locks() {
            transaction.read_under_locks();
        }
        let may_extend = transaction.group() == here.and_then(|it| it.levels.term);
        transaction.set_linking(if may_extend {
            Linking::Extending
        } else {
            Linking::Confined
        });
        let keys = reach.keys.iter().copied();
        session.outstanding.memory.may_overdraw = false;
        Ok(ClientTransaction {
            requested_bytes: reach.bytes,
            is_repeatable: true,
            once: here.and_then(|it| Once::of(session, &it.levels, keys)),
            began: batch.ticks,
            commands: 0,
            moves_at: is_in_place(session, &session.offload_policy)
                .then(|| Instant::now() + IN_PLACE_FOR),
            replies: Budget::new(batch.reply_limit),
            offload_policy: match session.offload_policy {
                OffloadPolicy::Shared => OffloadPolicy::Shared,
                _ => OffloadPolicy::Never,
            },
            database: session.origin.database,
            is_wide: reach.everything,
            node,
            session,
            batch,
            here,
            transaction: transaction.of_several(),
            unsent_bytes,
            later: Vec::new(),
            missed_key: None,
            remote: None,
        })
    }

    /// Returns whether the same request was executed before, for another node that has lost the reply. Writes that reply.
    ///
    /// # Errors
    /// The reply is not known any more.
    pub fn was_executed(&mut self, out: &mut Vec<u8>) -> Result<bool, CommandError> {
        let Some(once) = &self.once else {
            return Ok(false);
        };
        let reply = once.reply(&self.transaction)?;
        out.extend_from_slice(reply.as_deref().unwrap_or_default());
        if reply.is_some() {
            // The record has it, and must keep it.
            self.once = None;
        }
        Ok(reply.is_some())
    }

    /// Loads the cold values of the next commands together. Returns for how many commands that is done.
    pub fn preload<'r>(
        &mut self,
        commands: &mut dyn Iterator<Item = (&'r CommandSpec, Request<'r>)>,
    ) -> Result<usize, CommandError> {
        match self.transaction.may_have_stubs() {
            true => pin_commands(
                self.node,
                &mut self.transaction,
                self.session.origin.database,
                commands,
            ),
            false => Ok(usize::MAX),
        }
    }

    /// Loads the value of a key, for a look at it outside a command.
    pub fn load(&mut self, key: &[u8]) -> CommandResult {
        load_values(
            self.node,
            &mut self.transaction,
            &self.offload_policy,
            self.session.origin.database,
            &[key],
        )
    }

    /// Returns the engine's transaction, to inspect the data of the following commands.
    pub fn data(&mut self) -> &mut Transaction<'u> {
        &mut self.transaction
    }

    /// Returns the connection's state.
    pub fn session(&mut self) -> &mut Session {
        self.session
    }

    /// Checks that a command may be executed next.
    pub fn admit(
        &mut self,
        command: &Command,
        request: Request<'_>,
        source: Source,
    ) -> CommandResult {
        let counted = self.session.outstanding.loads.request.counted;
        self.session.request.is_admitted_again = self.commands < counted;
        let admitted = admit(
            self.node,
            self.session,
            (command, request),
            self.batch,
            source,
        );
        self.session.request.is_admitted_again = false;
        // A refused command has a number too, so that a restart does not log it again.
        let delay = admitted.inspect_err(|_| self.commands = self.commands.saturating_add(1))?;
        debug_assert!(delay.is_none());
        Ok(())
    }

    /// Returns whether all data that a command needs is locked.
    pub fn covers(&self, spec: &CommandSpec, request: Request<'_>) -> bool {
        // Without a group, keys whose names depend on data are in the partition of the others.
        let asks = may_lock_any(self.batch, self.here) && spec.locks.covers_everything(request);
        self.remote.is_some()
            || self.transaction.covers_everything()
            || !spec.locks.is_all()
                && !asks
                && spec
                    .keys
                    .of(request)
                    .all(|key| self.transaction.covers(key))
    }

    /// Tries to lock what a script's command needs beyond the declared keys. Returns whether all of it is locked now.
    pub fn extend(&mut self, spec: &CommandSpec, request: Request<'_>) -> bool {
        if self.covers(spec, request) {
            return true;
        }
        let term = self.here.and_then(|it| it.levels.term);
        if spec.locks.covers_everything(request) || self.transaction.group() != term {
            return false;
        }
        let mut keys = spec.keys.of(request);
        self.missed_key = keys
            .find(|key| !self.transaction.try_extend(key))
            .map(Vec::from);
        self.missed_key.is_none()
    }

    /// Returns whether the transaction may take its time on this thread.
    pub fn offload_policy(&self) -> &OffloadPolicy {
        &self.offload_policy
    }

    /// Returns the error that has it start over on another thread. Its commands so far are not counted again.
    pub fn restart_offloaded(&mut self) -> CommandError {
        let counted = &mut self.session.outstanding.loads.request.counted;
        *counted = self.commands.max(*counted);
        CommandError::TakesLong
    }

    /// Returns the error with which a lack of working memory rolls it back: for another attempt, if that is safe.
    pub fn abort_for_memory(&mut self, refusal: CommandError) -> CommandError {
        if !self.is_repeatable || self.remote.is_some() {
            return CommandError::Stopped(refusal.to_line().into_owned());
        }
        let counted = &mut self.session.outstanding.loads.request.counted;
        *counted = self.commands.max(*counted);
        refusal
    }

    /// Returns the server.
    pub fn node(&self) -> &'u Arc<Node> {
        self.node
    }

    /// Returns the settings, which are the same for the whole batch.
    pub fn config(&self) -> &Config {
        &self.batch.config
    }

    /// Returns what is left for the replies of its commands.
    pub fn replies(&mut self) -> &mut Budget {
        &mut self.replies
    }

    /// Makes sure that the log has room for what a command adds, as far as its arguments tell.
    ///
    /// # Errors
    /// The log has no room, or none yet.
    pub fn reserve(
        &mut self,
        spec: &CommandSpec,
        request: Request<'_>,
    ) -> Result<(), CommandError> {
        let bytes = later_bytes(spec, request);
        let reserved = self.transaction.reserve(bytes);
        reserved.map_err(|error| CommandError::NoRoom(error, self.bytes_wanted(bytes)))
    }

    /// Returns how much room to request from the log before the transaction is restarted for a command that adds `bytes`. The
    /// amount is twice what it has changed, so that a large one is restarted a few times, and not for each command.
    fn bytes_wanted(&self, bytes: usize) -> usize {
        let changed = self.transaction.changed_bytes();
        (2 * changed + bytes).min(MAX_PAYLOAD.max(changed + bytes))
    }

    /// Checks that its client can get this reply, also after a failover.
    ///
    /// # Errors
    /// The transaction must be dropped.
    pub fn check_reply(&mut self, reply: &[u8]) -> CommandResult {
        let has_effect = self.transaction.has_changes() || self.transaction.has_messages();
        if has_effect && self.replies.is_exceeded() {
            self.replies.enforce(self.node, &self.session.origin.client);
            return Err(limit::stop());
        }
        match &self.once {
            Some(once) => once.reserve(self.node, &mut self.transaction, reply),
            None => Ok(()),
        }
    }

    /// Commits the changes, and unlocks. `reply` is recorded with them if the request must be executed exactly once. Returns
    /// the deferred replies, and their positions in the output.
    pub fn commit(mut self, reply: &[u8]) -> Vec<(usize, Pending)> {
        self.transaction.omit_temporary_keys();
        if let Some(once) = &self.once {
            once.note(&mut self.transaction, self.database, reply);
        }
        let ClientTransaction {
            node,
            session,
            batch,
            here,
            transaction,
            ..
        } = self;
        let levels = here.map(|it| &it.levels);
        let synced = if self.is_wide || !transaction.changes_only(self.database) {
            node.has_synced(&batch.config)
        } else {
            node.is_synced(&batch.config, self.database)
        };
        batch.tally.spanning += u64::from(transaction.has_sections());
        let outstanding = &mut session.outstanding;
        if !transaction.has_changes() {
            let seen = transaction.last_change();
            await_record(node, outstanding, here, synced, Basis::read(seen), batch);
        }
        if levels.is_some() {
            outstanding.record_bytes += transaction.changed_bytes();
            outstanding
                .messages
                .note(node, &session.origin, &transaction);
        }
        if let Some(offset) = transaction.commit() {
            session.last_write = Some(offset);
            await_record(
                node,
                outstanding,
                here,
                synced,
                Basis::written(offset),
                batch,
            );
        }
        self.replies.enforce(node, &session.origin.client);
        // The time of the opening command includes that of all others.
        batch.ticks = self.began;
        self.later
    }
}
