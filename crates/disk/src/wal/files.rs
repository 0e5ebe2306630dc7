//! File system operations that the log uses, as traits so that tests can inject faults.

use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::{fs, io};

use coterie_base::system::calls;
use memmap2::{Advice, Mmap, MmapOptions, MmapRaw};

use super::space::{self, Space};
pub(crate) use coterie_base::system::uncached::DIRECT_ALIGNMENT;

/// Usual size of a write of zeros.
pub(crate) const ZEROS_BYTES: u64 = 1 << 20;

/// Keeps other crates from overriding a method.
#[derive(Clone, Copy, Debug)]
pub struct Sealed;

/// An open file of the log.
pub trait File: Send + Sync {
    /// The length in bytes.
    fn size(&self) -> io::Result<u64>;
    /// Writes some of `bytes` at `offset` and returns how many.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize>;
    /// Makes data and length durable, including writes through a map (`fdatasync`).
    fn sync(&self) -> io::Result<()>;
    /// Maps the first `length` bytes for writing; the file must be at least as long.
    fn map(&self, length: usize) -> io::Result<MmapRaw>;
    /// Maps the first `length` bytes for reading; the file must be at least as long. The map must be a shared one of the
    /// file, since readers drop its pages and read them again.
    fn map_for_reading(&self, length: usize) -> io::Result<Mmap>;
    /// Whether those maps are known to be backed by the file. Other crates can't name the argument, so they can't claim it.
    fn has_shared_maps(&self, _: Sealed) -> bool {
        false
    }
    /// Gives an empty file this length and its disk space, without writing to it (`fallocate`).
    fn allocate(&self, _length: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Makes all of it read as zeros without a look at the disk. It keeps its length and its disk space.
    fn blank(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Takes its pages out of the page cache, as far as they are synced and not mapped.
    fn uncache(&self) {}
    /// Whether any process has opened it anew and called [`File::map_for_reading`], and still has the file or the map.
    fn is_mapped_for_reading(&self) -> bool {
        false
    }
    /// Like [`File::sync`], but may leave out what lies after the first `length` bytes.
    fn sync_before(&self, _length: usize) -> io::Result<()> {
        self.sync()
    }
    /// Writes all of `bytes` without the page cache (`O_DIRECT`). Their address, their length and `offset` are multiples of
    /// 4096, and nothing else writes to the file meanwhile. A sync is still needed.
    fn write_direct(&self, _bytes: &[u8], _offset: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// The directory operations of the log.
pub trait Files: Send + Sync {
    /// Creates the directory and its parents if they don't exist.
    fn create_directory(&self, path: &Path) -> io::Result<()>;
    /// Creates or truncates a file, for reading and writing.
    fn create(&self, path: &Path) -> io::Result<Box<dyn File>>;
    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>>;
    /// Opens an existing file for reading.
    fn open_for_reading(&self, path: &Path) -> io::Result<Box<dyn File>>;
    /// Renames a file, replacing any file that has the new name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Returns the names in a directory that are UTF-8, in no particular order.
    fn list(&self, directory: &Path) -> io::Result<Vec<String>>;
    /// Makes creations, renames and removals in a directory durable.
    fn sync_directory(&self, directory: &Path) -> io::Result<()>;
    /// Whether overwriting a file can take new disk space although all of it is allocated (copy-on-write). If the type
    /// of the file system doesn't tell, this tries to clone `original` to `copy`, which is removed again.
    fn takes_space_again(&self, original: &Path, copy: &Path) -> bool {
        calls().is_copy_on_write(original, copy)
    }
    /// Returns the size and the free space of a directory's file system.
    fn space(&self, directory: &Path) -> io::Result<Space> {
        space::space(directory)
    }
    /// Whether [`File::write_direct`] and [`Files::exchange`] are worth trying in a directory.
    fn has_direct_io(&self, _directory: &Path) -> bool {
        false
    }
    /// Gives two files each other's names, atomically.
    fn exchange(&self, _one: &Path, _other: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// Writes all of `bytes` at `offset`, however many calls it takes.
pub(crate) fn write_all_at(file: &dyn File, mut bytes: &[u8], mut offset: u64) -> io::Result<()> {
    while !bytes.is_empty() {
        match file.write_at(bytes, offset) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(n) => {
                bytes = &bytes[n..];
                offset += n as u64;
            }
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(())
}

/// Overwrites `from..to` with zeros, syncing every few MiB so that no other sync has to wait for
/// all of it, and once at the end.
pub(crate) fn fill_with_zeros(file: &dyn File, from: u64, to: u64) -> io::Result<()> {
    fill_in_pieces(file, from..to, ZEROS_BYTES)
}

/// The same with writes of a given size.
pub(crate) fn fill_in_pieces(
    file: &dyn File,
    range: Range<u64>,
    piece_bytes: u64,
) -> io::Result<()> {
    const SYNC_EVERY: u64 = 8 << 20;
    let (from, to) = (range.start, range.end);
    let zeros = vec![0; piece_bytes.min(to.saturating_sub(from)) as usize];
    let (mut at, mut unsynced) = (from, 0);
    while at < to {
        let length = piece_bytes.min(to - at);
        write_all_at(file, &zeros[..length as usize], at)?;
        at += length;
        unsynced += length;
        if unsynced >= SYNC_EVERY {
            file.sync()?;
            unsynced = 0;
        }
    }
    file.sync()
}

/// Whether an error means that there is no space (or quota) left.
pub(crate) fn is_out_of_space(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// The file system of the machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemFiles;

/// A file, and whether it has `O_DIRECT` at the moment.
struct SystemFile(fs::File, AtomicBool);

impl SystemFile {
    fn boxed(file: fs::File) -> Box<dyn File> {
        Box::new(SystemFile(file, AtomicBool::new(false)))
    }

    fn set_direct(&self, is_direct: bool) -> io::Result<()> {
        if self.1.load(Relaxed) != is_direct {
            calls().set_direct(&self.0, is_direct)?;
            self.1.store(is_direct, Relaxed);
        }
        Ok(())
    }
}

impl File for SystemFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.set_direct(false)?;
        self.0.write_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        Ok(rustix::fs::fallocate(
            &self.0,
            rustix::fs::FallocateFlags::empty(),
            0,
            length,
        )?)
    }

    fn blank(&self) -> io::Result<()> {
        calls().zero(&self.0, self.size()?)
    }

    fn uncache(&self) {
        calls().uncache(&self.0, None);
    }

    fn sync_before(&self, length: usize) -> io::Result<()> {
        calls().sync_before(&self.0, length)
    }

    fn write_direct(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let written = self
            .set_direct(true)
            .and_then(|()| self.0.write_all_at(bytes, offset));
        written.map_err(|error| match error.kind() {
            // The file system has no direct I/O, or the disk has larger blocks.
            io::ErrorKind::InvalidInput => io::Error::new(io::ErrorKind::Unsupported, error),
            _ => error,
        })
    }

    fn map(&self, length: usize) -> io::Result<MmapRaw> {
        MmapOptions::new().len(length).map_raw(&self.0)
    }

    fn is_mapped_for_reading(&self) -> bool {
        self.0.try_lock().is_err() || self.0.unlock().is_err()
    }

    fn has_shared_maps(&self, _: Sealed) -> bool {
        true
    }

    #[allow(unsafe_code)]
    fn map_for_reading(&self, length: usize) -> io::Result<Mmap> {
        // The map keeps the lock after the file is closed. Without locks, nobody takes the file for unread.
        let _ = self.0.try_lock_shared();
        // SAFETY: a map is sound as long as nobody changes the mapped bytes. The directory is locked
        // by this process (or only inspected by a tool), and this process changes bytes only behind
        // what it maps for reading; it recycles no file that is still mapped (see `Recovery`).
        let map = unsafe { MmapOptions::new().len(length).map(&self.0)? };
        let _ = map.advise(Advice::Sequential);
        Ok(map)
    }
}

impl Files for SystemFiles {
    fn create_directory(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let mut options = fs::OpenOptions::new();
        let file = options
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .open(path)?;
        Ok(SystemFile::boxed(file))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let file = fs::OpenOptions::new().read(true).write(true).open(path)?;
        Ok(SystemFile::boxed(file))
    }

    fn open_for_reading(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(SystemFile::boxed(fs::File::open(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(directory)? {
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        fs::File::open(directory)?.sync_all()
    }

    fn has_direct_io(&self, directory: &Path) -> bool {
        calls().has_direct_io(directory)
    }

    fn exchange(&self, one: &Path, other: &Path) -> io::Result<()> {
        calls().exchange(one, other)
    }
}
