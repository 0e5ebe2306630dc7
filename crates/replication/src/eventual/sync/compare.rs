//! Comparing one partition with one peer, top down.

use std::collections::BTreeMap;

use coterie_base::databases::Databases;
use coterie_engine::tiering::preloading::Window;
use coterie_protocol::{DatabaseId, Epoch, PartitionId, Stamp, Version};
use coterie_store::PartitionGuard;
use coterie_store::effect::Stamped;
use coterie_store::value::cold::{ColdError, Wait};
use xxhash_rust::xxh3::xxh3_64;

use super::message::{Answer, KeyDigest, Leaves, Omitted, Request};
use super::{Replication, Summary, SyncError};
use crate::peers::Peer;

/// Buckets whose keys are asked for at a time.
const BUCKETS_AT_ONCE: usize = 16;
/// Keys whose states are exchanged at a time…
const KEYS_AT_ONCE: usize = 512;
/// … and bytes of states.
const STATE_BYTES_AT_ONCE: usize = 1024 * 1024;

/// Keys of one side by name.
type Digests = BTreeMap<(DatabaseId, Vec<u8>), u64>;

fn by_name(keys: Vec<KeyDigest>) -> Digests {
    keys.into_iter()
        .map(|key| ((key.database, key.key), key.digest))
        .collect()
}

/// Number of low bits of an era that tell the epoch.
const EPOCH_BITS: u32 = 48;

/// Returns since when a partition is here, and in the high bits which databases are eventually consistent: 0 for all of them,
/// as in earlier versions. What differs in either can't be compared.
fn era(partition: &PartitionGuard<'_>, databases: u32) -> Epoch {
    let eventual_databases = partition.eventual_databases();
    let mut bytes = Vec::new();
    eventual_databases.encode(&mut bytes);
    let kept = match *eventual_databases == Databases::first(databases) {
        true => 0,
        false => (xxh3_64(&bytes) as u16).max(1),
    };
    Epoch(partition.joined().0 | u64::from(kept) << EPOCH_BITS)
}

impl Replication {
    fn era_of(&self, partition: PartitionId) -> Epoch {
        let store = self.engine.store();
        era(&store.lock_eventual(partition), store.databases())
    }

    pub(super) fn leaves_of(&self, partition: PartitionId) -> Leaves {
        let databases = self.engine.store().databases();
        let partition = self.engine.store().lock_eventual(partition);
        Leaves {
            joined: era(&partition, databases),
            gc_watermark: partition.gc_watermark(),
            digests: partition.tree().to_vec(),
        }
    }

    /// The keys in some buckets, and since when the partition is here; `None` if it comes and goes.
    pub(super) fn keys_of(
        &self,
        partition: PartitionId,
        buckets: &[u16],
    ) -> Option<(Epoch, Vec<KeyDigest>)> {
        let mut keys = Vec::new();
        let joined = self.era_of(partition);
        let databases = self.engine.store().databases();
        for bucket in buckets {
            // One lock a bucket, so that commands get their turn.
            let partition = self.engine.store().lock_eventual(partition);
            if era(&partition, databases) != joined {
                return None;
            }
            if usize::from(*bucket) >= partition.tree().len() {
                continue;
            }
            partition.keys_of_bucket(usize::from(*bucket), |database, key, digest| {
                keys.push(KeyDigest {
                    database,
                    key: key.to_vec(),
                    digest,
                });
            });
        }
        Some((joined, keys))
    }

    /// The states of some keys, and since when the partition is here; `None` if it comes and goes.
    pub(super) async fn states_of(
        &self,
        partition: PartitionId,
        keys: &[(DatabaseId, Vec<u8>)],
    ) -> Option<(Epoch, Vec<u8>, Omitted)> {
        let (mut states, mut omitted, mut window) =
            (Vec::new(), Omitted::default(), Window::default());
        let (engine, joined) = (&self.engine, self.era_of(partition));
        for (index, (database, key)) in keys.iter().enumerate() {
            if states.len() >= STATE_BYTES_AT_ONCE {
                omitted.keys = keys.len() - index;
                break;
            }
            if window.advance() {
                let next = engine.next_window(keys[index..].iter(), |missing, it| {
                    engine.find_missing_key(missing, it.0, &it.1)
                });
                window.load(engine, next).await;
            }
            let (guard, _loaded) = engine
                .lock_loaded(partition, |missing, it| missing.add_key(it, *database, key))
                .await;
            if era(&guard, engine.store().databases()) != joined {
                return None;
            }
            let encoded = guard.try_encode_state(*database, key, Wait::No, &mut states);
            if let Err(ColdError::NotLoaded(address)) = encoded {
                engine.tiering().report_damage(key, address);
            }
            omitted.is_unreadable |= encoded.is_err();
        }
        Some((joined, states, omitted))
    }

