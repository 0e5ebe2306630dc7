//! Appends bytes to the file of a checkpoint, in large writes and with regular syncs.

use std::io;

use crate::wal::files::{File, write_all_at};
use crate::wal::huge_page::{HUGE_PAGE_BYTES, HugePage};

/// A sync after this many bytes keeps the dirty pages few, so that no sync of the log has to wait for the whole checkpoint.
const SYNC_BYTES: u64 = 8 << 20;

pub(super) struct Output {
    file: Box<dyn File>,
    buffer: HugePage,
    buffered: usize,
    written: u64,
    is_direct: bool,
}

impl Output {
    pub fn new(file: Box<dyn File>) -> io::Result<Self> {
        Ok(Output {
            file,
            buffer: HugePage::new()?,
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
            let (now, later) = bytes.split_at(bytes.len().min(HUGE_PAGE_BYTES - self.buffered));
            self.buffer.bytes()[self.buffered..][..now.len()].copy_from_slice(now);
            self.buffered += now.len();
            bytes = later;
            if self.buffered == HUGE_PAGE_BYTES {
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
        let bytes = &self.buffer.bytes()[..self.buffered];
        if self.is_direct {
            match self.file.write_direct(bytes, self.written) {
                Err(error) if error.kind() == io::ErrorKind::Unsupported => self.is_direct = false,
                written => written?,
            }
        }
        if !self.is_direct {
            write_all_at(&*self.file, bytes, self.written)?;
        }
        self.written += std::mem::take(&mut self.buffered) as u64;
        Ok(())
    }
}
