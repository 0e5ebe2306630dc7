//! The disk of a node: ext4 on a loop device with direct I/O, which can fill up and lose power.

use std::fs::{self, File};
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};

use rand::RngExt;
use rand::rngs::StdRng;
use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate, syncfs};
use rustix::ioctl;
use rustix::thread::{UnshareFlags, unshare_unsafe};

use crate::error::{During, Result};
use crate::system::{command, entries, output};

const SIZE: u64 = 512 << 20;
const PAGE: u64 = 4096;

/// Gives this thread and those that it starts mounts of their own, which vanish however the process ends.
pub fn keep_mounts_private() -> Result {
    // SAFETY: only the mount namespace is left; file descriptors stay shared with other threads.
    unsafe { unshare_unsafe(UnshareFlags::NEWNS) }
        .during("making a mount namespace, which needs root")?;
    output(command("mount").args(["--make-rprivate", "/"])).map(drop)
}

pub struct Disk {
    image: PathBuf,
    mount: PathBuf,
}

impl Disk {
    /// Makes an empty disk, and mounts it at a new directory.
    pub fn new(mount: PathBuf) -> Result<Self> {
        fs::create_dir(&mount).during(mount.display())?;
        let disk = Disk {
            image: mount.with_extension("img"),
            mount,
        };
        File::create_new(&disk.image)
            .and_then(|file| file.set_len(SIZE))
            .during(disk.image.display())?;
        let layout = ["-q", "-m0", "-b4096", "-N4096", "-Elazy_journal_init=1"];
        output(command("mkfs.ext4").args(layout).arg(&disk.image))?;
        disk.attach()?;
        Ok(disk)
    }

    fn attach(&self) -> Result {
        let device = output(
            command("losetup")
                .args(["--find", "--show", "--direct-io=on"])
                .arg(&self.image),
        )?;
        let mounted = output(command("mount").args(["-text4", &device]).arg(&self.mount));
        // The kernel puts this off until the device is unmounted.
        output(command("losetup").args(["--detach", &device]))?;
        mounted.map(drop)
    }

    /// Returns the data directory of the node.
    pub fn data(&self) -> PathBuf {
        self.mount.join("data")
    }

    fn root(&self) -> Result<File> {
        File::open(&self.mount).during(self.mount.display())
    }

    pub fn sync(&self) -> Result {
        syncfs(self.root()?).during("syncing a disk")
    }

    /// Takes all free space.
    pub fn fill(&self) -> Result {
        let filler = File::create(self.mount.join("filler")).during("filling a disk")?;
        let mut length = 0;
        for step in [PAGE << 12, PAGE << 6, PAGE] {
            while fallocate(&filler, FallocateFlags::empty(), length, step).is_ok() {
                length += step;
            }
        }
        Ok(())
    }

    /// Gives back what [`Self::fill`] took, if anything.
    pub fn free(&self) -> Result {
        entries(&self.mount, "filler")
            .iter()
            .try_for_each(fs::remove_file)
            .during("freeing a disk")
    }

    /// Has some pages written that were not synced, as the kernel may do at any time and in any order.
    pub fn write_some_pages(&self, mut random: StdRng) {
        let files = entries(&self.data(), "").into_iter().flat_map(File::open);
        for file in files {
            let pages = file.metadata().map_or(0, |it| it.len().div_ceil(PAGE));
            for page in (0..pages).filter(|_| random.random_bool(0.2)) {
                // A page that is not written is just as likely a case.
                let _ = fadvise(&file, page * PAGE, NonZeroU64::new(PAGE), Advice::DontNeed);
            }
        }
    }

    /// Ends all writing at this moment, also in the middle of a sync. A copy of the image would take a while, during
    /// which the kernel writes on; freezing the file system would sync it.
    pub fn cut_power(&self) -> Result {
        const EXT4_IOC_SHUTDOWN: ioctl::Opcode = ioctl::opcode::read::<u32>(b'X', 125);
        const WITHOUT_FLUSH: u32 = 2;
        let root = self.root()?;
        // Without the mount, this would hit the file system of the machine.
        let device = |path: &Path| {
            rustix::fs::stat(path)
                .map(|it| it.st_dev)
                .during(path.display())
        };
        assert_ne!(
            device(&self.mount)?,
            device(&self.image)?,
            "the disk is mounted"
        );
        // SAFETY: the request takes a pointer to 32 bits of flags, which it only reads.
        unsafe {
            ioctl::ioctl(
                root,
                ioctl::Setter::<EXT4_IOC_SHUTDOWN, u32>::new(WITHOUT_FLUSH),
            )
        }
        .during("shutting a disk down")
    }

    /// Drops the page cache, and mounts what has reached the image.
    pub fn remount(&self) -> Result {
        output(command("umount").arg(&self.mount))?;
        self.attach()?;
        self.free()
    }

    /// Copies the image, with all that is in the page cache. The node must be stopped.
    pub fn take_snapshot(&self) -> Result {
        self.sync()?;
        let snapshot = self.image.with_extension("snapshot");
        output(command("cp").arg(&self.image).arg(snapshot)).map(drop)
    }

    pub fn restore_snapshot(&self) -> Result {
        let snapshot = self.image.with_extension("snapshot");
        fs::rename(&snapshot, &self.image).during(snapshot.display())?;
        self.remount()
    }

    /// Mounts the image again as after a reboot.
    pub fn reboot(&self) -> Result {
        self.remount()?;
        // The kernel's boot id can't change, so the one that the node has noted does.
        for noted in entries(&self.data(), "BOOT") {
            fs::write(&noted, "before the power loss\n").during(noted.display())?;
        }
        self.sync()
    }

    pub fn copy_data(&self, to: &Path) -> Result {
        output(
            command("cp")
                .args(["-a", "--sparse=always"])
                .arg(self.data())
                .arg(to),
        )
        .map(drop)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Leftovers go with the namespace and the directory of the run.
        let _ = output(command("umount").arg(&self.mount));
        let _ = fs::remove_dir(&self.mount);
        let _ = fs::remove_file(&self.image);
        let _ = fs::remove_file(self.image.with_extension("snapshot"));
    }
}
