//! Changes of stubs that other replicas cause: repairs, and values that are hot at the leader.

use coterie_protocol::DatabaseId;

use crate::effect::{Effect, Effects, MalformedEffect, StringEncoding};
use crate::value::cold::Wait;
use crate::value::stub::damaged;
use crate::{AccessClock, Partition, ValueType};

/// Appends a key whose value is lost, for another node. It is a `Put` with the type as its value, so it has no address.
pub fn encode_damaged(
    key: &[u8],
    value_type: ValueType,
    expire_at: Option<u64>,
    out: &mut Vec<u8>,
) {
    let put = Effect::Put {
        key,
        value: &[value_type.to_byte()],
        encoding: StringEncoding::Raw,
        expire_at,
    };
    put.encode(out);
}

impl Partition {
    /// Turns the key that was just restored from the bytes of [`encode_damaged`] into a damaged stub.
    pub fn restore_damage(
        &mut self,
        database: DatabaseId,
        bytes: &[u8],
    ) -> Result<(), MalformedEffect> {
        if let Some(Ok((
            _,
            Effect::Put {
                key,
                value: &[byte],
                ..
            },
        ))) = Effects::new(database, bytes).next()
            && let Some(value_type) = ValueType::from_byte(byte)
        {
            self.replace_by_stub(database, key, damaged(value_type));
            return Ok(());
        }
        Err(MalformedEffect { at: 0 })
    }

    /// Returns whether the value of a key is lost.
    pub fn is_damaged(&self, database: DatabaseId, key: &[u8]) -> bool {
        self.find_stub(database, key)
            .is_some_and(|it| it.is_damaged())
    }

    /// Returns an empty partition in which keys for this one can be built.
    pub fn scratch(&self) -> Partition {
        let mut scratch = Partition::new(self.id(), self.seed);
        scratch.cold.shared = self.cold.shared.clone();
        scratch
    }

    /// Replaces a damaged key by that of a scratch partition, or removes it if there is none. It keeps its version.
    pub fn repair_from(&mut self, database: DatabaseId, key: &[u8], scratch: &mut Partition) {
        // A running checkpoint has to learn of an expired key, so that is left to expiry.
        if !self
            .find(database, key, self.expiry_time())
            .is_some_and(|it| it.is_damaged())
        {
            return;
        }
        let hash = self.hash(key);
        let repaired = scratch.change(database, |keyspace, _| keyspace.remove(key, hash));
        self.change(database, |keyspace, _| {
            if let Some((old, mut new)) = keyspace.remove(key, hash).zip(repaired.flatten()) {
                new.set_version(old.version());
                new.set_access(old.access());
                keyspace.insert(hash, new);
            }
        });
        self.note_module(database, key);
    }

    /// Counts a use of a key, and keeps its value in memory if that is preloaded. The stub stays, so nothing is written again.
    pub fn warm(&mut self, database: DatabaseId, key: &[u8], clock: &AccessClock) {
        let cold = self
            .find_stub(database, key)
            .filter(|it| it.missing().is_some());
        let value = cold.and_then(|it| it.read_value(self.source(), self.seed, Wait::No).ok());
        self.convert(database, key, |entry| {
            entry.set_access(clock.touched(entry.access()));
            if let Some(value) = value {
                entry.edit_stub(|stub| stub.loaded = Some(value.detached()));
            }
        });
    }
}
