//! Index of a stream's consumer groups, derived from its attributes.

use std::collections::{BTreeMap, BTreeSet};

use coterie_base::allocator::size_class;
use coterie_protocol::Version;

use super::producers::Producers;
use super::stream::{Attribute, ConsumerState, GroupState, PendingState, StreamId};

/// Approximate overhead of a tree per element, in bytes.
const NODE_SHARE: usize = 16;

/// All consumer groups of a stream.
#[derive(Default)]
pub struct Groups {
    groups: BTreeMap<Box<[u8]>, Group>,
    pub(super) producers: Producers,
    /// Two versions of the stream between which only consumers were seen. Losing them can only abort a transaction.
    pub(super) only_polled: (Version, Version),
    bytes: usize,
}

/// A consumer group.
#[derive(Default)]
pub struct Group {
    /// `None` if only its consumers or pending entries have arrived yet; clients do not see the group then.
    state: Option<GroupState>,
    pending: BTreeMap<StreamId, Pending>,
    /// The pending entries by the time of their last delivery.
    by_delivery: BTreeSet<(u64, StreamId)>,
    consumers: BTreeMap<Box<[u8]>, Consumer>,
    /// Number of the consumers that have a state.
    consumer_count: usize,
}

/// An entry that was delivered but not acknowledged.
pub struct Pending {
    consumer: Box<[u8]>,
    /// Time of the last delivery, Unix milliseconds.
    pub delivered_ms: u64,
    /// Number of deliveries.
    pub deliveries: u64,
}

/// A consumer of a group.
#[derive(Default)]
pub struct Consumer {
    /// `None` if only pending entries of the consumer have arrived yet.
    state: Option<ConsumerState>,
    pending: BTreeSet<StreamId>,
}

impl Pending {
    /// Name of the consumer that the entry was delivered to.
    pub fn consumer(&self) -> &[u8] {
        &self.consumer
    }

    pub fn state(&self) -> PendingState<'_> {
        PendingState {
            consumer: &self.consumer,
            delivered_ms: self.delivered_ms,
            deliveries: self.deliveries,
        }
    }
}

impl Consumer {
    /// When the consumer was last seen and active.
    pub fn state(&self) -> ConsumerState {
        self.state.unwrap_or_default()
    }

    /// IDs of the entries that the consumer has not acknowledged, in order.
    pub fn pending(&self) -> &BTreeSet<StreamId> {
        &self.pending
    }

    fn is_unknown(&self) -> bool {
        self.state.is_none() && self.pending.is_empty()
    }
}

impl Group {
    /// The group's position in the stream.
    pub fn state(&self) -> GroupState {
        self.state.unwrap_or_default()
    }

    /// All entries that are not acknowledged, in order of their IDs.
    pub fn pending(&self) -> &BTreeMap<StreamId, Pending> {
        &self.pending
    }

    /// Times and IDs of the pending entries that were last delivered at or after a time, the oldest first.
    pub fn delivered_since(&self, since_ms: u64) -> impl Iterator<Item = (u64, StreamId)> {
        self.by_delivery.range((since_ms, StreamId::MIN)..).copied()
    }

    /// Returns the rank that puts an entry behind all that are [released](PendingState::released).
    pub fn next_release_rank(&self) -> u64 {
        let end = (PendingState::RELEASED_BEFORE_MS, StreamId::MIN);
        let last = self.by_delivery.range(..end).next_back();
        last.map_or(0, |(rank, _)| rank + 1)
    }

    /// Number of [`Group::consumers`].
    pub fn consumer_count(&self) -> usize {
        self.consumer_count
    }

    /// The group's consumers, in order of their names.
    pub fn consumers(&self) -> impl Iterator<Item = (&[u8], &Consumer)> {
        let all = self.consumers.iter();
        all.filter(|(_, consumer)| consumer.state.is_some())
            .map(|(name, consumer)| (&**name, consumer))
    }

    /// The consumer with a name.
    pub fn consumer(&self, name: &[u8]) -> Option<&Consumer> {
        let found = self.consumers.get(name);
        found.filter(|consumer| consumer.state.is_some())
    }

    /// Names of all attributes of the group, which are deleted when it is destroyed. `group` is its name.
    pub fn attributes(&self, group: &[u8]) -> Vec<Vec<u8>> {
        let consumers = self.consumers.iter();
        let of_consumers = consumers
            .filter(|(_, consumer)| consumer.state.is_some())
            .map(|(name, _)| Attribute::Consumer(group, name).encode());
        let pending = self.pending.keys();
        let of_pending = pending.map(|id| Attribute::Pending(group, *id).encode());
        let own = std::iter::once(Attribute::Group(group).encode());
        own.chain(of_consumers).chain(of_pending).collect()
    }

    fn is_unknown(&self) -> bool {
        self.state.is_none() && self.pending.is_empty() && self.consumers.is_empty()
    }
}

fn bytes_of<T>(name: usize) -> usize {
    size_of::<T>() + NODE_SHARE + size_of::<Box<[u8]>>() + size_class(name)
}

fn bytes_of_pending(consumer: usize) -> usize {
    bytes_of::<Pending>(consumer) + 3 * size_of::<StreamId>() + size_of::<u64>() + 2 * NODE_SHARE
}

