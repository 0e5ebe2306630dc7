//! The ways in which a link ends, and the signal that asks it to.

use tokio::sync::watch;

/// Why a link does not go on. The texts are for `INFO` and the log.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Trouble {
    /// The connection failed. All that was applied is right, and another connection can go on from there.
    #[error("{0}")]
    Broken(String),
    /// Only a new full copy makes the data right.
    #[error("{0}; starting a new full sync")]
    Anew(String),
    /// Trying again would not help.
    #[error("{0}; replication has stopped until the next REPLICAOF")]
    Stop(String),
    /// The link was told to end at once.
    #[error("the replication link was closed")]
    Halted,
}

/// The runner's order to its links.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Wish {
    /// They go on.
    Run,
    /// They have all that the switch needs, and end behind a whole transaction.
    End,
    /// They end as soon as no command is under way.
    Halt,
}

/// Waits for work that may be dropped, unless the links are halted first.
pub(crate) async fn unless_halted<T>(
    wishes: &watch::Sender<Wish>,
    work: impl Future<Output = Result<T, Trouble>>,
) -> Result<T, Trouble> {
    let mut wishes = wishes.subscribe();
    tokio::select! {
        biased;
        _ = wishes.wait_for(|wish| *wish == Wish::Halt) => Err(Trouble::Halted),
        done = work => done,
    }
}

/// Returns the beginning of a name or a reply, fit for a message.
pub fn shown(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(200)]);
    text.trim_end().replace(char::is_control, " ")
}
