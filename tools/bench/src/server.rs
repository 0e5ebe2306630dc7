//! Starts, checks and kills the servers under test.

use std::{
    ffi::OsString,
    fs::{self, File},
    io,
    net::{Ipv4Addr, TcpListener, UdpSocket},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::{
    control::Control,
    error::{Context, Error, Result},
    interrupt,
    proc::on_cpus,
};

/// Durability of writes: when a server syncs its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// Nothing is written to disk (Redis and Valkey only).
    None,
    /// Synced about once a second, in the background.
    Everysec,
    /// Synced before the reply.
    Always,
}

impl Durability {
    fn name(self) -> &'static str {
        match self {
            Durability::None => "no persistence",
            Durability::Everysec => "everysec",
            Durability::Always => "always",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Product {
    Redis,
    Valkey,
    Coterie,
    Kvrocks,
    /// See [`crate::echo`].
    Echo,
}

impl Product {
    pub fn name(self) -> &'static str {
        match self {
            Product::Redis => "Redis",
            Product::Valkey => "Valkey",
            Product::Coterie => "Coterie",
            Product::Kvrocks => "Kvrocks",
            Product::Echo => "bare echo",
        }
    }
}

/// A server with its durability setting, as one side of a comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Contender {
    pub product: Product,
    pub durability: Durability,
}

impl Contender {
    pub fn label(&self) -> String {
        let product = self.product.name();
        format!("{product}, {}", self.durability.name())
    }
}

/// Role of a server in a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Alone,
    /// The first of a group (Redis: the master).
    First,
    /// Joins the first server, which listens at this port (Redis: is its replica).
    Follower {
        of: u16,
    },
}

/// Settings for starting either server.
#[derive(Debug, Clone)]
pub struct Launcher {
    pub redis: PathBuf,
    pub valkey: Option<PathBuf>,
    pub coterie: PathBuf,
    pub kvrocks: Option<PathBuf>,
    /// This program, which is also the bare echo.
    pub bench: PathBuf,
    /// A command that runs each server, such as Valgrind with its options.
    pub wrapper: Vec<OsString>,
    pub coterie_args: Vec<OsString>,
    /// Further arguments of both servers.
    pub shared_args: Vec<OsString>,
    /// Coterie's configuration file, which then decides its durability.
    pub config: Option<PathBuf>,
    /// Whether Coterie also serves HTTP and gRPC, on a free port.
    pub has_api_port: bool,
    pub cpus: Option<Vec<usize>>,
    /// Directory in which the servers' data directories are created.
    pub data: PathBuf,
}

/// A running server with its own data directory. Dropping it kills the process and removes the
/// directory.
pub struct Server {
    // Declared before the directory, as fields are dropped in order.
    process: Process,
    contender: Contender,
    role: Role,
    dir: TempDir,
    port: u16,
}

/// A child process that is killed when dropped.
pub struct Process(pub Child);

