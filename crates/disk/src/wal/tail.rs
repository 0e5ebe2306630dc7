//! The end of the log, where records are appended: a plain state machine under one short lock.
//!
//! There are two ways of appending. *Mapped*: the record is copied into the mapped segment, and so is in the page cache
//! immediately. *Buffered*: it is copied to a buffer, which the flusher writes. The log is mapped for `everysec` and
//! `os`, buffered for `always`. At every durability, it is also buffered while the current segment has no file yet, so
//! that appending itself never fails, and where overwriting a segment may take new disk space (`space.rs`).

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use super::marks::Marks;
use super::offset::LogOffset;
use super::reached::Reached;
use super::record::{Class, Draft, HEADER_BYTES};
use super::segment::{LARGE_BYTES, SEAL_BYTES, SEGMENT_HEADER_BYTES, Segment};
#[cfg(feature = "testing")]
use coterie_base::lock::schedule::{InjectedBug, is_injected};

/// Largest flushed buffer that is kept for reuse.
const KEPT_BUFFER_BYTES: usize = 4 << 20;

/// Length of the first and of the longest stretch of the map that is prefaulted ahead of appending.
const WARM_LEAST: u32 = 64 << 10;
const WARM_MOST: u32 = 1 << 20;
/// Bytes after a sync from which that pays. Frequent syncs would mostly write prefaulted zeros.
const WARM_AFTER: u32 = 16 << 10;

/// Prefaulting of the map: how far ahead of the tail its pages are ready for stores.
///
/// The first store to a clean page causes a page fault, which takes longer than appending a page's worth of records.
/// The preparer takes these faults, a stretch ahead of the tail. A prefaulted page is dirty, and the next sync writes
/// it; so stretches start short and double between syncs: the bytes written in vain are about as many as those
/// appended, at most 1 MiB. Pages behind the tail are unmapped at the same time: they would count as memory of the
/// process, although they belong to the system's page cache.
#[derive(Clone, Copy)]
struct Warm {
    /// End of the prefaulted part.
    end: u32,
    /// Appending up to this position requests the next stretch; `u32::MAX` while that request is open.
    trigger: u32,
    step: u32,
    /// End of the part that was unmapped.
    released: u32,
}

/// Parts of a segment's map around the tail that need work.
pub(crate) struct Stretch {
    pub(crate) segment: Arc<Segment>,
    /// Range to prefault.
    pub(crate) ahead: Range<u32>,
    /// Range to unmap.
    pub(crate) behind: Range<u32>,
}

impl Default for Warm {
    fn default() -> Self {
        Self {
            end: 0,
            trigger: 0,
            step: WARM_LEAST,
            released: 0,
        }
    }
}

/// Limits that don't change while the log is open.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) segment_bytes: u32,
    /// There is no room while more bytes than this are buffered.
    pub(crate) pending_bytes: usize,
    /// Room kept for records that other threads append between a check and an append.
    pub(crate) margin: u32,
    /// Whether overwriting a prepared segment may take new disk space; then it is never mapped for writing.
    pub(crate) takes_space: bool,
}

/// Consecutive bytes of one segment that wait to be written.
pub(crate) struct Chunk {
    pub(crate) segment: u32,
    pub(crate) position: u32,
    /// Smallest size that the segment may have.
    pub(crate) capacity: u32,
    pub(crate) bytes: Vec<u8>,
    /// Whether the segment's map may have been stored to, or prefaulted.
    pub(crate) was_mapped: bool,
    /// `None` until the segment has been prepared.
    pub(crate) file: Option<Arc<Segment>>,
}

impl Chunk {
    fn start(&self) -> LogOffset {
        LogOffset::new(self.segment, self.position)
    }

    /// Whether the chunk contains the byte at `offset`.
    pub(crate) fn contains(&self, offset: LogOffset) -> bool {
        let end = self.position as usize + self.bytes.len();
        self.start() <= offset
            && offset.segment() == self.segment
            && (offset.position() as usize) < end
    }
}

/// Chunks that the flusher has taken to write.
pub(crate) struct Taken {
    pub(crate) chunks: Vec<Arc<Chunk>>,
    /// Records of callers that end here or before are written once the chunks are.
    pub(crate) target: LogOffset,
    /// The same for all records, the log's own included.
    pub(crate) written: LogOffset,
}

