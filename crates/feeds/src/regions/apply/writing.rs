//! Checks the primary's effects, loads the values that they edit, and applies them to locked partitions.

use std::collections::{BTreeMap, BTreeSet};

use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_store::effect::{Effect, Effects};
use coterie_store::{ConsistencyMode, PREFETCH_KEYS};

/// Size of the cold values that are read ahead of the locks. Any others are read one by one.
const LOADED_BYTES_MAX: usize = 32 << 20;

pub(super) const MALFORMED: CommandError =
    CommandError::line("ERR malformed message for a standby");

/// The effects for one partition, in runs of the same database.
pub(super) struct Writing<'e>(Vec<(DatabaseId, Vec<Effect<'e>>)>);

impl<'e> Writing<'e> {
    pub fn check(
        call: &Call<'_, '_>,
        partition: PartitionId,
        effects: &'e [u8],
    ) -> Result<Self, CommandError> {
        let (store, mut last_key) = (call.node.engine.store(), None);
        let mut runs = Vec::<(DatabaseId, Vec<_>)>::new();
        for effect in Effects::new(call.database, effects).of(ConsistencyMode::Linearizable) {
            let (database, effect) = effect.map_err(|_| MALFORMED)?;
            let is_here = match effect.key() {
                Some(key) => {
                    last_key.replace(key) == Some(key) || store.partition_of(key) == partition
                }
                None => call.transaction.partitions().count() == 1,
            };
            if !is_here {
                return Err(MALFORMED);
            }
            if u32::from(database.0) >= store.databases() {
                return Err(CommandError::DatabaseOutOfRange);
            }
            call.allow_edit(&effect)?;
            match runs.last_mut() {
                Some((last, run)) if *last == database => run.push(effect),
                _ => runs.push((database, vec![effect])),
            }
        }
        let blocks = runs
            .iter()
            .flat_map(|it| &it.1)
            .filter(|it| it.element_block().is_some());
        call.offload_policy
            .allow_elements(blocks.map(Effect::steps).sum())?;
        Ok(Writing(runs))
    }

    /// Returns whether all data that it changes has the consistency mode of the transaction.
    pub(crate) fn suits(&self, call: &Call<'_, '_>) -> bool {
        let has = |database| call.transaction.has_database(database);
        !call.node.engine.store().has_eventual_databases()
            || self.0.iter().all(|(database, run)| {
                run.iter().all(|effect| match *effect {
                    Effect::Operation { .. } => true,
                    Effect::Swap { with } => has(*database) && has(with),
                    _ => has(*database),
                })
            })
    }

    fn only_removes(&self) -> bool {
        self.0.iter().flat_map(|(_, run)| run).all(|effect| {
            matches!(
                effect,
                Effect::Clear
                    | Effect::Delete { .. }
                    | Effect::ElementDelete { .. }
                    | Effect::RangeDelete { .. }
                    | Effect::AttributeDelete { .. }
                    | Effect::StreamTrim { .. }
            )
        })
    }

    /// Returns the runs of effects on one key. Each other effect is a run of its own.
    fn by_key(&self) -> impl Iterator<Item = (DatabaseId, &[Effect<'e>])> {
        self.0.iter().flat_map(|(database, run)| {
            run.chunk_by(shares_key)
                .map(move |effects| (*database, effects))
        })
    }

    pub fn apply(&self, call: &mut Call<'_, '_>) {
        let transaction = &mut *call.transaction;
        for &(database, ref run) in &self.0 {
            let (mut applied, mut prefetched) = (0, 0);
            for effects in run.chunk_by(shares_key) {
                if applied >= prefetched {
                    prefetched = run.len().min(applied + PREFETCH_KEYS);
                    transaction.prefetch(database, &run[applied..prefetched]);
                }
                applied += effects.len();
                match effects[0] {
                    Effect::Clear => transaction.clear(database),
                    Effect::Swap { with } => transaction.swap_in_partition(database, with),
                    Effect::Operation { .. } => transaction.note_operation(database, &effects[0]),
                    _ => _ = transaction.apply_another(database, effects),
                }
            }
        }
    }
}

fn shares_key(one: &Effect<'_>, next: &Effect<'_>) -> bool {
    let is_data = |effect: &Effect<'_>| !matches!(effect, Effect::Operation { .. });
    one.key().is_some() && one.key() == next.key() && is_data(one) && is_data(next)
}

/// Loads the cold values that some writings edit. A damaged value does not stop the link: it stays damaged.
pub(super) fn load(call: &mut Call<'_, '_>, writings: &[Writing<'_>]) -> CommandResult {
    if !call.transaction.may_have_stubs() {
        return Ok(());
    }
    let (mut cold, mut bytes) = (BTreeMap::<_, BTreeSet<_>>::new(), 0);
    for (database, effects) in writings.iter().flat_map(Writing::by_key) {
        let key = effects
            .iter()
            .find(|it| it.needs_value())
            .and_then(Effect::key);
        let Some((key, entry)) =
            key.and_then(|key| Some((key, call.transaction.find(database, key)?)))
        else {
            continue;
        };
        // An edit of a module value reads no chunk.
        if entry.has_cold_pages() && entry.module_tag().is_none()
            || entry.is_cold() && bytes + entry.value_bytes() > LOADED_BYTES_MAX
        {
            call.offload_policy.allow_files()?;
        } else if entry.is_cold() && cold.entry(database).or_default().insert(key) {
            bytes += entry.value_bytes();
        }
    }
    for (database, keys) in cold {
        if let Err(error) = call.load_values(database, &Vec::from_iter(keys))
            && error.restarts()
        {
            return Err(error);
        }
    }
    Ok(())
}

/// Refuses growth far beyond `maxmemory`. A standby can't evict, and needs a margin to follow a primary that is as full.
pub(super) fn check_memory(call: &Call<'_, '_>, writings: &[Writing<'_>]) -> CommandResult {
    if writings.iter().all(Writing::only_removes) {
        return Ok(());
    }
    let config = call.node.config.load();
    let used = call.node.engine.store().allocated_bytes() as u64;
    match call.node.eviction(&config) {
        Some(it)
            if used.saturating_sub(it.limit_bytes) > config.maxmemory.max(it.limit_bytes) / 4 =>
        {
            Err(CommandError::line(
                "OOM The primary's data exceeds the standby's 'maxmemory': raise it, or turn on the disk tier",
            ))
        }
        _ => Ok(()),
    }
}
