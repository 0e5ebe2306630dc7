//! Runs servers under Callgrind with slow clocks, and reads their instruction counts.

use std::{
    ffi::OsString,
    fs,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    process::Command,
};

use rustix::time::{ClockId, clock_gettime};
use tempfile::TempDir;

use crate::{
    error::{Context, Error, Result},
    server::Launcher,
};

/// The library of `tools/slow-clock`, which also describes the file of its schedule.
const SLOW_CLOCK: &str = "libcoterie_slow_clock.so";
const SCHEDULE: &str = "schedule";
/// The clocks become slow so much later. If a server had read a time beyond that moment, its clock would go back.
const AHEAD_NS: i64 = 500_000_000;
const SLOWED: [ClockId; 5] = [
    ClockId::Realtime,
    ClockId::Monotonic,
    ClockId::RealtimeCoarse,
    ClockId::MonotonicCoarse,
    ClockId::Boottime,
];

/// The directory in which a group's servers find their schedule and write their profiles.
pub struct Callgrind(TempDir);

impl Callgrind {
    /// Returns a launcher of servers that run at Valgrind's full speed until [`Callgrind::begin`].
    pub fn prepare(launcher: &Launcher) -> Result<(Callgrind, Launcher)> {
        let library = launcher.bench.with_file_name(SLOW_CLOCK);
        if !library.exists() {
            return Err(Error::SlowClockMissing(library));
        }
        run(Command::new("valgrind").arg("--version"))?;
        let this = Callgrind(launcher.new_directory()?);
        fs::write(this.path(SCHEDULE), i64::MAX.to_ne_bytes().repeat(8))
            .context("writing the clocks' schedule")?;
        let mut launcher = launcher.clone();
        launcher.wrapper = vec![
            "env".into(),
            joined("LD_PRELOAD=", &library),
            joined("COTERIE_SLOW_CLOCK=", &this.path(SCHEDULE)),
            "valgrind".into(),
            "--tool=callgrind".into(),
            "--instr-atstart=no".into(),
            "--fair-sched=yes".into(),
            joined("--callgrind-out-file=", &this.path("%p")),
            this.pipes(),
        ];
        Ok((this, launcher))
    }

    /// Slows the clocks of these servers for good, and begins to count.
    pub fn begin(&self, pids: &[u32]) -> Result<()> {
        let what = "writing the clocks' schedule";
        let schedule = fs::File::options().write(true).open(self.path(SCHEDULE));
        let schedule = schedule.context(what)?;
        for clock in SLOWED {
            let now = clock_gettime(clock);
            let bytes = (now.tv_sec * 1_000_000_000 + now.tv_nsec + AHEAD_NS).to_ne_bytes();
            (schedule.write_all_at(&bytes, (clock as usize * bytes.len()) as u64)).context(what)?;
        }
        (pids.iter()).try_for_each(|pid| self.tell(*pid, &["instrumentation", "on"]))
    }

    /// Returns a server's profile since the last one.
    pub fn take_profile(&self, pid: u32) -> Result<Profile> {
        self.tell(pid, &["dump"])?;
        let what = "reading Callgrind's profile";
        let prefix = format!("{pid}.");
        for entry in fs::read_dir(self.0.path()).context(what)? {
            let entry = entry.context(what)?;
            if entry.file_name().to_string_lossy().starts_with(&prefix) {
                let text = fs::read_to_string(entry.path()).context(what)?;
                fs::remove_file(entry.path()).context(what)?;
                return Profile::parse(text);
            }
        }
        Err(Error::Valgrind(format!("process {pid} wrote no profile")))
    }

    fn tell(&self, pid: u32, words: &[&str]) -> Result<()> {
        let mut vgdb = Command::new("vgdb");
        run(vgdb
            .arg(self.pipes())
            .arg(format!("--pid={pid}"))
            .args(words))
    }

    /// A killed server leaves its pipes behind.
    fn pipes(&self) -> OsString {
        joined("--vgdb-prefix=", &self.path("vgdb"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }
}

/// A profile in Callgrind's format.
pub struct Profile {
    pub text: String,
    pub instructions: u64,
}

impl Profile {
    fn parse(text: String) -> Result<Profile> {
        let total = text
            .lines()
            .find_map(|it| it.strip_prefix("totals: ")?.parse().ok());
        let instructions = total.ok_or_else(|| Error::Valgrind("a profile has no total".into()))?;
        Ok(Profile { text, instructions })
    }
}

/// Lets this thread, and all that it starts, run until they wait. On one processor, requests then form the same batches in
/// every run.
pub fn forbid_preemption() -> Result<()> {
    let thread = rustix::thread::gettid().to_string();
    let output = Command::new("chrt")
        .args(["--fifo", "--pid", "1", &thread])
        .output();
    match output.context("starting chrt")?.status.success() {
        true => Ok(()),
        false => Err(Error::RealTimeRefused),
    }
}

/// Returns a command with the usual scheduling. Node.js spins while it waits for its other threads.
pub fn preemptible(program: &str) -> Command {
    let mut command = Command::new("chrt");
    command.args(["--other", "0", program]);
    command
}

fn joined(option: &str, path: &Path) -> OsString {
    OsString::from_iter([option.as_ref(), path.as_os_str()])
}

fn run(command: &mut Command) -> Result<()> {
    let output = command
        .output()
        .map_err(|it| Error::Valgrind(format!("{it} (Debian: apt install valgrind)")))?;
    match output.status.success() {
        true => Ok(()),
        false => Err(Error::Valgrind(
            String::from_utf8_lossy(&output.stderr).into(),
        )),
    }
}
