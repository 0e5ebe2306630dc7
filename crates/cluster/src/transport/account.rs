//! Checks the account that owns the other end of a loopback connection.
//!
//! Without a cluster secret, this is all that keeps the other accounts of a machine from joining a node that has a password.

use std::net::SocketAddr;

use coterie_base::offload::offload;
use coterie_base::system::calls;
use coterie_protocol::internal::{Reason, Refusal};

/// Checks that the peer belongs to this process's account, which could read the data directory anyway.
pub(super) async fn check_peer(own: SocketAddr, peer: SocketAddr) -> Result<(), Refusal> {
    let message = match offload(move || calls().socket_owner(peer, own)).await {
        Ok(Some(owner)) if owner == rustix::process::geteuid().as_raw() => return Ok(()),
        Ok(_) => {
            "without a cluster-secret, a node with client certificates or a password speaks only to nodes of its own account"
        }
        Err(_) => {
            "on this operating system, nodes with client certificates or a password need a cluster-secret"
        }
    };
    Err(Refusal::new(Reason::Secret, message))
}
