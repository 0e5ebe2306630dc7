//! Spilling and garbage collection during recovery, which replays edits that may spill one value many times.
//!
//! Only the files that recovery itself has written are collected. The checkpoint needs the others, and their stubs may not be
//! restored yet.

use std::io;

use coterie_disk::tier::FileId;

use crate::Engine;
use crate::tiering::Spilled;
use crate::tiering::budget::Usage;

impl Engine {
    /// Spills until memory is below its limit, or nothing helps. Recovery's files begin with `first_file`. No thread may
    /// hold a partition.
    pub(crate) fn make_room_in_recovery(&self, first_file: FileId) {
        let pressure = &self.tiering.pressure;
        while self.tiering.must_wait() {
            let used = pressure.used();
            match self.spill_in_recovery(first_file) {
                Ok(Spilled::Bytes(_)) => continue,
                Ok(Spilled::Idle | Spilled::Busy) => return,
                Ok(Spilled::Stuck) => {}
                // The node has to start on a full disk, or nobody could delete keys.
                Err(error) => {
                    tracing::warn!(%error, "can't move values to disk: recovery exceeds maxmemory");
                }
            }
            pressure.set_stuck(Some(used));
        }
    }

    fn spill_in_recovery(&self, first_file: FileId) -> io::Result<Spilled> {
        let tiering = &self.tiering;
        let (next_file, room) = (tiering.tier.next_file(), self.room_in_recovery());
        let outcome = tiering.spill_batch(&self.store, room);
        if room <= 0 || tiering.tier.next_file() != next_file {
            self.collect_from(first_file)?;
        }
        outcome
    }

    /// Returns the bytes that may be spilled. The reserve is less than that of a running node, so that its data fits again.
    fn room_in_recovery(&self) -> i64 {
        let tiering = &self.tiering;
        let for_checkpoint = match tiering.local_files {
            Some(_) => tiering.pressure.used(),
            None => 0,
        };
        let free = self.free_for_values().saturating_sub(for_checkpoint);
        (i64::try_from(free).unwrap_or(i64::MAX)).min(tiering.room_below_cap())
    }

    /// Deletes the unused files, and empties those that are mostly garbage for the next call.
    fn collect_from(&self, first_file: FileId) -> io::Result<()> {
        let collector = &mut *self.tiering.collector.lock();
        let mut files = self.count_live();
        files.retain(|it| it.file.id >= first_file && !it.file.is_open);
        files.sort_by_key(|it| it.live);
        for counted in files {
            if counted.live == 0 {
                self.tiering.retire(&counted.file, &mut Usage::default())?;
            } else if counted.garbage() > counted.live
                && counted.priority().is_some()
                && self.free_for_values() > counted.live
                && let Some(mut scan) = self.tiering.tier.scan(counted.file.id)
            {
                while let Some(records) = self.next_records(counted.file.id, &mut scan) {
                    self.move_records(&mut collector.output, records)?;
                }
            }
        }
        Ok(())
    }
}
