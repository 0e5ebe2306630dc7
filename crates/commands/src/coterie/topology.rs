//! `COTERIE.TOPOLOGY`: the replicas of every partition, and the moves under way, for programs.

use std::collections::BTreeMap;

use coterie_cluster::topology::{Member, MemberState, Step, Wait};
use coterie_executor::cluster::endpoints::Endpoints;
use coterie_executor::cluster::{ClusterView, Liveness};
use coterie_executor::{CommandResult, Control};
use coterie_protocol::{NodeId, ReplyWriter};

use super::policy;

/// What every move waits for while the topology can't change.
const NO_AGREEMENT: &[u8] = b"agreement on the topology, for which too few nodes answer";

pub fn topology(call: &mut Control<'_, '_>) -> CommandResult {
    write(&view_for_client(call), call.reply);
    Ok(())
}

/// Returns the view with the ports that the caller can use, so that tools with TLS reach all nodes.
pub(super) fn view_for_client(call: &Control<'_, '_>) -> ClusterView {
    Endpoints::of(call.node, &call.session.origin.client).with_ports(ClusterView::of(call.node))
}

/// Writes the whole topology. Partitions refer to their nodes by the index in the list of members; a node that has left
/// is -1.
pub fn write(view: &ClusterView, reply: &mut ReplyWriter<'_>) {
    let topology = &view.topology;
    reply.map(11);
    reply.bulk(b"cluster");
    reply.bulk_display(topology.cluster);
    reply.bulk(b"epoch");
    reply.integer(topology.epoch.0 as i64);
    reply.bulk(b"own");
    reply.bulk_display(view.own);
    reply.bulk(b"leader");
    match view.leader {
        Some(leader) => reply.bulk_display(leader),
        None => reply.null(),
    }
    reply.bulk(b"quorum");
    reply.boolean(view.has_quorum);
    reply.bulk(b"members");
    write_members(view, reply);
    let members = topology.members.keys();
    let indices: BTreeMap<NodeId, i64> = members.copied().zip(0..).collect();
    reply.bulk(b"partitions");
    reply.array(topology.placements.len());
    for placement in &topology.placements {
        write_indices(&indices, &placement.replicas, reply);
    }
    let placements = topology.placements.iter().enumerate();
    let moves = placements.filter_map(|(index, it)| Some((index, it.change.as_ref()?)));
    let waits: BTreeMap<usize, Wait> = (view.waits().into_iter())
        .map(|(partition, wait)| (partition.index(), wait))
        .collect();
    reply.bulk(b"moves");
    reply.array(view.moving());
    for (partition, change) in moves {
        reply.map(4);
        reply.bulk(b"partition");
        reply.integer(partition as i64);
        reply.bulk(b"to");
        write_indices(&indices, &change.to, reply);
        reply.bulk(b"step");
        reply.bulk(match change.step {
            Step::Planned => b"planned",
            Step::WriteBothReadOld => b"write-both-read-old",
            Step::WriteBothReadNew => b"write-both-read-new",
        });
        reply.bulk(b"waits-for");
        match waits.get(&partition) {
            _ if !view.has_quorum => reply.bulk(NO_AGREEMENT),
            Some(wait) => reply.bulk_display(wait),
            None => reply.null(),
        }
    }
    reply.bulk(b"unserved");
    write_unserved(view, reply);
    reply.bulk(b"policies");
    write_policies(view, reply);
    reply.bulk(b"layout");
    reply.bulk_display(view.effective_layout());
}

/// Writes the partitions that clients of this node can't read or can't write at the moment.
fn write_unserved(view: &ClusterView, reply: &mut ReplyWriter<'_>) {
    let all = view.partitions().iter().map(|it| (it, view.serving(it)));
    let unserved = all.filter(|(_, it)| !it.can_read() || !it.can_write());
    reply.array(unserved.clone().count());
    for (partition, serving) in unserved {
        reply.map(3);
        reply.bulk(b"partition");
        reply.integer(partition.index() as i64);
        reply.bulk(b"read");
        reply.boolean(serving.can_read());
        reply.bulk(b"write");
        reply.boolean(serving.can_write());
    }
}

fn write_indices(indices: &BTreeMap<NodeId, i64>, ids: &[NodeId], reply: &mut ReplyWriter<'_>) {
    reply.array(ids.len());
    for id in ids {
        reply.integer(indices.get(id).copied().unwrap_or(-1));
    }
}

/// Writes the default policy, which has no `database`, and then those of databases with a policy of their own.
fn write_policies(view: &ClusterView, reply: &mut ReplyWriter<'_>) {
    reply.array(1 + view.topology.policies.len());
    reply.map(policy::FIELDS);
    policy::write_fields(&view.topology.default_policy, reply);
    let with_siblings = view.topology.common.sibling_databases();
    for (database, own) in &view.topology.policies {
        let keeps = with_siblings.contains(*database);
        reply.map(1 + policy::FIELDS + usize::from(keeps));
        reply.bulk(b"database");
        reply.integer(database.0.into());
        policy::write_fields(own, reply);
        if keeps {
            super::conflicts::write_field(reply);
        }
    }
}

/// Writes the list of members, ordered by id.
pub(super) fn write_members(view: &ClusterView, reply: &mut ReplyWriter<'_>) {
    reply.array(view.topology.members.len());
    for (id, member) in &view.topology.members {
        write_member(view, *id, member, reply);
    }
}

fn write_member(view: &ClusterView, id: NodeId, member: &Member, reply: &mut ReplyWriter<'_>) {
    let peer = view.peer(id);
    reply.map(10);
    reply.bulk(b"id");
    reply.bulk_display(id);
    reply.bulk(b"address");
    reply.bulk_display(member.address);
    reply.bulk(b"internal");
    reply.bulk_display(member.internal);
    reply.bulk(b"hostname");
    reply.bulk(member.hostname.as_deref().unwrap_or_default().as_bytes());
    reply.bulk(b"zone");
    reply.bulk(member.zone.as_bytes());
    reply.bulk(b"weight");
    reply.integer(member.weight.into());
    reply.bulk(b"actor");
    reply.integer(member.incarnation.0.into());
    reply.bulk(b"state");
    reply.bulk(match member.state {
        MemberState::Normal => b"normal",
        MemberState::Draining => b"draining".as_slice(),
        MemberState::Replaced(_) => b"replaced",
    });
    reply.bulk(b"liveness");
    reply.bulk(match peer.liveness {
        Liveness::Up => b"up",
        Liveness::Suspect => b"suspect",
        Liveness::Down => b"down",
    });
    reply.bulk(b"pong-received");
    reply.integer(peer.pong_received_ms as i64);
}
