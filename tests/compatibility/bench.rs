//! Runs the bench as a user does, with redis-server on both sides. Checks that all figures are
//! present, but not their values, and that nothing is left behind.

use std::{
    fs,
    path::Path,
    process::{Command, Output, Stdio},
    time::{Duration, Instant},
};

use coterie_harness::{Program, built};
use rustix::process::{Pid, Signal, kill_process};

use crate::clients::packages::node_packages;

/// Runs one round, unless the arguments ask for more.
pub fn bench(dir: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(built("coterie-bench"));
    command.args(["--quick", "--no-pin", "--dir"]).arg(dir);
    if !args.contains(&"--rounds") {
        command.args(["--rounds", "1"]);
    }
    command.args(args).current_dir(dir).stdin(Stdio::null());
    command
}

pub fn text(output: &Output) -> String {
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    format!("{out}\n{err}")
}

pub fn is_empty(dir: &Path) -> bool {
    fs::read_dir(dir).unwrap().next().is_none()
}

/// Returns the cells of all Markdown table rows, without separator rows.
pub fn rows(markdown: &str) -> Vec<Vec<&str>> {
    markdown
        .lines()
        .filter_map(|line| line.strip_prefix("| ")?.strip_suffix(" |"))
        .map(|line| line.split(" | ").map(str::trim).collect::<Vec<_>>())
        .filter(|cells| !cells[0].starts_with("---"))
        .collect()
}

pub fn number(cell: &str) -> f64 {
    cell.replace(',', "")
        .parse()
        .unwrap_or_else(|_| panic!("{cell:?} is no number"))
}

#[test]
fn the_sweep_prints_the_worst_ratios_first_and_skips_what_redis_lacks() {
    let dir = tempfile::tempdir().unwrap();
    let args = [
        "--sweep",
        "RESTORE",
        "--sweep-elements",
        "200",
        "--markdown",
    ];
    let mut command = bench(dir.path(), &args);
    command.args([
        "--coterie-arg=--partitions=16",
        "--coterie-arg=--failure-timeout-ms=20000",
    ]);
    let output = command.output().unwrap();
    let text = text(&output);
    assert!(
        output.status.success() && text.contains("skipped items"),
        "{text}"
    );
    let ratios = Vec::from_iter(rows(&text)[1..].iter().map(|row| number(row[1])));
    assert!(
        ratios.len() >= 5 && ratios.iter().rev().is_sorted(),
        "{text}"
    );
    assert!(is_empty(dir.path()));
}

/// Returns the instructions of these rows, which the bench counts for this product beside Redis.
fn instructions(subject: &str, names: &[&str]) -> Vec<f64> {
    let (dir, profiles) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut command = bench(dir.path(), &["--subject", subject, "--markdown"]);
    command
        .args(["--coterie-arg=--partitions=16", "--instructions"])
        .args(names);
    let output = command
        .arg("--profiles")
        .arg(profiles.path())
        .output()
        .unwrap();
    let text = text(&output);
    assert!(output.status.success() && is_empty(dir.path()), "{text}");
    let rows = rows(&text).split_off(1);
    assert!(rows.iter().map(|row| &row[0]).eq(names), "{text}");
    for name in names {
        assert!(profiles.path().join(format!("{name}.1")).is_file());
    }
    let has_ratio =
        |row: &Vec<&str>| (number(row[1]) / number(row[3]) - number(row[4])).abs() < 0.01;
    assert!(rows.iter().all(has_ratio), "{text}");
    rows.iter().map(|row| number(row[1])).collect()
}

#[test]
fn instructions_are_counted_for_each_operation() {
    let counts = instructions("redis", &["alone-get-p30", "alone-multi"]);
    // Redis 7.0 takes about 3,000 and 20,000.
    assert!((1_000.0..10_000.0).contains(&counts[0]), "{counts:?}");
    assert!(counts[1] > 3.0 * counts[0], "{counts:?}");
}

#[test]
fn a_cluster_serves_while_its_clocks_are_slow() {
    let counts = instructions("coterie", &["follower-get-p30", "follower-set-p30"]);
    assert!(counts[0] < counts[1], "{counts:?}");
}

