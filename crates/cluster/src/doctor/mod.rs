//! Finds what is wrong with a cluster from the reports of its nodes, for `coterie-ctl doctor` and the console.
//!
//! The checks have no I/O. They read replies to ordinary commands, so that they also work on nodes of the last release.

mod access;
mod backups;
mod cluster;
mod facts;
mod finding;
mod healing;
mod indexes;
pub mod info;
mod layout;
mod node;
mod region;
mod resources;
pub mod sources;
mod stretch;
pub mod text;
mod tier;
pub mod topology;

use std::cmp::Reverse;

use coterie_protocol::Frame;

pub use facts::Facts;
pub use facts::settings;
pub use finding::{Finding, Severity};
use text::{USE_AGAIN, escaped, short};
use topology::Topology;

/// Answer or error of each member, in their order; `None` for members that are down, which are not asked.
pub type Answers<T> = Vec<Option<Result<T, String>>>;

/// A connection to a node, in RESP3.
pub trait Connection {
    /// An error reply, or a failure of the connection.
    type Error;

    /// Sends a command and returns its reply.
    fn call(&mut self, words: &[&str]) -> Result<Frame, Self::Error>;

    /// Returns the error for a reply of the wrong form.
    fn unexpected(&self) -> Self::Error;

    /// Returns the text of an error reply; `None` for other errors.
    fn refusal(error: &Self::Error) -> Option<&str>;
}

/// Returns all findings, the worst first. A node that was removed needs no answers.
pub fn examine(topology: &Topology, answers: &Answers<Facts>) -> Vec<Finding> {
    if let Some(own) = topology.removed() {
        let own = short(own);
        let problem = format!("Node {own} was removed from the cluster and serves no data.");
        let advice = format!("Connect to a current member to check the cluster. {USE_AGAIN}.");
        return vec![Severity::Failure.of("removed", problem, advice)];
    }
    let mut findings = Vec::new();
    for (member, answer) in topology.members.iter().zip(answers) {
        findings.extend(node::examine(topology, member, answer.as_ref()));
    }
    findings.extend(cluster::examine(topology, answers));
    findings.extend(answers.iter().flatten().flatten().find_map(backups::age));
    if findings.iter().all(|it| it.severity != Severity::Failure) {
        findings.extend(not_ready(topology, answers));
    }
    findings.sort_by_key(|it| Reverse(it.severity));
    findings
}

/// Passes on the judgement of a node whose health check fails. The other checks have better advice, so this is for the rest.
fn not_ready(topology: &Topology, answers: &Answers<Facts>) -> Option<Finding> {
    let mut each = topology.members.iter().zip(answers);
    let (member, reasons) = each.find_map(|(member, answer)| {
        let reasons = answer
            .as_ref()?
            .as_ref()
            .ok()?
            .cluster
            .text("coterie_not_ready");
        (!reasons.is_empty()).then_some((member, reasons))
    })?;
    Some(Severity::Failure.of(
        "not-ready",
        format!(
            "Node {} is not ready. {}",
            short(&member.id),
            escaped(reasons.as_bytes())
        ),
        "Check again. If this persists, start the nodes that are down, and read the node's log.",
    ))
}
