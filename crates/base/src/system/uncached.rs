//! Reads and writes a file with direct I/O, or else drops its pages from the cache afterwards.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::pin::Pin;

use super::calls;

/// Direct I/O works where address, length and offset are multiples of this.
pub const DIRECT_ALIGNMENT: usize = 4096;
/// Reads queue behind each write, and its bytes are copied for alignment.
const WRITE_BYTES_MAX: usize = 512 << 10;

/// A read that has started.
pub type PendingRead = Pin<Box<dyn Future<Output = io::Result<Vec<u8>>> + Send>>;

pub struct OpenFile {
    pub file: File,
    pub is_direct: bool,
    alignment: usize,
}

impl OpenFile {
    pub fn new(file: File, wants_direct_io: bool) -> OpenFile {
        if wants_direct_io
            && let alignment @ 1..=DIRECT_ALIGNMENT =
                calls().direct_alignment(&file).unwrap_or(DIRECT_ALIGNMENT)
            && calls().set_direct(&file, true).is_ok()
        {
            return OpenFile {
                file,
                is_direct: true,
                alignment,
            };
        }
        // Pages that were read ahead would stay in the cache.
        calls().advise_random(&file);
        OpenFile {
            file,
            is_direct: false,
            alignment: rustix::param::page_size(),
        }
    }

    /// Returns a buffer for the aligned blocks around a range of the file.
    pub fn buffer(&self, offset: u64, length: usize) -> Buffer {
        let before = offset as usize % self.alignment;
        let blocks = (before + length).next_multiple_of(self.alignment);
        let memory = vec![0u8; blocks + self.alignment];
        let start = memory.as_ptr().addr().wrapping_neg() % self.alignment;
        Buffer {
            memory,
            blocks: start..start + blocks,
            offset: offset - before as u64,
            wanted: before..before + length,
        }
    }

    pub fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut buffer = self.buffer(offset, length);
        let (start, mut filled) = (buffer.offset, 0);
        while filled < buffer.wanted.end {
            match self
                .file
                .read_at(&mut buffer.blocks()[filled..], start + filled as u64)
            {
                Ok(0) => break,
                Ok(bytes) => filled += bytes,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
            // Only the end of the file is not aligned, and a direct read from there would be refused.
            if self.is_direct && !filled.is_multiple_of(self.alignment) {
                break;
            }
        }
        if !self.is_direct {
            self.uncache(start, buffer.blocks.len());
        }
        buffer.finish(filled)
    }

    pub fn write(&self, mut offset: u64, bytes: &[u8]) -> io::Result<()> {
        if !self.is_direct {
            self.file.write_all_at(bytes, offset)?;
            // Dirty pages can't be dropped, and a failure of their writeback would show when the values have left memory.
            self.file.sync_data()?;
            self.uncache(offset, bytes.len());
            return Ok(());
        }
        let mut buffer = self.buffer(0, bytes.len().min(WRITE_BYTES_MAX));
        for chunk in bytes.chunks(WRITE_BYTES_MAX) {
            let aligned = &mut buffer.blocks()[..chunk.len()];
            aligned.copy_from_slice(chunk);
            self.file.write_all_at(aligned, offset)?;
            offset += chunk.len() as u64;
        }
        Ok(())
    }

    fn uncache(&self, offset: u64, length: usize) {
        calls().uncache(&self.file, Some(offset..offset + length as u64));
    }
}

/// Aligned memory for whole blocks of a file.
pub struct Buffer {
    memory: Vec<u8>,
    /// The aligned part of `memory`.
    blocks: Range<usize>,
    /// The position of the blocks in the file.
    pub offset: u64,
    /// The part of the blocks that was asked for.
    wanted: Range<usize>,
}

impl Buffer {
    pub fn blocks(&mut self) -> &mut [u8] {
        &mut self.memory[self.blocks.clone()]
    }

    /// Returns the wanted bytes, after `filled` bytes of the blocks have been read.
    pub fn finish(mut self, filled: usize) -> io::Result<Vec<u8>> {
        if filled < self.wanted.end {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        let wanted = self.blocks.start + self.wanted.start..self.blocks.start + self.wanted.end;
        // Loads are limited by the size of their values, and the blocks around a small one are many times that.
        if wanted.len() < self.memory.len() / 8 * 7 {
            return Ok(self.memory[wanted].to_vec());
        }
        self.memory.truncate(wanted.end);
        self.memory.drain(..wanted.start);
        Ok(self.memory)
    }
}