pub(crate) struct Tail {
    seed: u32,
    limits: Limits,
    pub(crate) segment: u32,
    pub(crate) position: u32,
    /// Size of the current segment, planned or real.
    pub(crate) capacity: u32,
    /// The current segment; `None` until it has been prepared.
    pub(crate) file: Option<Arc<Segment>>,
    /// The next segment, if prepared.
    pub(crate) spare: Option<Arc<Segment>>,
    mapped: bool,
    /// Number of the last segment whose map was prefaulted, or appended to before appending became buffered; 0 if none.
    last_mapped: u32,
    reached: Arc<Reached>,
    pub(crate) pending: VecDeque<Chunk>,
    /// Chunks that are being written now; they stay readable meanwhile.
    pub(crate) writing: Vec<Arc<Chunk>>,
    pub(crate) pending_bytes: usize,
    buffer: Vec<u8>,
    /// Full segments that were not handed to the flusher yet.
    pub(crate) sealed: Vec<Arc<Segment>>,
    /// Whether the next append has to wake the flusher: it sleeps until the next record, or a segment is full.
    pub(crate) wake_flusher: bool,
    /// Whether a task waits in `Log::wait_for_growth`.
    pub(crate) wake_followers: bool,
    /// Whether an append has held back the wakeup of these two.
    pub(crate) is_wakeup_owed: bool,
    /// Whether the next append has to wake the preparer.
    pub(crate) wake_preparer: bool,
    warm: Warm,
    /// Smallest size wanted for the next spare segment, for a large record; 0 if none was requested.
    pub(crate) wanted: u32,
    /// Bytes that only deletes may use while there is no spare segment.
    pub(crate) kept_for_deletes: u32,
    /// Number of the last full segment that is synced.
    pub(crate) synced_segment: u32,
    /// Whether somebody has found no room since the flusher last wrote.
    pub(crate) is_room_awaited: bool,
    pub(crate) sync_requested: bool,
    pub(crate) stopping: bool,
    /// Reason why no segment can be prepared at the moment.
    pub(crate) failure: Option<String>,
    /// Reason why appended records can't be written at the moment, such as a full disk.
    pub(crate) shortage: Option<String>,
    /// Limit in bytes for pending records and for each single record, given the disk space that writing them may take.
    allowance: u64,
    /// Reason why the log is stopped for good.
    pub(crate) stopped: Option<String>,
}

impl Tail {
    /// Creates the tail of a log that ends at `end`. `file` is the current segment, if it is prepared. Appending is
    /// buffered at first.
    pub(crate) fn new(
        seed: u32,
        limits: Limits,
        end: LogOffset,
        file: Option<Arc<Segment>>,
        spare: Option<Arc<Segment>>,
        reached: Arc<Reached>,
    ) -> Self {
        Self {
            seed,
            limits,
            segment: end.segment(),
            position: end.position(),
            capacity: file
                .as_ref()
                .map_or(limits.segment_bytes, |file| file.capacity),
            file,
            spare,
            mapped: false,
            last_mapped: 0,
            reached,
            pending: VecDeque::new(),
            writing: Vec::new(),
            pending_bytes: 0,
            buffer: Vec::new(),
            sealed: Vec::new(),
            wake_flusher: false,
            wake_followers: false,
            is_wakeup_owed: false,
            wake_preparer: false,
            warm: Warm::default(),
            wanted: 0,
            kept_for_deletes: 0,
            synced_segment: end.segment().saturating_sub(1),
            is_room_awaited: false,
            sync_requested: false,
            stopping: false,
            failure: None,
            shortage: None,
            allowance: u64::MAX,
            stopped: None,
        }
    }

    /// Returns the position of the next record in the current segment.
    pub(crate) fn end(&self) -> LogOffset {
        LogOffset::new(self.segment, self.position)
    }

    pub(crate) fn is_mapped(&self) -> bool {
        self.mapped
    }

    /// Returns whether records are copied into a hot segment (`hot.rs`).
    pub(crate) fn is_hot(&self) -> bool {
        self.mapped && self.file.as_ref().is_some_and(|file| file.is_hot)
    }

    /// Appends a caller's record and returns its end.
    #[inline(always)]
    pub(crate) fn append(&mut self, draft: Draft<'_>, marks: &Marks) -> LogOffset {
        self.append_any(draft, marks);
        let end = self.end();
        if self.mapped {
            self.reached.note_mapped(end);
        }
        marks.set_appended(end);
        end
    }

