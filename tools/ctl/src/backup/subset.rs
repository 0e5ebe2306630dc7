//! Restores some keys into a cluster that is in use, and touches nothing else.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::time::UNIX_EPOCH;

use clap::Args;
use coterie_engine::backup::ConsistentCut;
use coterie_protocol::DatabaseId;
use coterie_series::Series;
use coterie_store::Entry;

use super::chain::{Chain, each_partition, visit};
use super::destination::{Destination, LIVE_PART_BYTES};
use super::error::BackupError;
use super::memory::Need;
use super::restore::{Restored, warn_of_split};
use crate::client::Target;
use crate::cluster::progress::Progress;
use crate::output::escaped;

/// Bytes that a key may add to the table of its partition, which grows in steps.
const SLOT_BYTES: u64 = 32;

/// Options that choose keys.
#[derive(Args)]
#[group(conflicts_with_all = ["users", "no_policies", "no_settings", "replace_settings"])]
#[command(group(clap::ArgGroup::new("only").multiple(true)))]
pub struct Subset {
    /// Restore only this key, replacing it in a target that may be in use; can be repeated
    #[arg(long, value_name = "KEY", group = "only")]
    only_key: Vec<OsString>,
    /// The same for all keys of the backup that begin with this text, which is no pattern
    #[arg(long, value_name = "PREFIX", group = "only")]
    only_prefix: Vec<OsString>,
    /// Database of those keys, if it is not 0
    #[arg(long, value_name = "NUMBER", requires = "only")]
    database: Option<u16>,
    /// Let a full cache evict other keys to make room for those
    #[arg(long, requires = "only")]
    allow_eviction: bool,
}

/// A key or a prefix.
struct Wanted<'a> {
    text: &'a [u8],
    is_prefix: bool,
}

impl Wanted<'_> {
    fn matches(&self, key: &[u8]) -> bool {
        key == self.text || self.is_prefix && key.starts_with(self.text)
    }
}

impl Subset {
    pub fn is_chosen(&self) -> bool {
        !self.only_key.is_empty() || !self.only_prefix.is_empty()
    }

    fn wanted(&self) -> Vec<Wanted<'_>> {
        let keys = self.only_key.iter().map(|it| (it, false));
        let all = keys.chain(self.only_prefix.iter().map(|it| (it, true)));
        all.map(|(text, is_prefix)| Wanted {
            text: text.as_bytes(),
            is_prefix,
        })
        .collect()
    }

    pub fn restore(
        &self,
        target: &Target,
        chain: &Chain,
        until_ms: Option<u64>,
    ) -> Result<Restored, BackupError> {
        let mut destination = Destination::find_live(target)?;
        // Whether a transaction on these keys was committed may show only in other partitions.
        let (_, cut) = chain.check(until_ms)?;
        let may_split = warn_of_split(chain, until_ms, &cut);
        let database = DatabaseId(self.database.unwrap_or_default());
        let chosen = Chosen {
            chain,
            until_ms,
            cut,
            database,
            wanted: self.wanted(),
        };
        chosen.check_room(&mut destination, self.allow_eviction)?;
        let (mut unmatched, mut keys, before) = (self.wanted(), 0, destination.memory());
        let written = chosen.visit("partitions written", |entry, progress| {
            unmatched.retain(|it| !it.matches(entry.key()));
            keys += 1;
            chosen.warn_of_rules(entry);
            destination.add_entry(database, entry, progress)
        });
        let written = written.and_then(|expired| destination.flush().map(|()| expired));
        let expired = written.map_err(|error| BackupError::SubsetGivenUp(error.into()))?;
        if expired > 0 {
            eprintln!("{expired} of the keys have expired since, and are not restored.");
        }
        for it in &unmatched {
            eprintln!("Nothing was restored for \"{}\".", escaped(it.text));
        }
        if keys == 0 {
            return Err(BackupError::NoSuchKeys(database.0));
        }
        let after = destination.memory();
        let (evicted, exceeds_memory) = (
            after.evicted.saturating_sub(before.evicted),
            after.is_exceeded(),
        );
        if evicted > 0 || exceeds_memory {
            eprintln!(
                "The target has reached its maxmemory, and has evicted {evicted} keys so far. Restored keys can be evicted too."
            );
        }
        Ok(Restored {
            keys,
            evicted,
            exceeds_memory,
            is_doubtful: may_split || !unmatched.is_empty(),
            ..Restored::default()
        })
    }
}

