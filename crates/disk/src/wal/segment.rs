//! Segment files: names, headers, and how one is prepared ahead of use.
//!
//! The header is 64 bytes, little-endian:
//!
//! | bytes  | field    |                                                          |
//! |--------|----------|----------------------------------------------------------|
//! | 0..8   | magic    | `COTERWAL`                                               |
//! | 8..12  | format   | the oldest format that its program writes                |
//! | 12..16 | number   | of this segment, from 1                                  |
//! | 16..32 | log id   | random, one per directory                                |
//! | 32     | recycled | 1 if the file holds bytes of an earlier life, else zeros |
//! | 33..60 | zero     |                                                          |
//! | 60..64 | checksum | CRC-32 of bytes 0..60                                    |

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use coterie_base::cluster_version::ClusterVersion;
use coterie_base::system::calls;
use memmap2::{MmapRaw, UncheckedAdvice};

use super::FORMAT_VERSION;
use super::files::{File, Files, ZEROS_BYTES, fill_in_pieces, write_all_at};
use super::huge_page::HUGE_PAGE_BYTES;
use super::options::Durability;
use super::record::HEADER_BYTES;

const MAGIC: &[u8; 8] = b"COTERWAL";
/// Where the first record of a segment starts.
pub(crate) const SEGMENT_HEADER_BYTES: u32 = 64;
/// Size of the end-of-segment record (the seal), for which there must always be space.
pub(crate) const SEAL_BYTES: u32 = HEADER_BYTES as u32;
/// Size from which a payload takes long to append, in bytes.
pub(crate) const LARGE_BYTES: usize = 2 << 20;
/// Temporary name of a segment that is being prepared.
pub(crate) const PREPARED_NAME: &str = "prepare.tmp";

/// Returns the file name of a segment.
pub(crate) fn segment_name(number: u32) -> String {
    format!("segment-{number:020}.log")
}

/// Returns the file name of an old segment that is kept to be recycled.
pub(crate) fn free_name(number: u32) -> String {
    format!("free-{number:020}.log")
}

/// Returns the name of the copy of a hot segment, which the segment's own file gets in exchange. It must not be recycled after
/// a restart: a repair may have cut the log before its records, which would then be valid again.
pub(crate) fn hot_name(number: u32) -> String {
    format!("hot-{number:020}.tmp")
}

/// Returns whether a path ends in a name made by [`hot_name`].
pub(crate) fn is_hot_name(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str());
    name.is_some_and(|name| name.starts_with("hot-") && name.ends_with(".tmp"))
}

/// Returns the number from a name made by [`segment_name`].
pub(crate) fn parse_segment_name(name: &str) -> Option<u32> {
    let digits = name.strip_prefix("segment-")?.strip_suffix(".log")?;
    if digits.len() == 20 {
        digits.parse().ok()
    } else {
        None
    }
}

/// Header of a segment file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SegmentHeader {
    pub(crate) number: u32,
    pub(crate) log_id: u128,
    pub(crate) recycled: bool,
}

/// Error from decoding a segment header.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum HeaderError {
    Damaged,
    Newer(u32),
}

impl SegmentHeader {
    pub(crate) fn encode(self) -> [u8; SEGMENT_HEADER_BYTES as usize] {
        let mut bytes = [0; SEGMENT_HEADER_BYTES as usize];
        bytes[0..8].copy_from_slice(MAGIC);
        bytes[8..12].copy_from_slice(&ClusterVersion::OLDEST_WRITTEN.format().to_le_bytes());
        bytes[12..16].copy_from_slice(&self.number.to_le_bytes());
        bytes[16..32].copy_from_slice(&self.log_id.to_le_bytes());
        bytes[32] = u8::from(self.recycled);
        let checksum = crc32fast::hash(&bytes[..60]);
        bytes[60..64].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, HeaderError> {
        let Some(bytes) = bytes.first_chunk::<{ SEGMENT_HEADER_BYTES as usize }>() else {
            return Err(HeaderError::Damaged);
        };
        let u32_at = |at: usize| {
            u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
        };
        if &bytes[..8] != MAGIC || crc32fast::hash(&bytes[..60]) != u32_at(60) {
            return Err(HeaderError::Damaged);
        }
        if u32_at(8) > FORMAT_VERSION {
            return Err(HeaderError::Newer(u32_at(8)));
        }
        let log_id = (0..4)
            .rev()
            .fold(0, |id, i| (id << 32) | u128::from(u32_at(16 + 4 * i)));
        Ok(Self {
            number: u32_at(12),
            log_id,
            recycled: bytes[32] != 0,
        })
    }
}

/// A segment that is open for writing.
pub(crate) struct Segment {
    pub(crate) number: u32,
    /// The length of the file in bytes; all of it is allocated.
    pub(crate) capacity: u32,
    /// Whether it is mapped in huge pages, which may be dirty from an earlier use (`hot.rs`).
    pub(crate) is_hot: bool,
    file: Box<dyn File>,
    map: MmapRaw,
}

impl Segment {
    /// Maps a file whose space is allocated and whose header is written.
    pub(crate) fn open(number: u32, file: Box<dyn File>) -> io::Result<Self> {
        let capacity = u32::try_from(file.size()?).map_err(|_| io::ErrorKind::FileTooLarge)?;
        let map = file.map(capacity as usize)?;
        Ok(Self {
            number,
            capacity,
            is_hot: false,
            file,
            map,
        })
    }

