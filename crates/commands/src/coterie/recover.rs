//! `COTERIE.NODE RECOVER`: shows the plan for continuing without a lost majority, or carries it out.

use std::net::SocketAddr;

use coterie_cluster::topology::{RecoveryPlan, Remains};
use coterie_executor::consensus::refusal;
use coterie_executor::{CommandError, Control, Deferred};
use coterie_protocol::{ClusterId, NodeId, ReplyWriter};

pub fn recover(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let confirmed = match call.request.len() {
        2 => None,
        3 => Some(plan_id(call.request.arg(2))?),
        _ => return Err(CommandError::Syntax),
    };
    let cluster = call.node.cluster();
    let cluster = cluster.ok_or_else(|| CommandError::err("This node is not part of a cluster"))?;
    let planned = cluster.recover(confirmed);
    Ok(call.defer(async { planned.await.map_err(refusal) }, write_plan))
}

fn plan_id(word: &[u8]) -> Result<ClusterId, CommandError> {
    let id = str::from_utf8(word)
        .ok()
        .and_then(|it| u128::from_str_radix(it, 16).ok());
    id.map(ClusterId).ok_or_else(|| {
        CommandError::err("Invalid plan id. COTERIE.NODE RECOVER without arguments returns one")
    })
}

fn write_plan(reply: &mut ReplyWriter<'_>, plan: RecoveryPlan) {
    reply.map(4);
    reply.bulk(b"id");
    reply.bulk_display(plan.topology.cluster);
    reply.bulk(b"survivors");
    write_nodes(
        plan.topology
            .members
            .iter()
            .map(|(id, it)| (*id, it.address)),
        reply,
    );
    reply.bulk(b"lost");
    write_nodes(plan.lost.iter().copied(), reply);
    reply.bulk(b"partitions");
    reply.array(plan.remains.len());
    for remains in &plan.remains {
        reply.bulk(match remains {
            Remains::Intact => b"intact",
            Remains::Stale => b"stale",
            Remains::Incomplete => b"incomplete",
            Remains::Nothing => b"lost",
        });
    }
}

fn write_nodes(
    nodes: impl ExactSizeIterator<Item = (NodeId, SocketAddr)>,
    reply: &mut ReplyWriter<'_>,
) {
    reply.array(nodes.len());
    for (id, address) in nodes {
        reply.map(2);
        reply.bulk(b"id");
        reply.bulk_display(id);
        reply.bulk(b"address");
        reply.bulk_display(address);
    }
}
