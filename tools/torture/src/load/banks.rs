//! Clients that send transactions over keys of several partitions, and the banks that they use.

use std::collections::BTreeMap;
use std::io;

use super::{Load, ROUNDS_KEPT};
use crate::connection::Connection;
use crate::history::{Micros, Outage};
use crate::system::now;
use crate::transactions::{Attempt, Bank};

/// A bank makes way for a new one after this many transactions, which keeps its ledgers short.
const TRANSACTIONS_MAX: usize = 400;

/// A round, and a number within it.
type Name = (u64, usize);

#[derive(Default)]
pub struct Banks {
    pub all: BTreeMap<Name, Bank>,
    current: Name,
    spans_partitions: bool,
    /// The latest round whose transactions a power loss was allowed to tear.
    torn_round: Option<u64>,
}

impl Banks {
    pub fn begin_round(&mut self, round: u64, spans_partitions: bool) {
        (self.current, self.spans_partitions) = ((round, 0), spans_partitions);
        self.all
            .retain(|name, _| round <= name.0 + ROUNDS_KEPT && Some(name.0) != self.torn_round);
    }

    /// Returns the number of acknowledged transactions on the banks of this round.
    pub fn committed(&self) -> usize {
        self.all
            .range((self.current.0, 0)..)
            .map(|(_, bank)| bank.committed())
            .sum()
    }

    /// Allows for an outage in this round. Partitions with different leaders lose different tails, so unless
    /// it `is_atomic`, only what came before is judged.
    pub fn allow_loss(&mut self, outage: Outage, is_atomic: bool) {
        let may_tear = self.spans_partitions && !is_atomic;
        self.torn_round = may_tear.then_some(self.current.0);
        for (_, bank) in self.all.range_mut((self.current.0, 0)..) {
            bank.allow_loss(match may_tear {
                true => outage.began..=Micros::MAX,
                false => outage.safe..=outage.dark,
            });
        }
    }

    fn choose(&mut self) -> Name {
        if self.bank(self.current).begun() >= TRANSACTIONS_MAX {
            self.current.1 += 1;
        }
        self.current
    }

    fn bank(&mut self, name: Name) -> &mut Bank {
        let new = || {
            Bank::new(
                &format!("bank:{}:{}", name.0, name.1),
                self.spans_partitions,
            )
        };
        self.all.entry(name).or_insert_with(new)
    }
}

/// A client of one node.
pub struct Teller<'l> {
    load: &'l Load,
    node: usize,
    connection: Option<Connection>,
}

impl<'l> Teller<'l> {
    pub fn new(load: &'l Load, node: usize) -> Self {
        Teller {
            load,
            node,
            connection: None,
        }
    }

    /// Executes the transaction that follows from a seed.
    pub fn step(&mut self, seed: u64) -> io::Result<()> {
        let (name, node) = (self.load.banks().choose(), self.node);
        self.execute(name, |bank| bank.begin(seed, node, now()))
    }

    /// Reads and writes every key of every bank.
    pub fn audit(&mut self) -> io::Result<()> {
        let (names, node): (Vec<Name>, _) =
            (self.load.banks().all.keys().copied().collect(), self.node);
        names
            .into_iter()
            .try_for_each(|name| self.execute(name, |bank| bank.begin_audit(node, now())))
    }

    /// After an error, the next transaction has a new connection.
    fn execute(&mut self, name: Name, begin: impl FnOnce(&mut Bank) -> Attempt) -> io::Result<()> {
        let open = || Connection::open(&self.load.hosts[self.node]);
        let mut connection = self.connection.take().map_or_else(open, Ok)?;
        let mut attempt = begin(self.load.banks().bank(name));
        let result = exchange(&mut connection, &mut attempt);
        self.load.banks().bank(name).end(attempt, now());
        result.map(|()| self.connection = Some(connection))
    }
}

fn exchange(connection: &mut Connection, attempt: &mut Attempt) -> io::Result<()> {
    while let Some(words) = attempt.command() {
        connection.send(&[format!("`{}`", words.join("` `"))])?;
        attempt.receive(connection.receive()?);
    }
    attempt
        .error()
        .map_or(Ok(()), |error| Err(io::Error::other(error.to_owned())))
}