    pub(crate) fn write(&self, bytes: &[u8], position: u32) -> io::Result<()> {
        write_all_at(&*self.file, bytes, u64::from(position))
    }

    /// See [`File::write_direct`].
    pub(crate) fn write_direct(&self, bytes: &[u8], position: u32) -> io::Result<()> {
        self.file.write_direct(bytes, u64::from(position))
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }

    /// Syncs at least the bytes before a position.
    pub(crate) fn sync_before(&self, end: u32) -> io::Result<()> {
        match self.is_hot {
            true => self.file.sync_before(end as usize),
            false => self.sync(),
        }
    }

    /// Returns whether a tool is reading its file.
    pub(crate) fn is_inspected(&self) -> bool {
        self.file.is_mapped_for_reading()
    }

    /// Prefaults the pages of a range for writing, so that `copy_in` is fast. Their contents don't change.
    pub(crate) fn warm(&self, range: Range<u32>) {
        calls().prefault(&self.map, range.start as usize..range.end as usize);
    }

    /// Splits the folio at a position into pages, if it is clean.
    pub(crate) fn split_folio(&self, position: u32) {
        calls().split_folio(&self.map, position as usize);
    }

    /// Unmaps the whole pages of a range whose records are appended. They stay in the page cache.
    #[allow(unsafe_code)]
    pub(crate) fn release(&self, range: Range<u32>) {
        let page_bytes = if self.is_hot { HUGE_PAGE_BYTES } else { 4096 };
        let start = (range.start as usize).next_multiple_of(page_bytes);
        let end = range.end as usize / page_bytes * page_bytes;
        if start >= end {
            return;
        }
        // SAFETY: the map is shared and of a file: unmapped pages keep their contents in the page cache, and
        // whoever touches them again sees the same bytes. Nobody holds a reference into the map.
        let _ = unsafe {
            self.map
                .unchecked_advise_range(UncheckedAdvice::DontNeed, start, end - start)
        };
    }

    /// Like `copy_in`, and keeps little of it mapped.
    ///
    /// # Safety
    ///
    /// No other thread may use that range of the map meanwhile.
    #[cold]
    #[allow(unsafe_code)]
    pub(crate) unsafe fn copy_in_large(&self, bytes: &[u8], mut position: u32) {
        for piece in bytes.chunks(LARGE_BYTES) {
            let range = position..position + piece.len() as u32;
            self.warm(range.clone());
            // SAFETY: the piece is part of the caller's range.
            unsafe { self.copy_in(piece, position) };
            position = range.end;
            self.release(range);
        }
    }

    /// The bytes of a range.
    ///
    /// # Safety
    ///
    /// While the returned slice exists, nobody may change this range of the file.
    #[allow(unsafe_code)]
    pub(crate) unsafe fn bytes(&self, range: Range<u32>) -> &[u8] {
        let (start, end) = (range.start as usize, range.end as usize);
        assert!(start <= end && end <= self.map.len(), "inside the file");
        // SAFETY: the range is inside the map, just checked, which lives as long as `self`; the file is as long as the
        // map and is not truncated. The caller guarantees that nobody changes the bytes.
        unsafe { std::slice::from_raw_parts(self.map.as_ptr().add(start), end - start) }
    }

