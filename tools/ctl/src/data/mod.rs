//! `coterie-ctl get`, `set`, `del`, `list` and `watch`: reads and writes keys through any of several nodes.

mod connection;
mod failover;
mod watch;

use std::ffi::{OsStr, OsString};
use std::io::{self, IsTerminal, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use coterie_protocol::Frame;

use crate::Error;
use crate::client::ClientError;
use crate::keys::ranking::read_batch;
use crate::output::escaped;
use failover::Nodes;

/// Exit code of `get` for a key that does not exist.
const MISSING: u8 = 4;
/// Exit code of a write that may have taken effect.
pub const UNKNOWN: u8 = 5;
/// Largest value, in bytes.
const VALUE_BYTES_MAX: u64 = 512 << 20;

#[derive(Subcommand)]
pub enum Command {
    /// Prints the value of a key
    Get {
        /// Name of the key
        #[arg(id = "name", value_name = "KEY")]
        key: OsString,
        #[command(flatten)]
        common: Common,
    },
    /// Sets a key to a value
    Set {
        /// Name of the key
        #[arg(id = "name", value_name = "KEY")]
        key: OsString,
        /// The value [default: all of standard input]
        #[arg(allow_negative_numbers = true)]
        value: Option<OsString>,
        /// Let the key expire after this time
        #[arg(long, value_name = "SECONDS", value_parser = seconds)]
        ttl: Option<Duration>,
        #[command(flatten)]
        common: Common,
    },
    /// Deletes keys, and prints how many of them existed
    Del {
        /// Names of the keys
        #[arg(required = true)]
        keys: Vec<OsString>,
        #[command(flatten)]
        common: Common,
    },
    /// Prints the names of keys, one on each line, in no particular order
    List {
        /// List only keys that begin with this
        prefix: Option<OsString>,
        /// List only keys that match this pattern, as in SCAN
        #[arg(long, conflicts_with = "prefix")]
        pattern: Option<OsString>,
        #[command(flatten)]
        common: Common,
    },
    /// Prints the committed changes of a key, a prefix or a database, until Ctrl-C
    Watch(watch::Arguments),
}

#[derive(Args)]
pub struct Common {
    /// Decode \xHH, \\ and \" in the arguments, which is how list prints keys
    #[arg(long)]
    escaped: bool,
    #[command(flatten)]
    nodes: Nodes,
}

#[derive(Debug, thiserror::Error)]
pub enum DataError {
    #[error("the outcome is unknown, so the write was not repeated: {0}")]
    Unknown(String),
    #[error("no node could serve the command, and nothing was changed:\n  {}", .0.join("\n  "))]
    Unavailable(Vec<String>),
    #[error(transparent)]
    Refused(#[from] ClientError),
    #[error("the node's reply has an unexpected form")]
    Unexpected,
    #[error(r#"with --escaped, a backslash must begin \xHH, \\ or \""#)]
    Escape,
    #[error("reading the value from standard input: {0}")]
    Input(io::Error),
    #[error("the value is larger than 512 MiB")]
    TooLarge,
    #[error("the cursor file {path}: {1}", path = .0.display())]
    CursorFile(std::path::PathBuf, io::Error),
}

pub fn run(command: Command, output: &mut dyn Write) -> Result<ExitCode, Error> {
    match command {
        Command::Get { key, common } => return common.get(&key, output),
        Command::Set {
            key,
            value,
            ttl,
            common,
        } => {
            common.set(&key, value.as_deref(), ttl)?;
            writeln!(output, "OK")?;
        }
        Command::Del { keys, common } => writeln!(output, "{}", common.delete(&keys)?)?,
        Command::Watch(arguments) => arguments.run(output)?,
        Command::List {
            prefix,
            pattern,
            common,
        } => {
            let pattern = match pattern {
                Some(pattern) => common.bytes(&pattern)?,
                None => pattern_of(&common.bytes(&prefix.unwrap_or_default())?),
            };
            common.list(&pattern, output)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

impl Common {
    fn bytes(&self, argument: &OsStr) -> Result<Vec<u8>, DataError> {
        match self.escaped {
            true => unescaped(argument.as_bytes()).ok_or(DataError::Escape),
            false => Ok(argument.as_bytes().to_vec()),
        }
    }

    fn get(mut self, key: &OsStr, output: &mut dyn Write) -> Result<ExitCode, Error> {
        let key = self.bytes(key)?;
        match self.nodes.read(&[b"GET", &key])? {
            Frame::BlobString { data, .. } if io::stdout().is_terminal() => {
                writeln!(output, "{}", for_terminal(&data))?;
            }
            Frame::BlobString { data, .. } => output.write_all(&data)?,
            Frame::Null => {
                eprintln!("coterie-ctl: the key \"{}\" does not exist", escaped(&key));
                return Ok(MISSING.into());
            }
            _ => return Err(DataError::Unexpected.into()),
        }
        Ok(ExitCode::SUCCESS)
    }

    fn set(
        mut self,
        key: &OsStr,
        value: Option<&OsStr>,
        ttl: Option<Duration>,
    ) -> Result<(), DataError> {
        let key = self.bytes(key)?;
        let value = value.map_or_else(standard_input, |value| self.bytes(value))?;
        let ttl = ttl.map(|ttl| ttl.as_millis().to_string());
        let mut words: Vec<&[u8]> = vec![b"SET", &key, &value];
        if let Some(ttl) = &ttl {
            words.extend([b"PX".as_slice(), ttl.as_bytes()]);
        }
        self.nodes.write(&words).map(drop)
    }

    fn delete(mut self, keys: &[OsString]) -> Result<i64, DataError> {
        let keys: Vec<_> = keys
            .iter()
            .map(|key| self.bytes(key))
            .collect::<Result<_, _>>()?;
        let mut words: Vec<&[u8]> = vec![b"DEL"];
        words.extend(keys.iter().map(Vec::as_slice));
        match self.nodes.write(&words)? {
            Frame::Number { data, .. } => Ok(data),
            _ => Err(DataError::Unexpected),
        }
    }

    /// A cursor is valid on every node, so the list goes on after a failover.
    fn list(mut self, pattern: &[u8], output: &mut dyn Write) -> Result<(), Error> {
        let mut cursor = "0".to_owned();
        loop {
            let reply = self.nodes.read(&[
                b"SCAN",
                cursor.as_bytes(),
                b"MATCH",
                pattern,
                b"COUNT",
                b"1000",
            ])?;
            let (next, names) = read_batch(&reply).ok_or(DataError::Unexpected)?;
            for name in names {
                writeln!(output, "{}", escaped(name))?;
            }
            if next == "0" {
                return Ok(());
            }
            cursor = next;
        }
    }
}

fn standard_input() -> Result<Vec<u8>, DataError> {
    if io::stdin().is_terminal() {
        eprintln!("Type the value, and end it with Ctrl-D.");
    }
    let mut value = Vec::new();
    let read = io::stdin()
        .take(VALUE_BYTES_MAX + 1)
        .read_to_end(&mut value);
    match read.map_err(DataError::Input)? as u64 {
        0..=VALUE_BYTES_MAX => Ok(value),
        _ => Err(DataError::TooLarge),
    }
}

fn seconds(text: &str) -> Result<Duration, &'static str> {
    let time = text
        .parse()
        .ok()
        .and_then(|it| Duration::try_from_secs_f64(it).ok());
    time.filter(|time| time.as_millis() > 0)
        .ok_or("expected a number of seconds, at least 0.001")
}

/// Returns the pattern that matches the keys with a prefix.
fn pattern_of(prefix: &[u8]) -> Vec<u8> {
    prefix
        .iter()
        .flat_map(|byte| [b'\\', *byte])
        .chain(*b"*")
        .collect()
}

/// Returns text as it is, and escapes a value that could control the terminal.
fn for_terminal(value: &[u8]) -> String {
    let is_safe = |letter: char| !letter.is_control() || matches!(letter, '\n' | '\t');
    match str::from_utf8(value) {
        Ok(text) if text.chars().all(is_safe) => text.to_owned(),
        _ => escaped(value),
    }
}

/// Reverses [`escaped`].
fn unescaped(mut text: &[u8]) -> Option<Vec<u8>> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let mut bytes = Vec::new();
    loop {
        let (byte, rest) = match text {
            [] => return Some(bytes),
            [b'\\', b'x', high, low, rest @ ..] => ((digit(high)? * 16 + digit(low)?) as u8, rest),
            [b'\\', byte @ (b'\\' | b'"'), rest @ ..] => (*byte, rest),
            [b'\\', ..] => return None,
            [byte, rest @ ..] => (*byte, rest),
        };
        bytes.push(byte);
        text = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listed_key_can_be_given_as_an_argument() {
        let key = Vec::from_iter((0..=255).chain("ø\u{202e}".bytes()));
        assert_eq!(unescaped(escaped(&key).as_bytes()), Some(key));
        for bad in [r"\", r"\x1", r"\xg0", r"\n"] {
            assert_eq!(unescaped(bad.as_bytes()), None, "{bad}");
        }
    }

    #[test]
    fn a_value_does_not_control_the_terminal() {
        assert_eq!(for_terminal(b"{\"a\":\n1}"), "{\"a\":\n1}");
        assert_eq!(for_terminal(b"\x1b[2J"), r"\x1b[2J");
    }
}
