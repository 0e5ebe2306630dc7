//! The doctor's checks of the cluster as a whole: partitions, agreement, and what differs between nodes.

use std::collections::{BTreeMap, BTreeSet};

use super::facts::{Facts, SHARED_SETTINGS};
use super::finding::Finding;
use super::finding::Severity::{Failure, Note, Warning};
use super::text::{escaped, short};
use super::topology::{Member, Topology};
use super::{Answers, healing, layout, region, sources, stretch};
use crate::topology::Wait;

/// Replication lag behind a source, in milliseconds, from which on it is reported.
const LAG_MS_MAX: usize = 30_000;

pub(super) const REGAIN_QUORUM: &str = "Start the nodes that are down, or repair the network. If they are permanently lost, run: coterie-ctl cluster recover";

/// The members that have answered, each with its answer.
pub(super) type Heard<'a> = [(&'a Member, &'a Facts)];

/// Returns the findings that concern no single node.
pub fn examine(topology: &Topology, answers: &Answers<Facts>) -> Vec<Finding> {
    let members = topology.members.iter().zip(answers);
    let heard: Vec<_> = members
        .filter_map(|(member, answer)| Some((member, answer.as_ref()?.as_ref().ok()?)))
        .collect();
    let mut findings = Vec::from_iter(unavailable(topology, &heard));
    findings.extend(stalled(&heard));
    // A node that is alive but was not heard may lead the rest, and what is unavailable has no leader anyway.
    if findings.is_empty() && answers.iter().flatten().all(Result::is_ok) {
        findings.extend(leaderless(topology, &heard));
    }
    findings.extend(majority(topology));
    findings.extend(under_replicated(&heard));
    findings.extend(too_few_nodes(&heard));
    findings.extend(moves(topology));
    findings.extend(healing::examine(&heard));
    findings.extend(
        heard
            .iter()
            .filter_map(|(_, facts)| source(facts))
            .max_by_key(|it| it.severity),
    );
    findings.extend(region::examine(&heard));
    findings.extend(clocks(&heard));
    findings.extend(zones(topology));
    findings.extend(stretch::round_trip(&heard));
    findings.extend(stretch::leader_zone(topology, &heard));
    findings.extend(layout::examine(topology, &heard));
    findings.extend(versions(&heard).or_else(|| unfinalized(&heard)));
    findings.extend(SHARED_SETTINGS.iter().filter_map(|it| setting(it, &heard)));
    findings.extend(sources::examine(&heard));
    findings
}

fn unavailable(topology: &Topology, heard: &Heard<'_>) -> Option<Finding> {
    let all = topology.partitions.len();
    // A full log is a finding of its own, with other advice.
    let failing = heard.iter().map(|(member, facts)| {
        let [unreadable, unwritable] = facts.cluster.failing(all);
        match facts.server.text("aof_last_write_status") {
            "err" => (unreadable, member),
            _ => (unreadable.max(unwritable), member),
        }
    });
    let (count, member) = failing.max_by_key(|(count, _)| *count)?;
    let id = short(&member.id);
    (count > 0).then(|| {
        Failure.of(
            "unavailable",
            format!("Requests for {count} of {all} partitions fail at node {id}: too few of their replicas answer it."),
            REGAIN_QUORUM,
        )
    })
}

/// Returns the highest value of a field of `CLUSTER INFO`, unless that is zero.
fn highest(heard: &Heard<'_>, field: &str) -> Option<usize> {
    let each = heard.iter().map(|(_, facts)| facts.cluster.number(field));
    each.max().filter(|count| *count > 0)
}

fn stalled(heard: &Heard<'_>) -> Option<Finding> {
    let count = highest(heard, "coterie_partitions_stalled")?;
    Some(Failure.of(
        "stalled-election",
        format!("{count} partitions can't elect a leader: their running replicas may lack acknowledged writes, as after a power loss."),
        "Start the nodes that are down, or repair the network. To give those nodes up, with the writes that only they have, run: coterie-ctl cluster recover",
    ))
}