    /// Stores a little-endian number in the page cache at an aligned `position`.
    #[inline]
    #[allow(unsafe_code)]
    pub(crate) fn store(&self, number: u64, position: u32) {
        let position = position as usize;
        assert!(
            position.is_multiple_of(8) && position / 8 < self.map.len() / 8,
            "aligned, and inside the file"
        );
        // SAFETY: the map starts at a page, so the word is aligned and inside it, just checked. The callers of the unsafe
        // methods guarantee that all other accesses through the map at the same time are atomic.
        let word = unsafe { AtomicU64::from_ptr(self.map.as_mut_ptr().add(position).cast()) };
        word.store(number.to_le(), Ordering::Relaxed);
    }

    /// Copies `bytes` into the page cache at `position`.
    ///
    /// # Safety
    ///
    /// No other thread may use that range of the map meanwhile.
    #[inline]
    #[allow(unsafe_code)]
    pub(crate) unsafe fn copy_in(&self, bytes: &[u8], position: u32) {
        let position = position as usize;
        let fits = position
            .checked_add(bytes.len())
            .is_some_and(|end| end <= self.map.len());
        assert!(fits, "a record that doesn't fit goes to the next segment");
        // SAFETY: the range is inside the map, just checked; the map lives as long as `self`; nobody
        // reads or writes these bytes of the map at the same time, as the caller sees to that and
        // recovery maps only what is before the tail. The file is as long as the map and its blocks
        // are allocated (since it was prepared), so that the copy can't fault.
        unsafe {
            std::ptr::copy_nonoverlapping(
                bytes.as_ptr(),
                self.map.as_mut_ptr().add(position),
                bytes.len(),
            );
        }
    }
}

/// Creates segment files.
pub(crate) struct Workshop<'a> {
    pub(crate) files: &'a dyn Files,
    pub(crate) directory: &'a Path,
    pub(crate) log_id: u128,
    pub(crate) durability: Durability,
    /// See [`Segment::is_hot`].
    pub(crate) is_hot: bool,
}

impl Workshop<'_> {
    fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// Creates a file full of zeros under the temporary name.
    pub(crate) fn fill(&self, capacity: u32) -> io::Result<Box<dyn File>> {
        let file = self.files.create(&self.path(PREPARED_NAME))?;
        // The page cache may keep each piece as one folio, all of whose blocks every later write and sync goes through.
        let piece_bytes = match self.durability {
            Durability::Always => 32 << 10,
            Durability::Everysec | Durability::Os => ZEROS_BYTES,
        };
        if let Err(error) = fill_in_pieces(&*file, 0..capacity.into(), piece_bytes) {
            self.discard();
            return Err(error);
        }
        Ok(file)
    }

    /// The same without writing the zeros, where the file system can. Syncs of that file take longer, since they have to
    /// mark its blocks as written.
    pub(crate) fn allocate(&self, capacity: u32) -> io::Result<Box<dyn File>> {
        let file = self.files.create(&self.path(PREPARED_NAME))?;
        file.allocate(capacity.into())
            .map(|()| file)
            .or_else(|_| self.fill(capacity))
    }

    /// Renames an old segment of full size to the temporary name, to recycle it.
    pub(crate) fn reopen(&self, old: &Path) -> io::Result<Box<dyn File>> {
        self.files.rename(old, &self.path(PREPARED_NAME))?;
        self.files.open(&self.path(PREPARED_NAME))
    }

    /// Turns a file from `fill` or `reopen` into a segment: writes its header, syncs it, and gives it its final name.
    pub(crate) fn finish(
        &self,
        number: u32,
        file: Box<dyn File>,
        recycled: bool,
    ) -> io::Result<Segment> {
        let header = SegmentHeader {
            number,
            log_id: self.log_id,
            recycled,
        };
        let mut segment = Segment::open(number, file)?;
        if self.is_hot {
            segment.is_hot = true;
            calls().advise_huge_pages(&segment.map);
        }
        segment.write(&header.encode(), 0)?;
        segment.sync_before(SEGMENT_HEADER_BYTES)?;
        self.files
            .rename(&self.path(PREPARED_NAME), &self.path(&segment_name(number)))?;
        self.files.sync_directory(self.directory)?;
        Ok(segment)
    }

    /// Removes an unfinished segment. If even that fails, the next attempt truncates the file.
    pub(crate) fn discard(&self) {
        let _ = self.files.remove(&self.path(PREPARED_NAME));
    }
}
