//! Records that a consumer has tried to read or claim entries, which creates it if it is missing.

use coterie_base::events::EventClasses;
use coterie_executor::{Call, CommandResult};
use coterie_store::{Consumer, ConsumerState, Group};

use super::change::Change;
use super::release::seen_consumer;

/// Least time between two records of attempts that find nothing, so that a tight polling loop does not fill the log.
const POLLS_APART_MS: u64 = 100;

/// What an attempt has brought a consumer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Received {
    Nothing,
    /// A reply that leaves no further entry pending for it.
    Reply,
    /// Entries that it has to acknowledge.
    Pending,
}

/// An attempt of a consumer to read or claim entries.
pub struct Attempt<'a> {
    group: &'a [u8],
    consumer: &'a [u8],
    before: Option<ConsumerState>,
}

impl<'a> Attempt<'a> {
    /// Begins an attempt in the group with this name.
    pub fn new(group: &Group, name: &'a [u8], consumer: &'a [u8]) -> Self {
        Attempt {
            group: name,
            consumer,
            before: seen_consumer(group, consumer).map(Consumer::state),
        }
    }

    /// Applies the attempt's changes to the stream at a key, together with the consumer's new times.
    ///
    /// # Errors
    /// The log has no room for the changes.
    pub fn finish(
        self,
        call: &mut Call<'_, '_>,
        key: &[u8],
        mut change: Change,
        received: Received,
    ) -> CommandResult {
        let now_ms = call.transaction.now_ms();
        let is_recent = |state: ConsumerState| now_ms.abs_diff(state.seen_ms) < POLLS_APART_MS;
        if received == Received::Nothing
            && (self.before.is_some_and(is_recent) || call.node.acts_as_redis_7_0())
        {
            return change.make(call, key);
        }
        let mut state = self.before.unwrap_or_default();
        state.seen_ms = now_ms;
        if received == Received::Pending {
            state.active_ms = now_ms;
        }
        change.consumer(self.group, self.consumer, &state);
        change.make(call, key)?;
        if self.before.is_none() {
            call.notify(EventClasses::STREAM, "xgroup-createconsumer", key);
        }
        Ok(())
    }
}
