//! Index of what producers have added to a stream lately, by which a repeated add is recognised.
//!
//! It is derived from attributes. Earlier versions store and replicate these without knowing their tags.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coterie_base::allocator::size_class;

use super::stream::{Numbers, StreamId};

/// First byte of the name of a receipt. Those below 4 belong to [`Attribute`](super::Attribute).
const RECEIPT: u8 = 5;
/// Approximate memory of a receipt in the three trees, without its name, in bytes.
const RECEIPT_BYTES: usize = 160;
/// Approximate memory of a producer, without its name, in bytes.
const PRODUCER_BYTES: usize = 400;

/// How long a stream remembers what was added, and its counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Idempotence {
    /// Seconds for which a receipt holds, counted from the time in its entry's ID.
    pub seconds: u64,
    /// Maximum number of receipts of one producer.
    pub receipts_max: u64,
    /// Number of receipts ever made.
    pub added: u64,
    /// Number of adds that were recognised as repeated.
    pub duplicates: u64,
}

impl Default for Idempotence {
    fn default() -> Self {
        Idempotence {
            seconds: 100,
            receipts_max: 100,
            added: 0,
            duplicates: 0,
        }
    }
}

impl Idempotence {
    /// Name of the attribute.
    pub const NAME: &'static [u8] = &[4];

    /// Encodes the value of the attribute.
    pub fn encode(&self) -> Vec<u8> {
        let numbers = [self.seconds, self.receipts_max, self.added, self.duplicates];
        numbers.map(u64::to_be_bytes).concat()
    }

    pub(super) fn decode(value: &[u8]) -> Option<Self> {
        let mut numbers = Numbers(value);
        Some(Idempotence {
            seconds: numbers.take()?,
            receipts_max: numbers.take()?,
            added: numbers.take()?,
            duplicates: numbers.take()?,
        })
    }

    /// Whether the receipt for the entry with this ID still holds.
    pub fn holds(&self, id: StreamId, now_ms: u64) -> bool {
        now_ms.saturating_sub(id.ms) < self.seconds.saturating_mul(1000)
    }
}

/// Receipts in the order of their entries, each with the name of its attribute.
pub type Receipts = BTreeSet<(StreamId, Arc<[u8]>)>;

/// The receipts of a stream. A receipt is an attribute: its name tells producer and message, its value is the ID of
/// the entry.
#[derive(Default)]
pub struct Producers {
    ids: BTreeMap<Arc<[u8]>, StreamId>,
    all: Receipts,
    by_producer: BTreeMap<Box<[u8]>, Receipts>,
    bytes: usize,
}

fn producer_of(name: &[u8]) -> Option<&[u8]> {
    let (length, rest) = name.strip_prefix(&[RECEIPT])?.split_first_chunk()?;
    rest.get(..u32::from_be_bytes(*length) as usize)
}

impl Producers {
    /// A stream without receipts.
    pub(super) const NONE: &'static Producers = &Producers {
        ids: BTreeMap::new(),
        all: BTreeSet::new(),
        by_producer: BTreeMap::new(),
        bytes: 0,
    };

    /// Encodes the name of the receipt for a producer's message.
    pub fn name(producer: &[u8], message: &[u8]) -> Vec<u8> {
        let length = (producer.len() as u32).to_be_bytes();
        [&[RECEIPT], &length[..], producer, message].concat()
    }

    /// Returns the message in the name of one of a producer's receipts.
    pub fn message<'n>(name: &'n [u8], producer: &[u8]) -> &'n [u8] {
        &name[1 + size_of::<u32>() + producer.len()..]
    }

    /// The ID of the entry that the receipt with this name is for.
    pub fn id(&self, name: &[u8]) -> Option<StreamId> {
        self.ids.get(name).copied()
    }

    /// The receipts of all producers.
    pub fn all(&self) -> &Receipts {
        &self.all
    }

    /// The receipts of one producer.
    pub fn of(&self, producer: &[u8]) -> &Receipts {
        self.by_producer.get(producer).unwrap_or(&Self::NONE.all)
    }

    /// The receipts of each producer that has any.
    pub fn each(&self) -> impl Iterator<Item = &Receipts> {
        self.by_producer.values()
    }

    /// The same with the producers' names.
    pub fn named(&self) -> impl Iterator<Item = (&[u8], &Receipts)> {
        self.by_producer.iter().map(|(name, it)| (&**name, it))
    }

    /// Updates the index for a new attribute. The old one must have been removed first. Others than receipts are ignored.
    pub(super) fn set(&mut self, name: &[u8], value: &[u8]) {
        let Some(producer) = producer_of(name) else {
            return;
        };
        let (id, shared) = (StreamId::from_bytes(value), Arc::<[u8]>::from(name));
        let receipts = self.by_producer.entry(producer.into()).or_default();
        if receipts.is_empty() {
            self.bytes += PRODUCER_BYTES + size_class(producer.len());
        }
        self.bytes += RECEIPT_BYTES + size_class(name.len());
        receipts.insert((id, shared.clone()));
        self.all.insert((id, shared.clone()));
        self.ids.insert(shared, id);
    }

    /// Updates the index for a removed attribute.
    pub(super) fn remove(&mut self, name: &[u8]) {
        let (Some(producer), Some((shared, id))) = (producer_of(name), self.ids.remove_entry(name))
        else {
            return;
        };
        let receipt = (id, shared);
        self.all.remove(&receipt);
        self.bytes -= RECEIPT_BYTES + size_class(name.len());
        if let Some(receipts) = self.by_producer.get_mut(producer)
            && receipts.remove(&receipt)
            && receipts.is_empty()
        {
            self.by_producer.remove(producer);
            self.bytes -= PRODUCER_BYTES + size_class(producer.len());
        }
    }

    /// Approximate memory of the index, in bytes.
    pub(super) fn allocated_bytes(&self) -> usize {
        self.bytes
    }
}

coterie_base::defragment_fields!(Producers: ids, all, by_producer);
