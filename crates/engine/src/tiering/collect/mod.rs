//! Garbage collection: moves the live records out of the emptiest value file, and deletes files that nothing needs.

mod recovering;

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_disk::tier::{FileId, FileInfo, ReadError, Record, Scan};
use coterie_store::View;

use super::Tiering;
use super::budget::{Throttle, Usage};
use super::disk::Output;
use super::drain::Drain;
use crate::Engine;

/// Number of counts after which a file is tried again that could not be emptied.
const RETRY_COUNTS: u64 = 600;
/// A file is old once this many times as many files as exist have been begun after it, and at least [`OLD_AFTER_MIN`].
const OLD_AFTER_TURNOVERS: usize = 4;
pub(super) const OLD_AFTER_MIN: usize = 512;

#[derive(Default)]
pub(super) struct Collector {
    /// Moved values get files of their own, since they tend to outlive new ones.
    output: Output,
    /// The file that is being emptied.
    victim: Option<(FileId, Scan)>,
    /// The files that were read to their end, with the number of counts by then.
    tried: BTreeMap<FileId, u64>,
    counts: u64,
    throttle: Throttle,
    drain: Drain,
}

/// A file, and at least as many bytes as stubs addressed in it.
struct Counted {
    file: FileInfo,
    live: u64,
    /// It is collected however little garbage it has, since that and its dictionary may have deleted values.
    is_old: bool,
}

impl Counted {
    fn garbage(&self) -> u64 {
        u64::from(self.file.bytes).saturating_sub(self.live)
    }

    /// Returns how much it is worth collecting; `None` if its garbage may be just padding and a dictionary.
    fn priority(&self) -> Option<u64> {
        let gain = (self.garbage()).saturating_sub(self.file.dictionary_bytes.into());
        let share = gain * 1024 / u64::from(self.file.bytes.max(1));
        match self.file.has_failed {
            true => Some(u64::MAX),
            false => (self.is_old || share >= 1024 / 8 && gain > 8 << 10).then_some(share),
        }
    }
}

impl Tiering {
    /// Returns how long to pause after spilling this much, so that garbage collection keeps up.
    pub fn delay_after(&self, bytes: u64) -> Duration {
        Duration::from_micros((self.delay_micros.load(Relaxed) * bytes) >> 20)
    }

    /// Returns whether writers are slowed down until space is reclaimed.
    pub(crate) fn throttles_writers(&self) -> bool {
        self.delay_micros.load(Relaxed) > 0
    }

    /// Deletes a file without stubs unless it is still needed. Returns whether it is gone.
    fn retire(&self, file: &FileInfo, usage: &mut Usage) -> io::Result<bool> {
        self.retired.lock().add(file.id);
        if !self.retired.lock().may_delete(file.id) {
            usage.retired += u64::from(file.bytes);
            return Ok(false);
        }
        self.numbers.before_deleting(file.id, &self.tier);
        let is_gone = self.tier.remove(file.id)?;
        if is_gone {
            self.retired.lock().forget(file.id);
            self.reclaimed_bytes.fetch_add(file.bytes.into(), Relaxed);
            self.spiller_waker().wake();
        }
        Ok(is_gone)
    }
}

impl Engine {
    /// Does one step of garbage collection, or of loading values back if the tier is off. Returns `false` if there is nothing to
    /// do for now. No lock may be held, and recovery must be over.
    pub fn collect_some(&self) -> io::Result<bool> {
        let collector = &mut *self.tiering.collector.lock();
        if self.tiering.is_closed() {
            return Ok(false);
        }
        self.mark_reported();
        if let Some((file, mut scan)) = collector.victim.take() {
            match self.next_records(file, &mut scan) {
                Some(records) => {
                    self.move_records(&mut collector.output, records)?;
                    collector.victim = Some((file, scan));
                }
                None => _ = collector.tried.insert(file, collector.counts),
            }
            return Ok(true);
        }
        Ok(self.drain_some(&mut collector.drain) || self.plan(collector)?)
    }

    /// Counts the live bytes of all files.
    ///
    /// A closed file gets no new stubs, and stubs never change their partition. Undo state and narrowed keys are back when
    /// the partition can be locked. So a closed file that no partition addresses at its turn is unused for good.
    fn count_live(&self) -> Vec<Counted> {
        let spiller = self.tiering.lock_spiller();
        let files = self.tiering.tier.files().into_iter();
        drop(spiller);
        let next = self.tiering.tier.next_file();
        let old_after = OLD_AFTER_MIN.max(OLD_AFTER_TURNOVERS * files.len());
        let mut files = Vec::from_iter(files.map(|file| Counted {
            file,
            live: 0,
            is_old: (next - file.id) as usize > old_after,
        }));
        for id in self.store.ids() {
            self.store.look_at_all(id, &mut |subpartition| {
                subpartition.live_bytes(|file, bytes| {
                    if let Ok(index) = files.binary_search_by_key(&file, |it| it.file.id) {
                        files[index].live += bytes;
                    }
                });
            });
        }
        let pages = self
            .store
            .page_source()
            .map(|it| it.live_bytes())
            .unwrap_or_default();
        for counted in &mut files {
            counted.live += pages.get(&counted.file.id).unwrap_or(&0);
        }
        files
    }

