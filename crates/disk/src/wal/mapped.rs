//! A temporary file that is read through a memory map.

use std::fs::File;
use std::{io, thread};

use memmap2::Mmap;

/// The bytes of a file without a name, which is deleted when this is dropped.
pub struct MappedFile(Option<Mmap>);

impl MappedFile {
    /// Maps a file through its only descriptor.
    #[allow(unsafe_code)]
    pub fn of(file: File) -> io::Result<Self> {
        // SAFETY: nobody can change a file that has neither a name nor a descriptor.
        Ok(MappedFile(Some(unsafe { Mmap::map(&file)? })))
    }
}

impl AsRef<[u8]> for MappedFile {
    fn as_ref(&self) -> &[u8] {
        self.0.as_deref().unwrap_or_default()
    }
}

impl Drop for MappedFile {
    fn drop(&mut self) {
        // The deletion may wait for the disk. It happens here only if no thread can be started.
        let (map, thread) = (self.0.take(), thread::Builder::new().name("unmap".into()));
        let _ = thread.spawn(move || drop(map));
    }
}
