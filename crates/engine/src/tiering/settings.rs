//! Settings of the disk tier, and the checks of whether they can be applied.

use std::sync::Arc;

use coterie_config::{Config, Spill, descriptors};
use coterie_disk::tier::ValueStore;
use coterie_store::View;
use coterie_store::access::LfuSettings;

use crate::{Engine, EvictionPolicy};

/// The cache of loaded values takes one part in this many of the memory.
const CACHE_FRACTION: u64 = 128;

/// How to open the disk tier. By default it is off, and reads local files.
#[derive(Clone, Default)]
pub struct TierOptions {
    pub settings: TierSettings,
    /// Replaces the files in the data directory.
    pub values: Option<Arc<dyn ValueStore>>,
}

impl TierOptions {
    pub fn of(config: &Config) -> Self {
        TierOptions {
            settings: TierSettings {
                open_files_max: descriptors::value_files(config),
                ..TierSettings::of(config)
            },
            values: None,
        }
    }
}

/// The settings that concern the disk tier.
#[derive(Clone, Copy)]
pub struct TierSettings {
    pub is_on: bool,
    pub spills_always: bool,
    /// `maxmemory`; 0 is no limit.
    pub memory_bytes: u64,
    /// Limit of all value files; 0 is none.
    pub disk_bytes: u64,
    /// Size of a value file while there is little data.
    pub file_bytes_min: u64,
    /// In bytes per second.
    pub scrub_rate: u64,
    /// Read only at the start.
    pub open_files_max: usize,
    pub direct_io: bool,
    pub io_uring: bool,
    pub lfu: Option<LfuSettings>,
}

impl Default for TierSettings {
    fn default() -> Self {
        TierSettings {
            is_on: false,
            spills_always: false,
            memory_bytes: 0,
            disk_bytes: 0,
            file_bytes_min: 4 << 20,
            scrub_rate: 0,
            open_files_max: 64,
            direct_io: true,
            io_uring: true,
            lfu: None,
        }
    }
}

impl TierSettings {
    pub fn of(config: &Config) -> Self {
        TierSettings {
            is_on: config.disk_tier,
            spills_always: config.disk_tier_spill == Spill::Always,
            memory_bytes: config.maxmemory,
            disk_bytes: config.disk_tier_max_size,
            file_bytes_min: config.log_segment_size.min(Self::default().file_bytes_min),
            scrub_rate: config.disk_tier_scrub_rate,
            direct_io: config.direct_io,
            io_uring: config.io_uring,
            lfu: EvictionPolicy::lfu_settings(config),
            ..Self::default()
        }
    }

    /// Checks that the settings agree with each other.
    pub fn check(&self) -> Result<(), TierRefusal> {
        match self.is_on && !self.spills_always && self.memory_bytes == 0 {
            true => Err(TierRefusal::NoLimit),
            false => Ok(()),
        }
    }

    /// Returns the limit that spilling has to keep.
    pub(super) fn memory_limit(&self) -> Option<u64> {
        (self.is_on && self.memory_bytes > 0).then_some(self.memory_bytes)
    }

    pub fn cache_bytes(&self) -> usize {
        let memory = self.memory_limit().filter(|_| !self.spills_always);
        (memory.unwrap_or(0) / CACHE_FRACTION) as usize
    }
}

/// Why settings of the disk tier can't be applied.
#[derive(Debug, thiserror::Error)]
pub enum TierRefusal {
    #[error("disk-tier needs maxmemory, the amount of memory above which values move to disk")]
    NoLimit,
    #[error("disk-tier can't be turned off in a transaction")]
    InTransaction,
    #[error(
        "disk-tier can't be off, because the data needs about {}mb of memory with the values that are on disk. Set \
         disk-tier to yes, or raise maxmemory",
        .0.div_ceil(1 << 20)
    )]
    TooLarge(u64),
}

impl Engine {
    /// Checks that all cold values fit in memory if these settings have the tier off. `overhead` is the memory that is not
    /// data.
    pub fn check_fit(&self, next: &Config, overhead: u64) -> Result<(), TierRefusal> {
        if next.disk_tier || next.maxmemory == 0 || !self.store.may_have_stubs() {
            return Ok(());
        }
        let mut cold = self.store.page_totals().value_bytes;
        for id in self.store.ids() {
            (self.store).look_at_all(id, &mut |subpartition| {
                cold += subpartition.cold_totals().value_bytes
            });
        }
        // The allocator rounds a size up by as much as a quarter.
        let needed = overhead + self.store.allocated_bytes() as u64 + cold + cold / 4;
        match cold > 0 && needed > next.maxmemory {
            true => Err(TierRefusal::TooLarge(needed)),
            false => Ok(()),
        }
    }
}
