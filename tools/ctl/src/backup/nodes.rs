//! Finds the nodes of a cluster and the partitions that they lead, and speaks `COTERIE.BACKUP` with them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use coterie_engine::backup::Unaligned;
use coterie_protocol::{Frame, Partitions};

use super::error::BackupError;
use crate::client::{Client, ClientError, Target};
use crate::cluster::survey::target_of;
use crate::cluster::topology::{Topology, field, integer, list, text};

/// Time limit for each answer.
const ANSWERED_WITHIN: Duration = Duration::from_secs(60);
/// Time for which a partition may be without a leader that answers.
const AVAILABLE_WITHIN: Duration = Duration::from_secs(30);
/// Pause before something is tried again.
pub const PAUSE: Duration = Duration::from_millis(100);

pub fn connect(target: &Target) -> Result<Client, ClientError> {
    Client::connect_within(target, ANSWERED_WITHIN)
}

/// Sends a command of any bytes, and waits for its answer.
pub fn call(client: &mut Client, words: &[&[u8]]) -> Result<Frame, ClientError> {
    match client.call_all(&[words.to_vec()])?.pop() {
        Some(Frame::SimpleError { data, .. }) => Err(ClientError::Refused(data)),
        answer => answer.ok_or_else(|| client.unexpected()),
    }
}

/// Sends a command whose answer is a string of any bytes.
pub fn bytes_of(client: &mut Client, words: &[&str]) -> Result<Vec<u8>, ClientError> {
    match client.call(words)? {
        Frame::BlobString { data, .. } => Ok(data),
        _ => Err(client.unexpected()),
    }
}

/// Asks for the topology with the permissions of a backup, or else with those of an operator.
pub fn topology_frame(client: &mut Client) -> Result<Frame, ClientError> {
    match client.call(&["COTERIE.BACKUP", "TOPOLOGY"]) {
        Err(ClientError::Refused(_)) => client.call(&["COTERIE.TOPOLOGY"]),
        answer => answer,
    }
}

pub fn ask_topology(client: &mut Client) -> Result<Topology, ClientError> {
    Topology::read(&topology_frame(client)?).ok_or_else(|| client.unexpected())
}

/// Fields of an answer to `COTERIE.BACKUP`.
pub struct Fields<'a>(pub &'a Frame);

impl Fields<'_> {
    pub fn number(&self, name: &str) -> Option<u64> {
        integer(field(self.0, name)?)?.try_into().ok()
    }

    pub fn text(&self, name: &str) -> Option<String> {
        text(field(self.0, name)?)
    }

    pub fn bytes(&self, name: &str) -> Option<&[u8]> {
        match field(self.0, name)? {
            Frame::BlobString { data, .. } => Some(data),
            _ => None,
        }
    }

    /// Returns a list of names and values.
    fn pairs(&self, name: &str) -> Option<BTreeMap<String, String>> {
        let pairs = list(field(self.0, name)?)?.as_chunks().0.iter();
        pairs
            .map(|[name, value]| text(name).zip(text(value)))
            .collect()
    }

    pub fn numbers<T: TryFrom<i64>>(&self, name: &str) -> Option<Vec<T>> {
        let numbers = list(field(self.0, name)?)?.iter();
        numbers.map(|it| integer(it)?.try_into().ok()).collect()
    }

    /// Returns partitions in ascending order.
    pub fn partitions(&self, name: &str) -> Option<Vec<u16>> {
        let mut ids: Vec<u16> = self.numbers(name)?;
        ids.sort_unstable();
        Some(ids)
    }
}

