//! The copies of a script's small keys, on which its coordinator executes commands without a round of messages (X14).

use std::collections::BTreeMap;

use coterie_engine::{Moment, Scope};
use coterie_protocol::{DatabaseId, PartitionId, ReplyWriter};
use coterie_store::linearizable::intents::Changes;

use super::command::Statement;
use super::message::{Action, Unsent};
use super::tentative::{FETCHED_BYTES_MAX, Tentative};
use crate::node::Node;
use crate::{Call, OffloadPolicy, Patience};

#[derive(Default)]
pub(super) struct Fetched {
    /// The present value of each key, in the database of its script. A missing key has no effects.
    copies: BTreeMap<PartitionId, Changes>,
    database: DatabaseId,
    unsent: BTreeMap<PartitionId, Unsent>,
}

fn is_portable(statement: &Statement) -> bool {
    let request = statement.request.request();
    request.bytes_max() <= FETCHED_BYTES_MAX && statement.spec.is_portable(request)
}

/// Returns whether changes are quick to replay for each command, and are adopted at once by the step that takes them along.
fn is_short(changes: &Changes) -> bool {
    let mut all = changes.values().flat_map(BTreeMap::values);
    all.all(|it| it.effects.len() <= 2 * FETCHED_BYTES_MAX)
}

impl Fetched {
    /// Keeps the results of [`Action::Fetch`].
    pub fn keep(
        &mut self,
        node: &Node,
        database: DatabaseId,
        copies: impl Iterator<Item = Changes>,
    ) {
        self.database = database;
        for (key, copy) in copies.flatten() {
            let partition = node.engine.store().partition_of(&key);
            self.copies.entry(partition).or_default().insert(key, copy);
        }
    }

    /// Returns whether a partition lacks changes.
    pub(crate) fn has_unsent(&self, partition: PartitionId) -> bool {
        self.unsent.contains_key(&partition)
    }

    /// Returns the changes that a partition lacks. Its keys are used there from now on.
    pub fn give_back(&mut self, partition: PartitionId) -> Option<Unsent> {
        self.copies.remove(&partition);
        self.unsent.remove(&partition)
    }

    /// Executes a command, and returns its reply. `None` if it has to go to its keys.
    pub fn run(&mut self, node: &Node, statement: &Statement) -> Option<Vec<u8>> {
        if self.copies.is_empty() || statement.database != self.database || !is_portable(statement)
        {
            return None;
        }
        let (store, mut copies) = (node.engine.store(), Changes::new());
        for key in statement.keys() {
            let copy = self.copies.get(&store.partition_of(key))?.get(key)?;
            copies.insert(key.to_vec(), copy.clone());
        }
        let action = statement.run(
            statement.request.request(),
            is_short(&copies).then_some(copies)?,
        );
        let output = execute(node, statement, action)?.outputs.pop();
        let output = output.filter(|it| is_short(&it.changes))?;
        for (key, databases) in output.changes {
            let partition = store.partition_of(&key);
            let unsent = &mut self.unsent.entry(partition).or_default().changes;
            for all in [self.copies.entry(partition).or_default(), unsent] {
                let earlier = all.entry(key.clone()).or_default();
                for (database, staged) in &databases {
                    earlier.entry(*database).or_default().append(staged.clone());
                }
            }
        }
        for event in output.events {
            let partition = store.partition_of(&event.key);
            self.unsent.entry(partition).or_default().events.push(event);
        }
        Some(output.reply)
    }
}

/// Performs an action as a participant does on copies, in a partition that this node leads and that has none of its keys.
fn execute(node: &Node, statement: &Statement, action: Action) -> Option<Tentative> {
    let store = node.engine.store();
    let is_free = |id: &PartitionId| {
        statement.keys().all(|key| store.partition_of(key) != *id) && store.try_lock(*id).is_some()
    };
    // Scripts on different keys borrow different partitions.
    let (leaders, first) = (
        &node.replication()?.linearizable.leaders,
        store.partition_of(statement.first_key()),
    );
    let scratch = leaders
        .led()
        .filter(|id| *id > first)
        .chain(leaders.led())
        .find(is_free)?;
    let moment = Moment {
        database: statement.database,
        ..node.moment(&node.config.load())
    };
    let (mut payload, mut reply) = (Vec::new(), Vec::new());
    let transaction = node
        .engine
        .begin(Scope::Partition(scratch), moment, &mut payload);
    let mut transaction = transaction.of_several();
    if !transaction.is_led() || transaction.is_eventually_consistent() || transaction.is_sealed() {
        return None;
    }
    let mut call = Call {
        request: statement.request.request(),
        transaction: &mut transaction,
        reply: &mut ReplyWriter::new(&mut reply, statement.resp),
        database: statement.database,
        patience: Patience::Allowed,
        offload_policy: &OffloadPolicy::offloading(),
        node,
    };
    let done = Tentative::execute(&mut call, Changes::new(), vec![action]).ok()?;
    // It has no changes, but may have `keymiss` events.
    transaction.commit();
    Some(done)
}
