//! The calls of Linux.

mod files;
mod process;
mod read_ring;
mod socket_ring;
mod sockets;

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::{ffi::OsStrExt, net};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use memmap2::{MmapMut, MmapOptions, MmapRaw};
use rustix::fs::{self, CWD, FallocateFlags, MemfdFlags, OFlags, RenameFlags};
use rustix::net::SendFlags;
use rustix::time::Timespec;

pub use self::process::{boot_id, resident_memory};
use super::Calls;
use super::processor::Times;
use super::transfer::{Each, Transfer};
use super::uncached::{OpenFile, PendingRead};

/// The interface on which event loops wait.
pub const EVENT_API: &str = "epoll";
pub(super) const NO_SIGPIPE: SendFlags = SendFlags::NOSIGNAL;

/// Returns a directory whose files last until a reboot, whatever happens to other file systems.
pub fn shared_memory() -> PathBuf {
    "/dev/shm".into()
}

pub(super) struct Linux;

// Errors of advice are ignored.
impl Calls for Linux {
    #[inline]
    fn uptime(&self) -> Timespec {
        // Through the C library, like `Instant`, so that `tools/slow-clock` slows leases and timers alike.
        let mut now = libc::timespec::default();
        // SAFETY: the call writes only to `now`.
        let status = unsafe { libc::clock_gettime(libc::CLOCK_BOOTTIME, &raw mut now) };
        assert_eq!(status, 0, "Linux has had this clock since 2.6.39");
        Timespec {
            tv_sec: now.tv_sec,
            tv_nsec: now.tv_nsec,
        }
    }

    fn set_thread_niceness(&self, niceness: i32) {
        let _ = rustix::process::setpriority_process(Some(rustix::thread::gettid()), niceness);
    }

    fn main_thread_times(&self) -> Option<Times> {
        process::main_thread_times()
    }

    fn memory_limit(&self) -> Option<u64> {
        process::memory_limit()
    }

    fn executed_path(&self) -> io::Result<PathBuf> {
        std::path::absolute(OsStr::from_bytes(rustix::param::linux_execfn().to_bytes()))
    }

    fn running_program(&self) -> Option<&'static Path> {
        Some(Path::new("/proc/self/exe"))
    }

    fn anonymous_file(&self) -> io::Result<File> {
        Ok(fs::memfd_create("coterie", MemfdFlags::CLOEXEC)?.into())
    }

    fn abstract_address(&self, name: &[u8]) -> io::Result<net::SocketAddr> {
        net::SocketAddr::from_abstract_name(name)
    }

    fn socket_owner(&self, local: SocketAddr, remote: SocketAddr) -> io::Result<Option<u32>> {
        Ok(sockets::owner([local, remote]))
    }

    fn transfer_together(&self, transfers: &mut [Transfer<'_>]) -> Option<Each<usize>> {
        socket_ring::transfer(transfers)
    }

    fn start_read(&self, file: Arc<OpenFile>, offset: u64, length: usize) -> Option<PendingRead> {
        read_ring::start_read(file, offset, length)
    }

    fn is_copy_on_write(&self, original: &Path, copy: &Path) -> bool {
        files::is_copy_on_write(original, copy)
    }

    fn mount_id(&self, path: &Path) -> Option<u64> {
        files::mount_id(path)
    }

    fn sync_file_system(&self, path: &Path) -> io::Result<()> {
        Ok(fs::syncfs(File::open(path)?)?)
    }

    fn has_direct_io(&self, directory: &Path) -> bool {
        files::has_direct_io(directory)
    }

    fn direct_alignment(&self, file: &File) -> Option<usize> {
        files::direct_alignment(file)
    }

    fn set_direct(&self, file: &File, is_direct: bool) -> io::Result<()> {
        let mut flags = OFlags::empty();
        flags.set(OFlags::DIRECT, is_direct);
        Ok(fs::fcntl_setfl(file, flags)?)
    }

    fn zero(&self, file: &File, length: u64) -> io::Result<()> {
        Ok(fs::fallocate(file, FallocateFlags::ZERO_RANGE, 0, length)?)
    }

    fn sync_before(&self, file: &File, length: usize) -> io::Result<()> {
        // Here, `msync` is `fdatasync` for a range of the file, through whatever map that was written.
        match MmapOptions::new().len(length).map_raw(file) {
            Ok(map) => map.flush(),
            Err(_) => file.sync_data(),
        }
    }

    fn exchange(&self, one: &Path, other: &Path) -> io::Result<()> {
        let flags = RenameFlags::EXCHANGE;
        Ok(fs::renameat_with(CWD, one, CWD, other, flags)?)
    }

    fn advise_random(&self, file: &File) {
        let _ = fs::fadvise(file, 0, None, fs::Advice::Random);
    }

    fn uncache(&self, file: &File, range: Option<Range<u64>>) {
        let (start, length) = range.map_or((0, None), |it| {
            (it.start, NonZeroU64::new(it.end - it.start))
        });
        let _ = fs::fadvise(file, start, length, fs::Advice::DontNeed);
    }

    fn advise_huge_pages(&self, map: &MmapRaw) {
        let _ = map.advise(memmap2::Advice::HugePage);
    }

    fn advise_buffer_of_huge_pages(&self, buffer: &MmapMut) {
        let _ = buffer.advise(memmap2::Advice::HugePage);
    }

    fn prefault(&self, map: &MmapRaw, range: Range<usize>) {
        // Kernels before 5.14 lack this.
        let _ = map.advise_range(memmap2::Advice::PopulateWrite, range.start, range.len());
    }

    fn split_folio(&self, map: &MmapRaw, position: usize) {
        assert!(position < map.len(), "inside the map");
        let page = position - position % rustix::param::page_size();
        // To treat one page as cold, the kernel splits its folio, provided that this is mapped and clean.
        for advice in [libc::MADV_POPULATE_READ, libc::MADV_COLD] {
            // SAFETY: the page is inside the map, and neither advice changes its contents.
            unsafe { libc::madvise(map.as_mut_ptr().add(page).cast(), 1, advice) };
        }
    }
}
