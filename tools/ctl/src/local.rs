//! `coterie-ctl local`: runs a cluster of several processes on this machine, to try it out.

use std::fs;
use std::io::{self, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;
use rustix::process::{Pid, Signal, kill_process};
use signal_hook::consts::{SIGINT, SIGTERM};

use crate::Error;
use crate::client::{Client, Target};
use crate::cluster::info::Info;
use crate::cluster::topology::Topology;
use crate::tls::Tls;

/// Interval at which the processes are polled.
const INTERVAL: Duration = Duration::from_millis(50);
/// Time limit for the nodes to form a cluster.
const START: Duration = Duration::from_secs(60);
/// Time that a node has to stop before it is killed: it waits for writes in progress.
const STOP: Duration = Duration::from_secs(15);
/// Number of log lines shown when a node does not start.
const TAIL: usize = 20;
/// API port of the first node, if it is free.
const API_PORT: u16 = 8080;
/// Port of the first node's console, if it is free.
const HTTP_PORT: u16 = 9121;

/// Runs a cluster of several processes on this machine, until Ctrl-C.
#[derive(Args)]
pub struct Arguments {
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=64))]
    nodes: u16,
    /// Port of the first node; the others use the ports after it, and internal ports are 10000 higher
    #[arg(long, default_value_t = 7001, value_parser = clap::value_parser!(u16).range(1..=55_000))]
    port: u16,
    /// Port of the first node for HTTP and gRPC; the others use the ports after it; 0 for none [default: 8080, or the next free ports]
    #[arg(long, value_parser = clap::value_parser!(u16).range(0..=65_000))]
    api_port: Option<u16>,
    /// Port of the first node for the console and metrics; the others use the ports after it; 0 for none [default: 9121, or the next free ports]
    #[arg(long, value_parser = clap::value_parser!(u16).range(0..=65_000))]
    http_port: Option<u16>,
    /// Directory for data and logs; the data of an earlier run is used again
    #[arg(long, default_value = "local-cluster")]
    directory: PathBuf,
    /// Path of the server binary [default: `coterie` beside this program]
    #[arg(long)]
    server: Option<PathBuf>,
}

/// Error of starting or running the local cluster.
#[derive(Debug, thiserror::Error)]
pub enum LocalError {
    #[error(
        "there is no server at {0}: build it with `cargo build --release`, or name one with --server"
    )]
    NoServer(PathBuf),
    #[error("{path}: {source}")]
    File { path: PathBuf, source: io::Error },
    #[error("signals: {0}")]
    Signals(io::Error),
    #[error("the node at port {port} stopped ({status}); the end of {log}:\n{tail}")]
    Stopped {
        port: u16,
        status: String,
        log: PathBuf,
        tail: String,
    },
    #[error("the nodes did not form a cluster in {} s; see {}", START.as_secs(), .0.display())]
    TooSlow(PathBuf),
}

impl LocalError {
    fn file(path: &Path, source: io::Error) -> LocalError {
        LocalError::File {
            path: path.to_owned(),
            source,
        }
    }
}

pub fn run(arguments: &Arguments, output: &mut dyn Write) -> Result<ExitCode, Error> {
    let server = match &arguments.server {
        Some(path) => path.clone(),
        None => beside_this_program().map_err(|error| LocalError::file(Path::new("."), error))?,
    };
    if !server.is_file() {
        return Err(LocalError::NoServer(server).into());
    }
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, stop.clone()).map_err(LocalError::Signals)?;
    }
    let api_port =
        (arguments.api_port).or_else(|| free_ports(arguments, API_PORT, arguments.http_port));
    let http_port = (arguments.http_port).or_else(|| free_ports(arguments, HTTP_PORT, api_port));
    let mut cluster = Cluster {
        server,
        directory: arguments.directory.clone(),
        first_port: arguments.port,
        first_api_port: api_port.filter(|port| *port != 0),
        first_http_port: http_port.filter(|port| *port != 0),
        nodes: Vec::new(),
    };
    cluster.start(arguments.nodes, &stop)?;
    if !stop.load(Ordering::Relaxed) {
        cluster.introduce(output)?;
        output.flush()?;
    }
    while !stop.load(Ordering::Relaxed) {
        cluster.report_stopped(output)?;
        output.flush()?;
        sleep(INTERVAL);
    }
    writeln!(output, "stopping")?;
    output.flush()?;
    cluster.stop();
    Ok(ExitCode::SUCCESS)
}

