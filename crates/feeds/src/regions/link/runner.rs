//! Keeps a link to some node of the primary, on the standby's node that leads partition 0. Two runners are harmless (S9).

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use coterie_base::offload::offload;
use coterie_cluster::transport::endpoint::encode;
use coterie_executor::cluster::time_limit::tolerance;
use coterie_executor::feeds::region::{Region, Role};
use coterie_executor::node::Node;
use coterie_protocol::PartitionId;
use coterie_protocol::remote::Reply;
use coterie_replication::linearizable::Leader;
use tokio::time::{Instant, sleep, timeout};

use super::receiver::{Transport, follow};
use super::wire::{Ack, COMMAND, Frame, Hello};
use super::{LinkError, pairing, status};
use crate::changes::Cursor;
use crate::redis_replication::inbound::connection::{Connection, Patience};
use crate::redis_replication::inbound::trouble::shown;
use crate::regions::apply::{self, Applier, ApplyError};
use crate::regions::rewind::{self, SaveError};
use crate::staged_copy::StagingError;

/// Interval at which a node looks whether it is the runner.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// Silence after which another node of the primary is tried.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// Bounds of the pause between two links, which doubles while they fail.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Least time after which a transfer or a load that had no room is repeated, although this node has no more. Another may.
const TRANSFERRED_AGAIN_AFTER: Duration = Duration::from_secs(600);
const LOADED_AGAIN_AFTER: Duration = Duration::from_secs(5);

/// Follows the primary whenever that is this node's job.
pub async fn run(node: Arc<Node>) {
    let (never, _) = tokio::join!(follow_roles(&node), apply::tidy(&node));
    match never {}
}

async fn follow_roles(node: &Arc<Node>) -> Infallible {
    let mut states = node.region.watch();
    loop {
        let region = node.region.state().unwrap_or_default();
        node.region_link.begin(pairing(&region));
        let is_other = |state: &Option<Arc<Region>>| {
            state
                .as_ref()
                .is_some_and(|it| it.epoch != region.epoch || pairing(it) != pairing(&region))
        };
        tokio::select! {
            biased;
            _ = async { states.wait_for(is_other).await.is_ok() } => {}
            () = run_while_leading(node, region.epoch), if region.role == Role::Standby => {}
        }
        node.region_link.set_running(false);
    }
}

async fn run_while_leading(node: &Arc<Node>, epoch: u64) {
    wait_for_lead(node, true).await;
    tokio::select! {
        biased;
        () = wait_for_lead(node, false) => {}
        () = status::report(node) => {}
        () = Box::pin(keep_link(node, epoch)) => {}
    }
}

async fn wait_for_lead(node: &Node, wanted: bool) {
    let leads = || {
        !node.is_removed()
            && node
                .others()
                .is_none_or(|it| matches!(it.leader(PartitionId(0)), Leader::Own(_)))
    };
    while leads() != wanted {
        sleep(LOOK_EVERY).await;
    }
}

async fn keep_link(node: &Arc<Node>, epoch: u64) {
    let (mut turn, mut pause, mut unused) = (0, PAUSE_MIN, None);
    loop {
        let (before, began) = (node.region_link.status(), Instant::now());
        let Err(error) = link(node, epoch, turn, &mut unused).await;
        node.region_link.set_running(false);
        tracing::debug!(%error, "a link has ended");
        // A node that has joined a restored primary since would not refuse (S13).
        let is_restored = error == LinkError::Refused(LinkError::Restored.to_string());
        turn += usize::from(!is_restored && !matches!(error, LinkError::Apply(_)));
        let has_advanced = node.region_link.status().applied_until_ms > before.applied_until_ms;
        pause = if has_advanced {
            PAUSE_MIN
        } else {
            PAUSE_MAX.min(pause * 2)
        };
        let too_little = match &error {
            LinkError::Apply(ApplyError::Staging(StagingError::Disk | StagingError::Memory)) => {
                Some((Room::of(node).await, TRANSFERRED_AGAIN_AFTER))
            }
            LinkError::Apply(ApplyError::Overfull(_)) => {
                Some((Room::of(node).await, LOADED_AGAIN_AFTER))
            }
            _ => None,
        };
        if has_advanced || before.error.is_none() || too_little.is_some() {
            tracing::warn!(%error, "the link to the primary region is down; reconnecting");
        }
        node.region_link
            .update(|it| (it.is_up, it.error) = (false, Some(error.to_string())));
        if matches!(error, LinkError::Save(SaveError::File { .. })) {
            // Each attempt may fill the disk again.
            pause = pause.max(4 * began.elapsed());
        }
        if let Some((room, least)) = too_little {
            let longest = least.max(4 * began.elapsed());
            let _unchanged = timeout(longest, room.wait_for_more(node)).await;
        }
        sleep(pause).await;
    }
}