    /// Deletes unused files, asks for a checkpoint and chooses the next victim, as far as each is due. Returns whether a file
    /// was deleted, closed or chosen.
    fn plan(&self, collector: &mut Collector) -> io::Result<bool> {
        let tiering = &self.tiering;
        let mut files = self.count_live();
        let mut usage = Usage {
            memory: tiering.pressure.used(),
            log: self.log.status().bytes_on_disk,
            checkpoint: self.checkpoints.expected.size(),
            file: tiering.file_bytes(),
            ..Usage::default()
        };
        let (mut has_worked, mut failure) = (false, None);
        for unused in files.extract_if(.., |it| it.live == 0 && !it.file.is_open) {
            match tiering.retire(&unused.file, &mut usage) {
                Ok(is_gone) => has_worked |= is_gone,
                Err(error) => failure = Some(error),
            }
        }
        usage.live = files.iter().map(|it| it.live).sum();
        usage.garbage = files.iter().map(Counted::garbage).sum();
        tiering.writes_back.store(usage.is_churning(), Relaxed);
        let is_short = self.room_for_values() < tiering.reserve().cast_signed();
        let delay = collector.throttle.delay(&usage).as_micros() as u64;
        // Moving records makes the files grow until the next checkpoint, so above the budget that comes first.
        let may_grow = delay == 0 || usage.retired <= usage.retired_max();
        let is_due = is_short || may_grow && usage.garbage > usage.garbage_max();
        has_worked |= self.choose_victim(collector, files, &usage, is_due);

        let is_urgent = !has_worked && (is_short || !tiering.is_on() && usage.live == 0);
        let retired_max = if is_urgent { 0 } else { usage.retired_max() };
        // Writers must not wait for a checkpoint that waits for them.
        let wants_checkpoint =
            (usage.retired > retired_max || self.needs_log_space()) && !self.holds_checkpoints();
        let is_newly_wanted = tiering.set_wants_checkpoint(wants_checkpoint);
        if is_short && (has_worked || is_newly_wanted) {
            // Writers can wait for the space now, instead of being refused or evicting keys.
            tiering.spiller_waker().wake();
        }
        let delay = if has_worked || wants_checkpoint {
            delay
        } else {
            0
        };
        tiering.delay_micros.store(delay, Relaxed);
        // A file that can't be deleted must not hold up the others.
        failure.filter(|_| !has_worked).map_or(Ok(has_worked), Err)
    }

    /// Chooses the emptiest file, or closes the open ones if only they have garbage. Returns whether it did either.
    fn choose_victim(
        &self,
        collector: &mut Collector,
        mut files: Vec<Counted>,
        usage: &Usage,
        is_due: bool,
    ) -> bool {
        let tiering = &self.tiering;
        collector.counts += 1;
        (collector.tried).retain(|_, at| collector.counts - *at < RETRY_COUNTS);
        files.retain(|it| !collector.tried.contains_key(&it.file.id));

        let room = self.room_for_values() + tiering.reserve().cast_signed();
        let free = self.free_for_values();
        let may_go = |it: &&Counted| {
            // Beyond the reserve, as after the limit was lowered, only one file at a time is moved. A failed file can't wait
            // for the checkpoint that frees others, since it may prevent it.
            let may_exceed = usage.retired == 0 || it.file.has_failed;
            let fits = room >= it.live.cast_signed() || may_exceed && free >= it.live;
            // Old files take turns with the checkpoints that free them.
            let is_overdue = it.is_old && usage.retired <= usage.retired_max();
            (is_due || is_overdue || it.file.has_failed) && it.priority().is_some() && fits
        };
        let closed = files.iter().filter(|it| !it.file.is_open);
        if let Some(victim) = closed.filter(may_go).max_by_key(|it| it.priority()) {
            let id = victim.file.id;
            collector.victim = tiering.tier.scan(id).map(|scan| (id, scan));
        } else if files
            .iter()
            .filter(|it| it.file.is_open)
            .any(|it| usage.live == 0 || may_go(&it))
        {
            collector.output.close();
            tiering.lock_spiller().output.close();
            return true;
        }
        collector.victim.is_some()
    }

    /// Copies the records that stubs still address, and points the stubs to the copies.
    fn move_records(&self, output: &mut Output, mut records: Vec<Record>) -> io::Result<()> {
        let store = &self.store;
        records.retain(|record| {
            let address = record.address();
            store.visit_holders((record.key(), address), |it, key| {
                it.refers_to(key, address)
            })
        });
        if records.is_empty() {
            return Ok(());
        }
        let copies = output.writer(&self.tiering).relocate(&records)?;
        for (record, copy) in records.iter().zip(copies) {
            let (key, from) = (record.key(), record.address());
            match copy {
                Ok(to) => {
                    _ = store.visit_holders((key, from), |it, key| it.relocate(key, from, to))
                }
                Err(ReadError::Damaged(_)) => self.mark_damaged(key, from),
                Err(error) => tracing::warn!(%error, "a value can't be moved, so its file is kept"),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Its copy would have a dictionary too, and be collected in turn.
    #[test]
    fn a_file_is_not_collected_for_its_dictionary() {
        let file = FileInfo {
            id: 1,
            bytes: 128 << 10,
            dictionary_bytes: 64 << 10,
            is_open: false,
            has_failed: false,
        };
        let is_old = false;
        let priority = |live| Counted { file, live, is_old }.priority();
        assert_eq!(priority(62 << 10), None);
        assert!(priority(30 << 10).is_some());
    }
}