/// Returns the first of enough consecutive free ports, from the `usual` one on. Other programs or local clusters may use that.
fn free_ports(arguments: &Arguments, usual: u16, reserved: Option<u16>) -> Option<u16> {
    let reserved = Vec::from_iter(
        reserved
            .into_iter()
            .chain([arguments.port])
            .map(|it| it..it + arguments.nodes),
    );
    let is_taken = |port: u16| {
        let is_used = |host: &str| {
            TcpListener::bind((host, port)).is_err_and(|it| it.kind() == io::ErrorKind::AddrInUse)
        };
        reserved.iter().any(|it| it.contains(&port)) || is_used("127.0.0.1") || is_used("::1")
    };
    (usual..usual + 1000).find(|&first| !(first..first + arguments.nodes).any(is_taken))
}

fn beside_this_program() -> io::Result<PathBuf> {
    Ok(std::env::current_exe()?.with_file_name("coterie"))
}

/// Process of a node.
struct Node {
    port: u16,
    child: Child,
    is_running: bool,
}

/// Processes of the local cluster. Dropping it stops them.
struct Cluster {
    server: PathBuf,
    directory: PathBuf,
    first_port: u16,
    first_api_port: Option<u16>,
    first_http_port: Option<u16>,
    nodes: Vec<Node>,
}

impl Cluster {
    /// Starts the nodes, and waits until any one of them may be killed or `stop` is set.
    fn start(&mut self, count: u16, stop: &AtomicBool) -> Result<(), LocalError> {
        let deadline = Instant::now() + START;
        for port in (self.first_port..).take(count.into()) {
            self.spawn(port)?;
            // The first node must be listening before the others can join it.
            self.wait(deadline, stop, || {
                TcpStream::connect(("127.0.0.1", port)).is_ok()
            })?;
        }
        let ports: Vec<u16> = self.nodes.iter().map(|node| node.port).collect();
        self.wait(deadline, stop, || {
            ports.iter().all(|port| is_ready(*port, count))
        })
    }

    /// Polls until `is_so` returns true or `stop` is set.
    fn wait(
        &mut self,
        deadline: Instant,
        stop: &AtomicBool,
        is_so: impl Fn() -> bool,
    ) -> Result<(), LocalError> {
        loop {
            // Before `is_so`: if another program has a node's port, it may answer there although the node has stopped.
            self.check()?;
            if is_so() || stop.load(Ordering::Relaxed) {
                break;
            }
            if Instant::now() > deadline {
                return Err(LocalError::TooSlow(self.directory.clone()));
            }
            sleep(INTERVAL);
        }
        Ok(())
    }

    fn spawn(&mut self, port: u16) -> Result<(), LocalError> {
        let data = self.directory.join(port.to_string());
        fs::create_dir_all(&data).map_err(|error| LocalError::file(&data, error))?;
        let log = self.log(port);
        let file = fs::File::options().create(true).append(true).open(&log);
        let file = file.map_err(|error| LocalError::file(&log, error))?;
        let errors = file.try_clone();
        let errors = errors.map_err(|error| LocalError::file(&log, error))?;
        let child = self
            .command(port)
            .stdin(Stdio::null())
            .stdout(file)
            .stderr(errors)
            // So that Ctrl-C at the terminal reaches only this program, which then stops the nodes.
            .process_group(0)
            .spawn();
        self.nodes.push(Node {
            port,
            child: child.map_err(|error| LocalError::file(&self.server, error))?,
            is_running: true,
        });
        Ok(())
    }

    /// Returns the command that starts a node: the first one founds the cluster, the others join it.
    fn command(&self, port: u16) -> Command {
        let mut command = Command::new(&self.server);
        command.args(["--port", &port.to_string()]);
        command
            .arg("--dir")
            .arg(self.directory.join(port.to_string()));
        for (flag, first) in [
            ("--api-port", self.first_api_port),
            ("--http-port", self.first_http_port),
        ] {
            if let Some(first) = first {
                command.args([flag, &(first + (port - self.first_port)).to_string()]);
            }
        }
        if self.first_http_port.is_some() {
            command.args(["--console-writes", "yes"]);
        }
        if port != self.first_port {
            let first = format!("127.0.0.1:{}", self.first_port);
            command.args(["--join", &first]);
        }
        command
    }

    fn log(&self, port: u16) -> PathBuf {
        self.directory.join(format!("{port}.log"))
    }

