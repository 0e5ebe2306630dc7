//! Slots of the cluster: `CLUSTER SLOTS` and `CLUSTER SHARDS` (<https://redis.io/docs/latest/commands/cluster-slots/>,
//! <https://redis.io/docs/latest/commands/cluster-shards/>).

use coterie_cluster::topology::Member;
use coterie_config::EndpointType;
use coterie_executor::cluster::endpoints::Endpoints;
use coterie_executor::cluster::{ClusterView, Liveness};
use coterie_protocol::{NodeId, ReplyWriter};

use super::layout::{Range, reachable, shards};

/// Writes the reply to `CLUSTER SLOTS`: each range with its nodes. The node to ask first is in the master's place.
pub fn write_slots(
    view: &ClusterView,
    endpoints: &Endpoints,
    ranges: Vec<Range>,
    reply: &mut ReplyWriter<'_>,
) {
    reply.array(ranges.len());
    for range in ranges {
        let nodes = members(view, reachable(view, &range.replicas));
        reply.array(2 + nodes.len());
        reply.integer(range.first.into());
        reply.integer(range.last.into());
        for (id, member) in nodes {
            reply.array(4);
            match endpoints.endpoint(member) {
                Some(host) => reply.bulk(host.as_bytes()),
                None => reply.null(),
            }
            reply.integer(endpoints.port(id, member).into());
            reply.bulk_display(id);
            write_other_names(endpoints, member, reply);
        }
    }
}

/// Writes the names of a member besides the preferred one.
fn write_other_names(endpoints: &Endpoints, member: &Member, reply: &mut ReplyWriter<'_>) {
    let has_ip = endpoints.preferred != EndpointType::Ip;
    let hostname = member.hostname.as_deref();
    let hostname = hostname.filter(|_| endpoints.preferred != EndpointType::Hostname);
    reply.map(usize::from(has_ip) + hostname.iter().len());
    if has_ip {
        reply.bulk(b"ip");
        reply.bulk_display(endpoints.ip(member));
    }
    write_hostname(hostname, reply);
}

/// Writes the reply to `CLUSTER SHARDS`.
pub fn write_shards(view: &ClusterView, endpoints: &Endpoints, reply: &mut ReplyWriter<'_>) {
    let shards = shards(view);
    reply.array(shards.len());
    for (master, shard) in shards {
        reply.map(2);
        reply.bulk(b"slots");
        reply.array(2 * shard.slots.len());
        for (first, last) in shard.slots {
            reply.integer(first.into());
            reply.integer(last.into());
        }
        let nodes = members(view, &[&[master], &shard.replicas[..]].concat());
        reply.bulk(b"nodes");
        reply.array(nodes.len());
        for (index, (id, member)) in nodes.into_iter().enumerate() {
            let is_first = index == 0;
            write_node(view, endpoints, reply, id, member, is_first);
        }
    }
}

fn write_node(
    view: &ClusterView,
    endpoints: &Endpoints,
    reply: &mut ReplyWriter<'_>,
    id: NodeId,
    member: &Member,
    is_first: bool,
) {
    let hostname = member.hostname.as_deref();
    let ip = endpoints.ip(member);
    let ports = endpoints.ports(id, member);
    let ports = [("port", ports.plain), ("tls-port", ports.tls)].into_iter();
    let ports = ports.filter_map(|(name, port)| Some((name, port?)));
    reply.map(6 + ports.clone().count() + hostname.iter().len());
    reply.bulk(b"id");
    reply.bulk_display(id);
    for (name, port) in ports {
        reply.bulk(name.as_bytes());
        reply.integer(port.into());
    }
    reply.bulk(b"ip");
    reply.bulk_display(ip);
    reply.bulk(b"endpoint");
    reply.bulk_display(endpoints.endpoint(member).unwrap_or_default());
    write_hostname(hostname, reply);
    reply.bulk(b"role");
    reply.bulk(if is_first { b"master" } else { b"replica" });
    // Every node has a log of its own, so offsets can't be compared.
    reply.bulk(b"replication-offset");
    reply.integer(0);
    reply.bulk(b"health");
    reply.bulk(match view.peer(id).liveness {
        Liveness::Up | Liveness::Suspect => b"online",
        Liveness::Down => b"fail",
    });
}

fn write_hostname(hostname: Option<&str>, reply: &mut ReplyWriter<'_>) {
    if let Some(name) = hostname {
        reply.bulk(b"hostname");
        reply.bulk(name.as_bytes());
    }
}

fn members<'a>(view: &'a ClusterView, ids: &[NodeId]) -> Vec<(NodeId, &'a Member)> {
    let known = |id: &NodeId| Some((*id, view.topology.members.get(id)?));
    ids.iter().filter_map(known).collect()
}
