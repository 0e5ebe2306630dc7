//! Copies an exported RDB file without the keys of module types, which keep a server without the modules from loading it.

use crc::{Digest, Table};

use super::layout::opcodes;
use super::{FileError, FileReader, Item};
use crate::export::TALLY;
use crate::{CHECKSUM, kinds, put_number};

/// The filter of one file, which has to begin with an auxiliary field, as exports do.
pub struct ModuleFilter {
    reader: FileReader,
    /// The bytes behind the last item. The reader has used the first `used` of them, such as the expiry of the next key.
    pending: Vec<u8>,
    used: usize,
    checksum: Digest<'static, u64, Table<16>>,
    skipped: u64,
    keeps_arrays: bool,
    outcome: Option<Result<(), FileError>>,
}

impl ModuleFilter {
    pub fn new(keeps_arrays: bool) -> Self {
        ModuleFilter {
            reader: FileReader::in_parts(true),
            pending: Vec::new(),
            used: 0,
            checksum: CHECKSUM.digest(),
            skipped: 0,
            keeps_arrays,
            outcome: None,
        }
    }

    /// Takes the next bytes, and returns those of the copy. Anything behind the file's end or behind damage is ignored.
    pub fn pass(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        if self.outcome.is_none() {
            self.pending.extend_from_slice(bytes);
            self.outcome = self.copy_items(&mut out).transpose();
            self.checksum.update(&out);
            if self.outcome == Some(Ok(())) {
                out.extend(self.checksum.clone().finalize().to_le_bytes());
            }
        }
        out
    }

    /// Returns `None` if the file goes on.
    fn copy_items(&mut self, out: &mut Vec<u8>) -> Result<Option<()>, FileError> {
        let mut start = 0;
        loop {
            let (length, item) = self.reader.read_unsplit(&self.pending[self.used..])?;
            self.used += length;
            let mut skip = |database| {
                self.skipped += 1;
                // The records before the key may have selected it.
                out.push(opcodes::SELECT);
                put_number(database, out);
            };
            match item {
                None => break,
                Some(Item::Foreign { database, .. }) => skip(database),
                Some(Item::Key(key))
                    if super::large::is_module(key.kind)
                        && !(key.kind == kinds::ARRAY && self.keeps_arrays) =>
                {
                    skip(key.database)
                }
                // It counts the skipped keys too.
                Some(Item::Aux { name, .. }) if *name == *TALLY.as_bytes() => {}
                Some(Item::End) => {
                    out.push(opcodes::END);
                    return Ok(Some(()));
                }
                Some(_) => out.extend_from_slice(&self.pending[start..self.used]),
            }
            start = self.used;
        }
        self.pending.drain(..start);
        self.used -= start;
        Ok(None)
    }

    /// Returns the number of skipped keys.
    ///
    /// # Errors
    /// The file is damaged or incomplete.
    pub fn finish(self) -> Result<u64, FileError> {
        let truncated = || Err(self.reader.truncated(&self.pending[self.used..]));
        self.outcome.unwrap_or_else(truncated)?;
        Ok(self.skipped)
    }
}
