//! Changes to a stream, which are applied together.

use coterie_base::working_memory::{Overdraft, SMALL_BYTES};
use coterie_executor::node::Node;
use coterie_executor::{Call, CommandResult};
use coterie_store::effect::Effect;
use coterie_store::{
    Attribute, ConsumerState, GroupState, Idempotence, Kind, PendingState, StreamId, StreamMark,
};

enum Part {
    Set(Vec<u8>, Vec<u8>),
    Unset(Vec<u8>),
    Add([u8; 16], Vec<u8>),
    Delete([u8; 16]),
    Trim([u8; 16]),
}

/// Changes to one stream that are collected and then applied together. [`Change::mark`] must precede deletions and
/// trimming, because the mark keeps facts that the removed entries told, such as the last id.
pub struct Change {
    parts: Vec<Part>,
    /// The size of the attributes, which repeat the names of a group and a consumer for each pending entry.
    bytes: usize,
    /// The size beyond which the change will be refused, and is only counted.
    bytes_max: usize,
}

impl Change {
    pub fn new(node: &Node) -> Self {
        Change {
            parts: Vec::new(),
            bytes: 0,
            bytes_max: match Overdraft::is_allowed() {
                true => usize::MAX,
                false => node.engine.working_memory().limit().max(SMALL_BYTES),
            },
        }
    }

    fn push_attribute(&mut self, bytes: usize, part: Part) {
        self.bytes += size_of::<Part>() + bytes;
        if self.bytes <= self.bytes_max {
            self.parts.push(part);
        }
    }

    fn set(&mut self, attribute: Attribute<'_>, value: Vec<u8>) {
        let name = attribute.encode();
        self.push_attribute(name.len() + value.len(), Part::Set(name, value));
    }

    /// Sets the stream's mark: facts that outlast deleted entries.
    pub fn mark(&mut self, mark: &StreamMark) {
        self.set(Attribute::Mark, mark.encode());
    }

    /// Sets the position of a consumer group, which is created if missing.
    pub fn group(&mut self, group: &[u8], state: &GroupState) {
        self.set(Attribute::Group(group), state.encode());
    }

    /// Sets the times of a consumer's last activity. Creates the consumer if missing.
    pub fn consumer(&mut self, group: &[u8], consumer: &[u8], state: &ConsumerState) {
        self.set(Attribute::Consumer(group, consumer), state.encode());
    }

    /// Makes an entry pending for a consumer, or updates its delivery.
    pub fn pending(&mut self, group: &[u8], id: StreamId, state: &PendingState<'_>) {
        self.set(Attribute::Pending(group, id), state.encode());
    }

    /// Removes an entry from the pending entries of a group.
    pub fn settle(&mut self, group: &[u8], id: StreamId) {
        self.unset(Attribute::Pending(group, id).encode());
    }

    /// Sets how long the stream remembers what producers have added.
    pub fn idempotence(&mut self, state: &Idempotence) {
        self.parts
            .push(Part::Set(Idempotence::NAME.to_vec(), state.encode()));
    }

    /// Sets the receipt with this encoded name to an entry.
    pub(crate) fn receipt(&mut self, name: Vec<u8>, id: StreamId) {
        self.parts.push(Part::Set(name, id.to_bytes().to_vec()));
    }

    /// Removes the attribute with this encoded name.
    pub(crate) fn unset(&mut self, name: Vec<u8>) {
        self.push_attribute(name.len(), Part::Unset(name));
    }

    /// Adds an entry with its encoded fields.
    pub fn add(&mut self, id: StreamId, fields: Vec<u8>) {
        self.parts.push(Part::Add(id.to_bytes(), fields));
    }

    /// Deletes an entry.
    pub fn delete(&mut self, id: StreamId) {
        self.parts.push(Part::Delete(id.to_bytes()));
    }

    /// Deletes all entries with ids lower than `below`.
    pub fn trim(&mut self, below: StreamId) {
        self.parts.push(Part::Trim(below.to_bytes()));
    }

    /// Applies the changes to the stream at a key. Without changes it does nothing.
    ///
    /// # Errors
    /// The log or the pool has no room for the changes, or they need a page that is not loaded.
    pub fn make(self, call: &mut Call<'_, '_>, key: &[u8]) -> CommandResult {
        if self.bytes > self.bytes_max {
            return Err(call
                .node
                .engine
                .working_memory()
                .refuse_bytes(self.bytes)
                .into());
        }
        if self.parts.is_empty() {
            return Ok(());
        }
        let kind = Kind::Stream;
        let effects = self.parts.iter().map(|part| match part {
            Part::Set(name, value) => Effect::AttributeSet { key, name, value },
            Part::Unset(name) => Effect::AttributeDelete { key, name },
            Part::Add(id, fields) => Effect::ElementSet {
                kind,
                key,
                element: id,
                value: fields,
            },
            Part::Delete(id) => Effect::ElementDelete {
                kind,
                key,
                element: id,
            },
            Part::Trim(below) => Effect::StreamTrim { key, below: *below },
        });
        let effects: Vec<Effect<'_>> = effects.collect();
        if self
            .parts
            .iter()
            .any(|part| matches!(part, Part::Delete(_) | Part::Trim(_)))
        {
            call.load_pages_for(call.database, &effects)?;
        }
        call.reserve(&effects, 0)?;
        call.transaction.apply_all(call.database, &effects);
        Ok(())
    }
}
