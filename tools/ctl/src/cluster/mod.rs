//! `coterie-ctl cluster`: shows the health, nodes and partitions of a cluster.

mod capacity;
mod heal;
mod json;
mod layout;
pub mod node;
mod obstacle;
pub mod progress;
pub mod recover;
mod replica_sets;
pub mod restart;
mod status;
pub mod survey;
pub mod table;
pub mod topology;

use std::io::Write;
use std::process::ExitCode;

use clap::Subcommand;
pub use coterie_cluster::doctor::info::{self, SLOTS};
pub use coterie_cluster::doctor::text::{USE_AGAIN, short};

use crate::Error;
use crate::client::Client;
use crate::output::{Question, write_json};
use table::Table;
use topology::Topology;

#[derive(Subcommand)]
pub enum Command {
    /// Shows the health of the cluster, as reported by each of its nodes
    ///
    /// Exit codes:
    ///   0  the cluster is healthy
    ///   1  the node at the address could not be queried
    ///   2  part of the data can't be read or written through one of the nodes
    ///   3  all data is available, but a node is not up or does not answer,
    ///      a partition has too few live replicas, or the topology can't change
    #[command(verbatim_doc_comment)]
    Status(#[command(flatten)] Question),
    /// Lists the nodes of the cluster
    Nodes(#[command(flatten)] Question),
    /// Lists the partitions and the nodes that hold them
    Partitions(#[command(flatten)] Question),
    /// Shows or changes whether all partitions share one leader
    ///
    /// Clients keep working during a change. Single is refused if the data would not fit on one node.
    Layout(layout::Arguments),
    /// Pauses or resumes the automatic replacement of lost nodes
    #[command(subcommand)]
    Heal(heal::Command),
    /// Continues with the surviving nodes when a majority is permanently lost
    ///
    /// Shows which data may be missing, and asks before it changes anything. Start every node that still has its data
    /// first, because the other nodes can only rejoin with an empty data directory.
    Recover(recover::Arguments),
}

pub fn run(command: Command, output: &mut dyn Write) -> Result<ExitCode, Error> {
    match command {
        Command::Status(question) => status::status(&question, output),
        Command::Nodes(question) => list(&question, nodes, json::nodes, output),
        Command::Partitions(question) => list(&question, partitions, json::partitions, output),
        Command::Layout(arguments) => layout::run(&arguments, output),
        Command::Heal(command) => heal::run(&command, output),
        Command::Recover(arguments) => recover::run(&arguments, output),
    }
}

/// Prints a part of the topology, in the form that is asked for.
fn list(
    question: &Question,
    as_table: fn(&Topology) -> Table,
    as_json: fn(&Topology) -> serde_json::Value,
    output: &mut dyn Write,
) -> Result<ExitCode, Error> {
    let topology = Topology::ask(&mut Client::connect(&question.target)?)?;
    match question.json {
        true => write_json(output, &as_json(&topology))?,
        false => as_table(&topology).write(output)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn nodes(topology: &Topology) -> Table {
    let mut table = Table::default();
    table.row(
        [
            "ID", "ADDRESS", "ZONE", "WEIGHT", "STATE", "LIVENESS", "FIRST", "HOLDS", "",
        ]
        .map(str::to_owned),
    );
    for (index, member) in topology.members.iter().enumerate() {
        let is_leader = topology.is_led_by(index);
        table.row([
            short(&member.id).to_owned(),
            member.address.clone(),
            dash_if_empty(&member.zone),
            member.weight.to_string(),
            member.state.clone(),
            member.liveness.clone(),
            topology.first_of(index).to_string(),
            topology.held_by(&member.id).to_string(),
            if is_leader { "leader" } else { "" }.to_owned(),
        ]);
    }
    table
}

/// Returns the table of partitions. Consecutive partitions with the same replicas, move and remark share a row.
fn partitions(topology: &Topology) -> Table {
    let slots_each = SLOTS / topology.partitions.len().max(1);
    let moves = |partition: usize| {
        let mut moves = topology.moves.iter();
        moves.find(|it| it.partition == partition as i64)
    };
    let name = |index: &i64| {
        let member = topology.member(*index);
        member.map_or("?", |member| short(&member.id)).to_owned()
    };
    let names = |ids: &[i64]| ids.iter().map(name).collect::<Vec<_>>().join(" ");
    let look = |partition: usize| {
        let change = moves(partition);
        let change = change.map(|it| {
            let wait = it.waits_for.as_ref();
            let wait = wait.map_or_else(String::new, |wait| format!(", waits for: {wait}"));
            format!("to {} ({}{wait})", names(&it.to), it.step)
        });
        (
            names(&topology.partitions[partition]),
            change.unwrap_or_default(),
            topology.unserved(partition),
        )
    };
    let range = |first: usize, last: usize| match first == last {
        true => first.to_string(),
        false => format!("{first}-{last}"),
    };
    let mut table = Table::default();
    table.row(["PARTITIONS", "SLOTS", "REPLICAS", "MOVE", ""].map(str::to_owned));
    let all: Vec<_> = (0..topology.partitions.len()).map(look).collect();
    let mut first = 0;
    for run in all.chunk_by(|left, right| left == right) {
        let last = first + run.len() - 1;
        let (replicas, change, unserved) = &run[0];
        table.row([
            range(first, last),
            range(first * slots_each, (last + 1) * slots_each - 1),
            replicas.clone(),
            change.clone(),
            (*unserved).to_owned(),
        ]);
        first = last + 1;
    }
    table
}

/// Returns a text for a cell, in which nothing would look like a missing column.
pub fn dash_if_empty(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(table: &Table) -> String {
        let mut out = Vec::new();
        table.write(&mut out).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn partitions_with_the_same_replicas_are_one_row() {
        let expected = "\
PARTITIONS  SLOTS        REPLICAS           MOVE
0-1         0-8191       aaaaaaaa bbbbbbbb
2           8192-12287   bbbbbbbb cccccccc
3           12288-16383  aaaaaaaa cccccccc  to bbbbbbbb cccccccc (write-both-read-old)
";
        assert_eq!(written(&partitions(&topology::tests::topology())), expected);
    }

    #[test]
    fn partitions_tell_what_fails() {
        let mut topology = topology::tests::topology();
        topology.moves.clear();
        topology.unserved = vec![(1, true, false), (2, false, false)];
        let text = written(&partitions(&topology));
        let ends = [
            "aaaaaaaa bbbbbbbb",
            "can't be written",
            "can't be read or written",
        ];
        for (line, end) in text.lines().skip(1).zip(ends) {
            assert!(line.ends_with(end), "{text}");
        }
    }

    #[test]
    fn nodes_tell_what_they_hold() {
        let text = written(&nodes(&topology::tests::topology()));
        let lines: Vec<Vec<&str>> = text
            .lines()
            .map(|it| it.split_whitespace().collect())
            .collect();
        assert_eq!(
            lines[1],
            [
                "aaaaaaaa",
                "127.0.0.1:7001",
                "-",
                "100",
                "normal",
                "up",
                "3",
                "3"
            ]
        );
        assert_eq!(lines[2][6..], ["1", "4"], "it leads only the metadata");
    }
}
