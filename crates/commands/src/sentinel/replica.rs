//! When a node reports the role of a replica although it follows no Redis: clients of Sentinel and load balancers
//! choose a node by its role.

use coterie_executor::clients::Client;
use coterie_executor::cluster::ClusterView;
use coterie_executor::cluster::endpoints::Endpoints;
use coterie_executor::cluster::ports::PortKind;
use coterie_executor::node::Node;
use coterie_protocol::ReplyWriter;

use super::roles::{Instance, Roles};
use crate::report::{Field, Value};

/// Returns whether only the node that `SENTINEL` names is a master. For cluster clients, every node must be one.
pub fn has_one_master(node: &Node) -> bool {
    let config = node.config.load();
    config.sentinel_port != 0 && !config.redirects()
}

/// Returns whether a client has named Predis as its library. A framework adds its own name in parentheses.
pub(super) fn is_predis(client: &Client) -> bool {
    let details = client.details.lock();
    details.library_name == b"predis" || details.library_name.starts_with(b"predis(")
}

/// The role of a node that is not the master of Sentinel's clients, or can't serve.
pub struct ReplicaRole {
    master: Instance,
    is_serving: bool,
}

impl ReplicaRole {
    /// Returns the role as clients at a kind of port see it; `None` for a master.
    pub fn of(node: &Node, kind: PortKind) -> Option<ReplicaRole> {
        Self::find(node, kind, has_one_master(node))
    }

    /// Returns the role that `ROLE` tells a client. Predis reads from replicas by default, and sends `ROLE` only to check
    /// what a sentinel has said. Other clients may be health checks that expect a master at every node.
    pub(crate) fn for_client(node: &Node, client: &Client) -> Option<ReplicaRole> {
        let checks_sentinel = is_predis(client) && !node.config.load().redirects();
        Self::find(
            node,
            client.port_kind,
            checks_sentinel || has_one_master(node),
        )
    }

    fn find(node: &Node, kind: PortKind, one_master: bool) -> Option<ReplicaRole> {
        if node.others().is_none() && !node.is_removed() {
            return None;
        }
        let view = ClusterView::of(node);
        let roles = Roles::of(&view, &Endpoints::at(node, kind))?;
        let is_serving = !roles.is_cut_off && !node.is_removed() && !node.has_stale_topology();
        if is_serving && (roles.master.id == view.own || !one_master) {
            return None;
        }
        let master = roles.all().find(|it| it.id != view.own)?.clone();
        Some(ReplicaRole { master, is_serving })
    }

    /// Writes the reply to `ROLE`.
    pub fn write(&self, reply: &mut ReplyWriter<'_>) {
        let (state, offset) = match self.is_serving {
            true => ("connected", 0),
            false => ("connect", -1),
        };
        reply.array(5);
        reply.bulk(b"slave");
        reply.bulk(self.master.host.as_bytes());
        reply.integer(self.master.port.into());
        reply.bulk(state.as_bytes());
        reply.integer(offset);
    }

    /// Returns the first fields of `INFO replication`.
    pub fn fields(&self) -> Vec<Field> {
        let (link, silence) = match self.is_serving {
            true => ("up", 0),
            false => ("down", -1),
        };
        vec![
            Field::new("role", Value::text("slave")),
            Field::new("master_host", Value::text(&self.master.host)),
            Field::new("master_port", Value::count(self.master.port)),
            Field::new("master_link_status", Value::text(link)),
            Field::new("master_last_io_seconds_ago", Value::Integer(silence)),
            Field::new("master_sync_in_progress", Value::flag(false)),
            Field::new("slave_repl_offset", Value::count(0)),
            Field::new("slave_read_only", Value::flag(false)),
        ]
    }
}