    /// Appends a sync mark, which says that everything before `synced` is durable.
    pub(crate) fn append_sync_mark(&mut self, synced: LogOffset, marks: &Marks) {
        self.append_any(
            Draft::internal(self.seed, Class::SyncMark, synced.to_u64()),
            marks,
        );
    }

    #[inline(always)]
    fn append_any(&mut self, draft: Draft<'_>, marks: &Marks) {
        let size = draft.size() as u64;
        let needed = size + u64::from(SEAL_BYTES);
        if u64::from(self.position) + needed > u64::from(self.capacity) {
            self.roll(needed as u32, marks);
        }
        let payload = draft.payload();
        let header = draft.place(self.end());
        self.put(&header, payload, size as usize);
        if self.spare.is_none() || self.has_too_much_pending() {
            self.publish_room(marks);
        }
    }

    /// Writes a record of `size` bytes, padding included, and moves the end.
    #[inline(always)]
    #[allow(unsafe_code)]
    fn put(&mut self, header: &[u8; HEADER_BYTES], payload: [&[u8]; 2], size: usize) {
        const PADDING: [u8; 8] = [0; 8];

        if self.mapped
            && let Some(file) = &self.file
        {
            // SAFETY: only the tail writes beyond its position, and readers stay before `Marks::stored`.
            unsafe {
                // The padding first: a copy of a fixed size is cheaper, and the record overwrites what is too much.
                file.copy_in(&PADDING, self.position + (size - PADDING.len()) as u32);
                file.copy_in(header, self.position);
                let mut at = self.position + HEADER_BYTES as u32;
                for part in payload {
                    match part.len() {
                        0 => {}
                        1..LARGE_BYTES => file.copy_in(part, at),
                        _ => file.copy_in_large(part, at),
                    }
                    at += part.len() as u32;
                }
            }
        } else {
            // A copy, so that the header of a mapped record can stay in registers.
            self.put_in_buffer([&{ *header }, payload[0], payload[1]], size);
        }
        self.position += size as u32;
        if self.position >= self.warm.trigger && self.mapped {
            self.warm.trigger = u32::MAX;
            self.wake_preparer = true;
        }
    }

    #[inline(never)]
    fn put_in_buffer(&mut self, parts: [&[u8]; 3], size: usize) {
        let bytes = &mut self.chunk().bytes;
        let end = bytes.len() + size;
        bytes.reserve(size);
        parts.iter().for_each(|part| bytes.extend_from_slice(part));
        bytes.resize(end, 0);
        self.pending_bytes += size;
    }

    /// Returns the next part of the current segment's map to prefault; `None` if enough of it is ready.
    pub(crate) fn next_to_warm(&mut self) -> Option<Stretch> {
        let file = self
            .file
            .as_ref()
            .filter(|_| self.mapped && self.warm.trigger == u32::MAX)?;
        let from = self.warm.end.max(self.position);
        let end = self
            .position
            .saturating_add(self.warm.step)
            .min(self.capacity);
        if self.warm.end == self.capacity || end <= from {
            return None;
        }
        let file = file.clone();
        // A fault may have mapped pages before its own again.
        let behind = self.warm.released.saturating_sub(2 * WARM_MOST)..self.position;
        self.warm = Warm {
            end,
            trigger: end - self.warm.step.min(end) / 2,
            step: (self.warm.step * 2).min(WARM_MOST),
            released: self.position,
        };
        Some(Stretch {
            segment: file,
            ahead: from..end,
            behind,
        })
    }

    /// Returns where a payload of `bytes` would be copied to now; `None` if it would be buffered.
    pub(crate) fn next_to_prefault(&mut self, bytes: usize) -> Option<(Arc<Segment>, Range<u32>)> {
        let size = u32::try_from(HEADER_BYTES + bytes).ok()?;
        let (segment, start) = match size.checked_add(SEAL_BYTES)? <= self.capacity - self.position
        {
            true => (self.file.as_ref(), self.position),
            false => (self.spare.as_ref(), SEGMENT_HEADER_BYTES),
        };
        let segment = segment.filter(|_| self.mapped)?.clone();
        self.last_mapped = self.last_mapped.max(segment.number);
        let end = start.saturating_add(size).min(segment.capacity);
        Some((segment, start..end))
    }

