//! The record of what clients asked and were told.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A Unix time or a duration, in microseconds.
pub type Micros = u64;

/// Number of accounts of a bank. They begin at 0 and may be overdrawn.
pub const ACCOUNTS: usize = 3;

/// A request on one key, or on the keys of one hash tag. Whatever its type, a key is modelled as a list of numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Returns all values.
    All,
    /// Returns the last value: of a register, the only one.
    Last,
    /// Returns the number of values.
    Count,
    /// Returns 1.
    Set(i64),
    Delete,
    /// Sets the second value if there is the first; `None` is a missing key. Returns 1 if so, or else 0.
    Swap(Option<i64>, Option<i64>),
    /// Sets a missing key to a value that expires after a time. Returns 1 if so, or else 0.
    Lease(i64, Micros),
    /// Returns the new value.
    Increment,
    /// Adds a value at the end.
    Append(i64),
    /// Adds a value at the end. Returns the number of values.
    Push(i64),
    /// Adds a value in ascending order, unless it is there. Returns 1 if it is new.
    Insert(i64),
    /// Returns 1 if the value was there.
    Remove(i64),
    /// Takes the first value.
    Pop,
    /// Returns the first value that was not delivered yet.
    Deliver,
    /// Takes the first value, if it was delivered.
    Finish,
    /// Moves an amount from one account to another. Returns their new balances.
    Transfer(usize, usize, i64),
    /// Returns the balances of all accounts.
    Balances,
    Publish(i64),
    /// A subscriber gets a message.
    Hear(i64),
    /// The last moment that a power loss spares. Only checkers make this up, and the next one.
    Sync,
    /// The key goes back to that moment.
    Revert,
}

impl Request {
    pub fn is_read(self) -> bool {
        matches!(self, Self::All | Self::Last | Self::Count | Self::Balances)
    }
}

/// The reply to a request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Outcome {
    /// The numbers in the reply.
    Told(Vec<i64>),
    /// No effect and no error: a blocking command timed out, or `EXEC` found a watched key changed.
    GaveUp,
    /// An error that promises that there was no effect.
    Refused(String),
    /// The request may take effect at any later time, or never.
    Unknown(String),
}

/// A request, when it was sent and answered, and with what.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Event {
    pub sent: Micros,
    pub answered: Micros,
    pub request: Request,
    pub outcome: Outcome,
    /// The events of a client are recorded in the order in which it sent them, also those of a pipeline.
    pub client: Option<usize>,
    pub node: usize,
    /// Name of the last command that was sent for it.
    pub command: String,
}

impl Event {
    /// Returns an event of no certain client.
    pub fn new(sent: Micros, answered: Micros, request: Request, outcome: Outcome) -> Self {
        Event {
            sent,
            answered,
            request,
            outcome,
            client: None,
            node: 0,
            command: String::new(),
        }
    }

    pub fn told(&self) -> Option<&[i64]> {
        match &self.outcome {
            Outcome::Told(numbers) => Some(numbers),
            _ => None,
        }
    }

    /// Whether it is a write that may or may not take effect.
    pub fn is_in_doubt(&self) -> bool {
        matches!(self.outcome, Outcome::Unknown(_)) && !self.request.is_read()
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} to {} ",
            time_of_day(self.sent),
            time_of_day(self.answered)
        )?;
        if let Some(client) = self.client {
            write!(f, "node {} client {client} {} ", self.node, self.command)?;
        }
        write!(f, "{:?}: {:?}", self.request, self.outcome)
    }
}

/// Formats a time as the logs of the nodes do, without the date.
pub fn time_of_day(time: Micros) -> String {
    let (seconds, micros) = (time / 1_000_000, time % 1_000_000);
    format!(
        "{:02}:{:02}:{:02}.{micros:06}",
        seconds / 3600 % 24,
        seconds / 60 % 60,
        seconds % 60
    )
}

/// A power loss that is allowed to undo writes.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Outage {
    /// Writes that were acknowledged before this time have to survive.
    pub safe: Micros,
    pub began: Micros,
    /// A time after the last reply before it, and before the first one after it.
    pub dark: Micros,
}

/// Everything that happened to one key.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct History {
    pub key: String,
    pub events: Vec<Event>,
    pub outages: Vec<Outage>,
}
