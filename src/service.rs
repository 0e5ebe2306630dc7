//! Running as a service: in the background, under a supervisor such as systemd, and with a PID file.

use std::convert::Infallible;
use std::env;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Seek as _, Write as _};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram, UnixStream};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use rustix::fs::{MemfdFlags, memfd_create};

use crate::config::{Config, Supervisor};

/// Environment variable that marks a process started by [`detach`]. Its standard input is a socket: it reads the
/// parent's input from there, and reports to it whether the start succeeded.
const DETACHED: &str = "COTERIE_DETACHED";
/// Report to the parent when the server accepts connections.
const READY: &str = "ready";

/// Whether this process was started by [`detach`].
pub fn is_detached() -> bool {
    env::var_os(DETACHED).is_some()
}

/// Whether systemd has started this process and waits for its notification, so that it has to stay in the foreground.
pub fn is_supervised(config: &Config) -> bool {
    let may_be = matches!(config.supervised, Supervisor::Systemd | Supervisor::Auto);
    may_be && env::var_os("NOTIFY_SOCKET").is_some()
}

/// Starts this program again in the background with the same arguments, and waits until it accepts connections.
///
/// # Errors
/// The process can't be started, or it failed to start serving: the error has its message.
pub fn detach(config: &Config) -> io::Result<()> {
    let (mut own, theirs) = UnixStream::pair()?;
    let mut process = Command::new(env::current_exe()?)
        .args(env::args_os().skip(1))
        .env(DETACHED, "1")
        .stdin(OwnedFd::from(theirs))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    own.write_all(config.input())?;
    own.shutdown(Shutdown::Write)?;
    let mut said = String::new();
    BufReader::new(own).read_line(&mut said)?;
    match said.trim_end() {
        READY => Ok(()),
        "" => {
            let status = process.wait()?;
            Err(io::Error::other(format!(
                "the server ended at once ({status}); see 'logfile'"
            )))
        }
        error => Err(io::Error::other(error.to_owned())),
    }
}

/// Replaces this process by a new start of its command line. The process id stays, so a supervisor sees no end. The
/// program is looked up by its name again, which finds one that was upgraded.
///
/// # Errors
/// The program can't be executed.
pub fn start_again(config: &Config) -> io::Result<Infallible> {
    // Settings that came from the standard input can't be read from there twice.
    let mut input = File::from(memfd_create("settings", MemfdFlags::CLOEXEC)?);
    input.write_all(config.input())?;
    input.rewind()?;
    let mut words = env::args_os();
    let program = words.next().ok_or(io::ErrorKind::NotFound)?;
    Err(Command::new(program).args(words).stdin(input).exec())
}

/// Starts a new session, without the terminal, in a process that [`detach`] has started.
pub fn leave_terminal() {
    if is_detached() {
        // Best effort: it fails if this process already leads a process group.
        let _ = rustix::process::setsid();
    }
}

/// Reports why the server does not start: to standard error, and to the process that waits in [`detach`].
pub fn tell_failure(error: &dyn std::fmt::Display) {
    // Standard error may be closed.
    let _ = writeln!(io::stderr(), "coterie: {error}");
    tell_starter(&error.to_string().replace('\n', " "));
}

fn tell_starter(text: &str) {
    if is_detached() {
        // The parent process may have ended.
        let _ = rustix::io::write(io::stdin(), format!("{text}\n").as_bytes());
    }
}

/// Reports that the server accepts connections: in the PID file, to the supervisor, and to the process that waits in
/// [`detach`].
pub fn tell_ready(config: &Config) -> PidFile {
    let file = PidFile::write(config.pidfile.clone());
    tell_supervisor(config.supervised);
    tell_starter(READY);
    file
}

/// Notifies the supervisor by the protocol of sd_notify(3): a datagram to the socket that `NOTIFY_SOCKET` names.
fn tell_supervisor(supervisor: Supervisor) {
    let told = match (supervisor, env::var_os("NOTIFY_SOCKET")) {
        (Supervisor::No | Supervisor::Upstart, _) | (Supervisor::Auto, None) => return,
        (Supervisor::Systemd, None) => Err(io::Error::other(
            "NOTIFY_SOCKET is not set: is the service one of Type=notify?",
        )),
        (_, Some(name)) => notify(name.as_bytes()),
    };
    if let Err(error) = told {
        tracing::warn!(%error, "can't tell the supervisor that the server is ready");
    }
}

fn notify(name: &[u8]) -> io::Result<()> {
    let address = match name {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        path => SocketAddr::from_pathname(std::ffi::OsStr::from_bytes(path))?,
    };
    let message = b"READY=1\nSTATUS=Ready to accept connections\n";
    UnixDatagram::unbound()?.send_to_addr(message, &address)?;
    Ok(())
}

/// The PID file, which is removed on drop. `None` if there is none.
#[derive(Debug)]
pub struct PidFile(Option<PathBuf>);

impl PidFile {
    fn write(path: Option<PathBuf>) -> PidFile {
        let written = path.filter(|path| {
            let written = std::fs::write(path, format!("{}\n", std::process::id()));
            if let Err(error) = &written {
                tracing::warn!(path = %path.display(), %error, "can't write 'pidfile'");
            }
            written.is_ok()
        });
        PidFile(written)
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        if let Some(path) = &self.0 {
            // The file may have been removed already.
            let _ = std::fs::remove_file(path);
        }
    }
}