    /// Merges a peer's state of one key, which replaces a damaged value of the same write.
    pub(crate) async fn fetch_state(
        &self,
        peer: &Peer,
        partition: PartitionId,
        key: (DatabaseId, Vec<u8>),
    ) {
        let request = Request::Exchange {
            partition,
            states: &[],
            wanted: vec![key],
        };
        let joined = self.era_of(partition);
        if let Ok(Answer::States(there, state)) = self.ask_sync(peer, &request).await
            && there.0 >> EPOCH_BITS == joined.0 >> EPOCH_BITS
            && self.era_of(partition) == joined
        {
            self.merge(partition, &state).await;
        }
    }

    pub(super) fn root(&self, partition: PartitionId) -> u64 {
        self.engine
            .store()
            .lock_eventual(partition)
            .tree()
            .iter()
            .enumerate()
            .fold(0, |root, (index, leaf)| {
                // A rotation keeps two equal leaves from cancelling each other.
                root ^ leaf.rotate_left(index as u32 % 64)
            })
    }

    pub(super) fn differing_roots(&self, roots: &[(PartitionId, u64)]) -> Vec<PartitionId> {
        let count = self.engine.store().layout().count();
        roots
            .iter()
            .filter(|(partition, root)| {
                partition.0 < count && self.is_held(*partition) && self.root(*partition) != *root
            })
            .map(|(partition, _)| *partition)
            .collect()
    }

    /// Compares a partition with a peer and exchanges what differs. Differences in keys that neither side knows of
    /// a change after `settled_at` count as settled.
    ///
    /// # Errors
    /// The peer does not answer; or the partition has begun anew on one side since: nothing is concluded then from what is
    /// not there.
    pub(super) async fn compare(
        &self,
        peer: &Peer,
        partition: PartitionId,
        settled_at: Version,
    ) -> Result<Summary, SyncError> {
        let Answer::Leaves(theirs) = self.ask_sync(peer, &Request::Leaves { partition }).await?
        else {
            return Err(SyncError::Malformed);
        };
        let ours = self.leaves_of(partition);
        if theirs.digests.len() != ours.digests.len() {
            return Err(SyncError::Malformed);
        }
        if theirs.joined.0 >> EPOCH_BITS != ours.joined.0 >> EPOCH_BITS {
            return Err(SyncError::Moved);
        }
        let differing: Vec<u16> = (0..ours.digests.len())
            .filter(|&bucket| ours.digests[bucket] != theirs.digests[bucket])
            .map(|bucket| bucket as u16)
            .collect();
        let mut comparison = Comparison {
            is_unreadable: false,
            replication: self,
            peer,
            partition,
            settled_at,
            gc_watermark: theirs.gc_watermark,
            joined: ours.joined,
            joined_there: theirs.joined,
        };
        let mut summary = Summary::default();
        for buckets in differing.chunks(BUCKETS_AT_ONCE) {
            summary.add(comparison.compare_buckets(buckets).await?);
        }
        if comparison.is_unreadable {
            return Err(SyncError::Unreadable);
        }
        // All that it had then is here now. A replica that has missed a watermark, or has restarted since, would otherwise
        // differ for ever.
        let joined = ours.joined.0 & ((1 << EPOCH_BITS) - 1);
        self.set_watermark(partition, theirs.gc_watermark, |since| since.0 == joined);
        Ok(summary)
    }

    async fn throttle(&self, bytes: usize) {
        let rate = self
            .sync_bytes_per_second
            .load(std::sync::atomic::Ordering::Relaxed);
        if let Some(micros) = (bytes as u64 * 1_000_000).checked_div(rate) {
            tokio::time::sleep(std::time::Duration::from_micros(micros)).await;
        } else {
            tokio::task::yield_now().await;
        }
    }
}

