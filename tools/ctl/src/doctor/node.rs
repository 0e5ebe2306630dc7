//! The doctor's checks of each single node.

use super::facts::Facts;
use super::finding::Finding;
use super::finding::Severity::{Failure, Note, Warning};
use crate::cluster::short;
use crate::cluster::topology::{Member, Topology};
use crate::output::{escaped, size};

/// Share of a limit, in percent, from which on it is near.
const NEAR_PERCENT: usize = 90;

/// A check of a node that has answered, given its name at the start of a sentence.
type Check = fn(&str, &Facts) -> Option<Finding>;

const CHECKS: &[Check] = &[
    log,
    checkpoints,
    restore,
    memory,
    machine_memory,
    connections,
    password,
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
    let mut findings = Vec::from_iter(presence(&name, member, answer));
    findings.extend(is_drained.then(|| left_over(&name, member)));
    if is_drained && answer.is_none() {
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

fn is_near(used: usize, limit: usize) -> bool {
    limit > 0 && used.saturating_mul(100) >= limit.saturating_mul(NEAR_PERCENT)
}

fn presence(
    name: &str,
    member: &Member,
    answer: Option<&Result<Facts, String>>,
) -> Option<Finding> {
    let id = short(&member.id);
    Some(match answer {
        None => Warning.of(
            "node-down",
            format!("{name} is down."),
            format!("Start it. If it is lost for good, run: coterie-ctl node remove {id}"),
        ),
        Some(Err(error)) => Warning.of(
            "node-silent",
            format!("{name} could not be asked: {}.", escaped(error.as_bytes())),
            "Check that it runs, that this machine reaches it, and that it takes the same password and certificates.",
        ),
        Some(Ok(_)) if member.liveness != "up" => Warning.of(
            "node-suspect",
            format!("{name} answers clients, but other nodes miss its answers."),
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
            format!("{name} can't write to its log: {reason}."),
            "Free space on the disk of its data directory. Writes resume by themselves.",
        )
    })
}

fn checkpoints(name: &str, facts: &Facts) -> Option<Finding> {
    (facts.server.text("rdb_last_bgsave_status") == "err").then(|| {
        let log = size(facts.server.number("log_bytes_on_disk") as u64);
        Warning.of(
            "checkpoint",
            format!("{name} failed to make its last checkpoint, so its log of {log} keeps growing."),
            "Send it SAVE, which tries again and tells the reason; most often the disk lacks space.",
        )
    })
}

fn restore(name: &str, facts: &Facts) -> Option<Finding> {
    facts.is_restoring.then(|| {
        Warning.of(
            "unfinished-restore",
            format!("{name} has the mark of a restore that is not finished, so keys may be missing."),
            "If coterie-ctl restore has ended, run it again, or undo it with FLUSHALL and FUNCTION FLUSH.",
        )
    })
}

fn memory(name: &str, facts: &Facts) -> Option<Finding> {
    let [used, limit] = ["used_memory", "maxmemory"].map(|it| facts.server.number(it));
    let policy = facts.server.text("maxmemory_policy");
    // A cache that may evict every key is meant to be full.
    if !is_near(used, limit) || policy.starts_with("allkeys") {
        return None;
    }
    let (severity, outlook) = match policy {
        "noeviction" if used > limit => (Failure, "refuses writes that need more"),
        "noeviction" => (Warning, "will refuse writes at the limit"),
        _ => (Warning, "can only evict keys that expire"),
    };
    let [used, limit] = [used, limit].map(|it| size(it as u64));
    Some(severity.of(
        "memory",
        format!("{name} uses {used} of its maxmemory of {limit}, and {outlook}."),
        "Raise maxmemory, add nodes, or delete data: coterie-ctl keys big shows the largest keys.",
    ))
}

fn machine_memory(name: &str, facts: &Facts) -> Option<Finding> {
    let [used, all] = ["used_memory_rss", "total_system_memory"].map(|it| facts.server.number(it));
    is_near(used, all).then(|| {
        let [used, all] = [used, all].map(|it| size(it as u64));
        Warning.of(
            "machine-memory",
            format!("{name} uses {used} of its machine's {all}, and may be killed for it."),
            "Set a lower maxmemory, add nodes, or give the machine more memory.",
        )
    })
}

fn connections(name: &str, facts: &Facts) -> Option<Finding> {
    let [open, limit] = ["connected_clients", "maxclients"].map(|it| facts.server.number(it));
    is_near(open, limit).then(|| {
        Warning.of(
            "connections",
            format!("{name} has {open} clients, and refuses more than {limit}."),
            "Raise maxclients, or find who holds the connections: coterie-ctl clients",
        )
    })
}

fn password(name: &str, facts: &Facts) -> Option<Finding> {
    (facts.lets_anyone_in? && facts.setting("protected-mode")? == "no").then(|| {
        Warning.of(
            "no-password",
            format!("{name} lets in everyone who reaches its port: it has no password, and protected-mode is off."),
            "Set requirepass, or a password for the default user in the aclfile.",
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
