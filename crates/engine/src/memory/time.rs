//! Lets the time of partitions pass, and sets it back after a clock was ahead. `crates/store/src/partition/time.rs` has the rule.

use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use coterie_base::clock::Clock;
use coterie_disk::wal::RecordHeader;
use coterie_protocol::{DatabaseId, Version};
use coterie_store::PartitionGuard;
use coterie_store::effect::Timing;

use crate::Engine;
use crate::records::EFFECTS;

/// How far a partition's time may be ahead of its leader's clock, in milliseconds. It then stands still until the clock has
/// caught up, as after a failover between clocks that differ a little. Only the lengths of expiries depend on this.
const AHEAD_MS_MAX: u64 = 1000;
/// Size of a record that has only a time.
const RECORD_BYTES: usize = 64;

/// The clock and the limits that determine the time of a change, besides its moment.
pub(crate) struct TimeSource {
    clock: OnceLock<Clock>,
    /// See [`Engine::hold_time`].
    limit_ms: AtomicU64,
    /// See [`Engine::latest_time`].
    latest_ms: AtomicU64,
    /// See [`Engine::set_importing`].
    is_importing: AtomicBool,
}

impl Default for TimeSource {
    fn default() -> Self {
        TimeSource {
            clock: OnceLock::new(),
            limit_ms: u64::MAX.into(),
            latest_ms: 0.into(),
            is_importing: false.into(),
        }
    }
}

impl Engine {
    /// Sets the clock from which moments are read.
    pub fn set_clock(&self, clock: &Clock) {
        self.time.clock.get_or_init(|| clock.clone());
        self.tiering.set_clock(clock);
    }

    /// Keeps the time of transactions and of expiry from passing a limit, in Unix milliseconds; `None` frees it.
    pub fn hold_time(&self, limit_ms: Option<u64>) {
        self.time
            .limit_ms
            .store(limit_ms.unwrap_or(u64::MAX), Relaxed);
    }

    /// Raises the limit of [`Engine::hold_time`].
    pub fn let_time_pass(&self, until_ms: u64) {
        self.time.limit_ms.fetch_max(until_ms, Relaxed);
    }

    /// While this is on, a transaction may be earlier than those before it. The caller must let no key expire meanwhile.
    pub fn set_importing(&self, is_on: bool) {
        self.time.is_importing.store(is_on, Relaxed);
    }

    /// Returns the latest time by which a transaction may have found a key expired. The clock may have been set back since.
    pub fn latest_time(&self) -> u64 {
        self.time.latest_ms.load(Relaxed)
    }

    /// Notes the time of a transaction.
    #[inline(always)]
    pub(crate) fn note_time(&self, time_ms: u64) {
        // Most transactions only read the shared cache line.
        if time_ms > self.latest_time() {
            self.time.latest_ms.fetch_max(time_ms, Relaxed);
        }
    }

    /// Returns a time of the clock, within the limit of [`Engine::hold_time`].
    #[inline]
    pub fn held(&self, now_ms: u64) -> u64 {
        now_ms.min(self.time.limit_ms.load(Relaxed))
    }

    /// Returns what a change of this node states about its time.
    #[inline]
    pub(crate) fn timing(&self, version: Version, time_ms: u64) -> Timing {
        match version.millis() == time_ms {
            true => Timing::default(),
            false => Timing::of_change(version, time_ms),
        }
    }

    /// Returns the time of the next transaction in a linearizable subpartition, given the [held](Self::held) time
    /// of its moment.
    #[inline(always)]
    pub(crate) fn time_in(&self, guard: &mut PartitionGuard<'_>, now_ms: u64) -> u64 {
        match guard.next_version(now_ms).millis() == now_ms {
            true => now_ms,
            false => self.time_behind_versions(guard, now_ms),
        }
    }

    #[inline(never)]
    fn time_behind_versions(&self, guard: &mut PartitionGuard<'_>, now_ms: u64) -> u64 {
        if self.time.is_importing.load(Relaxed) {
            return now_ms;
        }
        if guard.time() > now_ms + AHEAD_MS_MAX {
            self.set_time_back(guard, now_ms);
        }
        guard.time().max(now_ms)
    }

