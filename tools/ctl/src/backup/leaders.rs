//! Sends requests to the leader of a partition, and again when that changes.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use coterie_protocol::PartitionId;

use super::error::BackupError;
use super::nodes::{Cluster, connect};
use crate::client::{Client, ClientError, Target};

/// Errors of a cluster that a repetition may not meet.
const PASSING: [&str; 6] = [
    "MOVED",
    "TRYAGAIN",
    "CLUSTERDOWN",
    "NOQUORUM",
    "NOREPLICAS",
    "BUSY ",
];

pub struct Leaders {
    pub cluster: Cluster,
    /// By partition: the address that its requests go to.
    addresses: Vec<String>,
    clients: HashMap<String, Client>,
}

impl Leaders {
    pub fn find(target: &Target) -> Result<Leaders, ClientError> {
        let cluster = Cluster::find(target)?;
        let addresses = vec![target.address.clone(); cluster.partitions.count().into()];
        let mut leaders = Leaders {
            cluster,
            addresses,
            clients: HashMap::new(),
        };
        leaders.look_again();
        Ok(leaders)
    }

    fn look_again(&mut self) {
        self.clients.clear();
        let (nodes, given) = (self.cluster.nodes(), &self.cluster.target.address);
        // The given node forwards to leaders that can't be reached from here, as behind a published port.
        if nodes.iter().any(|node| node.target.address == *given) {
            self.addresses.fill(given.clone());
        }
        for node in nodes {
            for id in node.state.led {
                self.addresses[usize::from(id)].clone_from(&node.target.address);
            }
            self.clients.insert(node.target.address, node.client);
        }
    }

    /// Makes requests, which must be harmless to repeat, until they succeed or fail for good.
    pub fn at<T>(
        &mut self,
        id: PartitionId,
        mut request: impl FnMut(&mut Client) -> Result<T, ClientError>,
    ) -> Result<T, BackupError> {
        self.cluster.note_progress();
        loop {
            let error = match self.client(id).and_then(&mut request) {
                Err(error) if is_passing(&error) => error,
                outcome => return Ok(outcome?),
            };
            self.cluster.note_setback(&error);
            self.cluster.wait_for(id.0)?;
            self.look_again();
            if let Some(address) = moved_to(&error) {
                self.addresses[id.index()] = address;
            }
        }
    }

    fn client(&mut self, id: PartitionId) -> Result<&mut Client, ClientError> {
        Ok(
            match self.clients.entry(self.addresses[id.index()].clone()) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => {
                    let address = new.key().clone();
                    new.insert(connect(&Target {
                        address,
                        ..self.cluster.target.clone()
                    })?)
                }
            },
        )
    }
}

/// Whether a repetition may not meet this error.
pub fn is_passing(error: &ClientError) -> bool {
    let is_known = |text: &str| PASSING.iter().any(|code| text.starts_with(code));
    error.is_passing() || matches!(error, ClientError::Refused(text) if is_known(text))
}

fn moved_to(error: &ClientError) -> Option<String> {
    let ClientError::Refused(text) = error else {
        return None;
    };
    let (_slot, address) = text.strip_prefix("MOVED ")?.split_once(' ')?;
    // Without a host, the leader that the nodes report is the better guess.
    let (host, _port) = address.rsplit_once(':')?;
    (!host.is_empty()).then(|| address.to_owned())
}
