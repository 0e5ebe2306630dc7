//! The words of the benchmarks page and of the README's figures.

use super::{
    ALWAYS, FAILOVERS, JOBS, KILL, LIMITER, ONE_NODE, PAGE, Run, STOP, Section, THREE_NODES,
    figures::Row,
};
use crate::{
    error::Result,
    report::{Table, number},
    sites::ROUND_TRIP,
};

const PER_KEY: &str = "RSS bytes/key";
const FOLLOWER: &str = "Ratio through a follower";
const TRIAL: &str = "**These figures come from a trial run, and are not meaningful.**\n\n";
const INTRODUCTION: &str = "\
# Benchmarks

This command measured the figures in one run and wrote this page, except for the last sections, which name their own.
In the repository, `tools/bench/README.md` explains how to repeat it, and lists further cases.
See also the [known slow paths](limits.md#known-slow-paths).
";
const METHOD: &str = "\
## Method

The servers of a case run on the same core and take turns in short rounds, so each ratio compares the same minute.
Failovers, memory, BullMQ and the standby's lag have one round. Unless a section says otherwise, 50 connections use
random keys with 64-byte values over loopback, and every server syncs its log once a second.

Times are **CPU µs per operation**, summed over all servers. **Ops/s** is Coterie's rate, which the load generator can limit.
Every **ratio** is Coterie's cost divided by the peer's, so below 1 Coterie needs less. The peer is the faster of Redis and
Valkey, unless a table names another baseline.

On a shared virtual machine, ratios can vary by tens of percent between runs, so a ratio near 1 is a tie. Compare times only
within a row. Real networks and more cores are not measured.
";

pub fn page(run: &Run) -> Result<String> {
    let mut parts = vec![
        INTRODUCTION.to_owned(),
        provenance(run),
        METHOD.to_owned(),
        one_node(run)?,
        three_nodes(run)?,
        failover(run)?,
        memory(run)?,
        API.to_owned(),
    ];
    if !run.without.contains(&Section::DiskTier) {
        parts.push(disk_tier(run)?);
    }
    if !run.without.contains(&Section::Standby) {
        parts.push(standby(run)?);
    }
    Ok(parts.join("\n"))
}

/// Returns the part of the README between its markers.
pub fn headline(run: &Run) -> Result<String> {
    let mut header = run.compared_header("CPU µs per operation");
    header.push(FOLLOWER.to_owned());
    let one = rows(ONE_NODE, |case, title| run.one_node(case, title))?;
    let row = |case: &str, title: &str| run.three_nodes(case, title);
    let mut three = rows(&[THREE_NODES, JOBS].concat(), row)?;
    three.push(run.bullmq()?);
    let mut lines = Vec::new();
    for (nodes, mut rows) in [("One node", one), ("Three nodes", three)] {
        // One pipelined command is enough for a summary.
        rows.retain(|row| !row[0].starts_with("`GET`, pipeline"));
        for mut row in rows {
            // The rate is left out, and one node has no follower.
            row.pop();
            row.resize(header.len(), String::new());
            row[0] = format!("{nodes}: {}", row[0]);
            lines.push(row);
        }
    }
    let table = table(&header, lines);
    let [coterie, redis, valkey] = run.memory(PER_KEY)?;
    let wait = |case| run.failover(case).map(|[_, wait, _]| number(wait, 0));
    let (stopped, killed) = (wait(STOP)?, wait(KILL)?);
    let trial = if run.is_trial { TRIAL } else { "" };
    Ok(format!(
        "\
{table}
{trial}A ratio is Coterie's CPU time divided by the faster peer's on the same core, so lower is better. All sync their logs every second;
the peers replicate asynchronously, while Coterie waits for a majority. A small key takes {coterie} bytes (Redis: {redis}, Valkey: {valkey}). Under load,
writes pause for {stopped} ms when the leader is shut down, and {killed} ms when it is killed. [Benchmarks]({PAGE}) has the details.
"
    ))
}

/// Returns the command, the machine and the versions of a run.
pub fn provenance(run: &Run) -> String {
    let command = &run.command;
    let trial = if run.is_trial { TRIAL } else { "" };
    let facts = run
        .facts
        .iter()
        .map(|(name, it)| format!("- {name}: {it}\n"));
    let facts = String::from_iter(facts);
    format!(
        "\
{trial}```sh
{command}
```

{facts}"
    )
}

fn one_node(run: &Run) -> Result<String> {
    let mut rows = rows(ONE_NODE, |case, title| run.one_node(case, title))?;
    rows.push(run.one_node(ALWAYS, "`SET`, synced before the reply")?);
    let mut header = run.compared_header("Request");
    header.push("Ops/s".to_owned());
    // In the other cases, the AOF costs less than rounds differ.
    let volatile = run.against_volatile("set-p30")?;
    let table = table(&header, rows);
    Ok(format!(
        "\
## One node

Coterie writes its write-ahead log, and Redis and Valkey their append-only files (AOF). Against peers without an AOF, the
ratio for pipelined `SET` is {volatile}.

{table}"
    ))
}

fn three_nodes(run: &Run) -> Result<String> {
    let row = |case: &str, title: &str| run.three_nodes(case, title);
    let mut rows = rows(&[THREE_NODES, JOBS, LIMITER].concat(), row)?;
    rows.push(run.bullmq()?);
    let mut header = run.compared_header("Request");
    header.extend([FOLLOWER, "Ops/s"].map(String::from));
    let table = table(&header, rows);
    Ok(format!(
        "\
## Three nodes

Three servers with the default layout share the core and hold up to 100,000 keys. Coterie acknowledges a write once two
nodes have it, while Redis and Valkey have two asynchronous replicas. Clients connect to the leader, or to a follower, which
answers reads and forwards writes. The script and the `MULTI` add a job as BullMQ and Sidekiq do. BullMQ itself adds and
completes empty jobs, 50 at a time.

{table}"
    ))
}

fn failover(run: &Run) -> Result<String> {
    let row = |case: &str, title: &str| {
        let figures = run.failover(case)?.map(|it| number(it, 0));
        Ok([&[title.to_owned()][..], &figures].concat())
    };
    let header = [
        "The leader is",
        "Longest wait before, ms",
        "Longest wait at the failover, ms",
        "Errors",
    ];
    let table = table(&header, rows(FAILOVERS, row)?);
    let keys = number(run.keys as f64, 0);
    Ok(format!(
        "\
## Failover

The leader of three nodes with {keys} keys fails while pipelined writes saturate the nodes' shared core. A client of
another node sends one write at a time.

{table}"
    ))
}

fn memory(run: &Run) -> Result<String> {
    let row = |title: &str, metric| -> Result<Row> {
        Ok([&[title.to_owned()][..], &run.memory(metric)?].concat())
    };
    let rows = vec![
        row("Bytes per 16-byte key with a 32-byte value", PER_KEY)?,
        row("Empty server, MiB", "RSS empty MiB")?,
    ];
    let table = table(&["Resident memory", "Coterie", "Redis", "Valkey"], rows);
    Ok(format!("## Memory\n\n{table}"))
}

const API: &str = "\
## HTTP and gRPC

A request takes more CPU time over HTTP or gRPC than over RESP. The rounds of this page are too short to say how much more, which
`coterie-bench --case 'api-*'` measures.
";

fn disk_tier(run: &Run) -> Result<String> {
    let rows = vec![run.tier("Coterie")?, run.tier("fio")?];
    let table = table(&["Random reads, 32 at a time", "Reads/s", "CPU µs"], rows);
    let [data, memory] = [run.tier_mib, run.tier_memory_mib].map(|it| number(it as f64, 0));
    Ok(format!(
        "\
## Disk tier

One node holds {data} MiB of incompressible 4 KiB values, with a `maxmemory` of {memory} MiB. `fio` reads a file of that size,
without a network. Both bypass the page cache.

{table}"
    ))
}

fn standby(run: &Run) -> Result<String> {
    let table = table(&["Measurement", "Result"], run.standby()?);
    let round_trip = ROUND_TRIP.as_millis();
    Ok(format!(
        "\
## Standby cluster

A primary and a standby cluster of three nodes each are a simulated round trip of {round_trip} ms apart. The standby shares the
load generator's core. Lag is the time from a write's reply until the standby returns it.

{table}"
    ))
}

fn rows(cases: &[(&str, &str)], row: impl Fn(&str, &str) -> Result<Row>) -> Result<Vec<Row>> {
    cases.iter().map(|(case, title)| row(case, title)).collect()
}

pub fn table(header: &[impl AsRef<str>], rows: Vec<Row>) -> String {
    Table::new(&Vec::from_iter(header.iter().map(AsRef::as_ref)), rows).to_markdown()
}
