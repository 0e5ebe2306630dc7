//! Running as a service: in the background, under a supervisor such as systemd, and with a PID file.

use std::convert::Infallible;
use std::env;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Seek as _, SeekFrom, Write as _};
use std::net::Shutdown;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram, UnixStream};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use coterie_base::system::calls;

use crate::{Config, ConfigError, Loaded, Supervisor};

/// Environment variable that marks a process started by [`detach`]. Its standard input is a socket: it reads the
/// parent's input from there, and reports to it whether the start succeeded.
const DETACHED: &str = "COTERIE_DETACHED";
/// Environment variable with the number of bytes that a restart has left in the standard input, before its read position.
/// Its name is outside the prefix of settings, so a version that does not know it still starts.
const HANDOVER: &str = "_COTERIE_HANDOVER";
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
    let mut process = same_command(&program()?)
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
                "the server exited immediately ({status}); see 'logfile'"
            )))
        }
        error => Err(io::Error::other(error.to_owned())),
    }
}

/// Returns the path by which this program was executed, with its links unresolved; the running program if that path is
/// gone. The first word of the command line can't be used: the starter may have put anything there.
fn program() -> io::Result<PathBuf> {
    match (calls().executed_path(), calls().running_program()) {
        (Ok(path), _) if path.is_file() => Ok(path),
        (_, Some(running)) => Ok(running.into()),
        _ => Err(io::Error::other("the program's file is gone")),
    }
}

/// Returns a command that runs a program with the command line of this process.
fn same_command(program: &Path) -> Command {
    let mut words = env::args_os();
    let mut command = Command::new(program);
    command.arg0(words.next().unwrap_or_default()).args(words);
    command
}

/// Loads the settings as [`start_again`] would. This blocks on the disk.
pub fn reload_settings(config: &Config) -> Result<Config, ConfigError> {
    match Config::load_with(env::args_os().skip(1), env::vars_os(), config.input())? {
        Loaded::Run(config) => Ok(*config),
        // Such a command line starts no server.
        Loaded::Print(_) => Ok(config.clone()),
    }
}

/// Checks that the program at this one's path runs, which one that is truncated or lacks a library does not.
/// Returns the data format that it names. Blocks.
pub fn next_data_format() -> io::Result<Option<u32>> {
    let path = program()?;
    match Command::new(&path).arg("--version").output() {
        Ok(output) if !output.status.success() => {
            let (path, said) = (path.display(), String::from_utf8_lossy(&output.stderr));
            Err(io::Error::other(format!(
                "'{path} --version' fails ({}) {}",
                output.status,
                said.trim()
            )))
        }
        Ok(output) => {
            let said = String::from_utf8_lossy(&output.stdout);
            Ok(said
                .split(", ")
                .find_map(|it| it.strip_prefix("data format ")?.parse().ok()))
        }
        Err(error) if calls().running_program().is_none() => Err(error),
        // If it can't be executed at all, the running program starts again.
        Err(_) => Ok(None),
    }
}

/// Replaces this process by a new start of its command line. The process id stays, so a supervisor sees no end. The
/// program is looked up by its path again, which finds one that was upgraded. If that fails, the running one is used.
///
/// # Errors
/// The program can't be executed.
pub fn start_again(config: &Config) -> io::Result<Infallible> {
    start_again_with(config, &[])
}

/// As [`start_again`], with state that the new start gets from [`take_handover`]. On Linux, it never touches the disk.
pub fn start_again_with(config: &Config, handover: &[u8]) -> io::Result<Infallible> {
    let mut input = calls().anonymous_file()?;
    input.write_all(handover)?;
    // Settings that came from the standard input can't be read from there twice.
    input.write_all(config.input())?;
    input.seek(SeekFrom::Start(handover.len() as u64))?;
    let length = handover.len().to_string();
    let execute = |path: &Path, input: File| {
        same_command(path)
            .env(HANDOVER, &length)
            .stdin(input)
            .exec()
    };
    let error = execute(&program()?, input.try_clone()?);
    let Some(running) = calls().running_program() else {
        return Err(error);
    };
    tracing::warn!(%error, "can't execute the program at its path: using the running one");
    Err(execute(running, input))
}

/// Whether this start is a restart of the same process.
pub fn is_restarted() -> bool {
    env::var_os(HANDOVER).is_some()
}

/// Returns the state that was given to [`start_again_with`]; empty at a first start. Call after the settings were read.
pub fn take_handover(config: &Config) -> io::Result<Vec<u8>> {
    let Some(length) = env::var(HANDOVER)
        .ok()
        .and_then(|it| it.parse::<usize>().ok())
    else {
        return Ok(Vec::new());
    };
    let input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    // A version without handovers passes the variable on, with nothing but the settings.
    if input.metadata()?.len() != length.saturating_add(config.input().len()) as u64 {
        return Ok(Vec::new());
    }
    let mut handover = vec![0; length];
    input.read_exact_at(&mut handover, 0)?;
    input.set_len(0)?;
    Ok(handover)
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
            "NOTIFY_SOCKET is not set: does the service have Type=notify?",
        )),
        (_, Some(name)) => notify(name.as_bytes()),
    };
    if let Err(error) = told {
        tracing::warn!(%error, "can't tell the supervisor that the server is ready");
    }
}

fn notify(name: &[u8]) -> io::Result<()> {
    let address = match name {
        [b'@', name @ ..] => calls().abstract_address(name)?,
        path => SocketAddr::from_pathname(OsStr::from_bytes(path))?,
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