fn too_few_nodes(heard: &Heard<'_>) -> Option<Finding> {
    let count = highest(heard, "coterie_missing_nodes")?;
    Some(Warning.of(
        "too-few-nodes",
        format!("There are fewer nodes than the policy has replicas, so the data lacks {count} of its copies."),
        "Add nodes with --join. To accept fewer copies, lower the replicas with COTERIE.POLICY SET.",
    ))
}

fn leaderless(topology: &Topology, heard: &Heard<'_>) -> Option<Finding> {
    let mut led = 0;
    for (_, facts) in heard {
        // Earlier versions have no leaders, and a partition that merges its replicas may need none.
        if facts.server.get("merging_partitions")? != "0" {
            return None;
        }
        led += facts.server.number("led_partitions");
    }
    let all = topology.partitions.len();
    (topology.members.len() > 1 && led < all).then(|| {
        Warning.of(
            "leaderless",
            format!(
                "{} of {all} partitions have no leader; their requests wait for one.",
                all - led
            ),
            "Elections take a few seconds, so check again. If this persists, start the nodes that are down.",
        )
    })
}

fn majority(topology: &Topology) -> Option<Finding> {
    (!topology.has_quorum).then(|| {
        Warning.of(
            "no-majority",
            "No majority of the nodes is reachable, so membership changes, policy changes and rebalancing are blocked.".to_owned(),
            REGAIN_QUORUM,
        )
    })
}

fn under_replicated(heard: &Heard<'_>) -> Option<Finding> {
    highest(heard, "coterie_partitions_under_replicated").map(|count| {
        Warning.of(
            "under-replicated",
            format!("{count} partitions are under-replicated; another failure may make them unavailable."),
            "Bring the missing nodes back, or remove those that are permanently lost. Do not stop another node until then.",
        )
    })
}

fn moves(topology: &Topology) -> Vec<Finding> {
    let in_turn = Wait::Turn.to_string();
    let waits = topology.waits().into_iter();
    let stuck = waits.filter(|(wait, _)| *wait != in_turn).map(|(wait, count)| {
        Warning.of(
            "stuck-moves",
            format!("The migration of {count} partitions is blocked. They wait for: {wait}."),
            "Migration resumes automatically once that is resolved; coterie-ctl cluster partitions lists the partitions.",
        )
    });
    stuck.collect()
}

/// Checks replication from another server (`REPLICAOF`), of which every node reports.
fn source(facts: &Facts) -> Option<Finding> {
    let info = &facts.server;
    let is_whole = info.get("master_copy_whole")? == "1";
    let shown = |name| escaped(info.text(name).as_bytes());
    let source = format!("{}:{}", shown("master_host"), shown("master_port"));
    let lag_ms = info.number("master_lag_ms");
    Some(if info.text("master_sync_in_progress") == "1" {
        Failure.of(
            "source-sync",
            format!("A full sync from {source} is in progress, and requests fail until it ends."),
            "Wait for it. INFO replication shows its progress.",
        )
    } else if info.text("master_link_status") != "up" {
        let reads = if is_whole {
            "reads are stale"
        } else {
            "so are reads"
        };
        let error = Some(shown("master_last_error")).filter(|it| !it.is_empty());
        let error = error.as_deref().unwrap_or("not connected yet");
        Failure.of(
            "source-down",
            format!("Replication from {source} is broken ({error}). Writes are refused, and {reads}."),
            "Bring the source back, or choose another with REPLICAOF. REPLICAOF NO ONE explains how to continue without one.",
        )
    } else if lag_ms > LAG_MS_MAX {
        Warning.of(
            "source-lag",
            format!("Replication from {source} is up to {} s behind.", lag_ms / 1000),
            "Reduce the write rate on the source, or it may drop the link when its output buffer fills.",
        )
    } else {
        Note.of(
            "replica",
            format!("This is a replica of {source}, so it refuses writes."),
            "REPLICAOF NO ONE makes it accept them.",
        )
    })
}

