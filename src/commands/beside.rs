//! Executes requests beside a long command: in its partitions, on other keys than its own.

use coterie_protocol::PartitionId;

use super::aside::Haste;
use super::delay::Delay;
use super::error::CommandError;
use super::session::Session;
use crate::engine::{Beside, Transaction};
use crate::node::Node;
use crate::node::long_commands::{End, Needs};

/// The long commands that a request meets.
pub(super) struct Held {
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

    /// Returns whether [`Held::lock`] has failed.
    pub fn is_in_the_way(&self) -> bool {
        self.is_in_the_way
    }

    /// Locks keys without waiting for the long commands; `None` stands for all keys. If that is impossible, returns `None`
    /// to a caller that serves a blocked client: it locks as usual, so that no other request comes in between.
    ///
    /// # Errors
    /// `TakesLong` if a client's request has to wait.
    #[cold]
    pub fn lock<'n>(
        &mut self,
        node: &'n Node,
        haste: &Haste,
        keys: Option<&[&[u8]]>,
    ) -> Result<Option<Beside<'n>>, CommandError> {
        let beside = keys.and_then(|keys| node.engine.lock_beside(keys, &self.partitions));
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

/// Leaves all but these keys of a long command's partitions to others; none if its keys are not known.
#[cold]
pub(super) fn make_way(node: &Node, transaction: &mut Transaction<'_>, keys: Option<&[&[u8]]>) {
    if let Some(keys) = keys {
        transaction.narrow(keys);
    }
    node.long_commands.locked();
}
