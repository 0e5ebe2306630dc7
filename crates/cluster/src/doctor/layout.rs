//! The doctor's checks of the layout, and of the clients that depend on it.

use super::cluster::Heard;
use super::finding::Finding;
use super::finding::Severity::{Note, Warning};
use super::text::{escaped, short};
use super::topology::{Member, Topology};

/// Share of a node's room, in percent, from which it is time to use the spares.
const NEAR_PERCENT: usize = 60;

pub fn examine(topology: &Topology, heard: &Heard<'_>) -> impl Iterator<Item = Finding> {
    let spares = spare_nodes(topology);
    let findings = [
        spares.as_ref().and_then(|_| time_to_shard(topology, heard)),
        spares,
        redirects_to_one(topology, heard),
        restricted_library(heard),
    ];
    findings.into_iter().flatten()
}

/// Warns when the data needs the room of the spares, unless the operator has chosen the single layout.
fn time_to_shard(topology: &Topology, heard: &Heard<'_>) -> Option<Finding> {
    let holders = heard.iter().filter(|(member, facts)| {
        topology.held_by(&member.id) > 0
            && facts.cluster.text("cluster_layout_configured") == "auto"
    });
    let (member, facts) =
        holders.max_by_key(|(_, it)| it.cluster.number("coterie_data_percent"))?;
    let percent =
        Some(facts.cluster.number("coterie_data_percent")).filter(|it| *it >= NEAR_PERCENT)?;
    let text = format!(
        "The data of node {} takes {percent} % of {}, and the spares hold none.",
        short(&member.id),
        escaped(facts.cluster.text("coterie_data_limit").as_bytes()),
    );
    Some(Warning.of(
        "time-to-shard",
        text,
        "To keep one leader, give the nodes more room and run 'coterie-ctl cluster layout single'. \
         To use the spares, give related keys a hash tag and run 'coterie-ctl cluster layout sharded'.",
    ))
}

fn restricted_library(heard: &Heard<'_>) -> Option<Finding> {
    let mut libraries = heard
        .iter()
        .map(|(_, it)| it.cluster.text("coterie_restricted_library"));
    let library = escaped(libraries.find(|it| !it.is_empty())?.as_bytes());
    Some(Note.of(
        "cluster-mode",
        format!("A client uses {library}, which restricts multi-key commands in a cluster. The single layout needs no such limit."),
        "Unless you have cluster clients, send CONFIG SET cluster-enabled no to any node, and restart the client.",
    ))
}

fn spare_nodes(topology: &Topology) -> Option<Finding> {
    if !topology.is_single || !topology.moves.is_empty() {
        return None;
    }
    let is_spare =
        |it: &&Member| it.state == "normal" && it.weight > 0 && topology.held_by(&it.id) == 0;
    let spare = topology.members.iter().filter(is_spare);
    let ids = Vec::from_iter(spare.map(|it| short(&it.id))).join(", ");
    (!ids.is_empty()).then(|| {
        Note.of(
            "spare-nodes",
            format!("In the single layout, these nodes hold no data and only forward requests: {ids}."),
            "They take over when a replica is lost or removed. To use their capacity, run: coterie-ctl cluster layout sharded",
        )
    })
}

/// `auto` follows only the cluster-wide value of `redirect`, not that in a node's files or flags.
fn redirects_to_one(topology: &Topology, heard: &Heard<'_>) -> Option<Finding> {
    let is_unheeded = heard.iter().any(|(_, facts)| {
        facts.setting("redirect") == Some("moved")
            && facts.cluster.text("cluster_layout_configured") == "auto"
    });
    (is_unheeded && topology.is_single && topology.members.len() > 1).then(|| {
        Note.of(
            "one-master",
            "Nodes redirect cluster clients, but the layout is single, so one node gets all requests.".to_owned(),
            "To spread the load, run: coterie-ctl cluster layout sharded",
        )
    })
}
