//! The doctor's checks of each single node.

use super::facts::Facts;
use super::finding::Finding;
use super::finding::Severity::{Failure, Note, Warning};
use super::text::{escaped, short, size};
use super::topology::{Member, Topology};
use super::{access, backups, indexes, resources, tier};

/// A check of a node that has answered, given its name at the start of a sentence.
type Check = fn(&str, &Facts) -> Option<Finding>;

const CHECKS: &[Check] = &[
    log,
    stale_topology,
    checkpoints,
    restore,
    discarded,
    resources::memory,
    resources::machine_memory,
    resources::working_memory,
    resources::disk,
    resources::connections,
    tier::damage,
    tier::room,
    tier::memory,
    tier::latency,
    tier::summary,
    indexes::building,
    indexes::failures,
    indexes::memory,
    replica_modules,
    pause,
    backups::log,
    access::certificate,
    access::authority,
    access::optional_tls,
    access::password,
    access::path_commands,
    unchecked,
];

/// Returns the findings about a member. `answer` is `None` if it is down.
pub fn examine(
    topology: &Topology,
    member: &Member,
    answer: Option<&Result<Facts, String>>,
) -> Vec<Finding> {
    let name = format!("Node {} ({})", short(&member.id), member.address);
    let is_drained = member.state != "normal" && topology.held_by(&member.id) == 0;
    let mut findings = Vec::from_iter(presence(&name, topology, member, answer));
    findings.extend(is_drained.then(|| left_over(&name, member)));
    if is_drained && answer.is_none() && topology.has_quorum {
        // It was stopped as the drain intends, so neither starting nor stopping it helps.
        for finding in &mut findings {
            finding.advice = format!("Run: coterie-ctl node remove {}", short(&member.id));
        }
    }
    if let Some(Ok(facts)) = answer {
        findings.extend(CHECKS.iter().filter_map(|check| check(&name, facts)));
    }
    for finding in &mut findings {
        finding.node = Some(member.id.clone());
    }
    findings
}

fn replica_modules(name: &str, facts: &Facts) -> Option<Finding> {
    let mut replicas = (0_usize..).map_while(|number| facts.server.get(&format!("slave{number}")));
    let (_, modules) = replicas.find_map(|it| it.split_once(",missing_modules="))?;
    let modules = escaped(modules.as_bytes()).replace('+', " and ");
    Some(Warning.of(
        "replica-modules",
        format!(
            "{name} has a Redis replica that is incomplete, because it lacks modules: {modules}."
        ),
        "INFO replication names the replica. Restart it with the modules, and update replica-modules and replica-version.",
    ))
}

/// Returns whether a member holds a partition of which no majority is up.
fn is_needed_for_majority(topology: &Topology, member: &Member) -> bool {
    topology.partitions.iter().any(|replicas| {
        let member_at = |index: &i64| topology.members.get(usize::try_from(*index).ok()?);
        let mut holders = replicas.iter().filter_map(member_at);
        let up = holders.clone().filter(|it| it.liveness != "down").count();
        2 * up <= replicas.len() && holders.any(|it| it.id == member.id)
    })
}

fn presence(
    name: &str,
    topology: &Topology,
    member: &Member,
    answer: Option<&Result<Facts, String>>,
) -> Option<Finding> {
    let id = short(&member.id);
    Some(match answer {
        // Removing a node takes a majority.
        None if !topology.has_quorum => Warning.of("node-down", format!("{name} is down."), "Start it."),
        // So does moving a partition, of its replicas.
        None if is_needed_for_majority(topology, member) => Warning.of(
            "node-down",
            format!("{name} is down."),
            "Start it. If all nodes that are down are permanently lost, run: coterie-ctl cluster recover",
        ),
        None => Warning.of(
            "node-down",
            format!("{name} is down."),
            format!("Start it. If it is permanently lost, run: coterie-ctl node remove {id}"),
        ),
        Some(Err(error)) => Warning.of(
            "node-silent",
            format!("{name} could not be queried: {}.", escaped(error.as_bytes())),
            "Check that it is running and reachable from this machine, and that it accepts the same password and \
             certificates.",
        ),
        Some(Ok(_)) if member.liveness != "up" => Warning.of(
            "node-suspect",
            format!("{name} responds to clients, but not to other nodes."),
            "Check its load, and that TCP and UDP pass between the nodes' cluster ports.",
        ),
        Some(Ok(_)) => return None,
    })
}

fn left_over(name: &str, member: &Member) -> Finding {
    let id = short(&member.id);
    Note.of(
        "drained",
        format!("{name} is drained, but still a member."),
        format!("Stop it, then run: coterie-ctl node remove {id}"),
    )
}

fn log(name: &str, facts: &Facts) -> Option<Finding> {
    (facts.server.text("aof_last_write_status") == "err").then(|| {
        let reason = escaped(facts.server.text("log_failure").as_bytes());
        Failure.of(
            "log",
            format!("{name} can't write to its write-ahead log: {reason}."),
            "Free space on the disk of its data directory. Writes resume automatically.",
        )
    })
}

fn stale_topology(name: &str, facts: &Facts) -> Option<Finding> {
    let reason = facts
        .server
        .get("topology_failure")
        .filter(|it| !it.is_empty())?;
    Some(Failure.of(
        "topology",
        format!("{name} has a stale topology: {}.", escaped(reason.as_bytes())),
        "Free space on the disk of its data directory, and check its network connections. It catches up automatically.",
    ))
}

fn checkpoints(name: &str, facts: &Facts) -> Option<Finding> {
    (facts.server.text("aof_last_bgrewrite_status") == "err").then(|| {
        let log = size(facts.server.number("log_bytes_on_disk") as u64);
        Warning.of(
            "checkpoint",
            format!("{name} failed to write its last checkpoint, so its write-ahead log ({log}) keeps growing."),
            "Run SAVE on it to retry and see the error. The usual cause is a full disk.",
        )
    })
}

fn restore(name: &str, facts: &Facts) -> Option<Finding> {
    (facts.is_restoring || facts.server.number("loading") == 1).then(|| {
        Warning.of(
            "unfinished-restore",
            format!("{name} has an unfinished restore, so keys may be missing."),
            "If coterie-ctl restore has ended, run it again, or undo it with FLUSHALL and FUNCTION FLUSH.",
        )
    })
}

fn discarded(name: &str, facts: &Facts) -> Option<Finding> {
    (facts.server.number("resync_discarded_files") > 0).then(|| {
        Note.of(
            "discarded-writes",
            format!("{name} has discarded writes that a new leader lacked. After an ordinary failover, none was acknowledged."),
            "If writes are missing, read the folder 'discarded' in its data directory.",
        )
    })
}

fn pause(name: &str, facts: &Facts) -> Option<Finding> {
    let left_ms = facts.server.number("paused_timeout_milliseconds");
    (left_ms > 0).then(|| {
        Warning.of(
            "paused",
            format!(
                "{name} is pausing requests for another {} s, because of CLIENT PAUSE.",
                left_ms.div_ceil(1000)
            ),
            "Run CLIENT UNPAUSE on it.",
        )
    })
}

fn unchecked(name: &str, facts: &Facts) -> Option<Finding> {
    (facts.settings.is_none() || facts.lets_anyone_in.is_none()).then(|| {
        Note.of(
            "unchecked",
            format!(
                "{name} refuses CONFIG GET or ACL GETUSER, so not all of its settings were checked."
            ),
            "Look at its configuration file instead.",
        )
    })
}
