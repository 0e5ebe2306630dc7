//! A client of one node, which records what it is told.

use std::io;

use rand::RngExt;
use rand::rngs::StdRng;

use super::Load;
use super::keys::Key;
use super::requests::{Call, Kind};
use crate::connection::Connection;
use crate::history::{Event, Outcome};
use crate::system::now;

pub struct Client<'l> {
    load: &'l Load,
    number: usize,
    node: usize,
    connection: Option<Connection>,
}

impl<'l> Client<'l> {
    pub fn new(load: &'l Load, number: usize, node: usize) -> Self {
        Client {
            load,
            number,
            node,
            connection: None,
        }
    }

    /// Makes a random request, or a few that belong together.
    pub fn step(&mut self, random: &mut StdRng) -> io::Result<()> {
        self.connect()?;
        let mut key = self.choose(random);
        if matches!(key.kind, Kind::Register | Kind::Lock | Kind::Bank) && random.random_bool(0.4) {
            return self.update(key, key.kind == Kind::Bank || random.random());
        }
        let length = if random.random_bool(0.15) {
            random.random_range(2..8)
        } else {
            1
        };
        let mut calls = Vec::new();
        for _ in 0..length {
            let call = match key.kind != Kind::Channel && random.random_bool(0.3) {
                true => key.kind.read(),
                false => key.kind.write(self.load.new_value(), random),
            };
            if calls.is_empty() || !is_transaction(&call) {
                calls.push((key, call));
            }
            if random.random_bool(0.6) {
                key = self.choose(random);
            }
        }
        self.execute(&calls).map(drop)
    }

    fn choose(&self, random: &mut StdRng) -> Key {
        let kind = Kind::ALL[random.random_range(0..Kind::ALL.len())];
        self.load.keys().choose(kind, random.random())
    }

    /// Reads a key, and changes it unless another client was faster.
    fn update(&mut self, key: Key, watches: bool) -> io::Result<()> {
        if watches {
            self.prepare(&format!("WATCH {key} {key}0 {key}1 {key}2"))?;
        }
        if let Outcome::Told(read) = self.execute(&[(key, key.kind.read())])?
            && let Some(call) = key.kind.update(&read, self.load.new_value(), watches)
        {
            self.execute(&[(key, call)])?;
        }
        Ok(())
    }

    fn connect(&mut self) -> io::Result<&mut Connection> {
        let open = || Connection::open(&self.load.hosts[self.node]);
        let connection = self.connection.take().map_or_else(open, Ok)?;
        Ok(self.connection.insert(connection))
    }

    /// Executes a command that is no part of the history.
    fn prepare(&mut self, line: &str) -> io::Result<()> {
        self.connect()?
            .call(&[line])
            .map(drop)
            .inspect_err(|_| self.connection = None)
    }

    /// Sends calls as a pipeline, of which only the first may be a transaction. Returns the last outcome. After an
    /// error, the next call has a new connection.
    pub fn execute(&mut self, calls: &[(Key, Call)]) -> io::Result<Outcome> {
        // If MULTI were refused in a pipeline, its commands would run one by one.
        if is_transaction(&calls[0].1) {
            self.prepare("MULTI")?;
        }
        let mut last = Ok(Outcome::GaveUp);
        for ((key, _), mut event) in calls.iter().zip(self.exchange(calls)?) {
            if matches!(&event.outcome, Outcome::Refused(error) if error.starts_with("NOGROUP")) {
                event.outcome = Outcome::GaveUp;
                // Another client may be faster, and otherwise the next one tries again.
                let _ = self.prepare(&format!("XGROUP CREATE {key} group 0 MKSTREAM"));
            }
            last = last.and(match &event.outcome {
                Outcome::Refused(error) | Outcome::Unknown(error) => {
                    Err(io::Error::other(format!("{key}: {error}")))
                }
                outcome => Ok(outcome.clone()),
            });
            self.load.keys().record(*key, event);
        }
        last.inspect_err(|_| self.connection = None)
    }

    fn exchange(&mut self, calls: &[(Key, Call)]) -> io::Result<Vec<Event>> {
        let commands = |(key, (_, lines)): &(Key, Call)| -> Vec<String> {
            lines
                .split(';')
                .map(|line| line.replace('@', &key.to_string()))
                .collect()
        };
        let commands: Vec<_> = calls.iter().map(commands).collect();
        let (client, node) = (Some(self.number), self.node);
        let connection = self.connect()?;
        let sent = now();
        let mut reply = connection
            .send(&commands.concat())
            .map(|()| crate::connection::Frame::Null);
        let mut events = Vec::new();
        for ((key, call), lines) in calls.iter().zip(&commands) {
            let mut command = String::new();
            for line in lines {
                reply = reply.and_then(|_| connection.receive());
                command = line.split_whitespace().take(1).collect();
            }
            if call.1.contains(" BLOCK ") {
                command += " BLOCK";
            }
            let outcome = match &reply {
                Ok(reply) => key.kind.outcome(call, reply),
                Err(error) => Outcome::Unknown(format!("connection: {error}")),
            };
            events.push(Event {
                client,
                node,
                command,
                ..Event::new(sent, now(), call.0, outcome)
            });
        }
        if reply.is_err() {
            self.connection = None;
        }
        Ok(events)
    }
}

fn is_transaction((_, lines): &Call) -> bool {
    lines.ends_with("EXEC")
}
