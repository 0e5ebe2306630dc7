//! Sentinel's events: tells the subscribers at this node when roles change. Some clients of Sentinel never ask again,
//! and learn of it in no other way.

use std::sync::Arc;
use std::time::Duration;

use coterie_executor::cluster::ClusterView;
use coterie_executor::cluster::endpoints::Endpoints;
use coterie_executor::cluster::ports::PortKind;
use coterie_executor::node::Node;

use super::roles::{Instance, Roles};

/// Time from one look at the members to the next; short beside the time that it takes to find one dead.
/// It is a multiple of the thread's other ticks, and so causes no wake-up of its own.
const INTERVAL: Duration = Duration::from_millis(200);
/// The same without subscribers, when a look only keeps a later one from hearing of old changes.
const UNHEARD_INTERVAL: Duration = Duration::from_millis(500);

/// A channel and a message.
type Event = (&'static str, String);

/// Announces every change of the roles, for as long as the node runs.
pub async fn announce_masters(node: Arc<Node>) {
    let sentinel = PortKind::sentinel(&node.config.load());
    // Each kind of port has its own addresses.
    let kinds = [PortKind::PLAIN, PortKind::TLS, sentinel];
    let mut known = kinds.map(|kind| (kind, roles(&node, &ClusterView::of(&node), kind)));
    loop {
        let is_heard = node.pubsub.is_listened_to();
        coterie_base::clock::next_tick(if is_heard { INTERVAL } else { UNHEARD_INTERVAL }).await;
        if node.others().is_none() {
            continue;
        }
        let view = ClusterView::of(&node);
        for (kind, old) in &mut known {
            let new = roles(&node, &view, *kind);
            if let (Some(old), Some(new)) = (&old, &new) {
                announce(&node, *kind, old, new);
            }
            *old = new.or(old.take());
        }
    }
}

/// Returns the roles; `None` if this node is cut off.
fn roles(node: &Node, view: &ClusterView, kind: PortKind) -> Option<Roles> {
    Roles::of(view, &Endpoints::at(node, kind)).filter(|it| !it.is_cut_off)
}

/// Publishes at this node only: every node tells its own subscribers, as every sentinel does.
fn announce(node: &Node, kind: PortKind, old: &Roles, new: &Roles) {
    let config = node.config.load();
    let limit = &config.client_output_buffer_limit.pubsub;
    let [from, to] = [old, new].map(|it| format!("{} {}", it.master.host, it.master.port));
    for name in &config.sentinel_master_name {
        let publish = |(channel, message): Event| {
            (node.pubsub).publish_to(
                |it| it == kind,
                channel.as_bytes(),
                message.as_bytes(),
                limit,
            );
        };
        if from != to {
            publish((super::SWITCH_MASTER, format!("{name} {from} {to}")));
        }
        // Applications that subscribe to `*` at a port for data are spared the other events.
        if kind.is_sentinel {
            let replicas = new.replicas.iter().filter_map(|it| replica_event(old, it));
            let sentinels = new.all().filter_map(|it| sentinel_event(old, it));
            for (channel, instance) in replicas.chain(sentinels) {
                publish((channel, format!("{instance} @ {name} {to}")));
            }
        }
    }
}

fn replica_event(old: &Roles, replica: &Instance) -> Option<Event> {
    let port = replica.sentinel_port.and(Some(replica.port))?;
    let mut listed = old.replicas.iter().filter(|it| it.sentinel_port.is_some());
    let before = listed.find(|it| it.id == replica.id);
    let channel = match (before.map(Instance::is_avoided), replica.is_avoided()) {
        (None, false) => "+slave",
        (None | Some(false), true) => "+sdown",
        (Some(true), false) => "-sdown",
        _ => return None,
    };
    Some((
        channel,
        format!("slave {} {} {port}", replica.name(), replica.host),
    ))
}

fn sentinel_event(old: &Roles, sentinel: &Instance) -> Option<Event> {
    let (id, host, port) = (sentinel.id, &sentinel.host, sentinel.sentinel_port?);
    let is_known = old
        .all()
        .any(|it| it.host == *host && it.sentinel_port == Some(port));
    (!is_known).then(|| ("+sentinel", format!("sentinel {id} {host} {port}")))
}
