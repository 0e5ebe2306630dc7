//! Server processes: the subject under test and the oracle it is compared with.

mod follower;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Resource, Signal, kill_process};
use tempfile::TempDir;

use super::cold::{self, Spiller};
use super::connection::{Connection, Protocol};
use super::install::{from_conda, run};
use super::ports::free_port;
use super::programs::{built, command, limit};
use super::wait::{DEADLINE, wait_until};

/// Which server a process runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// The server under test: `coterie`, or another build of it that `COTERIE_TEST_SUBJECT` names.
    Subject,
    /// Redis 7.0, the reference for `redis-version 7.0.15`: `redis-server`, or what `COTERIE_TEST_ORACLE` names.
    Oracle,
    /// Redis 8.8, the reference for all commands, or what `COTERIE_TEST_REDIS_8` names.
    Redis8,
    /// Valkey 9.1, or what `COTERIE_TEST_VALKEY` names.
    Valkey,
}

impl Program {
    /// Returns the path of the program.
    pub fn path(self) -> String {
        match self {
            Self::Subject => std::env::var("COTERIE_TEST_SUBJECT")
                .unwrap_or_else(|_| built("coterie").display().to_string()),
            Self::Oracle => {
                std::env::var("COTERIE_TEST_ORACLE").unwrap_or_else(|_| "redis-server".to_owned())
            }
            Self::Redis8 => from_conda("COTERIE_TEST_REDIS_8", "redis-server", "8.8.0"),
            Self::Valkey => from_conda("COTERIE_TEST_VALKEY", "valkey-server", "9.1.0"),
        }
    }

    /// Returns the name and version of a reference server, such as `Redis 7.0.15`.
    pub(crate) fn version(self) -> String {
        let output = run(command(self.path()).arg("--version"), "is it installed?");
        let text = String::from_utf8_lossy(&output.stdout).replace("server v=", "");
        text.split(' ').take(2).collect::<Vec<_>>().join(" ")
    }
}

/// How to start a server.
#[derive(Clone, Debug)]
pub struct Options {
    pub program: Program,
    /// The path of another version of that program.
    pub executable: Option<String>,
    /// `always`, `everysec` or `os`.
    pub durability: &'static str,
    /// Further flags, as `("maxclients", "10")`.
    pub flags: Vec<(String, String)>,
    /// The port for clients; a free one when there is none.
    pub port: Option<u16>,
    /// The data directory; a temporary one when there is none.
    pub dir: Option<PathBuf>,
    /// A program and arguments to start the server with, such as `prlimit --fsize=1000`.
    pub launcher: Vec<String>,
    /// Whether it gets a second node, which leads all partitions.
    pub is_follower: bool,
    /// Whether each command finds all values on disk. Flags of the disk tier override this.
    pub is_cold: bool,
}

impl Options {
    pub fn new(program: Program) -> Self {
        Self {
            program,
            executable: None,
            durability: "os",
            flags: Vec::new(),
            port: None,
            dir: None,
            launcher: Vec::new(),
            is_follower: false,
            is_cold: cold::is_requested(),
        }
    }

    fn spills(&self) -> bool {
        self.is_cold
            && self.program == Program::Subject
            && self.executable.is_none()
            && !self
                .flags
                .iter()
                .any(|(name, _)| name.starts_with("disk-tier"))
    }

    /// Returns the options with which the subject answers like a reference server.
    pub fn subject_like(reference: Program) -> Self {
        let options = Self::new(Program::Subject);
        match reference {
            Program::Oracle => options.flag("redis-version", "7.0.15"),
            _ => options,
        }
    }

    #[must_use]
    pub fn durability(mut self, durability: &'static str) -> Self {
        self.durability = durability;
        self
    }

    #[must_use]
    pub fn flag(mut self, name: &str, value: &str) -> Self {
        self.flags.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sets the port, for a server in a network namespace of its own.
    #[must_use]
    pub fn port(mut self, port: u16) -> Self {
        self.port = Some(port);
        self
    }

    #[must_use]
    pub fn dir(mut self, dir: &Path) -> Self {
        self.dir = Some(dir.to_owned());
        self
    }

    #[must_use]
    pub fn launcher(mut self, words: &[&str]) -> Self {
        self.launcher = words.iter().map(|&word| word.to_owned()).collect();
        self
    }
}

/// A running server; dropping it kills the process and removes its directory.
pub struct Server {
    options: Options,
    port: u16,
    child: Child,
    /// Holds the log, and the data unless the options name a directory.
    temporary: TempDir,
    leader: Option<Box<Server>>,
    spiller: Option<Arc<Spiller>>,
}

impl Server {
    /// Starts the subject with default options.
    pub fn subject() -> Self {
        Self::start(Options::new(Program::Subject))
    }

    /// Starts the subject as a single server in cluster mode.
    pub fn cluster_of_one() -> Self {
        Self::start(Options::new(Program::Subject).flag("cluster-enabled", "yes"))
    }

