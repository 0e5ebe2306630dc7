//! A set of keys, and the history of the transactions on them.

use std::fmt;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

/// A transaction's index in its history. It is also the value that the transaction appends.
pub(super) type Id = usize;
/// The number of an account. An account has two keys: a balance, and a ledger that lists the transactions on it.
pub(super) type Account = usize;

/// What a transaction did or saw.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Operation {
    /// Appends the transaction's id to the ledger, and adds an amount to the balance. At most once for each account.
    Append(Account, i64),
    /// Reads the ledger.
    Read(Account, Vec<Id>),
    /// Reads the balance. A transaction that also reads the ledger changes nothing between the two.
    Balance(Account, i64),
    /// Reads numbers. All that a transaction reads in this way add up to 0.
    Summands(Vec<i64>),
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Status {
    Committed,
    /// It had no effect, and will have none.
    Aborted(String),
    /// It may take effect at any time after it began, or never.
    Unknown(String),
    /// It got a reply that no fault explains.
    Unexpected(String),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Transaction {
    pub began: u64,
    pub ended: u64,
    pub status: Status,
    pub operations: Vec<Operation>,
    /// The node and the commands, for reports.
    pub description: String,
}

impl Transaction {
    pub fn is_committed(&self) -> bool {
        self.status == Status::Committed
    }

    pub fn appends(&self) -> impl Iterator<Item = (Account, i64)> {
        self.operations.iter().filter_map(|it| match it {
            Operation::Append(account, amount) => Some((*account, *amount)),
            _ => None,
        })
    }

    /// Returns the ledgers that it has read. Only a commit vouches for them.
    pub fn reads(&self) -> impl Iterator<Item = (Account, &[Id])> {
        self.operations.iter().filter_map(|it| match it {
            Operation::Read(account, ids) if self.is_committed() => Some((*account, &ids[..])),
            _ => None,
        })
    }
}

impl fmt::Display for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} to {}, {:?}, {}",
            self.began, self.ended, self.status, self.description
        )?;
        self.reads().try_for_each(|(account, ids)| {
            write!(
                f,
                "; ledger{account} ends in {:?}",
                &ids[ids.len().saturating_sub(3)..]
            )
        })
    }
}

/// Keys that begin empty, and the transactions on them. Times are readings of any one clock.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Bank {
    pub(super) prefix: String,
    pub(super) history: Vec<Transaction>,
}

impl Bank {
    /// Returns a bank whose keys begin with `name`. Unless it may span partitions, that is their hash tag.
    pub fn new(name: &str, spans_partitions: bool) -> Bank {
        Bank {
            prefix: if spans_partitions {
                format!("{name}:")
            } else {
                format!("{{{name}}}:")
            },
            history: Vec::new(),
        }
    }

    /// Returns the number of transactions that have begun.
    pub fn begun(&self) -> usize {
        self.history.len()
    }

    /// Returns the number of transactions that were acknowledged.
    pub fn committed(&self) -> usize {
        self.history.iter().filter(|it| it.is_committed()).count()
    }

    /// Allows the transactions of a period to be undone, each as a whole.
    pub(crate) fn allow_loss(&mut self, period: RangeInclusive<u64>) {
        for it in &mut self.history {
            if it.is_committed() && it.ended >= *period.start() && it.began <= *period.end() {
                it.status = Status::Unknown("power loss".to_owned());
            }
        }
    }
}

impl fmt::Display for Bank {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (self.history.iter().enumerate()).try_for_each(|(id, it)| writeln!(f, "  {id}: {it}"))
    }
}