/// Warns at half of the difference at which nodes refuse each other. Slow answers can hide a difference, but not fake one.
fn clocks(heard: &Heard<'_>) -> Option<Finding> {
    let limits = heard
        .iter()
        .filter_map(|(_, it)| it.setting("max-drift-ms")?.parse().ok());
    let limit: i64 = limits.min()?;
    let offsets = heard
        .iter()
        .filter_map(|(member, it)| Some((it.clock_ahead_ms?, short(&member.id))));
    let ((at_least, _), fast) = offsets.clone().max_by_key(|((least, _), _)| *least)?;
    let ((_, at_most), slow) = offsets.min_by_key(|((_, most), _)| *most)?;
    let apart = at_least - at_most;
    (apart > limit / 2).then(|| {
        Warning.of(
            "clocks",
            format!("The clock of node {fast} is {apart} ms ahead of that of {slow}. Nodes refuse each other beyond {limit} ms."),
            "Synchronise the clocks with NTP.",
        )
    })
}

fn zones(topology: &Topology) -> Option<Finding> {
    let is_in_one_zone = |holders: &&Vec<i64>| {
        let members = holders.iter().filter_map(|index| topology.member(*index));
        let zones: BTreeSet<&str> = members.map(|it| it.zone.as_str()).collect();
        holders.len() > 1 && zones.len() == 1
    };
    let count = topology.partitions.iter().filter(is_in_one_zone).count();
    if count == 0 {
        return None;
    }
    let advice =
        "Spread the nodes over racks or availability zones, and start each with its --zone.";
    Some(match topology.members.iter().all(|it| it.zone.is_empty()) {
        true => Note.of(
            "no-zones",
            "No node has a zone, so all replicas of a partition may share one failure domain.".to_owned(),
            advice,
        ),
        false => Warning.of(
            "one-zone",
            format!(
                "{count} partitions have all their replicas in one zone, and become unavailable if it fails."
            ),
            advice,
        ),
    })
}

fn unfinalized(heard: &Heard<'_>) -> Option<Finding> {
    let server = &heard.first()?.1.server;
    let (agreed, running) = (
        server.get("coterie_cluster_version")?,
        server.text("coterie_version"),
    );
    (agreed != running).then(|| {
        Note.of(
            "upgrade",
            format!("The upgrade from {agreed} to {running} is not finalized."),
            "Run coterie-ctl upgrade finalize once you will not roll it back.",
        )
    })
}

fn versions(heard: &Heard<'_>) -> Option<Finding> {
    let values = differing(heard, |facts| facts.server.get("coterie_version"))?;
    Some(Warning.of(
        "versions",
        format!("The nodes run different versions: {values}."),
        "Finish the rolling upgrade, one node at a time.",
    ))
}

/// Compares by `CONFIG GET`, which nodes of all versions answer.
fn setting(name: &str, heard: &Heard<'_>) -> Option<Finding> {
    let values = differing(heard, |facts| facts.setting(name))?;
    Some(Warning.of(
        "settings",
        format!("The setting {name} differs between the nodes: {values}."),
        "Give all nodes the same value, also in their configuration files.",
    ))
}

/// Lists the values that nodes have, each with these nodes; `None` if all have the same.
fn differing<'a>(
    heard: &Heard<'a>,
    value: impl Fn(&'a Facts) -> Option<&'a str>,
) -> Option<String> {
    let mut nodes: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (member, facts) in heard {
        if let Some(value) = value(facts) {
            nodes.entry(value).or_default().push(short(&member.id));
        }
    }
    let each = nodes.iter();
    let each =
        each.map(|(value, ids)| format!("\"{}\" at {}", escaped(value.as_bytes()), ids.join(", ")));
    (nodes.len() > 1).then(|| each.collect::<Vec<_>>().join("; "))
}
