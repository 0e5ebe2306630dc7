//! A log that was cloned, on file systems that share blocks between files: a full disk refuses writes, and the process
//! lives on.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use coterie_harness::install::run;
use coterie_harness::{Options, Program, Server, wait_until};

const MOUNT: &str = r#"mkdir -p "$DISK" && mount -o loop "$IMAGE" "$DISK" && exec "$@""#;

/// A file system in a file, mounted where only the server's process sees it.
struct Disk {
    image: PathBuf,
    mounted_at: PathBuf,
}

impl Disk {
    /// Creates the file system with a program such as `mkfs.xfs`.
    fn make(directory: &Path, make: &str, size: &str) -> Self {
        let (image, mounted_at) = (directory.join("image"), directory.join("disk"));
        let hint = "tests/run faults installs what this test needs";
        run(
            Command::new("truncate").args(["-s", size]).arg(&image),
            hint,
        );
        run(Command::new(make).arg("-q").arg(&image), hint);
        Self { image, mounted_at }
    }

    fn launcher(&self) -> Vec<String> {
        let image = format!("IMAGE={}", self.image.display());
        let at = format!("DISK={}", self.mounted_at.display());
        let words = ["unshare", "-m", "env", &image, &at, "sh", "-c", MOUNT, "sh"];
        words.map(str::to_owned).to_vec()
    }

    /// Returns the path of the file system as the server sees it.
    fn seen_by(&self, server: &Server) -> PathBuf {
        let root = PathBuf::from(format!("/proc/{}/root", server.pid()));
        let inside = self.mounted_at.strip_prefix("/");
        root.join(inside.expect("an absolute path"))
    }
}

fn fill(ballast: &Path) {
    for (number, size) in ["64m", "16m", "4m", "1m", "256k", "64k", "16k", "4k"]
        .iter()
        .enumerate()
    {
        let allocate = |piece: usize| {
            let name = ballast.join(format!("{number}-{piece}"));
            let mut command = Command::new("fallocate");
            let status = command.args(["-l", size]).arg(name).stderr(Stdio::null());
            status.status().expect("fallocate can be run").success()
        };
        let pieces = (0..64).take_while(|&piece| allocate(piece)).count();
        println!("{pieces} x {size} of ballast");
    }
}

#[test]
fn a_cloned_log_on_xfs() {
    refuse_and_resume("mkfs.xfs", "320m");
}

#[test]
fn a_cloned_log_on_btrfs() {
    refuse_and_resume("mkfs.btrfs", "256m");
}

fn refuse_and_resume(make: &str, size: &str) {
    for durability in ["os", "everysec", "always"] {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let disk = Disk::make(temporary.path(), make, size);
        let mut options = Options::new(Program::Subject)
            .durability(durability)
            .flag("log-segment-size", "4mb")
            .flag("checkpoint-log-size", "0")
            .dir(&disk.mounted_at.join("node"));
        options.launcher = disk.launcher();
        let mut server = Server::start(options);
        let mut client = server.connect();
        assert!(client.run("SET before v").is_ok());

        let seen = disk.seen_by(&server);
        let cloned = Command::new("cp")
            .args(["-r", "--reflink=always"])
            .args([seen.join("node"), seen.join("backup")])
            .status();
        assert!(cloned.is_ok_and(|status| status.success()), "cp --reflink");
        let ballast = seen.join("ballast");
        std::fs::create_dir(&ballast).expect("a directory for the ballast");
        fill(&ballast);

        let value = "x".repeat(10_000);
        let mut written = 0;
        let refusal = loop {
            let reply = client.call(&["SET", "big", &value]);
            if !reply.is_ok() {
                break reply;
            }
            written += 1;
            assert!(written < 100_000, "1 GB was written to a disk of {size}");
        };
        println!("durability {durability}: {written} writes of 10 kB, then {refusal}");
        assert!(refusal.is_error("MISCONF"), "{refusal}");
        assert!(server.is_running());
        assert_eq!(client.run("GET before").text(), "v");

        std::fs::remove_dir_all(&ballast).expect("the ballast can be removed");
        wait_until("writes resume", || client.run("SET after v").is_ok());
        server.kill();
        server.restart();
        assert_eq!(server.connect().run("GET after").text(), "v");
    }
}
