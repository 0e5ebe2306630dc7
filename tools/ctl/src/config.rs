//! `coterie-ctl config`: shows settings and users with their sources, and hands them back to the files.

use std::collections::BTreeMap;
use std::io::Write;
use std::process::ExitCode;

use clap::Subcommand;
use coterie_cluster::doctor::sources::Sourced;
use serde_json::{Value, json};

use crate::Error;
use crate::client::{Client, Target};
use crate::cluster::short;
use crate::cluster::survey::survey;
use crate::cluster::table::Table;
use crate::cluster::topology::Topology;
use crate::output::{Question, escaped, exit_code, write_json};

#[derive(Subcommand)]
pub enum Command {
    /// Lists the settings and users of all nodes with their sources, without secrets
    Show {
        /// List only the names that contain this text, even at their defaults
        name: Option<String>,
        /// Include the values that are at their defaults
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        question: Question,
    },
    /// Gives a setting, a user or a role the value of the node's files, flags and environment
    ///
    /// Users, roles and cluster-wide settings change on all nodes. A user or role that the files lack is deleted.
    Reset {
        /// The kind of value
        #[arg(value_parser = ["setting", "user", "role"])]
        kind: String,
        /// The name of the setting, user or role
        name: String,
        #[command(flatten)]
        target: Target,
    },
}

pub fn run(command: Command, output: &mut dyn Write) -> Result<ExitCode, Error> {
    match command {
        Command::Show {
            name,
            all,
            question,
        } => {
            let is_wanted = |it: &Sourced| match &name {
                Some(name) => it.name.contains(name),
                None => all || it.source != "default",
            };
            show(&question, is_wanted, output)
        }
        Command::Reset { kind, name, target } => {
            Client::connect(&target)?.call(&["COTERIE.CONFIG", "RESET", &kind, &name])?;
            writeln!(output, "The {kind} {name} follows the files again.")?;
            Ok(ExitCode::SUCCESS)
        }
    }
}

fn show(
    question: &Question,
    is_wanted: impl Fn(&Sourced) -> bool,
    output: &mut dyn Write,
) -> Result<ExitCode, Error> {
    let mut client = Client::connect(&question.target)?;
    let topology = Topology::ask(&mut client)?;
    let answers = survey(&question.target, &mut client, &topology, Sourced::ask)?;
    let (mut rows, mut missing) = (BTreeMap::<&Sourced, Vec<&str>>::new(), Vec::new());
    for (member, answer) in topology.members.iter().zip(&answers) {
        let Some(Ok(all)) = answer else {
            missing.push(&member.id);
            continue;
        };
        for it in all.iter().filter(|it| is_wanted(it)) {
            rows.entry(it).or_default().push(&member.id);
        }
    }
    if question.json {
        let values: Value = rows.iter().map(|(it, nodes)| as_json(it, nodes)).collect();
        write_json(output, &json!({"values": values, "missing": missing}))?;
    } else {
        table(&rows, answers.len()).write(output)?;
        for id in &missing {
            writeln!(output, "Node {} could not be queried.", short(id))?;
        }
    }
    Ok(exit_code(missing.is_empty()))
}

fn as_json(it: &Sourced, nodes: &[&str]) -> Value {
    json!({
        "name": it.name,
        "value": (!it.is_secret).then_some(&it.value),
        "source": it.source,
        "configured": (!it.is_secret).then_some(&it.configured),
        "overridden": it.is_overridden(),
        "nodes": nodes,
    })
}

fn table(rows: &BTreeMap<&Sourced, Vec<&str>>, members: usize) -> Table {
    let mut table = Table::default();
    table.row(["NAME", "SOURCE", "NODES", "VALUE"].map(String::from));
    for (it, nodes) in rows {
        let nodes = match nodes.len() == members {
            true => "all".to_owned(),
            false => Vec::from_iter(nodes.iter().map(|id| short(id))).join(","),
        };
        let value = match (it.is_secret, it.is_overridden()) {
            (true, true) => "(secret, not the configured one)".to_owned(),
            (true, false) => "(secret)".to_owned(),
            (false, true) => format!("{} (configured: {})", it.value, it.configured),
            (false, false) => it.value.clone(),
        };
        table.row([&it.name, &it.source, &nodes, &value].map(|it| escaped(it.as_bytes())));
    }
    table
}
