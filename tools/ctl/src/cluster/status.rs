//! `coterie-ctl cluster status`: shows what clients can read and write through each node, and what needs attention.

use std::io::Write;
use std::process::ExitCode;

use serde_json::{Value, json};

use super::info::Info;
use super::layout::Layout;
use super::replica_sets::{ReplicaSets, Survival};
use super::survey::{self, survey};
use super::table::Table;
use super::topology::{Member, Topology};
use super::{USE_AGAIN, short};
use crate::Error;
use crate::client::Client;
use crate::output::{FAILING, IMPAIRED, Question, write_json};

/// `CLUSTER INFO` of each member.
type Answers = survey::Answers<Info>;

pub fn status(question: &Question, output: &mut dyn Write) -> Result<ExitCode, Error> {
    let mut client = Client::connect(&question.target)?;
    let topology = Topology::ask(&mut client)?;
    if let Some(own) = topology.removed() {
        if question.json {
            write_json(output, &json!({"state": "removed", "node": own}))?;
        } else {
            let own = short(own);
            writeln!(
                output,
                "node {own} was removed from the cluster and serves no data. {USE_AGAIN}"
            )?;
        }
        return Ok(FAILING.into());
    }
    let answers = survey(&question.target, &mut client, &topology, Info::ask)?;
    let report = Report::new(&topology, &answers);
    if question.json {
        write_json(output, &as_json(&topology, &report, &answers))?;
    } else {
        summary(&topology, &report, &answers).write(output)?;
        writeln!(output)?;
        nodes(&topology, &answers).write(output)?;
        let sets = ReplicaSets::of(&topology, usize::MAX);
        if (2..=topology.members.len()).contains(&sets.count()) {
            writeln!(output)?;
            sets.table().write(output)?;
        }
    }
    Ok(report.exit_code())
}

/// Summary of the problems that all nodes reported.
#[derive(Default, PartialEq, Eq, Debug)]
struct Report {
    /// Number of partitions that can't be read, at the node where it is highest.
    unreadable: usize,
    /// Number of partitions that can't be written, likewise.
    unwritable: usize,
    /// Number of partitions with too few live replicas, likewise.
    under_replicated: usize,
    /// Number of nodes that are not up, or did not answer.
    absent: usize,
    /// Number of nodes that have answered, and of those among them whose health check fails.
    answering: usize,
    not_ready: usize,
    /// How many more nodes may fail, at the node where that is lowest; `None` if none has told.
    tolerated_failures: Option<usize>,
    /// The number of replicas of the database with the fewest; `None` if no node has told.
    fewest_replicas: Option<usize>,
    /// Whether a node has told that a single replica serves every database.
    is_one_enough: bool,
    /// Whether the topology can change: a majority of the members is connected.
    has_quorum: bool,
}

impl Report {
    fn new(topology: &Topology, answers: &Answers) -> Report {
        let mut report = Report {
            has_quorum: topology.has_quorum,
            ..Report::default()
        };
        for (member, answer) in topology.members.iter().zip(answers) {
            let Some(Ok(info)) = answer else {
                report.absent += 1;
                continue;
            };
            report.absent += usize::from(member.liveness != "up");
            let [unreadable, unwritable] = info.failing(topology.partitions.len());
            let stalled = info.number("coterie_partitions_stalled");
            report.unreadable = report.unreadable.max(unreadable).max(stalled);
            report.unwritable = report.unwritable.max(unwritable).max(stalled);
            let short = info.number("coterie_partitions_under_replicated");
            report.under_replicated = report.under_replicated.max(short);
            report.answering += 1;
            report.not_ready += usize::from(!info.text("coterie_not_ready").is_empty());
            let tolerated = info.text("coterie_tolerated_failures").parse().ok();
            report.tolerated_failures =
                tolerated.into_iter().chain(report.tolerated_failures).min();
            report.fewest_replicas = info
                .text("coterie_fewest_replicas")
                .parse()
                .ok()
                .or(report.fewest_replicas);
            report.is_one_enough |= info.text("coterie_needs_majority") == "0";
        }
        report
    }

    fn survival(&self, topology: &Topology) -> Survival {
        ReplicaSets::of(topology, self.fewest_replicas.unwrap_or(usize::MAX))
            .survival(self.is_one_enough)
    }

    fn is_failing(&self) -> bool {
        self.unreadable + self.unwritable > 0
            || self.not_ready > 0 && self.not_ready == self.answering
    }