    /// Starts prefaulting anew after a sync, since the next store to any page faults again.
    pub(crate) fn cool(&mut self) {
        self.warm = Warm {
            released: self.warm.released,
            trigger: self.position.saturating_add(WARM_AFTER),
            ..Warm::default()
        };
    }

    /// Returns the chunk at the end of the log, for appending to it.
    fn chunk(&mut self) -> &mut Chunk {
        let (segment, position) = (self.segment, self.position);
        if self
            .pending
            .back()
            .is_none_or(|chunk| chunk.segment != segment)
        {
            let bytes = std::mem::take(&mut self.buffer);
            let (capacity, file) = (self.capacity, self.file.clone());
            self.pending.push_back(Chunk {
                segment,
                position,
                capacity,
                bytes,
                was_mapped: segment <= self.last_mapped,
                file,
            });
        }
        let last = self.pending.len() - 1;
        &mut self.pending[last]
    }

    /// Seals the current segment and continues in the next.
    #[cold]
    fn roll(&mut self, needed: u32, marks: &Marks) {
        debug_assert!(self.position + SEAL_BYTES <= self.capacity);
        let seal = Draft::internal(self.seed, Class::Seal, 0);
        let size = seal.size();
        let header = seal.place(self.end());
        self.put(&header, [&[]; 2], size);
        self.sealed.extend(self.file.take());
        let required = SEGMENT_HEADER_BYTES + needed;
        self.segment += 1;
        self.position = SEGMENT_HEADER_BYTES;
        self.warm = Warm {
            step: self.warm.step,
            ..Warm::default()
        };
        self.wake_flusher = true;
        self.wake_preparer = true;
        // A spare segment that is too small is dropped: the preparer makes a larger one under its name.
        match self.spare.take().filter(|spare| spare.capacity >= required) {
            Some(spare) => {
                self.capacity = spare.capacity;
                self.file = Some(spare);
            }
            None => {
                self.capacity = required.max(self.limits.segment_bytes);
                self.stop_mapping(marks);
            }
        }
        self.publish_room(marks);
    }

    /// Switches from mapped to buffered appending. After a seal, the tail must be in the next segment already: readers skip
    /// to there, so they could never reach a mark at the end of the seal.
    pub(crate) fn stop_mapping(&mut self, marks: &Marks) {
        if !self.mapped {
            return;
        }
        self.mapped = false;
        self.last_mapped = self.last_mapped.max(self.segment);
        #[cfg(feature = "testing")]
        if is_injected(InjectedBug::StoredWithoutSegment) {
            return;
        }
        marks.set_stored(self.end());
    }

    /// Switches to mapped appending, and copies the pending records into the map. Chunks from `take_chunks` must have
    /// been written before. Returns whether mapped appending is possible.
    #[allow(unsafe_code)]
    pub(crate) fn start_mapping(&mut self, marks: &Marks) -> bool {
        let ready = !self.limits.takes_space
            && self.file.is_some()
            && self.pending.iter().all(|chunk| chunk.file.is_some());
        if ready && !self.mapped {
            for chunk in std::mem::take(&mut self.pending) {
                if let Some(file) = &chunk.file {
                    // SAFETY: the flusher has not taken this chunk, so it lies beyond `Marks::stored`, where nobody reads.
                    unsafe { file.copy_in(&chunk.bytes, chunk.position) };
                    // The flusher has never heard of a segment that was full before it had a file.
                    if chunk.segment < self.segment {
                        self.sealed.push(file.clone());
                    }
                }
                self.reuse(chunk.bytes);
            }
            self.pending_bytes = 0;
            self.mapped = true;
            self.reached.note_mapped(marks.appended());
            marks.set_stored(LogOffset::MAX);
        }
        ready
    }

    /// Takes the pending chunks whose segment has a file. They stay readable until `finish_writing`.
    pub(crate) fn take_chunks(&mut self, marks: &Marks) -> Taken {
        debug_assert!(self.writing.is_empty());
        let ready = self
            .pending
            .iter()
            .take_while(|chunk| chunk.file.is_some())
            .count();
        let chunks: Vec<_> = self.pending.drain(..ready).map(Arc::new).collect();
        self.writing.clone_from(&chunks);
        self.pending_bytes -= chunks.iter().map(|chunk| chunk.bytes.len()).sum::<usize>();
        let written = match self.pending.front() {
            Some(chunk) => chunk.start(),
            None => self.end(),
        };
        Taken {
            chunks,
            target: written.min(marks.appended()),
            written,
        }
    }

