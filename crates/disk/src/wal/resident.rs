//! Unmaps the pages that a reader of a mapped file has passed, so that a long file does not count as resident memory.

use std::io;
use std::ops::{Deref, Range};

use memmap2::{Mmap, UncheckedAdvice};

use super::files::{File, Sealed};

/// Distance after which the pages behind a reader are unmapped.
const STEP_BYTES: usize = 1 << 20;
/// A page fault may map this much around the byte that is read.
const AROUND_BYTES: usize = 2 << 20;

/// The bytes of a file.
pub(crate) trait FileBytes: Deref<Target = [u8]> + Sync {
    /// Gives up the memory of some bytes, which stay readable.
    fn release(&self, _range: Range<usize>) {}
}

impl FileBytes for Vec<u8> {}

/// A file that is mapped for reading.
pub(crate) struct Mapped {
    map: Mmap,
    /// Another [`File`] may return an anonymous map, whose bytes a release would erase.
    is_shared: bool,
}

impl Mapped {
    pub(crate) fn new(file: &dyn File, length: usize) -> io::Result<Self> {
        Ok(Mapped {
            map: file.map_for_reading(length)?,
            is_shared: file.has_shared_maps(Sealed),
        })
    }
}

impl Deref for Mapped {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.map
    }
}

impl FileBytes for Mapped {
    fn release(&self, range: Range<usize>) {
        let length = range.end.min(self.len()).saturating_sub(range.start);
        if self.is_shared && length > 0 {
            // SAFETY: the range lies within the map, which is a shared, read-only map of a file,
            // so the next access finds the same bytes in the page cache or on the disk.
            let _ = unsafe {
                self.map
                    .unchecked_advise_range(UncheckedAdvice::DontNeed, range.start, length)
            };
        }
    }
}

/// The range that a reader has passed and not yet released.
pub(crate) struct Passed<'a, B: FileBytes> {
    bytes: &'a B,
    range: Range<usize>,
}

impl<'a, B: FileBytes> Passed<'a, B> {
    pub(crate) fn new(bytes: &'a B, at: usize) -> Self {
        Passed {
            bytes,
            range: at..at,
        }
    }

    /// Notes that the reader has moved here, in either direction.
    #[inline]
    pub(crate) fn reach(&mut self, at: usize) {
        self.range = self.range.start.min(at)..self.range.end.max(at);
        if self.range.len() >= STEP_BYTES {
            *self = Passed::new(self.bytes, at);
        }
    }
}

impl<B: FileBytes> Drop for Passed<'_, B> {
    fn drop(&mut self) {
        // A caller that takes records in batches maps those before the range again.
        let start = (self.range.start / AROUND_BYTES).saturating_sub(1) * AROUND_BYTES;
        self.bytes
            .release(start..(self.range.end + 1).next_multiple_of(AROUND_BYTES));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wal::{Files, SystemFiles};

    fn resident_kib(map: &Mapped) -> usize {
        let maps = std::fs::read_to_string("/proc/self/smaps").unwrap();
        let start = format!("{:x}-", map.as_ptr().addr());
        let mut lines = maps.lines().skip_while(|line| !line.starts_with(&start));
        let rss = lines.find_map(|line| line.strip_prefix("Rss:")).unwrap();
        rss.trim_end_matches("kB").trim().parse().unwrap()
    }

    #[test]
    fn an_anonymous_map_keeps_its_bytes() {
        let mut copy = memmap2::MmapMut::map_anon(4096).unwrap();
        copy.fill(7);
        let map = Mapped {
            map: copy.make_read_only().unwrap(),
            is_shared: false,
        };
        map.release(0..4096);
        assert_eq!(map[0], 7);
    }

    #[test]
    fn passed_pages_leave_memory_and_stay_readable() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let content = vec![7; (32 << 20) + 5];
        std::fs::write(file.path(), &content).unwrap();
        let opened = SystemFiles.open_for_reading(file.path()).unwrap();
        let map = Mapped::new(&*opened, content.len()).unwrap();
        let mut passed = Passed::new(&map, 0);
        for at in (0..map.len()).step_by(4000) {
            passed.reach(at);
            assert_eq!(map[at.saturating_sub(STEP_BYTES * 3 / 2)], map[at]);
        }
        assert!(resident_kib(&map) <= 6 << 10);
        drop(passed);
        assert!(map[..] == content[..]);
    }
}
