//! Which member clients of Sentinel take for the master, and which for its replicas.

use coterie_cluster::topology::MemberState;
use coterie_executor::cluster::endpoints::Endpoints;
use coterie_executor::cluster::{ClusterView, Liveness};
use coterie_protocol::NodeId;

/// A member, as clients of Sentinel see it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Instance {
    /// Id of the member.
    pub id: NodeId,
    /// Its host name or address.
    pub host: String,
    /// The port at which it serves data.
    pub port: u16,
    /// Its `sentinel-port`.
    pub sentinel_port: Option<u16>,
    /// Whether it is considered dead.
    pub is_down: bool,
    /// Whether it is drained or replaced, and so about to stop.
    pub is_leaving: bool,
}

impl Instance {
    /// Returns whether clients should keep away from it as a replica.
    pub(crate) fn is_avoided(&self) -> bool {
        self.is_down || self.is_leaving
    }

    /// Returns the name that Sentinel gives a replica.
    pub fn name(&self) -> String {
        match self.host.contains(':') {
            true => format!("[{}]:{}", self.host, self.port),
            false => format!("{}:{}", self.host, self.port),
        }
    }
}

/// The members of a cluster in the roles of Sentinel.
///
/// Any node answers for all keys, so any could be the master. But clients ask several sentinels and drop their
/// connections when the answers differ, so all nodes name the same: the leader of all data if there is one, or else
/// the longest-serving member that is alive and stays.
pub struct Roles {
    /// The member that clients are sent to.
    pub master: Instance,
    /// All other members.
    pub replicas: Vec<Instance>,
    /// Whether this node reaches too few members to serve clients. Its idea of who is alive is then of no use, and
    /// clients should ask another.
    pub is_cut_off: bool,
}

impl Roles {
    /// Returns the roles in a node's view; `None` if it knows of no member.
    pub fn of(view: &ClusterView, endpoints: &Endpoints) -> Option<Roles> {
        let mut members: Vec<_> = view.topology.members.iter().collect();
        // Incarnation IDs are given out in the order of joining.
        members.sort_by_key(|(_, member)| member.incarnation.0);
        let instances = members.into_iter().map(|(id, member)| Instance {
            id: *id,
            host: endpoints.host(member),
            port: endpoints.port(*id, member),
            sentinel_port: endpoints.ports(*id, member).sentinel,
            is_down: view.peer(*id).liveness == Liveness::Down,
            is_leaving: member.state != MemberState::Normal,
        });
        let mut replicas: Vec<Instance> = instances.collect();
        let leader = view.sole_master();
        let master = replicas
            .iter()
            .min_by_key(|it| (it.is_down, it.is_leaving, Some(it.id) != leader))?
            .clone();
        replicas.retain(|it| it.id != master.id);
        Some(Roles {
            master,
            replicas,
            is_cut_off: view.is_cut_off(),
        })
    }

    /// Returns all members: each is a sentinel too.
    pub fn all(&self) -> impl Iterator<Item = &Instance> {
        std::iter::once(&self.master).chain(&self.replicas)
    }

    /// Returns the number of members that are a majority.
    pub fn majority(&self) -> usize {
        self.all().count() / 2 + 1
    }
}