    /// Returns what the clock shows, if a time is far ahead of it. A moment can't tell: it may have waited long for a lock.
    pub(crate) fn clock_behind(&self, time_ms: u64, moment_ms: u64) -> Option<u64> {
        let now_ms = self.time.clock.get().map_or(moment_ms, Clock::now_ms);
        (time_ms > now_ms + AHEAD_MS_MAX).then_some(now_ms)
    }

    /// Sets the time of a partition back to the clock's, if that is far behind and this node can log the change now.
    #[cold]
    fn set_time_back(&self, guard: &mut PartitionGuard<'_>, moment_ms: u64) {
        let from_ms = guard.time();
        let Some(now_ms) = self.clock_behind(from_ms, moment_ms) else {
            return;
        };
        if !guard.is_led() || !guard.is_whole() || !self.has_room_for_expiries() {
            return;
        }
        guard.remove_all_expired(from_ms);
        self.notify_expired_in(guard);
        let timing = Timing {
            time_ms: Some(now_ms),
            set_back_from_ms: Some(from_ms),
        };
        self.log_time(guard, now_ms, |_| timing);
        self.reclaimer.free(guard.take_garbage());
        // A clock that was ahead has been so for all partitions.
        let (partition, by_ms) = (guard.id(), from_ms - now_ms);
        match partition.0 {
            0 => tracing::warn!(
                by_ms,
                "the clock was set back: so is the time by which keys expire"
            ),
            _ => tracing::debug!(%partition, by_ms, "the time was set back"),
        }
    }

    /// Before this node leads no more: records that keys have expired since the last change, if a read has removed any. This
    /// replica differs from those that still have the keys.
    pub(crate) fn log_pending_time(&self, guard: &mut PartitionGuard<'_>) {
        if guard.is_linearizable_replica()
            && guard.is_led()
            && (guard.is_time_untold() || guard.has_unlogged())
        {
            self.pass_time(guard, guard.time());
        }
    }

    /// Logs that time has passed in a partition that this node leads, so that all replicas and replays know which keys are
    /// gone. Returns the time up to which keys may be removed here.
    pub(crate) fn pass_time(&self, guard: &mut PartitionGuard<'_>, now_ms: u64) -> u64 {
        coterie_base::test_hooks::inject_bug!(
            FollowerExpires,
            if !guard.is_led() {
                return now_ms;
            }
        );
        if !self.try_to_log_time(guard, now_ms) && !guard.is_linearizable_replica() {
            // On a full disk, a single server still frees memory.
            return guard.time().max(now_ms);
        }
        guard.expiry_time()
    }

    /// Returns `false` if this node does not lead the partition, or the log has no room.
    fn try_to_log_time(&self, guard: &mut PartitionGuard<'_>, now_ms: u64) -> bool {
        let can_log = guard.is_led() && self.log.room(RECORD_BYTES).is_ok();
        if can_log {
            let now_ms = self.time_in(guard, now_ms);
            self.log_time(guard, now_ms, |version| self.timing(version, now_ms));
        }
        can_log
    }

    /// Brings a partition that this node leads to the clock's time, and removes the keys that have expired in its linearizable
    /// subpartition. Its next version is then later than the deadline of any key that this node has removed. Returns `false` if
    /// the log has no room for that time, so that other replicas and replays may keep such keys.
    pub(crate) fn expire_until_now(&self, guard: &mut PartitionGuard<'_>) -> bool {
        let now_ms = self.time.clock.get().map_or(guard.time(), Clock::now_ms);
        let is_logged = guard.is_sealed() || self.try_to_log_time(guard, self.held(now_ms));
        let time_ms = guard.time();
        guard.remove_all_expired(time_ms);
        self.notify_expired_in(guard);
        self.flush_expiries(guard);
        is_logged
    }

    /// Logs a change without effects, after the expiries before it.
    fn log_time(
        &self,
        guard: &mut PartitionGuard<'_>,
        now_ms: u64,
        timing: impl FnOnce(Version) -> Timing,
    ) {
        self.flush_expiries(guard);
        let version = guard.adopt(Version::new(now_ms, 0));
        let (timing, mut payload) = (timing(version), Vec::new());
        timing.encode(&mut payload);
        guard.begin_change(version, version, timing);
        let header = RecordHeader {
            version,
            partition: guard.id(),
            database: DatabaseId::DEFAULT,
            kind: EFFECTS,
        };
        let end = self.log.append(header, &payload);
        if guard.is_linearizable_replica() {
            self.wrote(guard, header, end, Some(&payload));
        }
    }
}
