//! Appends bytes to the file of a checkpoint, in large writes and with regular syncs.

use std::io;

use memmap2::{Advice, MmapMut};

use crate::wal::files::{File, HUGE_PAGE_BYTES, write_all_at};

/// Size of each write but the last. With smaller ones than those of hot segments, a checkpoint would get little of a busy disk.
const BUFFER_BYTES: usize = 4 << 20;
/// A sync after this many bytes keeps the dirty pages few, so that no sync of the log has to wait for the whole checkpoint.
const SYNC_BYTES: u64 = 8 << 20;

pub(super) struct Output {
    file: Box<dyn File>,
    /// Has the buffer at `start`, the beginning of a huge page.
    memory: MmapMut,
    start: usize,
    buffered: usize,
    written: u64,
    is_direct: bool,
}

impl Output {
    pub fn new(file: Box<dyn File>) -> io::Result<Self> {
        let memory = MmapMut::map_anon(BUFFER_BYTES + HUGE_PAGE_BYTES)?;
        // A disk takes direct writes much faster from contiguous memory. It is only advice.
        let _ = memory.advise(Advice::HugePage);
        let address = memory.as_ptr().addr();
        Ok(Output {
            file,
            start: address.next_multiple_of(HUGE_PAGE_BYTES) - address,
            memory,
            buffered: 0,
            written: 0,
            is_direct: false,
        })
    }

    /// Lets full buffers bypass the page cache.
    pub fn use_direct_io(&mut self) {
        self.is_direct = true;
    }

    /// Returns the number of appended bytes.
    pub fn position(&self) -> u64 {
        self.written + self.buffered as u64
    }

    pub fn append(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let (now, later) = bytes.split_at(bytes.len().min(BUFFER_BYTES - self.buffered));
            self.memory[self.start + self.buffered..][..now.len()].copy_from_slice(now);
            self.buffered += now.len();
            bytes = later;
            if self.buffered == BUFFER_BYTES {
                self.write_buffer()?;
                if self.written.is_multiple_of(SYNC_BYTES) {
                    self.file.sync()?;
                }
            }
        }
        Ok(())
    }

    /// Writes the rest, and makes all of it durable.
    pub fn finish(&mut self) -> io::Result<()> {
        self.is_direct = false;
        self.write_buffer()?;
        self.file.sync()
    }

    fn write_buffer(&mut self) -> io::Result<()> {
        let bytes = &self.memory[self.start..][..self.buffered];
        match self
            .is_direct
            .then(|| self.file.write_direct(bytes, self.written))
        {
            Some(Ok(())) => {}
            Some(Err(error)) if error.kind() != io::ErrorKind::Unsupported => return Err(error),
            _ => write_all_at(&*self.file, bytes, self.written)?,
        }
        self.written += std::mem::take(&mut self.buffered) as u64;
        Ok(())
    }
}
