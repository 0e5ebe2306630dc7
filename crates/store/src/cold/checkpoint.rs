//! Stubs in checkpoints: the summary, the length and frame of a value without an address, and the effects that create the
//! key as an empty string.

use bytes::{Buf, BufMut, Bytes};
use coterie_disk::tier::Address;
use coterie_protocol::{DatabaseId, Incarnation, Stamp, Version};

use crate::effect::{Effect, Effects, MalformedEffect, Stamped};
use crate::partition::discard;
use crate::value::state::KeyState;
use crate::value::stub::{Stub, Summary};
use crate::{AccessClock, ConsistencyMode, Entry, Kind, Merged, Partition, Parts};

const MALFORMED: MalformedEffect = MalformedEffect { at: 0 };

impl Partition {
    /// Appends a stub, without its version and access bits.
    pub fn encode_stub(&self, database: DatabaseId, entry: &Entry, out: &mut Vec<u8>) {
        let summary = entry.summary().expect("the entry is a stub");
        out.extend(summary.to_bytes());
        if summary.address.is_none() {
            let frame = entry.compressed().unwrap_or_default();
            out.put_u32_le(frame.len() as u32);
            out.extend(frame);
        }
        let key = entry.key();
        if self.is_eventually_consistent() {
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

    /// Restores what [`Partition::encode_stub`] has written. Returns the address, if the value is on disk.
    pub fn restore_stub(
        &mut self,
        database: DatabaseId,
        bytes: &[u8],
        version: Version,
        access: u32,
        clock: &AccessClock,
    ) -> Result<Option<Address>, MalformedEffect> {
        let (stub, effects) = split_stub(bytes).ok_or(MALFORMED)?;
        let address = stub.summary.address;
        if self.is_eventually_consistent() {
            self.merge_state(effects, Some(stub), access, clock)?;
            return Ok(address);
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
            incarnation: Incarnation::default(),
            access,
        };
        let hash = self.hash(key);
        self.expect_stubs();
        self.make_keyspace(database);
        self.change(database, |keyspace, garbage| {
            if let Some(old) = keyspace.remove(key, hash) {
                discard(garbage, old);
            }
            keyspace.insert(hash, Entry::with_stub(&parts, stub));
        });
        self.clock.observe(version);
        Ok(address)
    }

    /// Merges the encoded state of one key. If it was a stub, the value of its `Put` stands for that.
    pub(crate) fn merge_state(
        &mut self,
        effects: &[u8],
        stub: Option<Stub>,
        access: u32,
        clock: &AccessClock,
    ) -> Result<(), MalformedEffect> {
        if stub
            .as_ref()
            .is_some_and(|it| it.summary.value_type.kind() != Kind::String)
        {
            return Err(MALFORMED);
        }
        for read in
            Stamped::new(DatabaseId::DEFAULT, Stamp::ZERO, effects).of(ConsistencyMode::Eventual)
        {
            let (database, effect, stamp) = read?;
            let key = effect.key().ok_or(MALFORMED)?;
            let merged = self.merge(database, &effect, stamp, clock);
            if let (Some(stub), Effect::Put { .. }, Merged::New) = (&stub, effect, merged) {
                self.replace_by_stub(database, key, stub.clone());
            }
            self.set_access(database, key, access);
        }
        Ok(())
    }
}

fn split_stub(bytes: &[u8]) -> Option<(Stub, &[u8])> {
    let (summary, mut rest) = bytes.split_first_chunk()?;
    let mut stub = Stub::of(Summary::from_bytes(*summary)?);
    if stub.summary.address.is_none() {
        let length = rest.try_get_u32_le().ok()? as usize;
        let frame = rest.split_off(..length)?;
        stub.compressed = (length > 0).then(|| Bytes::copy_from_slice(frame));
    }
    Some((stub, rest))
}
