//! Moves recorded replies that a retry may still need from memory to temporary files.

use std::io::{self, BufWriter, Write};

use bytes::Bytes;
use coterie_disk::wal::MappedFile;

use crate::{Engine, spool};

const BUFFER_BYTES: usize = 64 << 10;

impl Engine {
    /// Spills the old replies, and those above their share of the pool or `bytes_max`. Blocks.
    pub fn spill_replies(&self, bytes_max: usize) -> io::Result<()> {
        self.store.large_replies().spill(bytes_max, |replies| {
            let file = spool::create(self, replies.iter().map(Bytes::len).sum())?;
            let mut file = BufWriter::with_capacity(BUFFER_BYTES, file);
            replies.iter().try_for_each(|it| file.write_all(it))?;
            MappedFile::of(file.into_inner()?).map(Bytes::from_owner)
        })
    }
}
