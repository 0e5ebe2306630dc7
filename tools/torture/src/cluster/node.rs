//! One node: its process, its disk, and what ails them.

use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, prlimit};

use super::disk::Disk;
use crate::error::{During, Result};
use crate::network::Remote;
use crate::system::{Process, command, entries};

pub struct Node {
    // Dropped in this order: a tracer holds up the end of the server, and the server holds the disk.
    tracer: Option<Process>,
    process: Option<Process>,
    pub disk: Disk,
    pub program: PathBuf,
    pub has_wrong_clock: bool,
    log: PathBuf,
    /// Length of the log at the last start.
    log_start: u64,
}

impl Node {
    pub fn new(disk: Disk, program: PathBuf) -> Self {
        Node {
            tracer: None,
            process: None,
            disk,
            program,
            has_wrong_clock: false,
            log: PathBuf::new(),
            log_start: 0,
        }
    }

    /// Starts the server, without waiting for it.
    pub fn spawn(&mut self, host: &Remote, flags: &[String], log: PathBuf) -> Result {
        let open = || {
            File::options()
                .create(true)
                .append(true)
                .open(&log)
                .during(log.display())
        };
        let mut server = command(&self.program);
        server
            .arg("--dir")
            .arg(self.disk.data())
            .args(flags)
            .stdout(open()?)
            .stderr(open()?);
        self.log_start = fs::metadata(&log).during(log.display())?.len();
        self.log = log;
        self.process = Some(Process(
            host.run(move || server.spawn())
                .during("starting a server")?,
        ));
        self.has_wrong_clock = false;
        Ok(())
    }

    pub fn pid(&self) -> Option<Pid> {
        self.process
            .as_ref()
            .map(|process| Pid::from_child(&process.0))
    }

    pub fn signal(&self, signal: Signal) -> Result {
        self.pid()
            .map_or(Ok(()), |pid| kill_process(pid, signal))
            .during("signalling a server")
    }

    /// Kills the server, and waits for its end.
    pub fn kill(&mut self) -> Result {
        self.signal(Signal::KILL)?;
        (self.tracer, self.process) = (None, None);
        Ok(())
    }

    /// Returns the status of a server that has ended by itself, once.
    pub fn reap(&mut self) -> Option<ExitStatus> {
        let status = self.process.as_mut()?.0.try_wait().ok()??;
        (self.tracer, self.process) = (None, None);
        Some(status)
    }

    /// Returns what the server has logged since its last start.
    pub fn said(&self) -> String {
        let mut bytes = Vec::new();
        let read = File::open(&self.log).and_then(|mut file| {
            file.seek(SeekFrom::Start(self.log_start))?;
            file.read_to_end(&mut bytes)
        });
        read.map_or_else(
            |error| error.to_string(),
            |_| String::from_utf8_lossy(&bytes).into_owned(),
        )
    }

    /// Limits the number of descriptors; `None` for as many as are allowed.
    pub fn limit_descriptors(&self, limit: Option<u64>) -> Result {
        let maximum = getrlimit(Resource::Nofile).maximum;
        if let Some(pid) = self.pid() {
            let limit = Rlimit {
                current: limit.or(maximum),
                maximum,
            };
            prlimit(Some(pid), Resource::Nofile, limit).during("limiting descriptors")?;
        }
        Ok(())
    }

    /// Delays the syncs of both logs.
    pub fn delay_syncs(&mut self, milliseconds: u64) -> Result {
        let delay = format!("delay_enter={}", milliseconds * 1000);
        self.inject_in_syncs(&["wal-", "topology-log"], &delay)
    }

    /// Has the syncs of the write-ahead log fail, which ends the server.
    pub fn fail_syncs(&mut self) -> Result {
        self.inject_in_syncs(&["wal-flush"], "error=EIO")
    }

    /// Threads with other names are not traced, which would slow them down.
    fn inject_in_syncs(&mut self, threads: &[&str], fault: &str) -> Result {
        self.tracer = None;
        let Some(pid) = self.pid() else {
            return Ok(());
        };
        let mut strace = command("strace");
        strace.args(["-qq", "--output=/dev/null", "--trace=fsync,fdatasync,msync"]);
        strace.arg(format!("--inject=fsync,fdatasync,msync:{fault}"));
        for thread in entries(Path::new(&format!("/proc/{}/task", pid.as_raw_pid())), "") {
            let name = fs::read_to_string(thread.join("comm")).unwrap_or_default();
            if threads.iter().any(|it| name.starts_with(it)) {
                strace.arg("-p").args(thread.file_name());
            }
        }
        self.tracer = Some(Process(strace.spawn().during("starting strace")?));
        Ok(())
    }

    /// Ends a freeze, a slow or full disk, and a lack of descriptors.
    pub fn relieve(&mut self) -> Result {
        self.tracer = None;
        self.disk.free()?;
        self.limit_descriptors(None)?;
        self.signal(Signal::CONT)
    }
}
