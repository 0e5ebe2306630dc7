//! A transport over a simulated network: it has no sockets, and no thread of its own.

use std::net::SocketAddr;
use std::sync::Arc;

use coterie_base::test_hooks::TcpStream;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::inbound::{self, Room};
use super::{Datagrams, Handler, Options, Shared, Transport};

/// The way from one node to the others.
pub trait Wires: std::fmt::Debug + Send + Sync {
    /// Opens a connection. It ends later if nobody listens there.
    fn connect(&self, to: SocketAddr) -> TcpStream;
    /// Sends a datagram, without a signature.
    fn send_datagram(&self, to: SocketAddr, payload: &[u8]);
}

impl Transport {
    /// Returns a transport whose tasks run on the current runtime.
    pub fn simulated(
        mut options: Options,
        handler: Arc<dyn Handler>,
        wires: Arc<dyn Wires>,
    ) -> Arc<Transport> {
        options.wires = Some(wires);
        let listening = options.listen[0].address;
        let datagrams = Datagrams::new(&[], None).expect("no socket is opened");
        // There is no thread to wait for.
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        Arc::new(Transport {
            shared: Shared::new(options, listening, handler, datagrams),
            runtime: Handle::current(),
            strand: None,
            listening,
            stop,
            stopped,
        })
    }

    /// Serves a connection that another node has opened.
    pub fn accept(&self, stream: TcpStream, from: SocketAddr) {
        inbound::take(&self.shared, stream, from, &Room::new(&self.shared.options));
    }
}
