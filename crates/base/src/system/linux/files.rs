//! The abilities of Linux's file systems.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{AtFlags, StatxFlags, ioctl_ficlone, major, minor, statfs, statx};
use rustix::io::Errno;

/// Types of file systems, as `statfs` tells them. That of ext4 is also that of ext2 and ext3.
const EXT4: u32 = 0xEF53;
const XFS: u32 = 0x5846_5342;
const TMPFS: u32 = 0x0102_1994;
const OVERLAYFS: u32 = 0x794C_7630;

/// Returns the type of the file system that holds a path.
fn kind_of(path: &Path) -> Option<u32> {
    // The type's own width differs between machines.
    statfs(path).ok().map(|answer| answer.f_type as u32)
}

pub(super) fn is_copy_on_write(original: &Path, copy: &Path) -> bool {
    match kind_of(original) {
        // They write allocated blocks in place and can't share them.
        Some(EXT4 | TMPFS) => false,
        // The same, unless it was created with clones, or lies on one that has them.
        Some(XFS | OVERLAYFS) => can_clone(original, copy),
        _ => true,
    }
}

/// Whether the file system supports clones; `true` if that can't be found out.
fn can_clone(original: &Path, copy: &Path) -> bool {
    let cloned = File::open(original)
        .and_then(|from| Ok((from, File::create(copy)?)))
        .and_then(|(from, to)| Ok(ioctl_ficlone(to, from)?));
    let _ = std::fs::remove_file(copy);
    let refused = |error: io::Error| error.raw_os_error() == Some(Errno::OPNOTSUPP.raw_os_error());
    !cloned.is_err_and(refused)
}

/// Returns the inode number of the directory that a mounted file system has in sysfs. The kernel counts those up.
pub(super) fn mount_id(path: &Path) -> Option<u64> {
    // Others can go back to a snapshot while they are mounted, or keep their data elsewhere.
    let driver = match kind_of(path)? {
        EXT4 => "/sys/fs/ext4",
        XFS => "/sys/fs/xfs",
        _ => return None,
    };
    let number = path.metadata().ok()?.dev();
    let link = format!("/sys/dev/block/{}:{}", major(number), minor(number));
    let device = std::fs::read_link(link).ok()?;
    let mounted = Path::new(driver).join(device.file_name()?);
    Some(mounted.metadata().ok()?.ino())
}

pub(super) fn has_direct_io(directory: &Path) -> bool {
    // Others have no disk below them, or would go without their compression.
    matches!(kind_of(directory), Some(EXT4 | XFS))
}

pub(super) fn direct_alignment(file: &File) -> Option<usize> {
    let status = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN).ok()?;
    // Kernels before 6.1 don't tell.
    (status.stx_mask & StatxFlags::DIOALIGN.bits() != 0)
        .then(|| status.stx_dio_offset_align.max(status.stx_dio_mem_align) as usize)
}
