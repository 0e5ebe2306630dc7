//! Time, signals, child processes and files of the run.

use std::ffi::OsStr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant, SystemTime};
use std::{fs, io};

use signal_hook::consts::{SIGINT, SIGTERM};

use crate::error::{During, Error, Result};
use crate::history::Micros;

static INTERRUPTED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);
static BEGAN: LazyLock<(Instant, Duration)> = LazyLock::new(|| {
    (
        Instant::now(),
        SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default(),
    )
});

/// Returns a time that never jumps, and is close to the one in the logs of the nodes.
pub fn now() -> Micros {
    (BEGAN.1 + BEGAN.0.elapsed()).as_micros() as Micros
}

/// Has Ctrl-C and SIGTERM end the next [`pause`].
pub fn catch_signals() -> Result {
    for signal in [SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, INTERRUPTED.clone()).during("catching signals")?;
    }
    Ok(())
}

/// Sleeps, unless the run is interrupted.
pub fn pause(milliseconds: u64) -> Result {
    let end = Instant::now() + Duration::from_millis(milliseconds);
    while !INTERRUPTED.load(Ordering::Relaxed) {
        match end.checked_duration_since(Instant::now()) {
            Some(left) => std::thread::sleep(left.min(Duration::from_millis(200))),
            None => return Ok(()),
        }
    }
    Err(Error::Interrupted)
}

/// Returns a command whose process Ctrl-C does not reach, and which ends with the thread that starts it.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "--"]).arg(program);
    command.process_group(0).stdin(Stdio::null());
    command
}

/// Runs a command that has to succeed, and returns what it prints.
pub fn output(command: &mut Command) -> Result<String> {
    let printed = command.output().and_then(|output| {
        let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
        match output.status.success() {
            true => Ok(text(&output.stdout)),
            false => Err(io::Error::other(
                text(&output.stdout) + &text(&output.stderr),
            )),
        }
    });
    printed.during(format_args!("running {command:?}"))
}

/// A process that is killed when it is dropped.
pub struct Process(pub Child);

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns the entries of a directory whose names have a prefix, in order; none if it can't be read.
pub fn entries(directory: &Path, prefix: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(directory).into_iter().flatten().flatten();
    let named = all.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
    let mut paths: Vec<_> = named.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}
