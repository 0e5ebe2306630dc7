//! The calls that differ between operating systems. No other module of the server knows which system it runs on.
//!
//! [`Calls`] has those that only Linux offers, each with a portable variant, which macOS uses. Tests on Linux choose
//! the portable variants with `COTERIE_TEST_PORTABLE=1`. The functions of `os` are those that each system has its own
//! call for.
//!
//! Syncs are not here: on macOS, `sync_all` and `sync_data` of the standard library are `F_FULLFSYNC`, which also
//! flushes the drive's cache. `fsync` and `msync` don't do that there, so nothing may call them instead.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;
pub mod processor;
pub mod transfer;
pub mod uncached;

use std::fs::File;
use std::io;
use std::io::ErrorKind::Unsupported;
use std::net::SocketAddr;
use std::ops::Range;
use std::os::unix::net;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use memmap2::{MmapMut, MmapRaw};
use rustix::time::{ClockId, Timespec, clock_gettime};

#[cfg(target_os = "linux")]
use self::linux as os;
#[cfg(target_os = "macos")]
use self::macos as os;
pub use self::os::{EVENT_API, boot_id, resident_memory, shared_memory};
use self::processor::Times;
use self::transfer::{Each, Transfer};
use self::uncached::{OpenFile, PendingRead};

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
compile_error!("Coterie runs on Linux and macOS only");

/// Returns the variants that this process uses.
#[inline]
pub fn calls() -> &'static dyn Calls {
    #[cfg(target_os = "linux")]
    if !crate::test_hooks::wants_portable_calls() {
        return &linux::Linux;
    }
    &Portable
}

struct Portable;

impl Calls for Portable {}

/// Physical memory of the process, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Resident {
    pub total: usize,
    /// The part that mapped files take, which the system can reclaim.
    pub files: usize,
}

/// Returns the physical memory of the machine, in bytes; 0 if the system doesn't tell.
pub fn total_memory() -> u64 {
    // SAFETY: the call only takes a number.
    let pages = unsafe { libc::sysconf(libc::_SC_PHYS_PAGES) };
    u64::try_from(pages).unwrap_or(0) * rustix::param::page_size() as u64
}

/// Calls that only Linux has. The default methods are their portable variants.
pub trait Calls {
    /// Returns the time since the machine was started. It goes on while the machine sleeps, as leases need it.
    fn uptime(&self) -> Timespec {
        // Unlike that of Linux, the monotonic clock of macOS does (clock_gettime(3)).
        clock_gettime(ClockId::Monotonic)
    }

    /// Sets the niceness of the calling thread, where threads have their own and it is permitted.
    fn set_thread_niceness(&self, _niceness: i32) {}

    /// Returns the processor times of the main thread.
    fn main_thread_times(&self) -> Option<Times> {
        None
    }

    /// Returns the memory limit of the process' container, in bytes.
    fn memory_limit(&self) -> Option<u64> {
        None
    }

    /// Returns the path by which this program was executed, with its links unresolved if the system knows that.
    fn executed_path(&self) -> io::Result<PathBuf> {
        std::env::current_exe()
    }

