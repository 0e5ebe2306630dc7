//! Shows the commands of a forwarded script to the monitors of the node that forwarded it.
//!
//! A node announces whether it has monitors in a message of service `Execute`, and the others push the lines. Both use the
//! connection of the forwarded requests, so the announcement arrives before the script, and the lines before its reply.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use coterie_base::lock::{Mutex, place};
use coterie_cluster::transport::{Inbound, Service};

use crate::clients::origin::Origin;
use crate::node::Node;

/// Unsent bytes of a connection beyond which lines are dropped, so that they neither hold up replies nor break it.
const UNSENT_BYTES_MAX: usize = 4 << 20;

/// The other nodes that have monitors.
#[derive(Default)]
pub(crate) struct RemoteMonitors {
    /// Their connections, by the address that the clients of their forwarded requests have.
    connections: Mutex<BTreeMap<String, Weak<Inbound>>>,
    has_connections: AtomicBool,
    /// Held during an announcement, so that the last one is up to date.
    announcing: Mutex<(), { place::ENTRY }>,
}

impl RemoteMonitors {
    /// Sends a line to the node that has forwarded a request, if that has monitors.
    #[inline]
    pub(crate) fn show(&self, origin: &Origin, line: impl FnOnce() -> String) {
        if origin.forwarded
            && self.has_connections.load(Relaxed)
            && let Some(to) = self.connection(&origin.client.address)
        {
            let line = line();
            if to.bytes_waiting() + line.len() <= UNSENT_BYTES_MAX.min(to.body_limit()) {
                to.push(Service::Execute, line.as_bytes());
            }
        }
    }

    #[cold]
    fn connection(&self, address: &str) -> Option<Arc<Inbound>> {
        let mut connections = self.connections.lock();
        connections.retain(|_, it| it.strong_count() > 0);
        self.has_connections.store(!connections.is_empty(), Relaxed);
        connections.get(address)?.upgrade()
    }
}

impl Node {
    /// Tells the other nodes whether this one has monitors.
    pub fn announce_monitors(&self) {
        let Some(peers) = self.replication().map(|it| it.peers.all()) else {
            return;
        };
        let _announcing = self.monitors.remote.announcing.lock();
        let body = [u8::from(self.monitors.any())];
        for link in peers.iter().filter_map(|peer| peer.link()) {
            // A link that is down is told when it comes up.
            let _ = link.send_in_background(Service::Execute, &body);
        }
    }

    /// Returns whether another node may have monitors.
    pub fn has_remote_monitors(&self) -> bool {
        self.monitors.remote.has_connections.load(Relaxed)
    }

    /// Handles another node's announcement.
    pub fn hear_of_monitors(&self, from: &Arc<Inbound>, body: &[u8]) {
        let (remote, address) = (&self.monitors.remote, from.address().to_string());
        let mut connections = remote.connections.lock();
        match body {
            [1] => connections.insert(address, Arc::downgrade(from)),
            _ => connections.remove(&address),
        };
        remote
            .has_connections
            .store(!connections.is_empty(), Relaxed);
    }

    /// Shows a line that another node has pushed.
    pub fn hear_monitored(&self, line: &[u8]) {
        if !self.monitors.any() {
            // The link may have been full when the last monitor left.
            self.announce_monitors();
        } else if !line.iter().any(u8::is_ascii_control) {
            self.monitors.show_line(&String::from_utf8_lossy(line));
        }
    }
}