/// Sends a subcommand of `COTERIE.BACKUP`, and reads its answer.
pub fn ask<T>(
    client: &mut Client,
    words: &[&str],
    read: impl FnOnce(Fields<'_>) -> Option<T>,
) -> Result<T, ClientError> {
    let answer = client.call(&[&["COTERIE.BACKUP"], words].concat())?;
    read(Fields(&answer)).ok_or_else(|| client.unexpected())
}

/// Whether an error means that a subcommand is newer than the user's list of permitted ones.
pub fn is_denied(error: &str, subcommand: &str) -> bool {
    error.starts_with("NOPERM") && error.contains(&format!("'coterie.backup|{subcommand}'"))
}

/// Hands the bytes that the last subcommand has prepared to `take`, in chunks.
pub fn fetch(
    client: &mut Client,
    mut length: u64,
    mut take: impl FnMut(&[u8]) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    while length > 0 {
        let chunk = bytes_of(client, &["COTERIE.BACKUP", "READ"])?;
        if chunk.is_empty() {
            return Err(client.unexpected().into());
        }
        length = length.saturating_sub(chunk.len() as u64);
        take(&chunk)?;
    }
    Ok(())
}

/// The answer to `COTERIE.BACKUP STATE`.
pub struct State {
    pub run: String,
    pub partitions: Partitions,
    pub databases: u32,
    pub oldest: u64,
    pub end: u64,
    /// Whether the node leads the partition with the mark of a restore, and has that.
    pub is_restoring: bool,
    pub led: Vec<u16>,
    /// Number of evicted keys.
    pub evicted: u64,
    /// Bytes of keys and indexes, and how many fit if `maxmemory` limits them.
    pub used: u64,
    pub capacity: Option<u64>,
    /// Size of the largest request.
    pub request_bytes: u64,
    /// The cluster-wide settings that are not at their defaults.
    pub settings: BTreeMap<String, String>,
}

impl State {
    pub fn ask(client: &mut Client) -> Result<State, ClientError> {
        ask(client, &["STATE"], |fields| {
            let partitions = Partitions::new(fields.number("partitions")?.try_into().ok()?)?;
            let is_known = |led: &Vec<u16>| led.iter().all(|id| *id < partitions.count());
            Some(State {
                run: fields.text("run")?,
                partitions,
                databases: fields.number("databases")?.try_into().ok()?,
                oldest: fields.number("oldest")?,
                end: fields.number("end")?,
                is_restoring: fields.number("restoring")? != 0,
                led: fields.partitions("led").filter(is_known)?,
                evicted: fields.number("evicted")?,
                used: fields.number("used")?,
                capacity: fields.number("capacity"),
                request_bytes: fields.number("request")?,
                settings: fields.pairs("settings")?,
            })
        })
    }
}

/// A member that answers.
pub struct Node {
    pub id: String,
    pub target: Target,
    pub client: Client,
    pub state: State,
    /// By partition: the earliest time that the next change from its log gets.
    pub floors_ms: Vec<u64>,
    pub unaligned: Unaligned,
}

/// A cluster, or a single server.
pub struct Cluster {
    pub target: Target,
    pub partitions: Partitions,
    pub databases: u32,
    pub topology: Topology,
    /// [`State::settings`] of the given node.
    pub settings: BTreeMap<String, String>,
    /// Time of the first failure since the last progress.
    failing_since: Option<Instant>,
    /// The last thing that failed.
    setback: Option<String>,
}

impl Cluster {
    /// Asks the given node. A wrong password and missing rights show here.
    pub fn find(target: &Target) -> Result<Cluster, ClientError> {
        let mut client = Client::connect(target)?;
        let state = State::ask(&mut client)?;
        Ok(Cluster {
            target: target.clone(),
            partitions: state.partitions,
            databases: state.databases,
            settings: state.settings,
            topology: ask_topology(&mut client)?,
            failing_since: None,
            setback: None,
        })
    }

    /// Connects to the members that answer now.
    pub fn nodes(&mut self) -> Vec<Node> {
        let topology = Client::connect(&self.target).and_then(|mut it| ask_topology(&mut it));
        // The given node may be the one that has failed.
        if let Some(topology) = topology
            .ok()
            .filter(|it| it.cluster == self.topology.cluster)
        {
            self.topology = topology;
        }
        let mut nodes = Vec::new();
        for member in self
            .topology
            .members
            .iter()
            .filter(|it| it.liveness != "down")
        {
            let target = match self.topology.is_own(member) {
                true => self.target.clone(),
                false => target_of(&self.target, member),
            };
            match self.meet(target) {
                Ok(node) => nodes.extend(node),
                Err(error) => self.setback = Some(error.to_string()),
            }
        }
        nodes
    }

    /// Returns `None` for a server that has taken the address of a member.
    fn meet(&self, target: Target) -> Result<Option<Node>, ClientError> {
        // The short time limit of this connection passes over a frozen node sooner.
        let Topology { cluster, own, .. } = ask_topology(&mut Client::connect(&target)?)?;
        let mut client = connect(&target)?;
        let state = State::ask(&mut client)?;
        let is_member = cluster == self.topology.cluster && state.partitions == self.partitions;
        Ok(is_member.then_some(Node {
            id: own.unwrap_or_default(),
            target,
            client,
            state,
            unaligned: Unaligned::default(),
            floors_ms: vec![0; self.partitions.count().into()],
        }))
    }

    pub fn note_progress(&mut self) {
        self.failing_since = None;
    }

    pub fn note_setback(&mut self, error: &ClientError) {
        self.setback = Some(error.to_string());
    }

    /// Pauses before a partition is tried again, unless tries have failed for too long.
    pub fn wait_for(&mut self, partition: u16) -> Result<(), BackupError> {
        // The try that failed first does not count: it may have copied for long, or waited for a frozen node.
        let failing_since = self.failing_since.get_or_insert_with(Instant::now);
        if failing_since.elapsed() > AVAILABLE_WITHIN {
            let reason = self.setback.take();
            let reason = reason.unwrap_or_else(|| "too few replicas confirm it".to_owned());
            return Err(BackupError::Unavailable { partition, reason });
        }
        std::thread::sleep(PAUSE);
        Ok(())
    }
}
