//! Finds members whose address in the topology is outdated. After machines or containers were moved, all members may
//! have new addresses. The topology can only be updated once enough members are connected to agree on it.
//!
//! Nodes tell each other their addresses in each handshake. Members also tell each other which nodes they are connected
//! to, and the nodes in `join` are asked, too.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use coterie_cluster::transport::Transport;
use coterie_cluster::transport::endpoint::{Endpoint, EndpointError, Endpoints, released};
use coterie_executor::node::Node;
use coterie_protocol::NodeId;
use futures_util::future::join_all;

use super::handler::Dispatch;
use super::seed::Seed;
use super::upkeep::Upkeep;

type Connected = Vec<(NodeId, SocketAddr)>;

/// Asks a node for those that it is connected to. A starting one names none.
const MEMBERS: Endpoint<(), Connected> = Endpoint::at(released::MEMBERS);

/// Interval at which the search checks for missing members.
const PAUSE: Duration = Duration::from_millis(500);
/// Longest interval, after searches without success.
const LONGEST_PAUSE: Duration = Duration::from_secs(16);
/// Timeout of one question.
const ANSWER: Duration = Duration::from_secs(1);

/// Searches as long as the node runs.
pub(super) async fn search(upkeep: Upkeep) {
    let transport = &upkeep.cluster.transport;
    let (mut pause, mut fewest, mut turn) = (PAUSE, usize::MAX, 0);
    loop {
        tokio::time::sleep(pause).await;
        let links = transport.links();
        let missing = links.iter().filter(|link| !link.is_up()).count();
        pause = match missing < fewest {
            true => PAUSE,
            false => (pause * 2).min(LONGEST_PAUSE),
        };
        fewest = missing;
        if missing == 0 {
            (pause, fewest) = (PAUSE, usize::MAX);
            continue;
        }
        turn += 1;
        let up: Vec<_> = links.iter().filter(|link| link.is_up()).collect();
        if let Some(link) = up.get(turn % up.len().max(1)) {
            let answer = MEMBERS.ask(transport, link.peer(), &(), ANSWER).await;
            handle_answer(transport, link.address(), answer);
        }
        let config = upkeep.cluster.node().config.load_full();
        if let Some(name) = config.join.get(turn % config.join.len().max(1)) {
            ask(transport, name, &upkeep.cluster.node()).await;
        }
    }
}

pub(super) fn register(endpoints: &Endpoints, dispatch: &Arc<Dispatch>) {
    endpoints.serve(&MEMBERS, dispatch, |dispatch, _, ()| async move {
        let connected = dispatch.cluster.get().map(|it| it.transport.connected());
        Some(connected.unwrap_or_default())
    });
}

fn handle_answer(
    transport: &Transport,
    from: SocketAddr,
    answer: Result<Connected, EndpointError>,
) {
    match answer {
        Ok(connected) => {
            for (node, address) in connected {
                transport.hear_of(node, address);
            }
        }
        Err(error) => tracing::debug!(%from, %error, "member search got no answer"),
    }
}

/// Asks the nodes with a name in `join`. The handshake alone tells both sides each other's address.
async fn ask(transport: &Arc<Transport>, name: &str, node: &Node) {
    let mut places = places(name, node).await;
    places.retain(|address| *address != transport.advertised());
    let ask = async |address| {
        let answer = MEMBERS.dial(transport, address, &(), ANSWER).await;
        handle_answer(transport, address, answer);
    };
    join_all(places.into_iter().map(ask)).await;
}

/// Returns the addresses where the nodes with a name may listen for others: the one that each reports, which may be
/// outdated, and the usual one.
pub(super) async fn places(name: &str, node: &Node) -> Vec<SocketAddr> {
    let seeds = Seed::find(name, node).await.unwrap_or_default();
    let mut places = Vec::from_iter(seeds.iter().flat_map(|seed| [seed.internal, seed.usual]));
    places.dedup();
    places
}