/// One partition, compared with one peer.
struct Comparison<'a> {
    replication: &'a Replication,
    peer: &'a Peer,
    partition: PartitionId,
    settled_at: Version,
    /// Up to there every replica has everything, as the peer knew when it told what it has: what it does not know of then
    /// is over.
    gc_watermark: Version,
    /// Since when the partition is here…
    joined: Epoch,
    /// … and there.
    joined_there: Epoch,
    /// Whether a key still differs because one side can't read its value.
    is_unreadable: bool,
}

impl Comparison<'_> {
    async fn ask(&self, request: &Request<'_>) -> Result<(Answer, Omitted), SyncError> {
        match self.replication.ask_for_part(self.peer, request).await? {
            (Answer::NotHere, _) => Err(SyncError::Moved),
            answer => Ok(answer),
        }
    }

    /// Whether both sides have the partition since the same epochs as at the beginning.
    fn check_unmoved(&self, joined: Epoch, joined_there: Epoch) -> Result<(), SyncError> {
        if (joined, joined_there) == (self.joined, self.joined_there) {
            Ok(())
        } else {
            Err(SyncError::Moved)
        }
    }

    async fn compare_buckets(&mut self, buckets: &[u16]) -> Result<Summary, SyncError> {
        let replication = self.replication;
        let request = Request::Keys {
            partition: self.partition,
            buckets: buckets.to_vec(),
        };
        let (Answer::Keys(joined_there, theirs), _) = self.ask(&request).await? else {
            return Err(SyncError::Malformed);
        };
        let ours = replication.keys_of(self.partition, buckets);
        let (joined, ours) = ours.ok_or(SyncError::Moved)?;
        self.check_unmoved(joined, joined_there)?;
        let (mut theirs, ours) = (by_name(theirs), by_name(ours));
        let mut differing: Vec<(DatabaseId, Vec<u8>)> = Vec::new();
        for (name, digest) in ours {
            let their_digest = theirs.remove(&name);
            if their_digest.is_none() {
                replication.engine.tidy(self.partition, |partition| {
                    partition.forget_settled(name.0, &name.1, self.gc_watermark);
                });
            }
            if their_digest != Some(digest) {
                differing.push(name);
            }
        }
        differing.extend(theirs.into_keys());
        let mut summary = Summary::default();
        while !differing.is_empty() {
            let bytes = self.exchange(&mut differing, &mut summary).await?;
            summary.bytes += bytes as u64;
            replication.throttle(bytes).await;
        }
        Ok(summary)
    }

    /// Exchanges the states of some keys, taking them off the list. Returns how many bytes that took.
    async fn exchange(
        &mut self,
        differing: &mut Vec<(DatabaseId, Vec<u8>)>,
        summary: &mut Summary,
    ) -> Result<usize, SyncError> {
        let (replication, partition) = (self.replication, self.partition);
        let mut wanted = differing.split_off(differing.len().saturating_sub(KEYS_AT_ONCE));
        let ours = replication.states_of(partition, &wanted).await;
        let (_, states, here) = ours.ok_or(SyncError::Moved)?;
        differing.extend(wanted.drain(wanted.len() - here.keys..));
        let request = Request::Exchange {
            partition,
            states: &states,
            wanted: wanted.clone(),
        };
        let (Answer::States(joined_there, theirs), there) = self.ask(&request).await? else {
            return Err(SyncError::Malformed);
        };
        if there.keys >= wanted.len() {
            return Err(SyncError::Malformed);
        }
        differing.extend(wanted.drain(wanted.len() - there.keys..));
        self.is_unreadable |= here.is_unreadable || there.is_unreadable;
        let mut latest: BTreeMap<_, _> = wanted
            .into_iter()
            .map(|name| (name, Version::ZERO))
            .collect();
        note_latest(&states, &mut latest);
        let joined = replication.era_of(partition);
        self.check_unmoved(joined, joined_there)?;
        note_latest(&theirs, &mut latest);
        replication.merge(partition, &theirs).await;
        summary.keys += latest.len() as u64;
        summary.settled += latest
            .values()
            .filter(|&&version| version <= self.settled_at)
            .count() as u64;
        Ok(states.len() + theirs.len())
    }
}

/// Notes the latest version of each key in some states.
fn note_latest(states: &[u8], latest: &mut BTreeMap<(DatabaseId, Vec<u8>), Version>) {
    for (database, effect, stamp) in Stamped::new(DatabaseId(0), Stamp::ZERO, states).flatten() {
        if let Some(key) = effect.key()
            && let Some(version) = latest.get_mut(&(database, key.to_vec()))
        {
            *version = stamp.version.max(*version);
        }
    }
}