/// The room that a node has for a new copy.
struct Room {
    disk_bytes: u64,
    memory_bytes: u64,
}

impl Room {
    async fn of(node: &Node) -> Room {
        let engine = node.engine.clone();
        let eviction = node.eviction(&node.config.load());
        Room {
            memory_bytes: eviction.map_or(u64::MAX, |it| it.limit_bytes),
            disk_bytes: offload(move || engine.log().headroom().unwrap_or(0)).await,
        }
    }

    /// Waits until there is more memory, or a quarter more disk space. That varies a little all the time.
    async fn wait_for_more(&self, node: &Node) {
        let disk_bytes = self.disk_bytes.saturating_add(self.disk_bytes / 4);
        loop {
            sleep(PAUSE_MAX).await;
            let now = Room::of(node).await;
            if now.disk_bytes > disk_bytes || now.memory_bytes > self.memory_bytes {
                return;
            }
        }
    }
}

/// Runs one link. A claim logs a record in each partition, so it stays `unused` while the primary can't be reached.
async fn link(
    node: &Arc<Node>,
    epoch: u64,
    turn: usize,
    unused: &mut Option<Applier>,
) -> Result<Infallible, LinkError> {
    let mut applier = match unused.take() {
        Some(applier) => applier,
        // This precedes connecting, so that a batch is completed even if the primary is gone.
        None => claim(node, epoch).await?,
    };
    if !applier.is_complete && Box::pin(apply::resume_load(node, &mut applier)).await? {
        applier = claim(node, epoch).await?;
    }
    match connect(node, turn, applier.cursor()).await {
        Ok(mut connection) => {
            node.region_link.set_running(true);
            follow(node, applier, &mut connection).await
        }
        Err(error) => {
            *unused = Some(applier);
            Err(error)
        }
    }
}

async fn claim(node: &Arc<Node>, epoch: u64) -> Result<Applier, LinkError> {
    rewind::save(node, epoch).await?;
    let applier = Applier::claim(node, epoch).await?;
    node.region_link.update(|it| {
        (it.is_complete, it.copied_partitions) = (applier.is_complete, applier.copied_partitions());
        it.applied_until_ms = it.applied_until_ms.max(applier.applied_until_ms);
    });
    Ok(applier)
}

/// Asks the node of the primary whose turn it is for the changes after a cursor.
async fn connect(node: &Arc<Node>, turn: usize, cursor: &Cursor) -> Result<Connection, LinkError> {
    let region = node.region.state().unwrap_or_default();
    let link = region
        .link
        .as_ref()
        .filter(|it| !it.peer.is_empty())
        .ok_or(LinkError::NotPrimary)?;
    // Every other turn is that of the operator's address. It outlasts those that nodes have told, which may all be silent.
    let address = match turn.is_multiple_of(2) {
        true => &link.peer[0],
        false => &link.peer[(1 + turn / 2) % link.peer.len()],
    };
    let mut connection =
        Connection::open_as(node.config.load_full(), address, link.credentials()).await?;
    let hello = Hello {
        link: link.id,
        generation: region.generation,
        cursor: cursor.clone(),
        rewind: rewind::request(node, cursor).await?,
    };
    if hello.rewind.is_some() {
        connection.patience = Patience::Configured(node.clone());
    }
    if let Reply::Error(line) = connection
        .call(&[COMMAND.as_bytes(), b"HELLO", &encode(&hello)])
        .await?
    {
        return Err(LinkError::Refused(shown(line.as_bytes())));
    }
    connection.patience = Patience::Fixed(SILENCE_MAX + tolerance(node));
    Ok(connection)
}

impl Transport for Connection {
    async fn receive(&mut self) -> Result<Frame, LinkError> {
        loop {
            if let Some(frame) = Frame::decode(&mut self.input)? {
                return Ok(frame);
            }
            self.fill().await?;
        }
    }

    async fn acknowledge(&mut self, ack: Ack) -> Result<(), LinkError> {
        Ok(self
            .send_bytes(&[COMMAND.as_bytes(), b"ACK", &encode(&ack)])
            .await?)
    }
}