    /// Fails if a node has stopped.
    fn check(&mut self) -> Result<(), LocalError> {
        let Some((port, status)) = self.next_stopped() else {
            return Ok(());
        };
        let log = self.log(port);
        let text = fs::read(&log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<&str> = text.lines().collect();
        Err(LocalError::Stopped {
            port,
            status,
            log,
            tail: lines[lines.len().saturating_sub(TAIL)..].join("\n"),
        })
    }

    /// Returns the port and exit status of a node that has stopped since the last call.
    fn next_stopped(&mut self) -> Option<(u16, String)> {
        let running = self.nodes.iter_mut().filter(|node| node.is_running);
        for node in running {
            if let Ok(Some(status)) = node.child.try_wait() {
                node.is_running = false;
                return Some((node.port, status.to_string()));
            }
        }
        None
    }

    fn report_stopped(&mut self, output: &mut dyn Write) -> io::Result<()> {
        while let Some((port, status)) = self.next_stopped() {
            writeln!(
                output,
                "\nThe node at port {port} stopped ({status}). To start it again:"
            )?;
            writeln!(output, "  {}", shown(&self.command(port)))?;
        }
        Ok(())
    }

    /// Prints how to use the cluster.
    fn introduce(&self, output: &mut dyn Write) -> io::Result<()> {
        let first = self.first_port;
        let directory = self.directory.display();
        writeln!(output, "{} nodes are one cluster:", self.nodes.len())?;
        for node in &self.nodes {
            let (port, id) = (node.port, node.child.id());
            writeln!(
                output,
                "  127.0.0.1:{port}  process {id}, log {directory}/{port}.log"
            )?;
        }
        writeln!(output, "\nTalk to any of them, as to one Redis:")?;
        writeln!(output, "  redis-cli -p {first}")?;
        if let Some(port) = self.first_api_port {
            writeln!(
                output,
                "They serve HTTP and gRPC on the ports from {port} on:"
            )?;
            writeln!(output, "  curl localhost:{port}/api/v1/cluster/health")?;
        }
        writeln!(
            output,
            "Watch it, or see what happens when a process is killed:"
        )?;
        writeln!(
            output,
            "  coterie-ctl cluster nodes --address 127.0.0.1:{first}"
        )?;
        if let Some(port) = self.first_http_port {
            writeln!(
                output,
                "  http://127.0.0.1:{port}/ is the console, with sample data and a tour"
            )?;
        }
        writeln!(
            output,
            "Ctrl-C stops all nodes; the same command starts them again with their data."
        )
    }

    /// Asks all nodes to stop, and kills those that don't within [`STOP`].
    fn stop(&mut self) {
        let running = self.nodes.iter_mut().filter(|node| node.is_running);
        let mut running: Vec<&mut Node> = running.collect();
        for node in &running {
            let id = i32::try_from(node.child.id()).ok().and_then(Pid::from_raw);
            if let Some(id) = id {
                // Fails only if the node has already stopped.
                let _ = kill_process(id, Signal::TERM);
            }
        }
        let deadline = Instant::now() + STOP;
        while !running.is_empty() {
            running.retain_mut(|node| {
                node.is_running = matches!(node.child.try_wait(), Ok(None));
                node.is_running
            });
            if Instant::now() > deadline {
                for node in &mut running {
                    let _ = node.child.kill();
                    let _ = node.child.wait();
                    node.is_running = false;
                }
                return;
            }
            sleep(INTERVAL);
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Whether the node at a port sees at least this many members, all of them up and with all of their data.
fn is_ready(port: u16, count: u16) -> bool {
    let target = Target {
        address: format!("127.0.0.1:{port}"),
        user: None,
        password: None,
        tls: Tls::default(),
    };
    let asked = Client::connect(&target)
        .and_then(|mut client| Ok((Topology::ask(&mut client)?, Info::ask(&mut client)?)));
    asked.is_ok_and(|(topology, info)| {
        let members = &topology.members;
        members.len() >= count.into()
            && members.iter().all(|member| member.liveness == "up")
            && (members.len() == 1 || info.text("cluster_layout_state") == "stable")
            && info.text("coterie_not_ready").is_empty()
    })
}

/// Formats a command as it is typed into a shell.
fn shown(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let words: Vec<String> = words
        .map(|word| word.to_string_lossy().into_owned())
        .collect();
    words.join(" ")
}