#[test]
fn every_kind_of_case_prints_a_table_and_leaves_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = bench(dir.path(), &["--subject", "redis", "--markdown"]);
    command.args(["--seconds", "0.2", "--keys", "2000", "--tick", "1"]);
    command.arg("--bullmq").arg(node_packages());
    let cases = [
        "mixed-p30",
        "set-always-1",
        "memory",
        "echo-p30",
        "zpopmin-p64",
        "limiter-p16",
        "memory-blocked",
        "sizes-hash-ttl",
        "stall-ltrim",
        "stall-checkpoint",
        "cluster-set-beside-sunionstore",
        "restart-log",
        "restart-checkpoint",
        "rdb-start-mixed",
        "checkpoint",
        "bullmq",
    ];
    for case in cases {
        command.args(["--case", case]);
    }
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", text(&output));

    let markdown = String::from_utf8(output.stdout).unwrap();
    let rows = rows(&markdown);
    for case in cases {
        let at = rows.iter().position(|row| row[0] == case);
        let at = at.unwrap_or_else(|| panic!("no row of {case} in {markdown}"));
        let header = rows[..at]
            .iter()
            .rev()
            .find(|row| row[0] == "case")
            .unwrap();
        let mine = 1 + rows[at + 1..]
            .iter()
            .take_while(|row| row[0].is_empty())
            .count();
        let (ratios, figures): (Vec<_>, Vec<_>) = rows[at..at + mine]
            .iter()
            .partition(|row| row[1].starts_with("ratio "));
        let references = if case.contains("-p") { 2 } else { 1 };
        assert_eq!(
            (figures.len(), ratios.len()),
            (references + 1, references),
            "{markdown}"
        );
        for row in figures {
            assert_eq!(row.len(), header.len(), "{markdown}");
            assert!(
                row[2..].iter().all(|cell| number(cell) >= 0.0),
                "{markdown}"
            );
            assert!(number(row[2]) > 0.0, "{markdown}");
        }
        for row in ratios {
            assert!(row[2..].iter().any(|cell| !cell.is_empty()), "{markdown}");
        }
    }
    assert!(is_empty(dir.path()));
}

#[test]
fn servers_with_the_same_data_are_measured_together() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = bench(dir.path(), &["--subject", "redis", "--markdown"]);
    command.args(["--seconds", "0.2"]);
    let cases = [("cluster-set-p30", 3), ("cluster-get-one-p1", 1)];
    for (case, _) in cases {
        command.args(["--case", case]);
    }
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", text(&output));

    let markdown = String::from_utf8(output.stdout).unwrap();
    let rows = rows(&markdown);
    for (case, references) in cases {
        let at = rows.iter().position(|row| row[0] == case).unwrap();
        let (figures, rest) = rows[at..].split_at(references + 1);
        assert!(figures.iter().all(|row| number(row[2]) > 0.0), "{markdown}");
        assert_eq!(
            rest.iter()
                .take_while(|row| row[1].starts_with("ratio "))
                .count(),
            references,
            "{markdown}"
        );
        // Each of the two replicas gets each 64-byte value.
        let sent = figures.iter().map(|row| number(row[7]));
        if case.contains("set") {
            assert!(sent.into_iter().all(|bytes| bytes >= 128.0), "{markdown}");
        }
    }
    assert!(is_empty(dir.path()));
}

#[test]
fn tls_and_the_scenarios_are_measured() {
    let dir = tempfile::tempdir().unwrap();
    let scenarios = concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios");
    let mut command = bench(
        dir.path(),
        &["--markdown", "--rounds", "2", "--scenarios", scenarios],
    );
    command.args(["--seconds", "0.1", "--keys", "2000"]);
    for word in [
        "--log-segment-size=4mb",
        "--failure-timeout-ms=20000",
        "--partitions=16",
    ] {
        command.args(["--coterie-arg", word]);
    }
    let cases = [
        ("tls-get-p30", "Redis, no persistence"),
        ("scenario-cache", "Coterie x1"),
        ("scenario-latency", "Coterie x3"),
        ("scenario-development", "Coterie x1"),
    ];
    for (case, _) in cases {
        command.args(["--case", case]);
    }
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", text(&output));

    let markdown = String::from_utf8(output.stdout).unwrap();
    let rows = rows(&markdown);
    for (case, server) in cases {
        let row = rows.iter().find(|row| row[..2] == [case, server]);
        assert!(row.is_some_and(|row| number(row[2]) > 0.0), "{markdown}");
    }
    assert!(is_empty(dir.path()));
}

