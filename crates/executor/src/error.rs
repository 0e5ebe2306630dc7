//! Errors of commands, with the texts of Redis.

use std::borrow::Cow;

use coterie_base::working_memory::PoolExhausted;
use coterie_disk::wal::NoRoom;

use crate::call::wait::Wait;

/// Result of a handler. `Ok` means that it has written its reply.
pub type CommandResult = Result<(), CommandError>;

/// An error reply. Nothing was changed when one is returned.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    /// Options are unknown or contradict each other.
    #[error("ERR syntax error")]
    Syntax,
    /// An argument or value is not an integer.
    #[error("ERR value is not an integer or out of range")]
    NotInteger,
    /// An argument or value is not a number.
    #[error("ERR value is not a valid float")]
    NotFloat,
    /// The key holds a value of another type than the command works on.
    #[error("WRONGTYPE Operation against a key holding the wrong kind of value")]
    WrongType,
    /// A count is negative.
    #[error("ERR value is out of range, must be positive")]
    NotPositive,
    /// An offset or index exceeds the limits.
    #[error("ERR value is out of range")]
    OutOfRange,
    /// The key does not exist (`RENAME`, `OBJECT` and others).
    #[error("ERR no such key")]
    NoSuchKey,
    /// A database number is not configured.
    #[error("ERR DB index is out of range")]
    DatabaseOutOfRange,
    /// Wrong number of arguments for the named command (`container|subcommand` for a subcommand).
    #[error("ERR wrong number of arguments for '{0}' command")]
    Arity(Cow<'static, str>),
    /// A script, or a command with linked keys, needs a key whose partition is not locked. It is restarted with everything locked; clients see
    /// this error only where that is impossible.
    #[error("ERR Script attempted to access a non local key in a cluster node")]
    NotLocked,
    /// The partition has no leader that this node knows, or another one by now. The command is retried; clients see this error
    /// only if no leader is found in time.
    #[error(
        "CLUSTERDOWN No majority of the replicas of this key can be reached. Nothing was done."
    )]
    NotLed,
    /// A script was stopped before its end, with this whole line. All changes of its transaction must be undone.
    #[error("{}", String::from_utf8_lossy(.0))]
    Stopped(Vec<u8>),
    /// Any other error: the whole line, starting with its code (`ERR …`, `OOM …`).
    #[error("{0}")]
    Line(Cow<'static, str>),
    /// An error with quoted bytes that need not be text: the whole line.
    #[error("{}", String::from_utf8_lossy(.0))]
    Bytes(Vec<u8>),
    /// The command would hold up other clients. It is executed again on another thread; clients never see this error.
    #[error("ERR This command takes too long here")]
    TakesLong,
    /// There is no data or no working memory yet, so the client must wait. Sent as an error only where it can't.
    #[error("{}", blocked_line(.0))]
    Blocked(Box<Wait>),
    /// The log has no room yet for this many bytes. The command is retried; clients see this error only if the log
    /// can't make room.
    #[error("{}", no_room_line(.0))]
    NoRoom(#[source] NoRoom, usize),
}

const LOG_FAILURE: &str = "MISCONF Errors writing to the write-ahead log";

fn no_room_line(reason: &NoRoom) -> String {
    match reason {
        NoRoom::TooLarge { bytes } => format!(
            "ERR The changes of this command, transaction or script are too large ({bytes} bytes). Split it into smaller ones."
        ),
        NoRoom::Preparing | NoRoom::Failed(_) => format!(
            "{LOG_FAILURE}: {reason}. Commands that may modify the data set are disabled. \
             Free some disk space, or look at the server's log for details."
        ),
    }
}

fn blocked_line(wait: &Wait) -> String {
    match wait.shortage {
        Some(shortage) => shortage.to_string(),
        None => "ERR This command can't wait here".to_owned(),
    }
}

impl From<PoolExhausted> for CommandError {
    #[cold]
    fn from(shortage: PoolExhausted) -> Self {
        CommandError::Blocked(Box::new(Wait::for_memory(shortage)))
    }
}

impl CommandError {
    /// Returns whether the command lacks working memory, or a value that must be read from disk first.
    pub(crate) fn lacks_resources(&self) -> bool {
        matches!(self, CommandError::Blocked(wait) if wait.restarts())
    }

    pub(crate) fn lacks_memory(&self) -> bool {
        matches!(self, CommandError::Blocked(wait) if wait.shortage.is_some())
    }

    /// Returns whether this is no reply: the request is undone, and attempted again after a delay.
    pub fn restarts(&self) -> bool {
        matches!(
            self,
            CommandError::TakesLong | CommandError::NoRoom(NoRoom::Preparing, _)
        ) || self.lacks_resources()
    }

    /// Returns an error with the general code `ERR` and this text.
    pub fn err(text: impl std::fmt::Display) -> Self {
        CommandError::Line(Cow::Owned(format!("ERR {text}")))
    }

    /// Returns an error line that quotes a client's words between two texts. Like Redis, quotes them up to their first
    /// NUL.
    pub fn quoting(before: &str, words: &[u8], after: &str) -> Self {
        let words = words.split(|&byte| byte == 0).next().unwrap_or_default();
        CommandError::Bytes([before.as_bytes(), words, after.as_bytes()].concat())
    }

    /// Returns the line to send. Line breaks in it have yet to be replaced.
    pub fn to_line(&self) -> Cow<'_, [u8]> {
        match self {
            CommandError::Line(line) => Cow::Borrowed(line.as_bytes()),
            CommandError::Bytes(line) | CommandError::Stopped(line) => Cow::Borrowed(line),
            other => Cow::Owned(other.to_string().into_bytes()),
        }
    }

    /// Returns an error with this whole line, its code included.
    pub const fn line(line: &'static str) -> Self {
        CommandError::Line(Cow::Borrowed(line))
    }
}

/// Nothing was done, and the client may retry.
pub const MOVING: CommandError =
    CommandError::line("TRYAGAIN The partition is migrating to other replicas");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_that_is_too_large_is_not_blamed_on_the_disk() {
        let line = |reason| CommandError::NoRoom(reason, 0).to_string();
        assert!(line(NoRoom::TooLarge { bytes: 1 << 31 }).starts_with("ERR The changes"));
        assert!(line(NoRoom::Failed("full".into())).starts_with("MISCONF "));
    }
}
