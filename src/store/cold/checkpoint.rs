//! Stubs in checkpoints: the summary, then the effects that create the key as an empty string.

use coterie_protocol::{Actor, DatabaseId, Stamp, Version};

use super::{Stub, Summary};
use crate::store::effect::{Effect, Effects, MalformedEffect, Stamped};
use crate::store::partition::discard;
use crate::store::state::KeyState;
use crate::store::{AccessClock, Entry, Half, Kind, Merged, Partition, Parts};
use crate::tier::Address;

const MALFORMED: MalformedEffect = MalformedEffect { at: 0 };

impl Partition {
    /// Appends a stub whose value is on disk or damaged, without its version and access bits.
    pub(crate) fn encode_stub(&self, database: DatabaseId, entry: &Entry, out: &mut Vec<u8>) {
        let summary = entry.summary().filter(|_| entry.compressed().is_none());
        out.extend(
            summary
                .expect("a value in memory is written itself")
                .to_bytes(),
        );
        let key = entry.key();
        if self.is_replicated() {
            return KeyState::of(entry.duplicate(), true).encode(
                database,
                key,
                self.context(database),
                out,
            );
        }
        let (encoding, expire_at) = (entry.encoding(), entry.expire_at());
        Effect::Put {
            key,
            value: &[],
            encoding,
            expire_at,
        }
        .encode(out);
    }

    /// Restores what [`Partition::encode_stub`] has written. Returns the address, unless the value is damaged.
    pub(crate) fn restore_stub(
        &mut self,
        database: DatabaseId,
        bytes: &[u8],
        version: Version,
        access: u32,
        clock: &AccessClock,
    ) -> Result<Option<Address>, MalformedEffect> {
        let (summary, effects) = bytes.split_first_chunk().ok_or(MALFORMED)?;
        let summary = Summary::from_bytes(*summary).ok_or(MALFORMED)?;
        if self.is_replicated() {
            self.merge_state(effects, Some(summary), access, clock)?;
            return Ok(summary.address);
        }
        let Some(Ok((
            _,
            Effect::Put {
                key,
                value,
                encoding,
                expire_at,
            },
        ))) = Effects::new(database, effects).next()
        else {
            return Err(MALFORMED);
        };
        let parts = Parts {
            key,
            value,
            encoding,
            expire_at,
            version,
            actor: Actor::default(),
            access,
        };
        let hash = self.hash(key);
        self.expect_stubs();
        self.make_keyspace(database);
        self.change(database, |keyspace, garbage| {
            if let Some(old) = keyspace.remove(key, hash) {
                discard(garbage, old);
            }
            keyspace.insert(hash, Entry::with_summary(&parts, summary));
        });
        self.clock.observe(version);
        Ok(summary.address)
    }

    /// Merges the encoded state of one key. If it was a stub, the value of its `Put` stands for that.
    pub(in crate::store) fn merge_state(
        &mut self,
        effects: &[u8],
        summary: Option<Summary>,
        access: u32,
        clock: &AccessClock,
    ) -> Result<(), MalformedEffect> {
        if summary.is_some_and(|it| it.kind != Kind::String) {
            return Err(MALFORMED);
        }
        for read in Stamped::new(DatabaseId::DEFAULT, Stamp::ZERO, effects).of(Half::Merging) {
            let (database, effect, stamp) = read?;
            let key = effect.key().ok_or(MALFORMED)?;
            let merged = self.merge(database, &effect, stamp, clock);
            if let (Some(summary), Effect::Put { .. }, Merged::New) = (summary, effect, merged) {
                self.replace_by_stub(database, key, Stub::of(summary));
            }
            self.set_access(database, key, access);
        }
        Ok(())
    }
}
