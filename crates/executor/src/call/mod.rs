//! Context that command handlers work with.

pub mod interruption;
pub mod offload_policy;
pub mod size;
pub mod wait;

use std::future::{Future, ready};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use coterie_base::events::EventClasses;
use coterie_disk::wal::NoRoom;
use coterie_engine::Transaction;
use coterie_engine::links::Links;
use coterie_protocol::{DatabaseId, ReplyWriter, Request};
use coterie_store::View;
use coterie_store::effect::Effect;
use coterie_store::value::module::Tag;
use futures_util::{FutureExt, TryFutureExt};

use crate::cluster::is_cluster;
use crate::node::Node;
use crate::reply::{encoded, error, limit};
use crate::session::Session;
use crate::spec::{CommandSpec, Flags};
use crate::{CommandError, CommandResult};
use offload_policy::OffloadPolicy;
use size::{UNCHECKED_BYTES, check_growth, record_bytes};
use wait::Patience;

/// Size of changes from which making them a second time takes longer than the wait for room.
const COSTLY_BYTES: usize = 32 << 20;
/// How long a long command keeps its locks while the log prepares room. After that it begins afresh, since room may depend on a
/// checkpoint, which needs them.
const ROOM_WITHIN: std::time::Duration = std::time::Duration::from_millis(500);

/// Encoded reply that becomes ready later, in the protocol version that the session had.
pub type Deferred = Pin<Box<dyn Future<Output = Vec<u8>> + Send>>;

/// Turns a deferred reply into the final one, for a command that needs its session again after the wait.
pub type SecondStep = Box<dyn FnOnce(&mut Session, Vec<u8>) -> Deferred + Send>;

/// Polls a future in a loop until its reply is ready. Only for futures that yield to others but never wait for an
/// event.
pub fn at_once(future: impl Future<Output = Vec<u8>>) -> Deferred {
    let mut future = pin!(future);
    let mut context = Context::from_waker(Waker::noop());
    loop {
        if let Poll::Ready(reply) = future.as_mut().poll(&mut context) {
            return Box::pin(ready(reply));
        }
    }
}

/// Call of a data command, with its partitions locked.
pub struct Call<'c, 'x> {
    /// The arguments; argument 0 is the command's name.
    pub request: Request<'c>,
    /// Reads and changes the data.
    pub transaction: &'c mut Transaction<'x>,
    /// Writer of the reply. What a handler writes before it returns an error is discarded.
    pub reply: &'c mut ReplyWriter<'c>,
    /// The session's database.
    pub database: DatabaseId,
    /// Whether the command may block for data, or already has.
    pub patience: Patience<'c>,
    /// Asked before work that may take long.
    pub offload_policy: &'c OffloadPolicy,
    /// Settings and counters of the server. The engine is locked, so no further transaction may begin on it.
    pub node: &'c Node,
}

impl Call<'_, '_> {
    /// Notifies of an event of a key in the session's database, once the command's changes are visible.
    #[inline]
    pub fn notify(&mut self, class: EventClasses, name: &'static str, key: &[u8]) {
        self.transaction.notify(self.database, class, name, key);
    }