    fn is_impaired(&self) -> bool {
        self.under_replicated + self.absent + self.not_ready > 0 || !self.has_quorum
    }

    fn state(&self) -> &'static str {
        match (self.is_failing(), self.is_impaired()) {
            (true, _) => "failing",
            (false, true) => "impaired",
            (false, false) => "ok",
        }
    }

    fn exit_code(&self) -> ExitCode {
        match (self.is_failing(), self.is_impaired()) {
            (true, _) => FAILING.into(),
            (false, true) => IMPAIRED.into(),
            (false, false) => ExitCode::SUCCESS,
        }
    }
}

/// Returns the layout as the node that was asked reports it.
fn layout(topology: &Topology, answers: &Answers) -> Option<Layout> {
    let own = topology.members.iter().position(|it| topology.is_own(it))?;
    Layout::of(answers.get(own)?.as_ref()?.as_ref().ok()?, topology)
}

fn summary(topology: &Topology, report: &Report, answers: &Answers) -> Table {
    let mut table = Table::default();
    let mut row = |name: &str, value: String| table.row([name.to_owned(), value]);
    let (nodes, partitions) = (topology.members.len(), topology.partitions.len());
    let refused = |failing: usize| match failing {
        0 if report.is_failing() && report.unreadable + report.unwritable == 0 => {
            "no node is ready".to_owned()
        }
        0 => "all partitions".to_owned(),
        _ => format!("{failing} of {partitions} partitions fail"),
    };
    row("cluster", topology.cluster.clone());
    row("state", report.state().to_owned());
    row("reads", refused(report.unreadable));
    row("writes", refused(report.unwritable));
    row(
        "replicas",
        match report.under_replicated {
            0 => "complete".to_owned(),
            few => format!("{few} partitions are under-replicated"),
        },
    );
    row("nodes", format!("{nodes}, {} not up", report.absent));
    if let Some(count) = report.tolerated_failures {
        row("tolerates", format!("the failure of {count} more"));
    }
    let sets = ReplicaSets::of(topology, usize::MAX);
    row("survives", report.survival(topology).to_string());
    if sets.count() > nodes && topology.moves.is_empty() {
        let count = sets.count();
        row(
            "",
            format!(
                "{count} replica sets: after any upgrade is finalized, 'coterie-ctl cluster layout sharded' would merge them"
            ),
        );
    }
    if let Some(layout) = layout(topology, answers) {
        row("layout", layout.to_string());
    }
    let moving = topology.moves.len();
    row("partitions", format!("{partitions}, {moving} moving"));
    for (wait, count) in topology.waits() {
        row("", format!("{count} wait for: {wait}"));
    }
    row("epoch", topology.epoch.to_string());
    let leader = topology.leader.as_deref().map_or("unknown", short);
    let agreement = if report.has_quorum {
        "possible"
    } else {
        "no quorum: the topology can't change"
    };
    row(
        "agreement",
        format!("{agreement}, metadata leader {leader}"),
    );
    table
}

/// Returns a table with a row for each member: what can be read and written through it, and its largest replication lag
/// behind any other member.
fn nodes(topology: &Topology, answers: &Answers) -> Table {
    let partitions = topology.partitions.len();
    let served = |failing: usize| match failing {
        0 => "all".to_owned(),
        _ if failing >= partitions => "none".to_owned(),
        _ => format!("{} of {partitions}", partitions - failing),
    };
    let behind = |id| behind(answers, id).map_or("-".to_owned(), |bytes| format!("{bytes} bytes"));
    let mut table = Table::default();
    table.row(["ID", "ADDRESS", "LIVENESS", "READS", "WRITES", "BEHIND", ""].map(str::to_owned));
    for (member, answer) in topology.members.iter().zip(answers) {
        let [reads, writes, remark] = match answer {
            Some(Ok(info)) => {
                let [unreadable, unwritable] = info.failing(partitions);
                let failure = info.text("coterie_log_failure");
                let remark = match (failure, info.text("coterie_topology_failure")) {
                    ("", "") => info.text("coterie_not_ready").to_owned(),
                    ("", reason) => format!("stale topology: {reason}"),
                    _ => format!("write-ahead log not writable: {failure}"),
                };
                [served(unreadable), served(unwritable), remark]
            }
            Some(Err(error)) => ["?".into(), "?".into(), error.clone()],
            None => ["-".into(), "-".into(), String::new()],
        };
        table.row([
            short(&member.id).to_owned(),
            member.address.clone(),
            member.liveness.clone(),
            reads,
            writes,
            behind(&member.id),
            remark,
        ]);
    }
    table
}

