//! `--write-scaling`: the page's section on sharded clusters of several sizes.

use std::path::Path;

use super::{
    Run,
    figures::rounded,
    sections::{self, SCALING},
    text::table,
};
use crate::{
    cases::cluster::{CLUSTER_SIZES, SHARDED},
    error::{Error, Result},
    report::{PACKETS, number},
};

const BY_SLOT: &str = "\
A cluster client has 20 connections to each leader. Redis Cluster has as many masters as Coterie has nodes, and two asynchronous
replicas of each. All servers share one core, so a constant time means that capacity grows with the number of nodes.
The time includes each node's leases and pings, whose rate does not depend on the load. Packets include the client's two.
";
const AT_ANY_NODE: &str = "\
Other clients spread 50 connections over five sharded nodes, and use no hash tags. The peer is one Redis with two asynchronous
replicas, which needs no distributed transactions.
";
const COLUMNS: [&str; 4] = ["Coterie", "Redis", "Ratio", "Packets (Redis)"];

pub fn write(root: &Path, run: &Run) -> Result<()> {
    let mut by_slot = Vec::new();
    for (case, title) in [
        ("set-p1", "`SET`"),
        ("set-p30", "`SET`, pipeline of 30"),
        ("get-p1", "`GET`"),
    ] {
        for nodes in CLUSTER_SIZES {
            let title = format!("{title}, {nodes} nodes");
            by_slot.push(row(run, &format!("{nodes}-{case}"), &title)?);
        }
    }
    let at_any_node = [
        ("get-p1", "`GET`"),
        ("set-p1", "`SET`"),
        ("mget-p1", "`MGET` of ten keys"),
        ("mset-p1", "`MSET` of two keys"),
        ("push-script-p1", "A script on two keys of one queue"),
        ("add-job-p1", "A script that adds a job"),
    ];
    let at_any_node = at_any_node.map(|(case, title)| row(run, case, title));
    let header = [&["Request"], &COLUMNS[..]].concat();
    let by_slot = table(&header, by_slot);
    let at_any_node = table(&header, at_any_node.into_iter().collect::<Result<_>>()?);
    let paragraphs = [BY_SLOT, &by_slot, AT_ANY_NODE, &at_any_node];
    sections::write(root, run, SCALING, &paragraphs)
}

fn row(run: &Run, case: &str, title: &str) -> Result<Vec<String>> {
    let case = format!("{SHARDED}{case}");
    let outcome = run.outcomes.iter().find(|it| it.case == case);
    let Some([(peer, _), (own, _)]) = outcome.map(|it| &it.contenders[..]) else {
        return Err(Error::Page(format!("case {case} has not run")));
    };
    let both = |metric| -> Result<_> {
        Ok((
            run.figure(&case, own, metric)?,
            run.figure(&case, peer, metric)?,
        ))
    };
    let (time, packets) = (both("CPU us/op")?, both(PACKETS.name)?);
    Ok(vec![
        title.to_owned(),
        rounded(time.0),
        rounded(time.1),
        number(time.0 / time.1, 2),
        format!("{} ({})", number(packets.0, 2), number(packets.1, 2)),
    ])
}
