//! `coterie-ctl doctor`: says in plain sentences what is wrong with a cluster, and what to do about it.

#[cfg(test)]
mod tests;

use std::io::{self, Write};
use std::process::ExitCode;

use coterie_cluster::doctor::{self, Facts, Finding, Severity};
use serde_json::{Value, json};

use crate::Error;
use crate::client::{Client, ClientError, Target};
use crate::cluster::survey::survey;
use crate::cluster::topology::Topology;
use crate::output::{FAILING, IMPAIRED, Question, write_json};

pub fn run(question: &Question, output: &mut dyn Write) -> Result<ExitCode, Error> {
    let findings = examine(&question.target)?;
    let (state, code) = match findings.first().map(|it| it.severity) {
        Some(Severity::Failure) => ("failing", FAILING),
        Some(Severity::Warning) => ("impaired", IMPAIRED),
        _ => ("ok", 0),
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
    let answers = match topology.removed() {
        Some(_) => Vec::new(),
        None => survey(target, &mut client, &topology, Facts::ask)?,
    };
    Ok(doctor::examine(&topology, &answers))
}

fn tell(findings: &[Finding], output: &mut dyn Write) -> io::Result<()> {
    for finding in findings {
        let severity = finding.severity.name().to_uppercase();
        writeln!(output, "{severity:8} {}", finding.problem)?;
        writeln!(output, "{:8} {}\n", "", finding.advice)?;
    }
    let problems = findings.iter().filter(|it| it.severity > Severity::Note);
    match problems.count() {
        0 if findings.iter().any(|it| it.check == "replica") => {
            writeln!(output, "Replication works.")
        }
        0 => writeln!(output, "Nothing is wrong."),
        1 => writeln!(output, "1 problem."),
        count => writeln!(output, "{count} problems."),
    }
}
