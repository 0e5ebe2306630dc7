//! Loses a whole cluster and restores it, and undoes a `FLUSHALL`.

use coterie_harness::pages::blocks;
use coterie_harness::visible::{Snapshot, fill};
use coterie_harness::{Cluster, Link, Setup};
use tempfile::TempDir;

use crate::backup::data::{moment, run};

const GUIDE: &str = include_str!("../../../docs/guides/backup.md");
/// The time before the mistake in its examples.
const TIME: &str = "2026-03-01T14:30:00Z";

/// Someone with a working directory and a copy of the guide.
struct Operator {
    directory: TempDir,
    guide: String,
}

impl Operator {
    fn new() -> Operator {
        Operator {
            directory: tempfile::tempdir().expect("a folder"),
            guide: GUIDE.to_owned(),
        }
    }

    /// Types the commands below a heading. Returns the message of the first `coterie-ctl` that fails.
    fn follow(&self, heading: &str, cluster: &Cluster) -> Result<(), String> {
        let mut sections = self.guide.split("\n## ");
        let section = sections.find(|it| it.lines().next() == Some(heading));
        for line in blocks(section.expect("the section"), "sh") {
            // This tier has no other programs.
            if let Some(command) = line.strip_prefix("redis-cli -p 7001 ") {
                run(&mut cluster.client(0), &[command]);
                continue;
            }
            let line = line.replace("127.0.0.1:7001", &cluster.address(0).to_string());
            let words = line
                .strip_prefix("coterie-ctl ")
                .expect("the tool")
                .split(' ');
            let output = Cluster::ctl_command()
                .args(words)
                .current_dir(&self.directory)
                .output();
            let output = output.expect("coterie-ctl runs");
            if !output.status.success() {
                return Err(format!(
                    "{line}: {}",
                    String::from_utf8_lossy(&output.stderr)
                ));
            }
        }
        Ok(())
    }
}

fn start() -> Cluster {
    Cluster::start(
        Setup::new(3, Link::Loopback)
            .flag("partitions", "4")
            .flag("log-segment-size", "1mb"),
    )
}

fn assert_all_nodes_show(cluster: &Cluster, before: &Snapshot) {
    for node in cluster.running() {
        before.assert_seen_by(&mut cluster.client(node));
    }
}

#[test]
fn a_lost_cluster_is_restored() -> Result<(), String> {
    let (lost, operator) = (start(), Operator::new());
    fill(&mut lost.client(0));
    operator.follow("Back up", &lost)?;
    run(
        &mut lost.client(0),
        &["INCR counter", "ACL SETUSER app +ping"],
    );
    operator.follow("Delete old backups", &lost)?;
    let before = Snapshot::take(&mut lost.client(0));
    drop(lost);

    // The schedule runs before anybody is awake.
    let replacement = start();
    operator.follow("Delete old backups", &replacement)?;
    let refusal = operator
        .follow("Restore", &replacement)
        .expect_err("a refusal");
    assert!(
        refusal.contains("generation 2 is of another cluster"),
        "{refusal}"
    );
    operator.follow("Restore a lost cluster", &replacement)?;
    assert_all_nodes_show(&replacement, &before);
    operator.follow("Back up", &replacement)
}

#[test]
fn a_flushall_is_undone() -> Result<(), String> {
    let (cluster, mut operator) = (start(), Operator::new());
    let client = &mut cluster.client(0);
    operator.follow("Back up", &cluster)?;
    // No backup sees any of this, and checkpoints replace its WAL.
    fill(client);
    client.pipeline(&vec![vec!["SET", "order:17", &"x".repeat(700_000)]; 4]);
    client.expect_ok("SET order:17 paid");
    cluster.wait_until_replicas_agree(3);
    (0..3).for_each(|node| cluster.client(node).expect_ok("SAVE"));
    let before = Snapshot::take(client);
    operator.guide = GUIDE.replace(TIME, &moment().to_string());

    run(
        client,
        &[
            "FLUSHALL",
            "ACL SETUSER app off",
            "CONFIG SET maxmemory-samples 3 lfu-decay-time 9",
        ],
    );
    operator.follow("Restore to a point in time", &cluster)?;
    assert_all_nodes_show(&cluster, &before);
    assert_eq!(
        client.run("CONFIG GET lfu-decay-time").items()[1].text(),
        "1"
    );

    operator.follow("Back up", &cluster)?;
    run(
        client,
        &["DEL order:17", "SELECT 3", "DEL product:1 product:2"],
    );
    operator.follow("Restore some keys", &cluster)?;
    before.assert_seen_by(client);
    Ok(())
}
