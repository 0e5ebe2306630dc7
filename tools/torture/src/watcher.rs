//! A watcher of all keys of a cluster, which goes from node to node and must end with the cluster's data.

use std::io;

use coterie_protocol::watch::EventType;

use crate::additions::Additions;
use crate::cluster::Cluster;
use crate::connection::{Connection, Roaming};
use crate::error::{Error, Result};
use crate::load::Step;
use crate::mirror::Mirror;

/// Reads in one pipeline, few enough for the buffers of a socket.
const PIPELINE: usize = 100;

#[derive(Default)]
pub struct Watcher {
    mirror: Mirror,
    pub figures: Figures,
    /// The first error that tells a program to give up its cursor.
    refusal: Option<String>,
}

/// Counts of events since the first snapshot.
#[derive(Default, Clone, Copy, Debug)]
pub struct Figures {
    pub events: usize,
    pub resets: usize,
    /// No client flushes, so each is a partition that a standby has dropped for a new copy.
    pub flushes: usize,
}

impl Watcher {
    /// Takes the first snapshot.
    pub fn start(cluster: &mut Cluster<'_>) -> Result<Self> {
        let mut watcher = Watcher::default();
        watcher.check(cluster)?;
        watcher.figures = Figures::default();
        Ok(watcher)
    }

    /// Returns a client that applies a page in each step.
    pub fn follow(&mut self, cluster: &Cluster<'_>) -> Step<'_> {
        let mut client = Roaming::new(cluster.hosts());
        Box::new(move || {
            drop(client.attempt(|connection| self.apply_page(connection, "BLOCK 100")))
        })
    }

    /// Returns the number of events.
    fn apply_page(&mut self, connection: &mut Connection, options: &str) -> io::Result<usize> {
        connection.send(&[format!("COTERIE.WATCH {} {options}", self.mirror.cursor())])?;
        let events = self
            .mirror
            .apply_reply(&connection.receive_encoded()?)
            .map_err(|error| {
                if error.starts_with("-ERR") && !error.contains("max number of clients") {
                    self.refusal.get_or_insert_with(|| error.clone());
                }
                io::Error::other(error)
            })?;
        self.figures.events += events.len();
        let count = |kind: EventType| events.iter().filter(|it| it.kind() == kind).count();
        self.figures.resets += count(EventType::Reset);
        self.figures.flushes += count(EventType::Flush);
        Ok(events.len())
    }

    /// Waits until it has the data of a cluster without clients, in which keys may still expire.
    pub fn check(&mut self, cluster: &mut Cluster<'_>) -> Result {
        if let Some(error) = &self.refusal {
            return Err(Error::Violation(format!(
                "a watch could not resume: {error}"
            )));
        }
        cluster.wait_for("a watcher to have the cluster's data", |cluster| {
            let mut connection = cluster.connect(cluster.members()[0])?;
            while self.apply_page(&mut connection, "")? > 0 {}
            self.compare(&mut connection)
        })?;
        cluster.note(format_args!("the watcher has the data: {:?}", self.figures));
        Ok(())
    }

    fn compare(&self, connection: &mut Connection) -> io::Result<()> {
        // The mirror does not model the types of these keys.
        let pattern = format!("[^{}]*", Additions::PREFIX);
        for checks in self.mirror.checks(&pattern).chunks(PIPELINE) {
            let lines = checks
                .iter()
                .map(|it| it.command.join(&b' ').escape_ascii().to_string());
            connection.send(&Vec::from_iter(lines))?;
            for check in checks {
                check
                    .verify(&connection.receive_encoded()?)
                    .map_err(io::Error::other)?;
            }
        }
        Ok(())
    }
}
