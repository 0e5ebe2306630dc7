//! Keeps a whole staged copy on several nodes of a standby, so that its load can be finished after a failover (S14).

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use coterie_cluster::transport::endpoint::{Endpoint, Endpoints, encode};
use coterie_executor::cluster::ClusterView;
use coterie_executor::node::Node;
use coterie_protocol::{DatabaseId, NodeId};
use coterie_replication::peers::Peer;
use coterie_store::linearizable::region::Token;
use tokio::time::sleep;

use super::fencing::{Progress, progress};
use super::message::Blob;
use super::staging::{self, Header};
use super::{Applier, ApplyError};
use crate::staged_copy::{Reader, StagingError};

/// Interval at which a node looks whether its file is still needed.
const TIDY_EVERY: Duration = Duration::from_secs(2);
const CHUNK_BYTES: usize = 1 << 20;

/// Has a node fetch a file from another.
const FETCH: Endpoint<(NodeId, Token), Result<(), StagingError>> =
    Endpoint::new("staged copy fetch");
/// The bytes of a file from an offset on; none at its end.
const READ: Endpoint<(Token, u64), Vec<u8>> = Endpoint {
    has_large_reply: true,
    encode_reply: |bytes| encode(&Blob(bytes.into())),
    decode_reply: |bytes| Some(staging::decode::<Blob<'_>>(bytes).ok()?.0.into_owned()),
    ..Endpoint::new("staged copy read")
};
/// The header of a node's file.
const HEADER: Endpoint<(), Header> = Endpoint::new("staged copy header");

pub fn register(endpoints: &Endpoints, node: &Arc<Node>) {
    endpoints.serve(&FETCH, node, |node, _, (from, claim)| async move {
        let _turn = staging::turn(&node).await;
        Some(fetch(&node, from, claim).await)
    });
    endpoints.serve(&READ, node, |node, _, (claim, offset)| async move {
        let opened = staging::open(&node).await.ok()?;
        let (_, reader) = opened.filter(|it| it.0.claim == claim)?;
        reader.bytes_at(offset, CHUNK_BYTES).await.ok()
    });
    endpoints.serve(&HEADER, node, |node, _, ()| async move {
        Some(staging::open(&node).await.ok()??.0)
    });
}

fn others(node: &Node) -> Vec<Arc<Peer>> {
    let Some(replication) = node.others() else {
        return Vec::new();
    };
    let peers = replication.peers.all();
    let others = peers.iter().skip(1).filter(|it| it.is_connected());
    others.cloned().collect()
}

/// Returns `None` if the node is lost, or declines.
async fn ask<Q, R: Send>(peer: &Peer, endpoint: &'static Endpoint<Q, R>, request: &Q) -> Option<R> {
    let link = peer.link()?;
    peer.unless_lost(endpoint.call(&link, request)).await?.ok()
}

/// Gives this node's file to as many others as the standby can lose nodes.
pub(super) async fn spread(node: &Node, header: &Header) -> Result<(), ApplyError> {
    let view = ClusterView::of(node);
    let replicas = usize::from(view.policy(DatabaseId::DEFAULT).replicas);
    let mut missing = replicas.min(view.topology.members.len()).saturating_sub(1) / 2;
    let (request, mut error) = ((view.own, header.claim), ApplyError::NoHolder);
    for peer in others(node) {
        if missing == 0 {
            break;
        }
        match ask(&peer, &FETCH, &request).await {
            Some(Ok(())) => missing -= 1,
            Some(Err(refusal)) => error = refusal.into(),
            None => {}
        }
    }
    (missing == 0).then_some(()).ok_or(error)
}

/// The caller has the turn.
async fn fetch(node: &Node, from: NodeId, claim: Token) -> Result<(), StagingError> {
    let lost = || StagingError::File(format!("node {from} has stopped sending it"));
    let peer = node.others().and_then(|it| it.peers.find(from));
    let peer = peer.ok_or_else(lost)?;
    let (writer, mut offset) = (staging::file(node).create().await?, 0);
    loop {
        let bytes = ask(&peer, &READ, &(claim, offset)).await.ok_or_else(lost)?;
        if bytes.is_empty() {
            return writer.finish().await;
        }
        offset += bytes.len() as u64;
        writer.push_bytes(bytes).await?;
    }
}

/// Returns a node whose file can complete this copy, and the claim that wrote it.
async fn find_holder(node: &Node, complete_until_ms: u64) -> Option<(NodeId, Token)> {
    for peer in others(node) {
        let header = ask(&peer, &HEADER, &()).await;
        if let Some(header) =
            header.filter(|it| it.is_of_link(node) && !it.is_outdated(complete_until_ms))
        {
            return Some((peer.id, header.claim));
        }
    }
    None
}

/// Returns whether some node has a file that can complete this copy.
pub(crate) async fn is_staged(node: &Node, progress: &Progress) -> bool {
    let own = staging::open(node).await.ok().flatten();
    own.is_some_and(|(it, _)| it.is_of_link(node) && !it.is_outdated(progress.complete_until_ms))
        || find_holder(node, progress.complete_until_ms)
            .await
            .is_some()
}

/// Finishes an interrupted load, if some node has its file. Returns whether the applier was used up for that.
pub(crate) async fn resume_load(
    node: &Arc<Node>,
    applier: &mut Applier,
) -> Result<bool, ApplyError> {
    let turn = staging::turn(node).await;
    let mut opened = open_if_needed(node).await?;
    if opened.is_none()
        && let Some((holder, claim)) = find_holder(node, applier.complete_until_ms).await
    {
        match fetch(node, holder, claim).await {
            Ok(()) => opened = staging::open(node).await?,
            // The primary may still be there, and a copy from it needs no file.
            Err(error) => tracing::warn!(%error, "could not fetch the new copy from node {holder}"),
        }
    }
    let Some(opened) = opened else {
        return Ok(false);
    };
    tracing::info!("finishing the load of a new copy from the primary region");
    applier.resume(opened, turn).await?;
    while applier.has_work() {
        applier.apply().await?;
        // A single server never has to wait, and would keep the thread from its other tasks.
        tokio::task::yield_now().await;
    }
    Ok(true)
}

/// Opens this node's file, or deletes it if nothing can need it any more. The caller has the turn.
async fn open_if_needed(node: &Arc<Node>) -> Result<Option<(Header, Reader)>, ApplyError> {
    match staging::open(node).await {
        Ok(None) => return Ok(None),
        Ok(Some((header, reader))) => {
            if header.is_of_link(node)
                && !header.is_outdated(progress(node).await?.complete_until_ms)
            {
                return Ok(Some((header, reader)));
            }
        }
        Err(StagingError::Damaged) => {}
        Err(error) => return Err(error.into()),
    }
    staging::file(node).remove().await;
    Ok(None)
}

/// Deletes this node's file once it is not needed any more.
pub(crate) async fn tidy(node: &Arc<Node>) -> Infallible {
    staging::file(node).remove_unfinished().await;
    let mut states = node.region.watch();
    loop {
        states.mark_unchanged();
        let turn = staging::turn(node).await;
        // Another attempt follows an error.
        let is_gone = matches!(open_if_needed(node).await, Ok(None));
        drop(turn);
        if is_gone && !node.region.is_standby() {
            // The sender lives as long as the node.
            let _ = states.changed().await;
        }
        sleep(TIDY_EVERY).await;
    }
}