/// Returns a member's largest replication lag behind any other, in bytes.
fn behind(answers: &Answers, id: &str) -> Option<u64> {
    let told = answers.iter().flatten().flatten();
    told.filter_map(|info| info.behind(id)).max()
}

fn as_json(topology: &Topology, report: &Report, answers: &Answers) -> Value {
    let partitions = topology.partitions.len();
    let node = |(member, answer): (&Member, &Option<Result<Info, String>>)| {
        let info = answer.as_ref().and_then(|it| it.as_ref().ok());
        let failing = info.map(|it| it.failing(partitions));
        let log_failure = info.map(|it| it.text("coterie_log_failure"));
        let topology_failure = info.map(|it| it.text("coterie_topology_failure"));
        json!({
            "id": member.id,
            "address": member.address,
            "liveness": member.liveness,
            "unreadable": failing.map(|it| it[0]),
            "unwritable": failing.map(|it| it[1]),
            "behind_bytes": behind(answers, &member.id),
            "log_failure": log_failure.filter(|it| !it.is_empty()),
            "topology_failure": topology_failure.filter(|it| !it.is_empty()),
            "not_ready": info.map(|it| it.text("coterie_not_ready")).filter(|it| !it.is_empty()),
            "error": answer.as_ref().and_then(|it| it.as_ref().err()),
        })
    };
    let sets = ReplicaSets::of(topology, usize::MAX);
    let set = |(nodes, partitions)| json!({"nodes": nodes, "partitions": partitions});
    json!({
        "cluster": topology.cluster,
        "state": report.state(),
        "epoch": topology.epoch,
        "leader": topology.leader,
        "layout": layout(topology, answers),
        "quorum": report.has_quorum,
        "partitions": partitions,
        "unreadable": report.unreadable,
        "unwritable": report.unwritable,
        "under_replicated": report.under_replicated,
        "tolerated_failures": report.tolerated_failures,
        "survives": report.survival(topology),
        "replica_sets": sets.listed().map(set).collect::<Value>(),
        "moving": topology.moves.len(),
        "waits": topology.waits(),
        "nodes": topology.members.iter().zip(answers).map(node).collect::<Value>(),
    })
}

#[cfg(test)]
mod tests {
    use super::super::topology::tests::topology;
    use super::*;

    fn info(
        unreadable: usize,
        unwritable: usize,
        behind_bytes: i64,
    ) -> Option<Result<Info, String>> {
        let peer = "c".repeat(40);
        Some(Ok(Info::read(&format!(
            "cluster_state:ok\r\ncoterie_partitions_unreadable:{unreadable}\r\n\
             coterie_partitions_unwritable:{unwritable}\r\ncoterie_partitions_under_replicated:0\r\n\
             coterie_peer_{peer}:answers=1,behind_bytes={behind_bytes}\r\n"
        ))))
    }

    #[test]
    fn the_worst_node_decides() {
        let topology = topology();
        let of = |answers: [_; 3]| Report::new(&topology, &answers.to_vec());
        let good = of([info(0, 0, 0), info(0, 0, 0), info(0, 0, 0)]);
        assert_eq!((good.state(), good.exit_code()), ("ok", ExitCode::SUCCESS));
        let full = of([info(0, 0, 0), info(0, 3, 0), info(0, 1, 0)]);
        assert_eq!((full.state(), full.unwritable), ("failing", 3));
        assert_eq!(full.exit_code(), ExitCode::from(2));
        for absent in [None, Some(Err("refused".to_owned()))] {
            let report = of([info(0, 0, 0), info(0, 0, 0), absent]);
            assert_eq!((report.state(), report.absent), ("impaired", 1));
            assert_eq!(report.exit_code(), ExitCode::from(3));
        }
    }

    #[test]
    fn a_node_is_as_far_behind_as_from_the_one_furthest_ahead() {
        let answers = vec![info(0, 0, 70), info(0, 4, -1), None];
        let mut out = Vec::new();
        nodes(&topology(), &answers).write(&mut out).unwrap();
        let text = String::from_utf8(out).unwrap();
        let rows: Vec<Vec<&str>> = (text.lines())
            .map(|line| line.split_whitespace().skip(2).collect())
            .collect();
        assert_eq!(rows[1], ["up", "all", "all", "-"]);
        assert_eq!(rows[2], ["up", "all", "none", "-"]);
        assert_eq!(rows[3], ["up", "-", "-", "70", "bytes"]);
    }
}