#[test]
fn the_api_and_an_embedded_node_are_measured() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = bench(
        dir.path(),
        &["--markdown", "--seconds", "0.02", "--keys", "2000"],
    );
    for flag in [
        "log-segment-size=4mb",
        "failure-timeout-ms=20000",
        "write-timeout-ms=10000",
        "partitions=16",
    ] {
        command.arg(format!("--coterie-arg=--{flag}"));
    }
    let cases = [
        ("api-http-get", "HTTP GET"),
        ("api-http-set", "HTTP PUT"),
        ("api-grpc-get", "gRPC Get"),
        ("api-grpc-set-x3", "gRPC Put"),
        ("api-page", "2000 items"),
        ("api-compute", "sum"),
        ("embedded", "Coterie, ephemeral"),
    ];
    let output = command
        .args(cases.map(|(case, _)| format!("--case={case}")))
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", text(&output));
    let markdown = String::from_utf8(output.stdout).unwrap();
    for (_, label) in cases {
        let is_measured =
            |row: &Vec<&str>| row[1] == label && number(row[2]) > 0.0 && number(row[3]) > 0.0;
        assert!(rows(&markdown).iter().any(is_measured), "{markdown}");
    }
    assert!(is_empty(dir.path()));
}

#[test]
fn the_timeline_is_drawn_with_the_killed_node_apart() {
    let dir = tempfile::tempdir().unwrap();
    let pictures = tempfile::tempdir().unwrap();
    let picture = pictures.path().join("timeline.svg");
    let mut command = bench(dir.path(), &["--subject", "redis", "--case", "timeline"]);
    command.args(["--seconds", "0.5", "--timeline-rate", "600"]);
    let output = command.arg("--picture").arg(&picture).output().unwrap();
    assert!(output.status.success(), "{}", text(&output));

    let svg = fs::read_to_string(&picture).unwrap();
    assert!(svg.contains("kill -9") && svg.contains("started again"));
    let csv = fs::read_to_string(picture.with_extension("csv")).unwrap();
    let mut lines = csv.lines();
    let header: Vec<&str> = lines.next().unwrap().split(',').collect();
    let column = |name| header.iter().position(|it| *it == name).unwrap();
    let steps: Vec<Vec<f64>> = lines
        .map(|line| line.split(',').map(number).collect())
        .collect();
    assert_eq!(steps.len(), 30, "{csv}");
    let sum = |name| steps.iter().map(|step| step[column(name)]).sum::<f64>();
    // Two thirds of the clients use living nodes.
    let asked = sum("living_operations") + sum("living_errors");
    assert!((1100.0..=1250.0).contains(&asked), "{asked} in {csv}");
    assert_eq!(sum("living_errors"), 0.0, "{}", text(&output));
    assert!(sum("killed_errors") > 0.0, "{csv}");
    assert!(sum("killed_operations") > 0.0, "{csv}");
    assert!(is_empty(dir.path()));
}

#[test]
fn a_failover_is_measured_although_the_load_waits_for_a_frozen_leader() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = bench(dir.path(), &["--subject", "redis", "--markdown"]);
    command.args([
        "--case",
        "failover-freeze",
        "--seconds",
        "0.2",
        "--keys",
        "2000",
    ]);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
    let markdown = String::from_utf8(output.stdout).unwrap();
    let is_measured = |row: &Vec<&str>| row[0] == "failover-freeze" && number(row[2]) > 0.0;
    assert!(rows(&markdown).iter().any(is_measured), "{markdown}");
    assert!(is_empty(dir.path()));
}

pub const PAGE: &str = "docs/reference/benchmarks.md";
const README: &str = "before
<!-- coterie-bench --write-page: begin -->
old figures
<!-- coterie-bench --write-page: end -->
after
";

/// Returns a repository with only a README, and the command that writes its page. The two sections
/// that need fio and root are left out.
fn page_writer(dir: &Path) -> (tempfile::TempDir, Command) {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir_all(root.path().join("docs/reference")).unwrap();
    fs::write(root.path().join("README.md"), README).unwrap();
    let mut command = bench(dir, &["--seconds", "0.05", "--keys", "2000"]);
    command.arg("--write-page").arg(root.path());
    command.args(["--without", "disk-tier", "--without", "standby"]);
    command.arg("--redis-server").arg(Program::Redis8.path());
    command.arg("--valkey-server").arg(Program::Valkey.path());
    command.arg("--bullmq").arg(node_packages());
    (root, command)
}