    /// Starts Redis 8.8 with default options.
    pub fn redis_8() -> Self {
        Self::start(Options::new(Program::Redis8))
    }

    /// Starts Redis 7.0 with default options.
    pub fn oracle() -> Self {
        Self::start(Options::new(Program::Oracle))
    }

    /// Starts a server on a free port and waits until it answers; panics with its log when it doesn't.
    pub fn start(options: Options) -> Self {
        match Self::try_start(options) {
            Ok(server) => server,
            Err(log) => panic!("the server didn't start:\n{log}"),
        }
    }

    /// As [`start`](Self::start).
    ///
    /// # Errors
    /// The end of the log of a server that exited instead of answering.
    pub fn try_start(options: Options) -> Result<Self, String> {
        if options.is_follower {
            return Self::start_with_leader(options);
        }
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let port = options.port.unwrap_or_else(free_port);
        let child = spawn(&options, port, temporary.path());
        let mut server = Self {
            spiller: options.spills().then(|| Spiller::new(port).into()),
            options,
            port,
            child,
            temporary,
            leader: None,
        };
        server.wait_until_ready()?;
        Ok(server)
    }

    fn wait_until_ready(&mut self) -> Result<(), String> {
        let started = Instant::now();
        loop {
            if let Some(status) = self
                .child
                .try_wait()
                .expect("the process can be waited for")
            {
                return Err(format!("exited with {status}\n{}", self.log_tail()));
            }
            if let Ok(mut connection) = Connection::open(self.port, Protocol::Resp2) {
                match connection.try_call(&["PING"]) {
                    Ok(reply) if !reply.is_error("LOADING") => {
                        return Ok(());
                    }
                    _ => {}
                }
            }
            if started.elapsed() > DEADLINE {
                return Err(format!(
                    "no answer to PING in {DEADLINE:?}\n{}",
                    self.log_tail()
                ));
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the data directory.
    pub fn dir(&self) -> PathBuf {
        data_dir(&self.options, self.temporary.path())
    }

    pub fn url(&self, database: u32) -> String {
        format!("redis://127.0.0.1:{}/{database}", self.port)
    }

    /// Opens a RESP2 connection.
    pub fn connect(&self) -> Connection {
        self.connect_as(Protocol::Resp2)
    }

    pub fn connect_as(&self, protocol: Protocol) -> Connection {
        match Connection::open(self.port, protocol) {
            Ok(mut connection) => {
                connection.spiller = self.spiller();
                connection
            }
            Err(e) => panic!("can't connect: {e}\n{}", self.log_tail()),
        }
    }

    pub(crate) fn spiller(&self) -> Option<Arc<Spiller>> {
        self.leader().spiller.clone()
    }

    /// If values are kept cold, checks that commands have read some from disk, and that no worker has waited for that.
    #[track_caller]
    pub fn check_cold_reads(&self) {
        if self.spiller.is_some() {
            let mut node = self.leader().connect();
            assert!(cold::reads(&mut node) > 0, "nothing was read from disk");
            cold::assert_never_blocked(&mut node);
        }
    }

    /// Kills the process as a power switch would (SIGKILL) and waits for its end.
    pub fn kill(&mut self) {
        // The process may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Limits the size of the server's files, which acts like a full disk; `None` lifts the limit.
    pub fn limit_files(&self, bytes: Option<u64>) {
        limit(&self.child, Resource::Fsize, bytes);
    }

    /// Limits the server's memory, as `ulimit -d` does.
    pub fn limit_memory(&self, bytes: u64) {
        limit(&self.child, Resource::Data, Some(bytes));
    }

    /// Sends a long request and repeats `work`, with the number of its round, until that is answered. The first ten rounds
    /// take place while the request holds its locks at a breakpoint. Returns the number of rounds.
    pub fn during(&self, long: &mut Connection, request: &str, mut work: impl FnMut(i64)) -> i64 {
        let log = || fs::read_to_string(log_path(self.temporary.path())).expect("the log");
        let (mut debugger, logged) = (self.connect(), log().len());
        debugger.expect_ok("DEBUG BREAKPOINT");
        long.send(format!("{request}\r\n").as_bytes())
            .expect("it is open");
        wait_until("the request is offloaded", || {
            log()[logged..].contains("reached the breakpoint")
        });
        let mut rounds = 10;
        (1..=rounds).for_each(&mut work);
        drop(debugger);
        loop {
            if let Some(reply) = long.read_within(Duration::from_millis(1)) {
                assert!(!reply.is_error(""), "{request}: {reply}");
                return rounds;
            }
            rounds += 1;
            work(rounds);
        }
    }

    /// Freezes the server during `action`, so that it finds all requests at once that were sent meanwhile.
    pub fn frozen(&self, action: impl FnOnce()) {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, Signal::STOP).expect("it runs");
        wait_until("the freeze", || {
            let threads = fs::read_dir(format!("/proc/{}/task", self.pid())).expect("it is there");
            let mut states = threads
                .flatten()
                .flat_map(|it| fs::read_to_string(it.path().join("stat")));
            states.all(|state| state.contains(") T ") || state.contains(") t "))
        });
        action();
        kill_process(pid, Signal::CONT).expect("it is there");
    }

    /// Asks the process to stop (SIGTERM) and waits for its end.
    pub fn terminate(&mut self) -> ExitStatus {
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        kill_process(pid.expect("a process id"), Signal::TERM).expect("the process is ours");
        self.wait_exit()
    }

    /// Waits for the process to end by itself.
    pub fn wait_exit(&mut self) -> ExitStatus {
        let started = Instant::now();
        loop {
            if let Some(status) = self
                .child
                .try_wait()
                .expect("the process can be waited for")
            {
                return status;
            }
            assert!(
                started.elapsed() < DEADLINE,
                "the server doesn't stop\n{}",
                self.log_tail()
            );
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Starts the stopped server again on the same directory and port; panics with its log if it doesn't answer.
    pub fn restart(&mut self) {
        self.restart_with(|_| {});
    }

    /// As [`restart`](Self::restart), with changed options.
    pub fn restart_with(&mut self, change: impl FnOnce(&mut Options)) {
        if let Err(log) = self.try_restart_with(change) {
            panic!("the server didn't start again:\n{log}");
        }
    }

    /// As [`restart_with`](Self::restart_with).
    ///
    /// # Errors
    /// The end of the log of a server that exited instead of answering.
    pub fn try_restart_with(&mut self, change: impl FnOnce(&mut Options)) -> Result<(), String> {
        assert!(
            !self.is_running(),
            "restart is for a server that was stopped"
        );
        change(&mut self.options);
        self.child = spawn(&self.options, self.port, self.temporary.path());
        self.wait_until_ready()
    }

    /// Starts the stopped server again and kills it after `delay`, whatever it is doing then.
    pub fn start_and_kill(&mut self, delay: Duration) {
        assert!(
            !self.is_running(),
            "restart is for a server that was stopped"
        );
        self.child = spawn(&self.options, self.port, self.temporary.path());
        std::thread::sleep(delay);
        self.kill();
    }

    /// Returns the server's log.
    pub fn log(&self) -> String {
        let log = fs::read(log_path(self.temporary.path())).unwrap_or_default();
        String::from_utf8_lossy(&log).into_owned()
    }

    /// Returns the last lines of the server's log.
    pub fn log_tail(&self) -> String {
        const LINES: usize = 40;
        let log = self.log();
        let lines: Vec<_> = log.lines().collect();
        let tail = lines[lines.len().saturating_sub(LINES)..].join("\n");
        format!(
            "--- log of {} (pid {})\n{tail}\n---",
            self.options.program.path(),
            self.child.id()
        )
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() && self.options.program == Program::Subject {
            eprintln!("{}", self.log_tail());
        }
    }
}

fn log_path(temporary: &Path) -> PathBuf {
    temporary.join("server.log")
}

fn data_dir(options: &Options, temporary: &Path) -> PathBuf {
    options
        .dir
        .clone()
        .unwrap_or_else(|| temporary.join("data"))
}

fn spawn(options: &Options, port: u16, temporary: &Path) -> Child {
    let dir = data_dir(options, temporary);
    if options.dir.is_none() {
        fs::create_dir_all(&dir).expect("the data directory");
    }
    let log = File::options()
        .create(true)
        .append(true)
        .open(log_path(temporary))
        .expect("the log file");
    let program = options
        .executable
        .clone()
        .unwrap_or_else(|| options.program.path());
    let mut words = options.launcher.clone();
    words.push(program.clone());
    let mut command = command(&words[0]);
    command.args(&words[1..]);
    command
        .args(["--port", &port.to_string(), "--dir"])
        .arg(&dir);
    command.args(["--enable-debug-command", "yes"]);
    if options.program == Program::Subject {
        command.args(["--durability", options.durability]);
        // With the default of 64 MB, many servers would write many zeros at once.
        if !options
            .flags
            .iter()
            .any(|(name, _)| name == "log-segment-size")
        {
            command.args(["--log-segment-size", "4mb"]);
        }
    } else {
        command.args(["--save", "", "--bind", "127.0.0.1", "--appendfsync", "no"]);
    }
    for (name, value) in cold::FLAGS.into_iter().filter(|_| options.spills()) {
        command.args([&format!("--{name}"), value]);
    }
    for (name, value) in &options.flags {
        command.args([&format!("--{name}"), value]);
    }
    command
        .stdout(log.try_clone().expect("the log file"))
        .stderr(log)
        .spawn()
        .unwrap_or_else(|e| panic!("can't start {program}: {e} (is it installed?)"))
}