impl Process {
    /// Kills the process (SIGKILL), and waits for its end. Both calls fail only if it has already
    /// ended.
    fn kill(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

const START_ATTEMPTS: u32 = 5;
const START_PATIENCE: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(1);
const OUTPUT: &str = "bench-server-output.txt";

impl Launcher {
    /// Returns Redis, and Valkey if there is one.
    pub fn peers(&self) -> impl Iterator<Item = Product> {
        std::iter::once(Product::Redis).chain(self.valkey.as_ref().map(|_| Product::Valkey))
    }

    /// Starts a single server on an empty directory, and waits until it answers.
    pub fn start(&self, contender: Contender) -> Result<Server> {
        self.start_as(contender, Role::Alone)
    }

    /// Starts a server with a role on an empty directory, and waits until it answers.
    pub fn start_as(&self, contender: Contender, role: Role) -> Result<Server> {
        self.start_on(contender, role, self.new_directory()?)
    }

    /// Starts a single server on a directory with nothing but an RDB file. Returns the time until it answers, too.
    pub fn start_beside(&self, contender: Contender, file: &Path) -> Result<(Server, Duration)> {
        let dir = self.new_directory()?;
        fs::hard_link(file, dir.path().join("dump.rdb")).context(format!("linking {file:?}"))?;
        let began = Instant::now();
        let server = self.start_on(contender, Role::Alone, dir)?;
        Ok((server, began.elapsed()))
    }

    pub fn new_directory(&self) -> Result<TempDir> {
        tempfile::Builder::new()
            .prefix("coterie-bench-")
            .tempdir_in(&self.data)
            .context(format!("making a directory in {:?}", self.data))
    }

    fn start_on(&self, contender: Contender, role: Role, dir: TempDir) -> Result<Server> {
        let (process, port) = self.start_in(contender, role, dir.path())?;
        Ok(Server {
            process,
            contender,
            role,
            dir,
            port,
        })
    }

    /// Makes the kernel flush the file system of the data directories, so that pending writes of
    /// one server do not slow down the measurement of another.
    pub fn settle_disk(&self) -> Result<()> {
        let what = || format!("syncing {:?}", self.data);
        let dir = File::open(&self.data).context(what())?;
        rustix::fs::syncfs(dir).context(what())
    }

    /// Returns the first line that a server binary prints with `--version`.
    pub fn version(&self, product: Product) -> Result<String> {
        let binary = self.binary(product);
        let output = Command::new(binary).arg("--version").output();
        let output = output.map_err(|e| self.spawn_error(product, e))?;
        let text = String::from_utf8_lossy(&output.stdout);
        Ok(text.lines().next().unwrap_or_default().trim().to_owned())
    }

    /// Kills a server (SIGKILL), starts it again on its directory and waits until it answers.
    /// Returns the time from the start to the first answer.
    pub fn restart_after_kill(&self, server: &mut Server) -> Result<Duration> {
        server.process.kill();
        let start = Instant::now();
        (server.process, server.port) =
            self.start_in(server.contender, server.role, server.dir.path())?;
        Ok(start.elapsed())
    }

    /// Starts a killed server again, on its directory and its port, and waits until it answers.
    pub fn start_again(&self, server: &mut Server) -> Result<()> {
        let (contender, dir) = (server.contender, server.dir.path());
        server.process = self.spawn(contender, server.role, dir, server.port)?;
        wait_until_ready(&mut server.process.0, server.port, contender, dir)
    }

    /// Spawns a server on a free port, and waits until it answers. If another process takes that
    /// port first, tries another one.
    fn start_in(&self, contender: Contender, role: Role, dir: &Path) -> Result<(Process, u16)> {
        let mut attempt = 1;
        loop {
            let port = free_port()?;
            let mut process = self.spawn(contender, role, dir, port)?;
            match wait_until_ready(&mut process.0, port, contender, dir) {
                Ok(()) => return Ok((process, port)),
                Err(e) if is_worth_another_port(&e, attempt) => {
                    attempt += 1;
                }
                Err(e) => return Err(e),
            }
        }
    }

    fn spawn(&self, contender: Contender, role: Role, dir: &Path, port: u16) -> Result<Process> {
        let mut command = self.command(contender, role, dir, port);
        if self.has_api_port {
            command.args(["--api-port", &free_port()?.to_string()]);
        }
        let child = on_cpus(self.cpus.as_deref(), || command.spawn())?;
        Ok(Process(
            child.map_err(|e| self.spawn_error(contender.product, e))?,
        ))
    }

    fn command(&self, contender: Contender, role: Role, dir: &Path, port: u16) -> Command {
        let mut command = match contender.product {
            Product::Redis | Product::Valkey => self.redis_command(contender, role),
            Product::Coterie => self.coterie_command(contender.durability, role),
            Product::Kvrocks => self.kvrocks_command(),
            Product::Echo => self.wrapped(Product::Echo),
        };
        match contender.product {
            Product::Echo => command.args(["--echo", &port.to_string()]),
            _ => command
                .args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--dir"])
                .arg(dir)
                .args(&self.shared_args),
        };
        let output = File::create(dir.join(OUTPUT));
        let (out, err) = match output.and_then(|file| Ok((file.try_clone()?, file))) {
            Ok((out, err)) => (Stdio::from(out), Stdio::from(err)),
            Err(_) => (Stdio::null(), Stdio::null()),
        };
        command.stdin(Stdio::null()).stdout(out).stderr(err);
        // So that Ctrl-C reaches only the bench, which then stops its servers.
        command.process_group(0);
        command
    }

    fn wrapped(&self, product: Product) -> Command {
        let Some((wrapper, options)) = self.wrapper.split_first() else {
            return Command::new(self.binary(product));
        };
        let mut command = Command::new(wrapper);
        command.args(options).arg(self.binary(product));
        command
    }

    fn redis_command(&self, contender: Contender, role: Role) -> Command {
        let mut command = self.wrapped(contender.product);
        if let (Some(cpus @ [_, _, ..]), Role::Alone) = (self.cpus.as_deref(), role) {
            command.args(["--io-threads", &cpus.len().to_string()]);
        }
        // No automatic snapshots and log rewrites: they would disturb some of the runs.
        command.args(["--save", "", "--auto-aof-rewrite-percentage", "0"]);
        match contender.durability {
            Durability::None => command.args(["--appendonly", "no"]),
            Durability::Everysec => {
                command.args(["--appendonly", "yes", "--appendfsync", "everysec"])
            }
            Durability::Always => command.args(["--appendonly", "yes", "--appendfsync", "always"]),
        };
        if role != Role::Alone {
            // Otherwise a replica that lags for a moment would be disconnected, and need a full
            // resynchronization.
            command.args(["--client-output-buffer-limit", "replica 0 0 0"]);
            command.args(["--repl-diskless-sync-delay", "0"]);
        }
        if let Role::Follower { of } = role {
            command.args(["--replicaof", &format!("127.0.0.1 {of}")]);
            // The case timeline writes to every node.
            command.args(["--replica-read-only", "no"]);
        }
        command
    }

    fn kvrocks_command(&self) -> Command {
        let mut command = self.wrapped(Product::Kvrocks);
        // A worker waits for each read, so each connection needs its own. Small blocks suit random reads.
        command.args(["--workers", "64", "--rocksdb.block_size", "4096"]);
        command.args(["--rocksdb.compression", "no"]);
        // It would keep gigabytes of its log for replicas.
        command.args(["--rocksdb.wal_ttl_seconds", "0"]);
        command.args(["--rocksdb.wal_size_limit_mb", "0"]);
        command
    }

    fn coterie_command(&self, durability: Durability, role: Role) -> Command {
        let mut command = self.wrapped(Product::Coterie);
        let durability = match durability {
            Durability::None => "os",
            Durability::Everysec => "everysec",
            Durability::Always => "always",
        };
        match &self.config {
            // The file's port for HTTP may be taken.
            Some(file) => command.arg(file).args(["--http-port", "0"]),
            None => command.args(["--durability", durability]),
        };
        let threads = self.cpus.as_ref().map_or(1, Vec::len);
        command.args(["--threads", &threads.to_string()]);
        if role != Role::Alone {
            command.args(["--cluster-enabled", "yes", "--redirect", "proxy"]);
            // The cases expect each node to lead a share, as it always does in versions without this setting.
            if self.has_layouts() {
                command.args(["--layout", "sharded"]);
            }
        }
        if let Role::Follower { of } = role {
            command.args(["--join", &format!("127.0.0.1:{of}")]);
        }
        command.args(&self.coterie_args);
        command
    }

    /// Returns a launcher whose clusters have the default layout, unless the user's arguments choose another.
    pub fn with_default_layout(&self) -> Launcher {
        let mut launcher = self.clone();
        if self.has_layouts() {
            launcher
                .coterie_args
                .splice(..0, ["--layout".into(), "auto".into()]);
        }
        launcher
    }

    fn has_layouts(&self) -> bool {
        let help = Command::new(&self.coterie).arg("--help").output();
        help.is_ok_and(|it| String::from_utf8_lossy(&it.stdout).contains("--layout"))
    }

    fn binary(&self, product: Product) -> &Path {
        match product {
            Product::Redis => &self.redis,
            Product::Valkey => self.valkey.as_deref().unwrap_or(Path::new("valkey-server")),
            Product::Coterie => &self.coterie,
            Product::Kvrocks => self.kvrocks.as_deref().unwrap_or(Path::new("kvrocks")),
            Product::Echo => &self.bench,
        }
    }

    fn spawn_error(&self, product: Product, error: io::Error) -> Error {
        let binary = self.binary(product);
        match (error.kind(), product) {
            (io::ErrorKind::NotFound, Product::Redis) => Error::RedisMissing(binary.into()),
            (io::ErrorKind::NotFound, Product::Coterie) => Error::CoterieMissing(binary.into()),
            _ => Error::Io {
                what: format!("starting {binary:?}"),
                source: error,
            },
        }
    }
}

impl Server {
    pub fn pid(&self) -> u32 {
        self.process.0.id()
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    pub fn product(&self) -> Product {
        self.contender.product
    }

    pub fn directory(&self) -> &Path {
        self.dir.path()
    }

    pub fn control(&self) -> Result<Control> {
        Control::connect(self.port)
    }

    /// Kills the server (SIGKILL). [`Launcher::start_again`] starts it again.
    pub fn kill(&mut self) {
        self.process.kill();
    }

    /// Sends a signal to the server.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        kill_process(Pid::from_child(&self.process.0), signal).context("signalling a server")
    }

    /// Returns the total size of all files in the server's directory, in bytes.
    pub fn disk_bytes(&self) -> u64 {
        bytes_below(self.dir.path())
    }
}

/// Sends PING until the answer is not an error (Redis answers LOADING while it loads its data).
fn wait_until_ready(child: &mut Child, port: u16, contender: Contender, dir: &Path) -> Result<()> {
    let deadline = Instant::now() + START_PATIENCE;
    loop {
        if let Some(status) = child.try_wait().context("waiting for a server")? {
            return Err(Error::Ended {
                server: contender.label(),
                status: status.to_string(),
                output: tail(dir),
            });
        }
        let answer = Control::connect(port).and_then(|mut control| control.status(&[b"PING"]));
        if answer.is_ok() {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(Error::NotReady {
                server: contender.label(),
                seconds: START_PATIENCE.as_secs(),
            });
        }
        interrupt::check()?;
        std::thread::sleep(POLL);
    }
}

/// Whether this attempt to start a server, counted from 1, has failed because a port was taken, and
/// is not the last.
pub fn is_worth_another_port(error: &Error, attempt: u32) -> bool {
    attempt < START_ATTEMPTS
        && matches!(error, Error::Ended { output, .. } if output.contains("ddress already in use"))
}

/// Returns a free port for which the internal port, 10000 higher, is free too.
pub fn free_port() -> Result<u16> {
    const ATTEMPTS: u32 = 1000;
    const WHAT: &str = "looking for a free port";
    let is_free = |port| {
        let address = (Ipv4Addr::LOCALHOST, port);
        TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok()
    };
    for _ in 0..ATTEMPTS {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context(WHAT)?;
        let port = listener.local_addr().context(WHAT)?.port();
        if port.checked_add(10_000).is_some_and(is_free) {
            return Ok(port);
        }
    }
    Err(io::Error::from(io::ErrorKind::AddrInUse)).context(WHAT)
}

fn tail(dir: &Path) -> String {
    const LINES: usize = 15;
    let text = fs::read(dir.join(OUTPUT)).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(LINES)..].join("\n")
}

fn bytes_below(dir: &Path) -> u64 {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| Some((entry.path(), entry.metadata().ok()?)))
        .map(|(path, meta)| {
            if meta.is_dir() {
                bytes_below(&path)
            } else {
                meta.len()
            }
        })
        .sum()
}
