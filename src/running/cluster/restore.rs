//! Fetches the topology's files from other nodes at the start, if the own ones are damaged.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coterie_base::offload::offload;
use coterie_cluster::topology::{self, Salvage, Soundness};
use coterie_cluster::transport::Transport;
use coterie_cluster::transport::endpoint::{Endpoint, Endpoints, released};
use coterie_executor::cluster::own_id;
use coterie_executor::node::Node;
use coterie_protocol::NodeId;
use futures_util::future::join_all;

use super::handler::Dispatch;
use super::search;

const FILES: Endpoint<(), (NodeId, Salvage)> = Endpoint {
    has_large_reply: true,
    ..Endpoint::at(released::TOPOLOGY_FILES)
};
/// Time after which a damaged node gives up.
const RESTORE_WITHIN: Duration = Duration::from_secs(30);
/// Time after which a bad last record is taken for one that a power loss has torn.
const DOUBT_FOR: Duration = Duration::from_secs(5);
/// Timeout of one question.
const ANSWER: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(200);

pub(super) fn register(endpoints: &Endpoints, node: &Arc<Node>) {
    endpoints.serve(&FILES, node, |node, _, ()| {
        let own = own_id(node.engine.log().id());
        let directory = topology::directory(&node.config.load().dir);
        offload(move || Some((own, Salvage::read(&directory).ok()?)))
    });
}

/// Restores the damaged topology files of a member. It blocks the runtime for its I/O, which serves nothing else yet.
pub(super) async fn restore(
    dispatch: &Dispatch,
    transport: &Arc<Transport>,
    directory: &Path,
) -> io::Result<()> {
    Salvage::rewrite_known(directory)?;
    let (own, salvage) = (transport.node(), Salvage::read(directory)?);
    let soundness = salvage.soundness();
    let patience = match soundness {
        Soundness::Whole => return Ok(()),
        Soundness::Doubtful if salvage.topology().members.keys().eq([&own]) => return Ok(()),
        Soundness::Doubtful => DOUBT_FOR,
        Soundness::Damaged => RESTORE_WITHIN,
    };
    let files = Salvage::damaged_files(directory)?;
    tracing::warn!(
        ?files,
        "the topology is damaged: asking the other nodes for it"
    );
    let known = Salvage::known(directory)?.ok_or(io::ErrorKind::NotFound)?;
    transport.set_cluster(known.cluster);
    let mut all = BTreeMap::from([(own, salvage)]);
    let began = Instant::now();
    while began.elapsed() < patience {
        let topologies = all.values().map(Salvage::topology).chain([known.clone()]);
        let members = topologies.flat_map(|it| it.members.into_values());
        let mut addresses: BTreeSet<_> = members.map(|member| member.internal).collect();
        addresses.extend(other_addresses(dispatch).await);
        addresses.remove(&transport.advertised());
        let ask = |address| FILES.dial(transport, address, &(), ANSWER);
        let answers = join_all(addresses.into_iter().map(ask)).await;
        all.extend(answers.into_iter().flatten());
        if let Some(chosen) = Salvage::choose(own, &all) {
            chosen.write(directory)?;
            tracing::warn!(
                asked = all.len() - 1,
                "the topology is restored from the other nodes"
            );
            return Ok(());
        }
        tokio::time::sleep(PAUSE).await;
    }
    if soundness == Soundness::Doubtful {
        return Ok(());
    }
    let message = format!(
        "{} is damaged ({}), and too few other nodes have answered to restore it. Start them, and this node again, with \
         --join if they have new addresses. Only a server without other nodes may delete that directory instead, which \
         resets its policies",
        directory.display(),
        files.join(", ")
    );
    Err(io::Error::new(io::ErrorKind::InvalidData, message))
}

/// Returns addresses of nodes that the damaged files may not have: of those that have called, and those in `join`.
async fn other_addresses(dispatch: &Dispatch) -> Vec<SocketAddr> {
    let mut addresses: Vec<_> = dispatch.early_callers.lock().values().copied().collect();
    let config = dispatch.node.config.load_full();
    for name in &config.join {
        addresses.extend(search::places(name, &dispatch.node).await);
    }
    addresses
}
