//! `coterie-ctl doctor`: says in plain sentences what is wrong with a cluster, and what to do about it.

mod cluster;
mod facts;
mod finding;
mod node;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::io::{self, Write};
use std::process::ExitCode;

use serde_json::{Value, json};

use crate::Error;
use crate::client::{Client, ClientError, Target};
use crate::cluster::survey::survey;
use crate::cluster::topology::Topology;
use crate::cluster::{USE_AGAIN, short};
use crate::output::{FAILING, IMPAIRED, Question, write_json};
use facts::Facts;
use finding::{Finding, Severity};

pub fn run(question: &Question, output: &mut dyn Write) -> Result<ExitCode, Error> {
    let mut findings = examine(&question.target)?;
    findings.sort_by_key(|it| Reverse(it.severity));
    let (state, code) = match findings.first().map(|it| it.severity) {
        Some(Severity::Failure) => ("failing", FAILING),
        Some(Severity::Warning) => ("impaired", IMPAIRED),
        Some(Severity::Note) | None => ("ok", 0),
    };
    if question.json {
        let findings: Value = findings.iter().map(Finding::as_json).collect();
        write_json(output, &json!({"state": state, "findings": findings}))?;
    } else {
        tell(&findings, output)?;
    }
    Ok(code.into())
}

fn examine(target: &Target) -> Result<Vec<Finding>, ClientError> {
    let mut client = Client::connect(target)?;
    let topology = Topology::ask(&mut client)?;
    if let Some(own) = topology.removed() {
        let own = short(own);
        let problem = format!("Node {own} was removed from the cluster and serves no data.");
        let advice = format!("Ask a member about the cluster. {USE_AGAIN}.");
        return Ok(vec![Severity::Failure.of("removed", problem, advice)]);
    }
    let answers = survey(target, &mut client, &topology, Facts::ask)?;
    let mut findings = Vec::new();
    for (member, answer) in topology.members.iter().zip(&answers) {
        findings.extend(node::examine(&topology, member, answer.as_ref()));
    }
    findings.extend(cluster::examine(&topology, &answers));
    Ok(findings)
}

fn tell(findings: &[Finding], output: &mut dyn Write) -> io::Result<()> {
    for finding in findings {
        let severity = finding.severity.name().to_uppercase();
        writeln!(output, "{severity:8} {}", finding.problem)?;
        writeln!(output, "{:8} {}\n", "", finding.advice)?;
    }
    let problems = findings.iter().filter(|it| it.severity > Severity::Note);
    match problems.count() {
        0 => writeln!(output, "Nothing is wrong."),
        1 => writeln!(output, "1 problem."),
        count => writeln!(output, "{count} problems."),
    }
}
