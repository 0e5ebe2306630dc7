//! The long commands that a request meets, and how it gets along with them.

use coterie_engine::Beside;
use coterie_engine::transaction::long_commands::{End, Needs};
use coterie_protocol::PartitionId;

use crate::CommandError;
use crate::call::offload_policy::OffloadPolicy;
use crate::delay::Delay;
use crate::node::Node;
use crate::session::Session;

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

    /// Returns whether [`Held::lock`] has failed.
    pub(crate) fn is_in_the_way(&self) -> bool {
        self.is_in_the_way
    }

    /// Locks keys without waiting for the long commands. If that is impossible, returns `None` to a caller that serves a
    /// blocked client: it locks as usual, so that no other request comes in between.
    ///
    /// # Errors
    /// `TakesLong` if a client's request has to wait.
    #[cold]
    pub(crate) fn lock<'n>(
        &mut self,
        node: &'n Node,
        offload_policy: &OffloadPolicy,
        named: &Named<'_>,
    ) -> Result<Option<Beside<'n>>, CommandError> {
        let (keys, writes) = (named.keys.as_deref(), named.writes);
        let beside = keys.and_then(|keys| node.engine.lock_beside(keys, &self.partitions, writes));
        if !matches!(offload_policy, OffloadPolicy::Shared) {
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
        // One long command after the other would starve it. Once offloaded, it can queue for the lock.
        if session.request.has_given_way {
            return Delay::Offload(None);
        }
        session.request.has_given_way = self.end.is_final();
        Delay::Behind(self.end)
    }
}

/// The keys of a request, and how it uses them.
pub struct Named<'k> {
    /// Its keys; `None` if it may use any.
    pub keys: Option<Vec<&'k [u8]>>,
    /// Whether it may change them.
    pub writes: bool,
    /// Whether it locks only these keys if it is offloaded, and leaves the rest of their partitions to others.
    pub narrows: bool,
    /// Whether others may then also write those first: see [`coterie_engine::Transaction::begin_long_write`].
    pub lets_others_write: bool,
}
