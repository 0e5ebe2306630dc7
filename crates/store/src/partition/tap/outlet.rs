//! Holds the commands that taps have produced, until the node that replicates to Redis fetches them.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use coterie_base::lock::Mutex;
use coterie_consensus::Position;
use coterie_protocol::{DatabaseId, PartitionId};

use super::commands::{Commands, Payload, end_transaction};
use crate::partition::pinned::{Pinned, PinnedQueue, UnreadableKey};
use crate::{Entry, Store};

/// Why an outlet or a snapshot has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Broken {
    /// Nothing needs it any more.
    #[error("it was closed")]
    Closed,
    /// It has too much that was not fetched.
    #[error("the pending changes exceed the client-output-buffer-limit of replicas")]
    Overflow,
    /// A partition was emptied, or a database has changed over.
    #[error("a partition has migrated, or the policy of a database has changed")]
    Replaced,
    /// Keys that a snapshot lacks are gone, or have another database.
    #[error("databases were flushed or swapped during the full sync")]
    Flushed,
}

/// Why the cold keys of a cut can't be sent.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error(transparent)]
    Unreadable(#[from] UnreadableKey),
    #[error("the values on disk that must be sent whole exceed {0} bytes")]
    TooLarge(usize),
}

/// The changes of one transaction.
#[derive(Default)]
pub(super) struct Transaction {
    pub commands: Vec<u8>,
    /// Cold keys that are sent whole, at these offsets among the commands.
    pub pinned: Vec<(usize, Pinned)>,
    pub reached: Vec<(PartitionId, Position)>,
}

/// The changes between two moments.
#[derive(Default)]
pub struct Cut {
    /// Whole transactions, for [`Propagated::split`](super::Propagated::split).
    pub commands: Vec<u8>,
    /// For each changed partition of a cluster, the last change that they have. It may not be committed yet.
    pub reached: BTreeMap<PartitionId, Position>,
    /// The cold keys that the commands lack, and their offsets.
    pinned: PinnedQueue,
    offsets: Vec<usize>,
    /// The module values of the latest transactions that did nothing but send some whole. These become one transaction, which has
    /// each key once.
    restated: BTreeMap<(DatabaseId, Vec<u8>), Pinned>,
    /// The memory of all pinned and restated keys, and that of the largest so far.
    held_bytes: usize,
    largest_bytes: usize,
}

impl Cut {
    /// Whether it needs [`Outlet::load`].
    pub fn has_cold_keys(&self) -> bool {
        !self.pinned.is_empty()
    }

    /// Returns the memory that counts against the limit. One value is exempt, or each new filter above the limit would cause a
    /// full sync, although its zeros take no memory yet and are sent compressed.
    fn bytes(&self) -> usize {
        self.commands.len() + self.held_bytes.saturating_sub(self.largest_bytes)
    }

    fn add(&mut self, mut transaction: Transaction) {
        for bytes in transaction.pinned.iter().map(|it| it.1.bytes_max()) {
            self.held_bytes += bytes;
            self.largest_bytes = self.largest_bytes.max(bytes);
        }
        self.reached.extend(transaction.reached);
        let names: Option<Vec<_>> = transaction
            .pinned
            .iter()
            .map(|it| it.1.module_name())
            .collect();
        let Some(names) = names.filter(|_| transaction.commands.is_empty()) else {
            self.end_restated();
            return self.push(&mut transaction.commands, transaction.pinned.into_iter());
        };
        for (name, (_, pinned)) in names.into_iter().zip(transaction.pinned) {
            let replaced = self.restated.insert(name, pinned);
            self.held_bytes -= replaced.map_or(0, |it| it.bytes_max());
        }
    }

    fn end_restated(&mut self) {
        if !self.restated.is_empty() {
            let all = std::mem::take(&mut self.restated).into_values();
            self.push(&mut Vec::new(), all.map(|it| (0, it)));
        }
    }

    /// Appends a transaction.
    fn push(&mut self, commands: &mut Vec<u8>, pinned: impl Iterator<Item = (usize, Pinned)>) {
        for (offset, pinned) in pinned {
            self.offsets.push(self.commands.len() + offset);
            self.pinned.push(pinned);
        }
        self.commands.append(commands);
        end_transaction(&mut self.commands);
    }
}

/// See the module.
pub struct Outlet {
    /// Encodes a value that is sent whole.
    pub(super) dump: fn(&Entry) -> Payload,
    unread: Mutex<Cut>,
    limit_bytes: usize,
    ended: OnceLock<Broken>,
}

impl Outlet {
    /// Creates an outlet that ends if more than this many bytes wait.
    pub fn new(limit_bytes: usize, dump: fn(&Entry) -> Payload) -> Self {
        Outlet {
            dump,
            unread: Mutex::default(),
            limit_bytes,
            ended: OnceLock::new(),
        }
    }

    pub(super) fn add(&self, transaction: Transaction) {
        let mut unread = self.unread.lock();
        if unread.bytes() > self.limit_bytes {
            self.ended.get_or_init(|| Broken::Overflow);
        }
        if !self.is_ended() {
            unread.add(transaction);
        }
    }

    /// Takes the changes since the last call.
    ///
    /// # Errors
    /// The outlet has ended, so changes may be missing.
    pub fn cut(&self) -> Result<Cut, Broken> {
        let mut cut = std::mem::take(&mut *self.unread.lock());
        cut.end_restated();
        self.ended.get().map_or(Ok(cut), |reason| Err(*reason))
    }

    /// Returns the commands of a cut with those for its cold keys, of which none may be larger than `value_bytes_max`. Blocks.
    pub fn load(
        &self,
        mut cut: Cut,
        store: &Store,
        value_bytes_max: usize,
        machine_bytes: usize,
    ) -> Result<Vec<u8>, LoadError> {
        let (mut transaction, mut copied, mut offsets) =
            (Transaction::default(), 0, cut.offsets.into_iter());
        while let Some(((database, entry), offset)) = cut.pinned.read(store)?.zip(offsets.next()) {
            if entry.cold_page_bytes() > value_bytes_max {
                return Err(LoadError::TooLarge(value_bytes_max));
            }
            if transaction.commands.len() > self.limit_bytes {
                return Err(LoadError::TooLarge(self.limit_bytes));
            }
            store.check_encoding(database, &entry, machine_bytes)?;
            let loaded = entry.load_pages();
            loaded.map_err(|error| UnreadableKey::new(database, entry.key(), error))?;
            transaction
                .commands
                .extend_from_slice(&cut.commands[copied..offset]);
            copied = offset;
            let mut whole = Commands::default();
            whole
                .about(database, entry.key())
                .whole(Some(&entry), self.dump);
            whole.encode(&mut transaction);
        }
        transaction
            .commands
            .extend_from_slice(&cut.commands[copied..]);
        Ok(transaction.commands)
    }

    /// Ends the outlet. Each partition drops it when it is unlocked the next time.
    pub fn end(&self, reason: Broken) {
        self.ended.get_or_init(|| reason);
    }

    /// Returns whether the outlet has ended.
    pub(crate) fn is_ended(&self) -> bool {
        self.ended.get().is_some()
    }
}
