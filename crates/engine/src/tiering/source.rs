//! Gives the store the bytes of cold values, and decides what a failed read means.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use coterie_base::lock::Mutex;
use coterie_disk::tier::{self, Address, FileId, FilePin, Loaded, ReadError, Tier};
use coterie_store::Store;
use coterie_store::value::cold::{ColdError, ColdSource, Wait};
use tokio::sync::Notify;

use super::Tiering;
use super::pressure::Pressure;
use super::waker::ThreadWaker;

/// Number of damage reports that may wait. Further damage is found again by the next read, or by the scrub.
const REPORTS_MAX: usize = 1024;
/// Pauses before the further attempts of a read that a logged change depends on.
const RETRY_MS: [u64; 4] = [1, 10, 100, 1000];

pub(super) struct Source {
    tier: Arc<Tier>,
    pressure: Arc<Pressure>,
    is_recovering: AtomicBool,
    recovery_failure: OnceLock<ReadError>,
    /// Damaged records with their keys, until the collector marks their stubs.
    pub reported: Mutex<BTreeMap<Address, Box<[u8]>>>,
    pub collector: ThreadWaker,
    pub damage_found: Notify,
    pub blocking_reads: AtomicU64,
}

impl Source {
    pub fn new(tier: Arc<Tier>, pressure: Arc<Pressure>) -> Self {
        Source {
            tier,
            pressure,
            is_recovering: AtomicBool::new(true),
            recovery_failure: OnceLock::new(),
            reported: Mutex::default(),
            collector: ThreadWaker::default(),
            damage_found: Notify::new(),
            blocking_reads: AtomicU64::new(0),
        }
    }

    /// Lets the store have stubs. Until then, its commands need not look for any.
    pub fn attach(self: &Arc<Self>, store: &Store) {
        store.set_cold_source(self.clone());
    }

    fn report(&self, key: &[u8], address: Address) {
        let mut reported = self.reported.lock();
        if reported.len() < REPORTS_MAX {
            reported.insert(address, key.into());
        }
        self.collector.wake();
    }

    /// Reads a value that would be lost if the read failed. An I/O error may pass, so it stops the process as a failed sync
    /// does: the next start replays the change.
    fn read_required(&self, address: Address) -> Result<Loaded, ReadError> {
        let mut pauses = RETRY_MS.into_iter();
        loop {
            let error = match self.tier.read(address) {
                Err(error @ ReadError::Io(..)) if self.recovery_failure.get().is_none() => error,
                result => return result.inspect_err(|_| self.damage_found.notify_one()),
            };
            match pauses.next() {
                Some(ms) => std::thread::sleep(Duration::from_millis(ms)),
                None if self.is_recovering.load(Relaxed) => {
                    return Err(self.recovery_failure.get_or_init(|| error).clone());
                }
                None => {
                    tracing::error!(%error, "a value that a change needs can't be read; stopping");
                    std::process::abort();
                }
            }
        }
    }
}

impl ColdSource for Source {
    fn pin(&self, file: FileId) -> Option<FilePin> {
        self.tier.pin(file)
    }

    fn preload(&self, addresses: &[Address]) -> Vec<Loaded> {
        self.tier
            .read_all(addresses)
            .into_iter()
            .flatten()
            .collect()
    }

    fn read(&self, address: Address, key: &[u8], wait: Wait) -> Result<Bytes, ColdError> {
        // Values that stay loaded take memory without any write.
        self.pressure.check();
        if let Some(loaded) = self.tier.loaded(address) {
            return Ok(Bytes::from_owner(loaded));
        }
        let result = match wait {
            Wait::No => return Err(ColdError::NotLoaded(address)),
            Wait::Block => self.tier.read(address),
            Wait::Required => self.read_required(address),
        };
        (self.blocking_reads).fetch_add(u64::from(!tier::may_block()), Relaxed);
        match result {
            Ok(loaded) => Ok(Bytes::from_owner(loaded)),
            Err(ReadError::Damaged(_)) => {
                self.report(key, address);
                Err(ColdError::Damaged)
            }
            Err(error) => Err(ColdError::Unavailable(error.to_string())),
        }
    }
}

impl Tiering {
    /// Has a record checked soon, and its stub marked if it is damaged. May be called under a partition's lock.
    pub fn report_damage(&self, key: &[u8], address: Address) {
        self.source.report(key, address);
    }

    /// Waits until a stub has become damaged.
    pub async fn damage_found(&self) {
        self.source.damage_found.notified().await;
    }

    /// Returns an error if replay has given up a value that may be readable at another start.
    pub(crate) fn end_recovery(&self) -> io::Result<()> {
        self.source.is_recovering.store(false, Relaxed);
        let failure = self.source.recovery_failure.get();
        failure.map_or(Ok(()), |error| Err(io::Error::other(error.clone())))
    }
}