    /// Returns a path that executes the running program, even if its file was removed.
    fn running_program(&self) -> Option<&'static Path> {
        None
    }

    /// Creates a file that has no name, and that only this account can read. Linux keeps it in memory.
    fn anonymous_file(&self) -> io::Result<File> {
        tempfile::tempfile()
    }

    /// Returns the address of a Unix socket in the abstract namespace.
    fn abstract_address(&self, _name: &[u8]) -> io::Result<net::SocketAddr> {
        Err(Unsupported.into())
    }

    /// Returns the account that has a TCP socket with these addresses open on this machine, if any. Blocks.
    fn socket_owner(&self, _local: SocketAddr, _remote: SocketAddr) -> io::Result<Option<u32>> {
        Err(Unsupported.into())
    }

    /// Makes transfers with one system call, and returns the bytes that each has moved. `None` if it has made none.
    fn transfer_together(&self, _transfers: &mut [Transfer<'_>]) -> Option<Each<usize>> {
        None
    }

    /// Starts to read a file that has direct I/O, on the event loop of the calling thread. That thread must run one
    /// single-threaded runtime with I/O, and no other.
    fn start_read(
        &self,
        _file: Arc<OpenFile>,
        _offset: u64,
        _length: usize,
    ) -> Option<PendingRead> {
        None
    }

    /// Whether overwriting allocated blocks in the directory of `original` may take new space. If the type of the file
    /// system doesn't tell, tries to clone `original` to `copy`, which is removed again.
    ///
    /// The write-ahead log then stores nothing through a map, which is also why a sync needs no `msync` on macOS.
    fn is_copy_on_write(&self, _original: &Path, _copy: &Path) -> bool {
        true
    }

    /// Returns a number other than 0 that, within one boot, stays the same exactly as long as the file system of a path keeps its
    /// page cache: it changes with a new mount of the device, but not with a bind mount or a mount namespace.
    fn mount_id(&self, _path: &Path) -> Option<u64> {
        None
    }

    /// Syncs the whole file system of a path. Fails if any write to it has failed since the last such call.
    fn sync_file_system(&self, _path: &Path) -> io::Result<()> {
        Err(Unsupported.into())
    }

    /// Whether direct I/O and [`Calls::exchange`] are worth trying in a directory.
    fn has_direct_io(&self, _directory: &Path) -> bool {
        false
    }

    /// Returns the alignment that direct I/O on a file needs, if the system tells; 0 if the file has no direct I/O.
    fn direct_alignment(&self, _file: &File) -> Option<usize> {
        None
    }

    /// Sets whether reads and writes of a file bypass the page cache.
    fn set_direct(&self, _file: &File, _is_direct: bool) -> io::Result<()> {
        Err(Unsupported.into())
    }

    /// Makes the first `length` bytes of a file read as zeros without writing them. It keeps its disk space.
    fn zero(&self, _file: &File, _length: u64) -> io::Result<()> {
        Err(Unsupported.into())
    }

    /// Makes at least the first `length` bytes of a file durable.
    fn sync_before(&self, file: &File, _length: usize) -> io::Result<()> {
        file.sync_data()
    }

    /// Gives two files each other's names, atomically.
    fn exchange(&self, _one: &Path, _other: &Path) -> io::Result<()> {
        Err(Unsupported.into())
    }

    /// Advises the system not to read ahead in a file.
    fn advise_random(&self, _file: &File) {}

    /// Advises the system to drop a range of a file from the page cache, or all of it.
    fn uncache(&self, _file: &File, _range: Option<Range<u64>>) {}

    /// Advises the system to use huge pages for a map.
    fn advise_huge_pages(&self, _map: &MmapRaw) {}

    /// The same for anonymous memory.
    fn advise_buffer_of_huge_pages(&self, _buffer: &MmapMut) {}

    /// Advises the system to prefault a range of a map for writing. Its contents don't change.
    fn prefault(&self, _map: &MmapRaw, _range: Range<usize>) {}

    /// Advises the system to split the folio at a position of a file's map into pages. Its contents don't change.
    fn split_folio(&self, _map: &MmapRaw, _position: usize) {}
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Seek, Write};
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn the_system_tells_its_boot_and_memory() {
        assert!(boot_id().is_some_and(|id| id.len() == 36));
        let held = std::hint::black_box(vec![1u8; 32 << 20]);
        let Resident { total, files } = resident_memory().unwrap();
        assert!(total - files >= held.len() && (total as u64) < total_memory());
    }

    #[test]
    fn an_anonymous_file_keeps_its_bytes_under_no_name() {
        for calls in [calls(), &Portable] {
            let (mut file, mut text) = (calls.anonymous_file().unwrap(), String::new());
            file.write_all(b"secret").unwrap();
            file.rewind().unwrap();
            file.read_to_string(&mut text).unwrap();
            assert_eq!((&*text, file.metadata().unwrap().nlink()), ("secret", 0));
        }
    }
}
