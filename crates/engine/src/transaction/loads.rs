//! The cold values that requests wait for, and the pins that keep them in memory until the next attempt.

use std::sync::{Arc, OnceLock};

use coterie_disk::tier::{Address, Loaded, ReadError, Tier};

type Results = Arc<OnceLock<Vec<Result<Loaded, ReadError>>>>;

/// Values to read from disk.
#[derive(Clone, Default, Debug)]
pub struct Missing {
    pub addresses: Vec<Address>,
    /// Their size in memory.
    pub bytes: usize,
}

/// Concurrent reads, which begin when they are awaited.
#[derive(Clone)]
pub struct Load {
    tier: Arc<Tier>,
    pub missing: Missing,
    results: Results,
    /// The loads of earlier requests, which may have some of the values already.
    earlier: Vec<Results>,
}

impl Load {
    pub async fn run(mut self) {
        self.missing.addresses.sort_unstable();
        self.missing.addresses.dedup();
        let _ = (self.results).set(self.tier.load_all(&self.missing.addresses).await);
        drop(self.earlier);
    }
}

impl std::fmt::Debug for Load {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.missing.fmt(formatter)
    }
}

/// How far a request has come with its cold values.
#[derive(Clone, Copy, Default)]
pub struct Progress {
    /// Number of attempts that have met one.
    pub misses: u8,
    /// Whether further attempts wait for the disk with their locks.
    pub reads_under_locks: bool,
    /// Number of commands of its script or transaction that these attempts have counted.
    pub counted: u32,
}

/// The loads of one session.
#[derive(Default)]
pub struct Loads {
    pub request: Progress,
    /// They outlast their request, since they include values for the next ones of its pipeline.
    pins: Vec<Results>,
}

impl Loads {
    /// Prepares a load, after the miss is counted.
    pub fn begin(&mut self, tier: Arc<Tier>, missing: Missing) -> Load {
        let earlier = match self.request.misses {
            1 => std::mem::take(&mut self.pins),
            _ => Vec::new(),
        };
        let results = Results::default();
        self.pins.push(results.clone());
        Load {
            tier,
            missing,
            results,
            earlier,
        }
    }

    /// Returns why one of these values could not be read.
    pub fn failure(&self, missing: &Missing) -> Option<(Address, &ReadError)> {
        let mut results = self.pins.iter().filter_map(|it| it.get()).flatten();
        results.find_map(|it| match it {
            Err(error @ (ReadError::Damaged(at) | ReadError::Io(at, _))) => {
                missing.addresses.contains(at).then_some((*at, error))
            }
            _ => None,
        })
    }

    /// Lets the loaded values leave memory.
    #[inline]
    pub fn unpin(&mut self) {
        self.pins.clear();
    }
}