/// The keys of a backup that the options choose.
struct Chosen<'a> {
    chain: &'a Chain,
    until_ms: Option<u64>,
    cut: ConsistentCut,
    database: DatabaseId,
    wanted: Vec<Wanted<'a>>,
}

impl Chosen<'_> {
    fn has(&self, key: &[u8]) -> bool {
        self.wanted.iter().any(|it| it.matches(key))
    }

    /// Visits those that have not expired since. Returns the number of the others.
    fn visit(
        &self,
        unit: &'static str,
        mut take: impl FnMut(&Entry, &mut Progress) -> Result<(), BackupError>,
    ) -> Result<u64, BackupError> {
        let (chain, mut expired) = (self.chain, 0);
        each_partition(unit, chain.partitions(), |partition, progress| {
            let rebuilt = chain.rebuild(partition, self.until_ms, Some(&self.cut), progress)?;
            visit(&rebuilt, |database, entry| {
                if database != self.database || !self.has(entry.key()) {
                    return Ok(());
                }
                // Restoring it would only delete the key that has its name now.
                let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
                if entry.is_expired(now_ms) || entry.is_lapsed(now_ms) {
                    expired += 1;
                    return Ok(());
                }
                take(entry, progress)
            })
        })?;
        Ok(expired)
    }

    fn check_room(
        &self,
        destination: &mut Destination,
        allows_eviction: bool,
    ) -> Result<(), BackupError> {
        let memory = destination.memory();
        if !memory.is_limited() {
            return Ok(());
        }
        let policy = destination
            .settings()
            .get("maxmemory-policy")
            .cloned()
            .unwrap_or_default();
        let needs = self.measure(destination, false)?;
        // A volatile policy may run out of keys to evict, which must not happen between the parts of a value.
        let has_parts = needs
            .iter()
            .any(|it| it.largest_request == LIVE_PART_BYTES as u64);
        let evicts = allows_eviction
            && (policy.starts_with("allkeys") || policy.starts_with("volatile") && !has_parts);
        match memory.check_room(&needs, evicts) {
            // This comes second, since it takes a request for each key.
            Err(_) if !evicts => memory.check_room(&self.measure(destination, true)?, false),
            checked => checked,
        }
    }

    /// Estimates what the keys need, by the target's partitions.
    fn measure(
        &self,
        destination: &mut Destination,
        subtracts_replaced: bool,
    ) -> Result<Vec<Need>, BackupError> {
        let layout = destination.layout();
        let mut needs = vec![Need::default(); layout.count().into()];
        self.visit("partitions measured", |entry, _| {
            // Only the second counts what the replay has moved to disk.
            let bytes = entry
                .allocated_bytes()
                .max(entry.key().len() + entry.value_bytes());
            let freed = match subtracts_replaced {
                true => destination.usage_of(self.database, entry.key())?,
                false => 0,
            };
            let need = &mut needs[layout.partition_of_key(entry.key()).index()];
            need.growth += (bytes as u64 + SLOT_BYTES).saturating_sub(freed);
            need.largest_request = need.largest_request.max(bytes.min(LIVE_PART_BYTES) as u64);
            Ok(())
        })?;
        Ok(needs)
    }

    fn warn_of_rules(&self, entry: &Entry) {
        let series = entry.module().and_then(|it| it.downcast::<Series>());
        let linked = series.into_iter().flat_map(Series::linked_keys);
        for other in linked.filter(|it| !self.has(it)) {
            eprintln!(
                "The series \"{}\" shares a compaction rule with \"{}\", which is not restored. Restore both, or compacted \
                 samples may be overwritten or missing.",
                escaped(entry.key()),
                escaped(other)
            );
        }
    }
}
