//! Sending and receiving signed datagrams.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use coterie_base::lock::{Mutex, place};
use coterie_config::listen;
use coterie_protocol::NodeId;
use coterie_protocol::internal::datagram::{self, HEADER, Header, ReplayWindow};

use super::Shared;
use super::error::DatagramError;
use super::handshake::PeerIdentity;
use super::refusals::Refused;
use super::traffic::Counts;

/// Sends and verifies datagrams, with what is known of the peers from their handshakes.
pub(super) struct Datagrams {
    /// Non-blocking sockets to send from. `None` once the transport has stopped.
    outlets: ArcSwapOption<Vec<Outlet>>,
    peers: Mutex<HashMap<NodeId, Introduced>, { place::TABLE }>,
}

/// A socket to send from.
struct Outlet {
    ip: IpAddr,
    socket: UdpSocket,
}

struct Introduced {
    life: u64,
    version: u16,
    address: SocketAddr,
    sent: u64,
    received: ReplayWindow,
}

impl Datagrams {
    /// Prepares to send from `source` where that is possible, and otherwise from the sockets that it listens on.
    pub(super) fn new(
        open: &[(TcpListener, UdpSocket)],
        source: Option<IpAddr>,
    ) -> io::Result<Datagrams> {
        let mut outlets = Vec::new();
        for (_, socket) in open {
            outlets.push(Outlet {
                ip: socket.local_addr()?.ip(),
                socket: socket.try_clone()?,
            });
        }
        if let Some(ip) = source {
            match outlets.iter().position(|outlet| outlet.ip == ip) {
                Some(place) => outlets.swap(0, place),
                None => {
                    let socket = listen::datagrams(SocketAddr::new(ip, 0))
                        .map_err(|error| listen::wrong_source(ip, &error))?;
                    outlets.insert(0, Outlet { ip, socket });
                }
            }
        }
        Ok(Datagrams {
            outlets: ArcSwapOption::from_pointee(outlets),
            peers: Mutex::default(),
        })
    }

    /// Notes a peer after its handshake. Datagrams from and to an earlier run of that node become invalid.
    pub(super) fn introduced(&self, peer: &PeerIdentity) {
        let mut peers = self.peers.lock();
        let known = peers.get_mut(&peer.who.node);
        match known.filter(|known| known.life == peer.who.life) {
            Some(known) => known.version = peer.version,
            None => {
                let introduced = Introduced {
                    life: peer.who.life,
                    version: peer.version,
                    address: peer.who.address,
                    sent: 0,
                    received: ReplayWindow::default(),
                };
                peers.insert(peer.who.node, introduced);
            }
        }
    }

    /// Closes the sockets, which frees the port.
    pub(super) fn close(&self) {
        self.outlets.store(None);
    }

    /// Forgets a node that is no longer a peer.
    pub(super) fn forget(&self, node: NodeId) {
        self.peers.lock().remove(&node);
    }

    pub(super) fn send(
        &self,
        shared: &Shared,
        to: NodeId,
        payload: &[u8],
    ) -> Result<(), DatagramError> {
        if payload.len() > shared.options.datagram_limit {
            return Err(DatagramError::TooLarge);
        }
        let (header, introduced_at) = {
            let mut peers = self.peers.lock();
            let peer = peers.get_mut(&to).ok_or(DatagramError::Unknown)?;
            peer.sent += 1;
            let header = Header {
                version: peer.version,
                cluster: shared.cluster(),
                sender: shared.options.node,
                receiver: to,
                sender_life: shared.life,
                receiver_life: peer.life,
                sequence: peer.sent,
            };
            (header, peer.address)
        };
        let address = shared.link(to).map_or(introduced_at, |link| link.address());
        if !shared.options.permits(address) {
            return Err(DatagramError::Unknown);
        }
        #[cfg(feature = "testing")]
        if let Some(wires) = &shared.options.wires {
            wires.send_datagram(address, payload);
            return Ok(());
        }
        let bytes = datagram::seal(&header, payload, &shared.secrets.load().first);
        let outlets = self.outlets.load_full().ok_or(DatagramError::Stopped)?;
        let best = |outlet: &&Outlet| listen::can_leave(outlet.ip, address.ip());
        let possible = |outlet: &&Outlet| outlet.ip.is_ipv4() == address.is_ipv4();
        let outlet = outlets.iter().find(best);
        let outlet = outlet.or_else(|| outlets.iter().find(possible));
        let outlet = outlet.ok_or_else(|| io::Error::from(io::ErrorKind::AddrNotAvailable))?;
        outlet.socket.send_to(&bytes, address)?;
        Counts::one(&shared.counts.datagrams_sent);
        let counter = &shared.counts.datagram_bytes_sent;
        counter.fetch_add(bytes.len() as u64, Relaxed);
        Ok(())
    }