#[test]
fn one_command_writes_the_page_and_the_figures_of_the_readme() {
    let dir = tempfile::tempdir().unwrap();
    let (root, mut command) = page_writer(dir.path());
    let search = "\n## JSON and search\n\nAnother run wrote this.\n";
    fs::write(root.path().join(PAGE), search).unwrap();
    for flag in [
        "log-segment-size=4mb",
        "write-timeout-ms=10000",
        "partitions=16",
    ] {
        command.arg(format!("--coterie-arg=--{flag}"));
    }
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", text(&output));

    let page = fs::read_to_string(root.path().join(PAGE)).unwrap();
    let version = Command::new(built("coterie")).arg("--version").output();
    let version = String::from_utf8(version.unwrap().stdout).unwrap();
    assert!(page.contains(&format!("- coterie: {version}")), "{page}");
    assert!(page.ends_with(search), "{page}");
    assert!(page.contains("trial run"), "{page}");
    assert!(!page.contains(dir.path().to_str().unwrap()), "{page}");
    let measured = rows(&page);
    for title in ["`GET`", "BullMQ job", "killed"] {
        let is_measured = |row: &Vec<&str>| row[0] == title && number(row[2]) >= 0.0;
        assert!(measured.iter().any(is_measured), "{title} in {page}");
    }

    let readme = fs::read_to_string(root.path().join("README.md")).unwrap();
    assert!(
        readme.starts_with("before\n") && readme.ends_with("\nafter\n"),
        "{readme}"
    );
    assert!(!readme.contains("old figures"), "{readme}");
    let headline = rows(&readme);
    assert!(headline.len() > 1, "{readme}");
    assert!(readme.contains("Three nodes: BullMQ job"), "{readme}");
    for mut row in headline {
        if row[0].starts_with("One node") {
            assert_eq!(row.pop(), Some(""), "one node has no follower");
        }
        let is_source = |it: &Vec<&str>| it[1..].starts_with(&row[1..]);
        assert!(measured.iter().any(is_source), "{row:?} in {page}");
    }
    assert!(is_empty(dir.path()));
    assert_eq!(servers_in(dir.path()), Vec::<String>::new());
}

#[test]
fn a_failed_case_leaves_the_page_and_the_readme_alone() {
    let dir = tempfile::tempdir().unwrap();
    let (root, mut command) = page_writer(dir.path());
    let output = command.args(["--coterie", "/bin/false"]).output().unwrap();
    assert!(!output.status.success());
    assert!(text(&output).contains("case get-p1: "), "{}", text(&output));
    assert!(!root.path().join(PAGE).exists());
    let readme = fs::read_to_string(root.path().join("README.md")).unwrap();
    assert_eq!(readme, README);
    assert!(is_empty(dir.path()));
    assert_eq!(servers_in(dir.path()), Vec::<String>::new());
}

#[test]
fn mistakes_are_named() {
    let dir = tempfile::tempdir().unwrap();
    for (args, message) in [
        (
            &["--coterie", "/no/such/coterie"][..],
            "no Coterie binary at \"/no/such/coterie\"",
        ),
        (
            &["--redis-server", "/no/such/redis"],
            "redis-server not found as \"/no/such/redis\"",
        ),
        (
            &["--subject", "redis", "--case", "scenario-queue"],
            "no scenario at \"scenarios/queue.toml\"",
        ),
        (&["--case", "nonsense"], "no case is named \"nonsense\""),
        (
            &["--coterie", "/bin/false", "--case", "get-p1"],
            "ended with exit status: 1 before it was ready",
        ),
    ] {
        let output = bench(dir.path(), args).output().unwrap();
        assert!(!output.status.success());
        assert!(text(&output).contains(message), "{}", text(&output));
    }
    assert!(is_empty(dir.path()));
}

#[test]
fn an_interrupt_stops_the_servers_and_removes_their_data() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = bench(
        dir.path(),
        &["--subject", "redis", "--case", "set-p1", "--seconds", "600"],
    );
    let mut child = command
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    while is_empty(dir.path()) {
        assert!(child.try_wait().unwrap().is_none(), "ended by itself");
        assert!(Instant::now() < deadline, "no server was started");
        std::thread::sleep(Duration::from_millis(5));
    }
    kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
    assert!(!child.wait().unwrap().success());
    assert!(is_empty(dir.path()));
    let servers = servers_in(dir.path());
    assert!(servers.is_empty(), "still running: {servers:?}");
}

/// Returns the working directories of processes below this directory, even removed ones. Both
/// servers change to their data directory, which is in the one given with --dir.
fn servers_in(dir: &Path) -> Vec<String> {
    fs::read_dir("/proc")
        .unwrap()
        .flatten()
        .filter_map(|entry| fs::read_link(entry.path().join("cwd")).ok())
        .filter(|cwd| cwd.starts_with(dir))
        .map(|cwd| cwd.to_string_lossy().into_owned())
        .collect()
}