    /// Notifies of an event of some fields of a hash.
    #[inline]
    pub fn notify_fields<'f>(
        &mut self,
        name: &'static str,
        key: &[u8],
        fields: impl IntoIterator<Item = &'f [u8]>,
    ) {
        self.transaction
            .notify_subkeys(self.database, EventClasses::HASH, name, key, fields);
    }

    /// Notifies that elements were removed from a collection, and also of the key's deletion if none is left.
    pub fn notify_taken(&mut self, class: EventClasses, name: &'static str, key: &[u8]) {
        self.notify(class, name, key);
        self.notify_if_deleted(key);
    }

    /// Notifies of the deletion of a key that has lost its last element.
    pub fn notify_if_deleted(&mut self, key: &[u8]) {
        if self.transaction.wants_notices() && self.transaction.find(self.database, key).is_none() {
            self.notify(EventClasses::GENERIC, "del", key);
        }
    }

    /// Notifies that a command stored its result at a key. An empty result deletes the key, if it existed.
    pub fn notify_stored(
        &mut self,
        class: EventClasses,
        name: &'static str,
        key: &[u8],
        was_there: bool,
    ) {
        if !self.transaction.wants_notices() {
            return;
        }
        if self.transaction.find(self.database, key).is_some() {
            self.notify(class, name, key);
        } else if was_there {
            self.notify(EventClasses::GENERIC, "del", key);
        }
    }

    /// Returns whether the database keeps siblings. Fails while this partition has yet to follow that policy.
    pub fn keeps_siblings(&self) -> Result<bool, CommandError> {
        match self.node.keeps_siblings(self.database) {
            true if !self.transaction.is_eventually_consistent() => Err(CommandError::line(
                "TRYAGAIN The database is still becoming eventually consistent",
            )),
            keeps => Ok(keeps),
        }
    }

    /// Makes sure, before the first change, that the log and the pool have room for these effects and `more` bytes. For commands
    /// whose effects are larger than their arguments.
    pub fn reserve(&mut self, effects: &[Effect<'_>], more: usize) -> CommandResult {
        self.reserve_bytes(self.bytes_in_log(effects) + more)
    }

    /// Returns an upper bound of the bytes that the effects on one key take in the log.
    pub fn bytes_in_log(&self, effects: &[Effect<'_>]) -> usize {
        let mut bytes = effects.iter().map(bytes_max).sum::<usize>();
        if self.transaction.is_eventually_consistent() {
            bytes += self.transaction.edited_bytes(self.database, effects);
        }
        bytes
    }

    /// Like [`Call::reserve`], for a command that has written its reply, and whose effects are small.
    #[inline]
    pub fn reserve_for_reply(&mut self) -> CommandResult {
        match self.transaction.reply_room(self.reply.len()) {
            0 if !self.reply.has_overflowed() => Ok(()),
            _ => self.reserve_bytes(record_bytes(self.request)),
        }
    }

    /// Like [`Call::reserve`], for effects of at most this many bytes. The reply so far must be within its limit, and counts too if
    /// it is recorded.
    #[inline]
    pub fn reserve_bytes(&mut self, bytes: usize) -> CommandResult {
        if self.reply.has_overflowed() {
            return Err(limit::stop());
        }
        (self.transaction).reserve_changes(bytes, || record_bytes(self.request))?;
        self.transaction.expect_reply_bytes(self.reply.len());
        let bytes = bytes + self.transaction.reply_room(self.reply.len());
        let mut reserved = self.transaction.reserve(bytes);
        if let (Err(NoRoom::Preparing), OffloadPolicy::Offloaded(_)) =
            (&reserved, self.offload_policy)
            && bytes >= COSTLY_BYTES
        {
            self.node.announce(bytes);
            self.node.engine.log().block_for_room(bytes, ROOM_WITHIN);
            reserved = self.transaction.reserve(bytes);
        }
        reserved.map_err(|error| CommandError::NoRoom(error, bytes))
    }

    /// Edits a string in place. An eventually consistent database logs the whole value, so room for that is reserved first.
    #[inline]
    pub fn edit(&mut self, effect: &Effect<'_>) -> CommandResult {
        self.allow_edit(effect)?;
        if self.transaction.is_eventually_consistent() {
            self.reserve(std::slice::from_ref(effect), 0)?;
        }
        self.transaction.apply(self.database, effect);
        Ok(())
    }

    /// Fails if the database could lose a part of a module value in a merge (K6).
    #[inline]
    pub fn allow_type(&self, tag: Tag) -> CommandResult {
        if self.transaction.is_eventually_consistent()
            && !tag.data_type().is_some_and(|it| it.may_be_eventual())
        {
            return Err(CommandError::line(
                "ERR An eventually consistent database can't merge this data type. Write it to a linearizable database.",
            ));
        }
        Ok(())
    }

    /// Locks and loads linked keys, before anything is changed.
    pub fn link(&mut self, links: &Links) -> CommandResult {
        if !self.transaction.try_link(links) {
            return Err(CommandError::NotLocked);
        }
        let keys = Vec::from_iter(links.keys().map(Vec::as_slice));
        if self.transaction.has_key_locks() && !self.transaction.is_tentative() {
            // Only a distributed transaction can wait for another one in the middle of a command.
            let checked = self.transaction.check_keys(&mut keys.iter().copied());
            checked.map_err(|_| CommandError::NotLocked)?;
        }
        self.load_values(self.database, &keys)
    }

    /// Asks whether an edit of a string may be made on this thread, and fits in memory.
    #[inline]
    pub fn allow_edit(&self, effect: &Effect<'_>) -> CommandResult {
        if let Effect::Splice { key, offset, bytes } | Effect::PutPadded { key, offset, bytes } =
            *effect
            && let end = offset as usize + bytes.len()
            && let Err(long) = self.offload_policy.allow_bytes(end)
            && self
                .transaction
                .find(self.database, key)
                .is_none_or(|entry| {
                    end >= entry.allocated_bytes()
                        || self
                            .offload_policy
                            .allow_bytes(end.saturating_sub(entry.value().len()))
                            .is_err()
                })
        {
            // The string has to move, or gets many zeros.
            return Err(long);
        }
        if let Effect::Splice { key, offset, .. } | Effect::PutPadded { key, offset, .. } = *effect
            && offset as usize > UNCHECKED_BYTES
        {
            let found = self.transaction.find(self.database, key);
            let zeros = (offset as usize).saturating_sub(found.map_or(0, |it| it.value_bytes()));
            if zeros > UNCHECKED_BYTES {
                check_growth(self.node, self.transaction, zeros)?;
            }
        }
        Ok(())
    }
}

/// Returns an upper bound of an effect's encoded length in bytes.
pub fn bytes_max(effect: &Effect<'_>) -> usize {
    let value = match *effect {
        Effect::ModuleEdit { edit, .. } => edit.len(),
        Effect::Put { value, .. }
        | Effect::ModulePut { value, .. }
        | Effect::Sketch { value, .. } => value.len(),
        Effect::PutPadded { bytes, .. } | Effect::Splice { bytes, .. } => bytes.len(),
        Effect::ElementSet { element, value, .. } => element.len() + value.len(),
        Effect::FieldExpireAt { field, .. } => field.len(),
        Effect::FieldUntil { field, value, .. } => field.len() + value.len(),
        Effect::ElementDelete { element, .. } => element.len(),
        Effect::BlockSet { block, .. } => block.len(),
        Effect::Copy { from, .. } => size_of::<u16>() + from.len(),
        Effect::RangeDelete { first, last, .. } => first.len() + last.len(),
        Effect::AttributeSet { name, value, .. } => name.len() + value.len(),
        Effect::AttributeDelete { name, .. } => name.len(),
        _ => 0,
    };
    Effect::encoded_bytes_max(effect.key().map_or(0, <[u8]>::len), value)
}

/// Call of a command that needs no lock.
pub struct Control<'c, 'x> {
    /// The arguments; argument 0 is the command's name.
    pub request: Request<'c>,
    /// The connection's state.
    pub session: &'c mut Session,
    /// The server.
    pub node: &'c Arc<Node>,
    /// Writer of the reply. Deferred commands don't use it: they return their reply.
    pub reply: &'c mut ReplyWriter<'c>,
    /// Transaction that the command is part of. Its partitions are locked, so data must be read through it alone.
    pub transaction: Option<&'c mut Transaction<'x>>,
    /// Size of the replies to earlier commands that are not sent yet, in bytes.
    pub unsent_bytes: usize,
    /// Time of the call, in Unix milliseconds.
    pub now_ms: u64,
}

impl Control<'_, '_> {
    /// Checks that a command for clusters is called on a node of a cluster.
    ///
    /// # Errors
    /// The command needs a cluster, and clients see this server as a single one.
    pub(crate) fn check_place(&self, spec: &CommandSpec) -> CommandResult {
        match spec.flags.contains(Flags::IN_CLUSTER) {
            true => self.check_cluster(),
            false => Ok(()),
        }
    }

    /// Checks that clients see this server as a node of a cluster.
    pub fn check_cluster(&self) -> CommandResult {
        if !is_cluster(self.node) {
            return Err(CommandError::line(
                "ERR This instance has cluster support disabled",
            ));
        }
        Ok(())
    }

    /// Defers the reply until `work` is done. `write` encodes its value, and an error is the reply itself.
    pub fn defer<T: 'static>(
        &self,
        work: impl Future<Output = Result<T, CommandError>> + Send + 'static,
        write: fn(&mut ReplyWriter<'_>, T),
    ) -> Deferred {
        let resp = self.session.origin.resp;
        self.defer_encoded(work.map_ok(move |value| encoded(resp, |reply| write(reply, value))))
    }

    /// Like [`Control::defer`], with the reply `OK`.
    pub fn defer_ok(&self, work: impl Future<Output = CommandResult> + Send + 'static) -> Deferred {
        self.defer(work, |reply, ()| reply.ok())
    }

    /// Like [`Control::defer`], for work that encodes its own reply.
    pub fn defer_encoded(
        &self,
        work: impl Future<Output = Result<Vec<u8>, CommandError>> + Send + 'static,
    ) -> Deferred {
        let resp = self.session.origin.resp;
        Box::pin(work.map(move |reply| reply.unwrap_or_else(|it| error(resp, &it.to_line()))))
    }

    /// Returns all data, as this command sees it.
    pub fn view(&self) -> &dyn View {
        match &self.transaction {
            Some(transaction) => &**transaction,
            None => self.node.engine.store(),
        }
    }
}
