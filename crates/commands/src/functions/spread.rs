//! Sends changes of function libraries to other nodes directly, until their cluster has made its first amendment.

use std::sync::Arc;
use std::time::Duration;

use coterie_cluster::transport::Service;
use coterie_executor::node::Node;
use coterie_lua::functions::{Change, Library};
use coterie_protocol::NodeId;
use coterie_replication::Peer;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::agreed::unagreed;
use super::library::{LOADED_WITHIN, compile};

/// Time limit for other nodes to confirm a change. Disconnected nodes get it when they are back.
const TOLD_WITHIN: Duration = Duration::from_secs(1);

/// Sends changes to all connected nodes. Waits for their confirmation, but not for long.
pub(super) async fn tell_all(node: Arc<Node>, changes: Vec<Change>) {
    let Some(replication) = node.replication() else {
        return;
    };
    let all = replication.peers.all();
    let connected = all.iter().skip(1).filter(|peer| peer.is_connected());
    let mut told = JoinSet::new();
    for peer in connected {
        told.spawn(tell(peer.clone(), changes.clone()));
    }
    // Sending goes on in the background after this time.
    let _ = tokio::time::timeout(TOLD_WITHIN, async {
        while told.join_next().await.is_some() {}
    })
    .await;
    told.detach_all();
}

/// Sends the libraries to a node that has reconnected, but for those that it gets with the topology.
pub fn tell_again(node: &Node, peer: NodeId) {
    let replication = node.replication();
    if let Some(peer) = replication.and_then(|replication| replication.peers.find(peer)) {
        tokio::spawn(tell(peer, unagreed(node, &node.agreed.in_force())));
    }
}

async fn tell(peer: Arc<Peer>, changes: Vec<Change>) {
    for change in changes {
        let (Some(link), Ok(body)) = (peer.link(), postcard::to_vec(&change)) else {
            return;
        };
        if let Err(error) = link.call(Service::Functions, &body).await {
            let name = String::from_utf8_lossy(&change.name);
            tracing::debug!(peer = %peer.id, library = %name, %error, "could not send a library to another node");
        }
    }
}

/// Applies a change that another node has sent.
pub async fn hear(node: Arc<Node>, body: &[u8]) {
    if merge_changes(&node, [body], LOADED_WITHIN)
        && let Err(error) = keep(node).await
    {
        tracing::error!(
            error,
            "could not save a function library received from another node"
        );
    }
}

/// Merges encoded changes of another node. Returns whether the libraries have changed.
pub(super) fn merge_changes<'e>(
    node: &Node,
    encoded: impl IntoIterator<Item = &'e [u8]>,
    within: Duration,
) -> bool {
    let encoded = encoded.into_iter();
    let changes = Vec::from_iter(encoded.filter_map(|it| load_if_newer(node, it, within)));
    let has_changed = !changes.is_empty();
    if has_changed {
        node.functions.merge(changes);
    }
    has_changed
}

/// Decodes a change, and compiles its code if it has any.
fn load_if_newer(
    node: &Node,
    encoded: &[u8],
    within: Duration,
) -> Option<(Change, Option<Library>)> {
    let Ok(change) = postcard::from_bytes::<Change>(encoded) else {
        tracing::warn!("ignored a malformed change of a library");
        return None;
    };
    if !node.functions.is_newer(&change) {
        return None;
    }
    let compiled = change.code.as_deref().map(|code| compile(code, within));
    match compiled.transpose() {
        Ok(Some(library)) if library.name != change.name => None,
        Ok(library) => Some((change, library)),
        Err(error) => {
            let name = String::from_utf8_lossy(&change.name);
            tracing::warn!(library = %name, %error, "could not load a function library received from another node");
            None
        }
    }
}

/// Saves the libraries to the disk.
///
/// # Errors
/// They can't be written.
pub(super) async fn keep(node: Arc<Node>) -> Result<(), String> {
    let (told, kept) = oneshot::channel();
    let begun = std::thread::Builder::new()
        .name("functions".to_owned())
        .spawn(move || {
            // The caller may no longer wait.
            let _ = told.send(node.functions.keep());
        });
    begun.map_err(|error| error.to_string())?;
    match kept.await {
        Ok(kept) => kept.map_err(|error| error.to_string()),
        Err(_) => Err("the thread that writes them has ended".to_owned()),
    }
}
