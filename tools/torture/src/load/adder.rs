//! A client that adds to sketches, time series, arrays and vector sets, and reads them.

use std::io;

use rand::RngExt;
use rand::rngs::StdRng;

use super::{Load, ROUNDS_KEPT};
use crate::additions::{Additions, ITEMS_MAX, Kind, Timed};
use crate::connection::{Connection, Frame, scalars, text};
use crate::history::Micros;
use crate::system::now;
use crate::transactions::Status;

const READ_SHARE: f64 = 0.25;
const PIPELINE_MAX: usize = 5;

/// The round and the type of a key.
pub type Name = (u64, Kind);

pub struct Adder<'l> {
    load: &'l Load,
    node: usize,
    connection: Option<Connection>,
}

impl<'l> Adder<'l> {
    pub fn new(load: &'l Load, node: usize) -> Self {
        Adder {
            load,
            node,
            connection: None,
        }
    }

    fn connect(&self) -> io::Result<Connection> {
        Connection::open(&self.load.hosts[self.node])
    }

    /// Creates a round's key of each type that the server has, and deletes old keys. It may be repeated after an error.
    pub fn prepare(&self, round: u64) -> io::Result<()> {
        let (mut connection, mut all) = (self.connect()?, self.load.additions());
        for kind in Kind::ALL {
            if text(&connection.call(&[format!("COMMAND INFO {}", kind.command())])?[0]) == "nil" {
                continue;
            }
            let history = all
                .entry((round, kind))
                .or_insert(Additions::new(kind, round));
            for line in history.creation() {
                match connection.call(&[line]) {
                    Err(error)
                        if ["exists", "already"]
                            .iter()
                            .any(|it| error.to_string().contains(it)) => {}
                    other => drop(other?),
                }
            }
        }
        while let Some(old) = all
            .first_entry()
            .filter(|it| it.get().round + ROUNDS_KEPT < round)
        {
            connection.call(&[old.get().deletion()])?;
            old.remove();
        }
        Ok(())
    }

    /// Reads the keys of this round and of the last few.
    pub fn audit(&self) -> io::Result<()> {
        let mut connection = self.connect()?;
        let names = Vec::from_iter(self.load.additions().keys().copied());
        names
            .into_iter()
            .try_for_each(|name| self.read(&mut connection, name))
    }

    /// Reads a key of this round, or adds to it. After an error, the next step has a new connection.
    pub fn step(&mut self, random: &mut StdRng) -> io::Result<()> {
        let name = (
            self.load.keys().round,
            Kind::ALL[random.random_range(0..Kind::ALL.len())],
        );
        if self
            .load
            .additions()
            .get(&name)
            .is_none_or(|it| it.writes.len() == ITEMS_MAX)
        {
            return Ok(());
        }
        let mut connection = self.connection.take().map_or_else(|| self.connect(), Ok)?;
        match random.random_bool(READ_SHARE) {
            true => self.read(&mut connection, name)?,
            false => self.add(&mut connection, name, random.random_range(1..=PIPELINE_MAX))?,
        }
        self.connection = Some(connection);
        Ok(())
    }

    fn history<T>(&self, name: Name, action: impl FnOnce(&mut Additions) -> T) -> T {
        action(
            self.load
                .additions()
                .get_mut(&name)
                .expect("keys go only between rounds"),
        )
    }

    fn read(&self, connection: &mut Connection, name: Name) -> io::Result<()> {
        // First, so that the queries name every item that was acknowledged by then.
        let sent = now();
        for (line, interpret) in self.history(name, |it| it.queries()) {
            let told = interpret(&text(&connection.call(&[line])?[0]));
            self.history(name, |it| {
                it.reads.push(Timed {
                    sent,
                    answered: now(),
                    told,
                })
            });
        }
        Ok(())
    }

    fn add(&self, connection: &mut Connection, name: Name, count: usize) -> io::Result<()> {
        let unanswered = Timed {
            sent: now(),
            answered: Micros::MAX,
            told: Status::Unknown("broken connection".to_owned()),
        };
        let (lines, items) = self.history(name, |it| {
            let items = it.writes.len()..ITEMS_MAX.min(it.writes.len() + count);
            it.writes.resize(items.end, unanswered);
            (
                Vec::from_iter(items.clone().map(|item| it.addition(item))),
                items,
            )
        });
        connection.send(&lines)?;
        let mut result = Ok(());
        for item in items {
            let told = match scalars(&connection.receive()?)[..] {
                [Frame::Error(error)] => {
                    result = Err(io::Error::other(error.clone()));
                    Status::of_error(error)
                }
                _ => Status::Committed,
            };
            self.history(name, |it| {
                (it.writes[item].answered, it.writes[item].told) = (now(), told)
            });
        }
        result
    }
}