/// Returns the group or consumer with a name. If it is missing, it is created and added to `bytes`.
fn named<'m, T: Default>(
    all: &'m mut BTreeMap<Box<[u8]>, T>,
    name: &[u8],
    bytes: &mut usize,
) -> &'m mut T {
    if !all.contains_key(name) {
        *bytes += bytes_of::<T>(name.len());
        all.insert(name.into(), T::default());
    }
    all.get_mut(name).expect("it exists by now")
}

impl Groups {
    /// The groups that are visible to clients, in order of their names.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &Group)> {
        let all = self
            .groups
            .iter()
            .filter(|(_, group)| group.state.is_some());
        all.map(|(name, group)| (&**name, group))
    }

    /// The group with a name, if it is visible to clients.
    pub fn get(&self, name: &[u8]) -> Option<&Group> {
        self.groups.get(name).filter(|group| group.state.is_some())
    }

    /// Updates the index for a new attribute. Invalid attributes are ignored.
    pub fn set(&mut self, name: &[u8], value: &[u8]) {
        match Attribute::decode(name) {
            Some(Attribute::Group(group)) if let Some(state) = GroupState::decode(value) => {
                named(&mut self.groups, group, &mut self.bytes).state = Some(state);
            }
            Some(Attribute::Consumer(group, consumer))
                if let Some(state) = ConsumerState::decode(value) =>
            {
                self.set_consumer(group, consumer, Some(state));
            }
            Some(Attribute::Pending(group, id))
                if let Some(state) = PendingState::decode(value) =>
            {
                let group = named(&mut self.groups, group, &mut self.bytes);
                let consumer = named(&mut group.consumers, state.consumer, &mut self.bytes);
                consumer.pending.insert(id);
                let pending = Pending {
                    consumer: state.consumer.into(),
                    delivered_ms: state.delivered_ms,
                    deliveries: state.deliveries,
                };
                self.bytes += bytes_of_pending(state.consumer.len());
                group.by_delivery.insert((state.delivered_ms, id));
                group.pending.insert(id, pending);
            }
            Some(_) => self.remove(name),
            None => self.producers.set(name, value),
        }
    }

    /// Updates the index for another value of an attribute.
    pub fn replace(&mut self, name: &[u8], value: &[u8]) {
        // The states of groups and consumers are indexed by their names alone.
        if matches!(Attribute::decode(name), Some(Attribute::Pending(..)) | None) {
            self.remove(name);
        }
        self.set(name, value);
    }

    /// Updates the index for a removed attribute.
    pub fn remove(&mut self, name: &[u8]) {
        match Attribute::decode(name) {
            Some(Attribute::Group(group)) => {
                named(&mut self.groups, group, &mut self.bytes).state = None;
                self.forget_group(group);
            }
            Some(Attribute::Consumer(group, consumer)) => {
                self.set_consumer(group, consumer, None);
                self.forget_consumer(group, consumer);
            }
            Some(Attribute::Pending(name, id)) => {
                let Some(group) = self.groups.get_mut(name) else {
                    return;
                };
                if let Some(pending) = group.pending.remove(&id) {
                    group.by_delivery.remove(&(pending.delivered_ms, id));
                    self.bytes -= bytes_of_pending(pending.consumer.len());
                    let consumer = named(&mut group.consumers, &pending.consumer, &mut self.bytes);
                    consumer.pending.remove(&id);
                    if consumer.is_unknown() {
                        self.forget_consumer(name, &pending.consumer);
                    }
                }
            }
            Some(Attribute::Mark) => {}
            None => self.producers.remove(name),
        }
    }

    fn set_consumer(&mut self, group: &[u8], name: &[u8], state: Option<ConsumerState>) {
        let group = named(&mut self.groups, group, &mut self.bytes);
        let consumer = named(&mut group.consumers, name, &mut self.bytes);
        let old = std::mem::replace(&mut consumer.state, state);
        group.consumer_count += usize::from(state.is_some());
        group.consumer_count -= usize::from(old.is_some());
    }

    /// Removes a consumer, and then its group, if nothing of them is left.
    fn forget_consumer(&mut self, group: &[u8], name: &[u8]) {
        let consumers = &mut named(&mut self.groups, group, &mut self.bytes).consumers;
        if consumers.get(name).is_some_and(Consumer::is_unknown) {
            consumers.remove(name);
            self.bytes -= bytes_of::<Consumer>(name.len());
            self.forget_group(group);
        }
    }

    fn forget_group(&mut self, name: &[u8]) {
        if self.groups.get(name).is_some_and(Group::is_unknown) {
            self.groups.remove(name);
            self.bytes -= bytes_of::<Group>(name.len());
        }
    }

    /// Approximate memory of the index, in bytes.
    pub fn allocated_bytes(&self) -> usize {
        self.bytes + self.producers.allocated_bytes()
    }
}

coterie_base::defragment_fields!(Groups: groups, producers);
coterie_base::defragment_fields!(Group: pending, by_delivery, consumers);
coterie_base::defragment_fields!(Pending: consumer);
coterie_base::defragment_fields!(Consumer: pending);
