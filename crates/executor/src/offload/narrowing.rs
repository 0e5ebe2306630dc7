//! Executes requests beside a long command: in its partitions, on other keys than its own.

use coterie_engine::{Beside, Moment, Scope, Transaction};
use coterie_protocol::PartitionId;

use super::Haste;
use crate::CommandError;
use crate::batch::Batch;
use crate::delay::Delay;
use crate::node::Node;
use crate::node::long_commands::{End, Needs};
use crate::session::Session;

/// The keys of a request, and how it uses them.
pub struct Named<'k> {
    /// Its keys; `None` if it may use any.
    pub keys: Option<Vec<&'k [u8]>>,
    /// Whether it may change them.
    pub writes: bool,
    /// Whether it leaves all other keys to others if it is aside.
    pub narrows: bool,
    /// Whether others may then also write those first: see [`Transaction::begin_long_write`].
    pub lets_others_write: bool,
}

/// The long commands that a request meets.
pub(crate) struct Held {
    /// The request's partitions that they hold.
    partitions: Vec<PartitionId>,
    end: End,
    /// Whether the request has turned out to need what they have, and must wait.
    is_in_the_way: bool,
}

impl Held {
    /// Returns those that hold any of these partitions, if there are some.
    pub fn of(node: &Node, needs: &Needs) -> Option<Held> {
        let end = node.long_commands.holding(needs)?;
        let partitions = match needs {
            Needs::Some(partitions) => node.long_commands.held_of(partitions),
            Needs::All => Vec::new(),
        };
        Some(Held {
            partitions,
            end,
            is_in_the_way: false,
        })
    }

    /// Returns whether [`begin`] has failed.
    pub(crate) fn is_in_the_way(&self) -> bool {
        self.is_in_the_way
    }

    /// Locks keys without waiting for the long commands. If that is impossible, returns `None` to a caller that serves a
    /// blocked client: it locks as usual, so that no other request comes in between.
    ///
    /// # Errors
    /// `TakesLong` if a client's request has to wait.
    #[cold]
    fn lock<'n>(
        &mut self,
        node: &'n Node,
        haste: &Haste,
        named: &Named<'_>,
    ) -> Result<Option<Beside<'n>>, CommandError> {
        let (keys, writes) = (named.keys.as_deref(), named.writes);
        let beside = keys.and_then(|keys| node.engine.lock_beside(keys, &self.partitions, writes));
        if !matches!(haste, Haste::Shared) {
            return Ok(beside);
        }
        // A change of such a key would have this thread serve a client, who may need a key of the long command.
        let is_waited_for = |key: &&[u8]| {
            self.partitions
                .contains(&node.engine.store().partition_of(key))
                && node.engine.waited_keys().is_waited_for(key)
        };
        if beside.is_none() || keys.into_iter().flatten().any(is_waited_for) {
            self.is_in_the_way = true;
            return Err(CommandError::TakesLong);
        }
        Ok(beside)
    }

    /// Returns how the request waits for them.
    pub fn wait(self, session: &mut Session) -> Delay {
        // One long command after the other would starve it. Aside, it has its place at the lock.
        if session.request.has_given_way {
            return Delay::Aside(None);
        }
        session.request.has_given_way = self.end.is_final();
        Delay::Behind(self.end)
    }
}

/// Returns whether a request neither meets a long command nor is one.
#[inline]
pub(crate) fn is_usual(batch: &Batch, haste: &Haste) -> bool {
    batch.held.is_none() && !matches!(haste, Haste::Aside(_))
}

/// Begins a request's transaction: beside the long commands that it meets, or with a lock that is narrowed if it is one itself.
/// `named` is asked only then.
///
/// # Errors
/// `TakesLong` if a client's request has to wait.
#[inline(never)]
pub fn begin<'n, 'k>(
    node: &'n Node,
    (batch, haste): (&mut Batch, &Haste),
    (scope, named): (Scope<'_, '_>, impl FnOnce() -> Named<'k>),
    moment: Moment,
    payload: &'n mut Vec<u8>,
) -> Result<Transaction<'n>, CommandError> {
    if is_usual(batch, haste) {
        return Ok(node.engine.begin(scope, moment, payload));
    }
    let named = named();
    let beside = batch
        .held
        .as_mut()
        .map(|held| held.lock(node, haste, &named));
    let beside = beside.transpose()?.flatten();
    let mut transaction = node.engine.begin_beside(scope, beside, moment, payload);
    if let Haste::Aside(_) = haste {
        if let Some(keys) = named.keys.filter(|_| named.narrows) {
            transaction.narrow(&keys, named.writes);
            if named.writes {
                transaction.begin_long_write(named.lets_others_write);
            }
        }
        if !node.long_commands.locked() && named.narrows {
            // It is here only for its place at the lock, but may be long, too.
            let held = transaction.partitions().map(|partition| partition.id());
            batch.running = Some(node.long_commands.begin_locked(Needs::Some(held.collect())));
        }
        node.long_commands.pass_breakpoint();
    }
    Ok(transaction)
}