    /// Returns the number of bytes that are being written now.
    pub(crate) fn writing_bytes(&self) -> usize {
        self.writing.iter().map(|chunk| chunk.bytes.len()).sum()
    }

    /// Ends the writing of the chunks from `take_chunks`, which are in files now.
    pub(crate) fn finish_writing(&mut self, chunks: Vec<Arc<Chunk>>) {
        self.writing.clear();
        for chunk in chunks {
            // The buffer can't be reused while a reader has the chunk.
            if let Ok(chunk) = Arc::try_unwrap(chunk) {
                self.reuse(chunk.bytes);
            }
        }
    }

    /// Keeps a written buffer for reuse, unless it is too large.
    fn reuse(&mut self, mut buffer: Vec<u8>) {
        if buffer.capacity() <= KEPT_BUFFER_BYTES && buffer.capacity() > self.buffer.capacity() {
            buffer.clear();
            self.buffer = buffer;
        }
    }

    /// Takes over a prepared segment, as far as it is still needed.
    pub(crate) fn deliver(&mut self, segment: Arc<Segment>) {
        let number = segment.number;
        for chunk in &mut self.pending {
            if chunk.segment == number && chunk.file.is_none() && chunk.capacity <= segment.capacity
            {
                chunk.file = Some(segment.clone());
            }
        }
        if number == self.segment && self.file.is_none() && self.capacity <= segment.capacity {
            self.capacity = segment.capacity;
            self.file = Some(segment);
        } else if number == self.segment + 1 {
            if segment.capacity >= self.wanted {
                self.wanted = 0;
            }
            self.spare = Some(segment);
        }
    }

    /// Returns the size of the largest payload that certainly fits into what is prepared, plus 1. The last `kept` bytes
    /// are left out.
    pub(crate) fn certain_room(&self, kept: u32) -> u64 {
        if self.stopped.is_some()
            || self.stopping
            || self.shortage.is_some()
            || self.has_too_much_pending()
        {
            return 0;
        }
        let overhead = HEADER_BYTES as u32 + SEAL_BYTES + self.limits.margin;
        // While there is a spare, what is left of the current segment doesn't count: it shrinks with
        // every record, and this is published only when something changes.
        let prepared = match (&self.spare, &self.file) {
            (Some(spare), _) => spare.capacity - SEGMENT_HEADER_BYTES,
            (None, Some(_)) => (self.capacity - self.position).saturating_sub(kept),
            (None, None) => 0,
        };
        u64::from(prepared.saturating_sub(overhead)).min(self.allowance)
    }

    fn has_too_much_pending(&self) -> bool {
        self.pending_bytes > self.limits.pending_bytes || self.pending_bytes as u64 > self.allowance
    }

    /// Updates the limits from the free disk space, where overwriting takes some of it. Appenders are refused while
    /// there is still enough space for everything that may be appended meanwhile.
    pub(crate) fn set_free_bytes(&mut self, free: u64) {
        let pending = self.pending_bytes as u64;
        // Twice this can be pending, a large record included, while as much is being written.
        self.allowance = free.saturating_sub(pending) / 4;
        let is_short = self.allowance < u64::from(self.limits.margin);
        self.shortage = is_short.then(|| format!("the file system has only {free} bytes left"));
    }

    /// Returns the reason why there is no room for a payload of `bytes`; `None` if it is only a matter of time.
    pub(crate) fn refusal(&self, bytes: usize) -> Option<String> {
        let known = self.stopped.as_ref().or(self.shortage.as_ref());
        let reason = known.or(self.failure.as_ref()).cloned();
        let is_too_large = bytes as u64 >= self.allowance;
        reason.or_else(|| {
            is_too_large.then(|| format!("the file system has no space for {bytes} bytes more"))
        })
    }

    /// Publishes the room for checks without the lock; returns whether it grew.
    pub(crate) fn publish_room(&self, marks: &Marks) -> bool {
        let room = self.certain_room(self.kept_for_deletes);
        marks.set_room(room)
    }
}
