//! Sends a command to one node after the other, until it is answered or may have taken effect.

use std::time::{Duration, Instant};

use clap::Args;
use coterie_cluster::doctor::topology::Topology;
use coterie_protocol::{Frame, OwnedRequest};

use super::connection::Connection;
use super::{DataError, seconds};
use crate::client::{ClientError, Target};

/// Pause after all addresses have failed.
const PAUSE: Duration = Duration::from_millis(100);
/// Codes of errors which say that nothing was done, and that another node or a later attempt may succeed.
const TEMPORARY: [&str; 5] = ["BUSY", "CLUSTERDOWN", "LOADING", "NOREPLICAS", "TRYAGAIN"];

#[derive(Args)]
pub struct Nodes {
    /// Number of the database
    #[arg(short = 'n', long, value_name = "N", default_value_t = 0)]
    database: u16,
    /// Give up on a node that is silent for this long
    #[arg(long, value_name = "SECONDS", default_value = "3", value_parser = seconds)]
    pub timeout: Duration,
    /// Keep trying the nodes in --address, which commas separate, for this long; each at least once
    #[arg(long, value_name = "SECONDS", default_value_t = 5)]
    retry_for: u64,
    #[command(flatten)]
    target: Target,
    /// Index of the address to try next.
    #[arg(skip)]
    current: usize,
    #[arg(skip)]
    connection: Option<Connection>,
    /// Addresses of the members, as the last node has listed them; `None` if only those in `--address` are used.
    #[arg(skip)]
    members: Option<Vec<String>>,
}

/// Reason why one attempt has no result.
enum Failure {
    /// The node can't be used, and waiting would not change that.
    Unusable(ClientError),
    /// The command was not executed, for a reason that may pass.
    NotDone(ClientError),
    /// The command may have been executed.
    Unknown(ClientError),
    /// Every node would return this error.
    Final(ClientError),
}

impl Nodes {
    pub fn read(&mut self, words: &[&[u8]]) -> Result<Frame, DataError> {
        self.call(&OwnedRequest::new(words), false)
    }

    pub fn write(&mut self, words: &[&[u8]]) -> Result<Frame, DataError> {
        self.call(&OwnedRequest::new(words), true)
    }

    /// Also tries the other members of the cluster from now on, if the user may list them.
    pub fn discover_members(&mut self) {
        self.members = Some(Vec::new());
    }

    fn addresses(&self) -> Vec<String> {
        let given = Vec::from_iter(
            self.target
                .address
                .split(',')
                .map(|it| it.trim().to_owned()),
        );
        let others = self
            .members
            .iter()
            .flatten()
            .filter(|it| !given.contains(it));
        given.iter().chain(others).cloned().collect()
    }

    fn call(&mut self, request: &OwnedRequest, is_write: bool) -> Result<Frame, DataError> {
        let addresses = self.addresses();
        self.current %= addresses.len();
        let start = Instant::now();
        loop {
            let (mut errors, mut may_pass) = (Vec::new(), false);
            for _ in &addresses {
                let address = &addresses[self.current];
                let describe = |error| match error {
                    ClientError::Refused(text) => format!("{address}: {text}"),
                    other => other.to_string(),
                };
                errors.push(describe(match self.attempt(address, request) {
                    Ok(reply) => return Ok(reply),
                    Err(Failure::Final(error)) => return Err(error.into()),
                    Err(Failure::Unknown(error)) if is_write => {
                        return Err(DataError::Unknown(describe(error)));
                    }
                    Err(Failure::Unusable(error)) => error,
                    Err(Failure::NotDone(error) | Failure::Unknown(error)) => {
                        may_pass = true;
                        error
                    }
                }));
                self.current = (self.current + 1) % addresses.len();
            }
            if !may_pass || start.elapsed().as_secs() >= self.retry_for {
                return Err(DataError::Unavailable(errors));
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Keeps the connection only if the command succeeds.
    fn attempt(&mut self, address: &str, request: &OwnedRequest) -> Result<Frame, Failure> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => {
                let mut connection = self.connect(address)?;
                let listed = self.list_members(&mut connection);
                listed.map_err(|error| Failure::NotDone(ClientError::at(address, error)))?;
                connection
            }
        };
        match connection.call(self.database, request) {
            Err(error) => Err(Failure::Unknown(ClientError::at(address, error))),
            Ok(Frame::SimpleError { data, .. }) => {
                let failure = match data.split(' ').next().unwrap_or_default() {
                    "NOQUORUM" => Failure::Unknown,
                    code if TEMPORARY.contains(&code) => Failure::NotDone,
                    _ => Failure::Final,
                };
                Err(failure(ClientError::Refused(data)))
            }
            Ok(reply) => {
                self.connection = Some(connection);
                Ok(reply)
            }
        }
    }

    fn list_members(&mut self, connection: &mut Connection) -> std::io::Result<()> {
        if let Some(members) = &mut self.members {
            let reply = connection.call(0, &OwnedRequest::new(&["COTERIE.TOPOLOGY"]))?;
            // A single server may know itself by an address that means another server here.
            if let Some(topology) = Topology::read(&reply).filter(|it| it.members.len() > 1) {
                *members = topology.members.into_iter().map(|it| it.address).collect();
            }
        }
        Ok(())
    }

    /// The login shows that the node responds, so a write is never sent to one that was frozen before.
    fn connect(&self, address: &str) -> Result<Connection, Failure> {
        let target = Target {
            address: address.to_owned(),
            ..self.target.clone()
        };
        Connection::open(&target, self.timeout).map_err(|error| match &error {
            ClientError::TlsOptions(_) => Failure::Final(error),
            ClientError::Connection { source, .. }
                if source.kind() == std::io::ErrorKind::InvalidInput =>
            {
                Failure::Unusable(error)
            }
            _ if error.is_passing() => Failure::NotDone(error),
            _ => Failure::Unusable(error),
        })
    }
}
