//! Runs the commands of `docs/guides/cluster-setup.md`, on loopback addresses and a free port.

use std::path::Path;
use std::process::Command;

use coterie_harness::{built, free_port, wait_until};

use crate::operations::Node;

const GUIDE: &str = include_str!("../../docs/guides/cluster-setup.md");

/// A shell that finds the programs under test.
fn bash(directory: &Path, script: &str) -> Command {
    let ctl = built("coterie-ctl");
    let programs = ctl.parent().expect("a folder").display();
    let path = format!("{programs}:{}", std::env::var("PATH").unwrap_or_default());
    let mut bash = Command::new("bash");
    bash.args(["-euc", script]).env("PATH", path);
    bash.current_dir(directory);
    bash
}

#[test]
fn the_guide_leads_to_three_nodes_with_tls() {
    let (directory, port) = (tempfile::tempdir().expect("a folder"), free_port());
    let run = |script: &str| bash(directory.path(), script).output().expect("bash");
    let guide = GUIDE.replace("10.0.0.", "127.0.0.");
    let guide = guide.replace("6379", &port.to_string());
    let blocks = guide.split("```").filter_map(|it| it.strip_prefix("sh\n"));
    let blocks: Vec<&str> = blocks.map(str::trim_end).collect();
    let [certificates, configuration, start, check, connect] = blocks[..] else {
        panic!("the guide has other steps: {blocks:?}");
    };

    let prepared = run(&format!("{certificates}\n{configuration}"));
    assert!(prepared.status.success(), "{prepared:?}");
    let start = format!("exec {start} --failure-timeout-ms 20000 --partitions 16 --logfile log");
    let _nodes = [1, 2, 3].map(|host| {
        let home = directory.path().join(format!("node{host}"));
        Node(bash(&home, &start).spawn().expect("bash"))
    });
    wait_until("the cluster is healthy", || {
        let status = run(&format!("{check} --json")).stdout;
        let status: serde_json::Value = serde_json::from_slice(&status).unwrap_or_default();
        let nodes = status["nodes"].as_array().map_or(0, Vec::len);
        status["state"] == "ok" && status["moving"] == 0 && nodes == 3
    });
    let replies = run(connect);
    assert_eq!(replies.stdout, b"OK\nhello\n", "{replies:?}");
}
