//! Writes chunks that are about to be synced with direct I/O, which spares the sync a writeback of the page cache.
//!
//! Direct I/O takes whole blocks. So the last block of the log is kept here, and written again with each chunk.

use std::io;

use super::files::DIRECT_ALIGNMENT;
use super::huge_page::{HUGE_PAGE_BYTES, HugePage};
use super::offset::LogOffset;
use super::segment::Segment;

/// The last block of the log.
pub(super) struct LastBlock {
    /// Begins with the bytes of the block that come before `end`. `None` if direct writes are not possible.
    buffer: Option<HugePage>,
    /// End of the last chunk, if the beginning of its last block is known.
    end: Option<LogOffset>,
}

impl LastBlock {
    pub fn new() -> Self {
        LastBlock {
            buffer: HugePage::new().ok(),
            end: None,
        }
    }

    /// Writes the next bytes of a segment, and possibly zeros after them. Nothing may have been stored to the segment's
    /// map, since a page that is dirtied during a direct write would overwrite it.
    pub fn write(&mut self, segment: &Segment, bytes: &[u8], position: u32) -> io::Result<()> {
        let before = position as usize % DIRECT_ALIGNMENT;
        let is_known = self.end.take() == Some(LogOffset::new(segment.number, position));
        let (start, filled) = (position - before as u32, before + bytes.len());
        let length = filled.next_multiple_of(DIRECT_ALIGNMENT);
        let fits = length <= HUGE_PAGE_BYTES.min((segment.capacity - start) as usize);
        let Some(buffer) = self.buffer.as_mut().filter(|_| fits) else {
            return segment.write(bytes, position);
        };
        let blocks = &mut buffer.bytes()[..length];
        blocks[before..filled].copy_from_slice(bytes);
        blocks[filled..].fill(0);
        match is_known.then(|| segment.write_direct(blocks, start)) {
            Some(Err(error)) if error.kind() == io::ErrorKind::Unsupported => {
                self.buffer = None;
                return segment.write(bytes, position);
            }
            Some(written) => written?,
            None => segment.write(bytes, position)?,
        }
        let last = filled - filled % DIRECT_ALIGNMENT;
        blocks.copy_within(last..filled, 0);
        if is_known || last > 0 {
            self.end = Some(LogOffset::new(segment.number, start + filled as u32));
        }
        Ok(())
    }
}