    /// Verifies a datagram. Returns its sender, or `None` if it is dropped.
    fn accept(&self, shared: &Shared, bytes: &[u8], from: SocketAddr) -> Option<NodeId> {
        let counts = &shared.counts;
        let dropped = |counter, why| {
            Counts::one(counter);
            if shared.is_news(Refused::Datagram(why)) {
                tracing::warn!(address = %from, "refused a datagram: {why}");
            }
            None
        };
        if !shared.options.permits(from) {
            let why = "without a cluster secret a node listens to loopback only";
            return dropped(&counts.datagrams_forged, why);
        }
        let secrets = shared.secrets.load();
        let header = match secrets.verify(|key| datagram::open(bytes, key)) {
            Ok((header, _)) => header,
            Err(datagram::DatagramError::Malformed) => {
                let why = "garbage: it does not use Coterie's internal protocol";
                return dropped(&counts.datagrams_malformed, why);
            }
            Err(datagram::DatagramError::Forged) => {
                let why = "forged: it is not signed with the cluster secret";
                return dropped(&counts.datagrams_forged, why);
            }
        };
        if !shared.options.versions.contains(&header.version) {
            let why = "it uses another version of the internal protocol";
            return dropped(&counts.datagrams_malformed, why);
        }
        let mut peers = self.peers.lock();
        let Some(peer) = peers.get_mut(&header.sender).filter(|peer| {
            header.cluster == shared.cluster()
                && header.receiver == shared.options.node
                && header.receiver_life == shared.life
                && header.sender_life == peer.life
        }) else {
            // Not a warning: whenever a node restarts, some datagrams of its earlier run are still in flight.
            Counts::one(&counts.datagrams_foreign);
            tracing::debug!(address = %from, sender = %header.sender, "dropped a datagram from an unknown node or from before a restart");
            return None;
        };
        if !peer.received.accept(header.sequence) {
            let why = "replayed: it, or one sent long after it, was received already";
            return dropped(&counts.datagrams_replayed, why);
        }
        Some(header.sender)
    }
}

/// Receives datagrams until the runtime ends.
pub(super) async fn receive(shared: Arc<Shared>, socket: Arc<tokio::net::UdpSocket>) {
    // One byte more than the limit, so that a longer datagram does not look valid when it is truncated.
    let mut buffer = vec![0; HEADER + shared.options.datagram_limit + 1];
    loop {
        let (length, from) = match socket.recv_from(&mut buffer).await {
            Ok(received) => received,
            Err(error) => {
                // The system also reports here that an earlier datagram found no listener.
                tracing::debug!(%error, "can't receive a datagram");
                tokio::task::yield_now().await;
                continue;
            }
        };
        let bytes = &buffer[..length];
        if let Some(sender) = shared.datagrams.accept(&shared, bytes, from) {
            Counts::one(&shared.counts.datagrams_received);
            let counter = &shared.counts.datagram_bytes_received;
            counter.fetch_add(length as u64, Relaxed);
            let payload = Bytes::copy_from_slice(&bytes[HEADER..]);
            shared.handler().datagram(sender, from, payload);
        }
    }
}
