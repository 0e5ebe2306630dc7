//! Short runs of `coterie-torture` with each fault, and runs against servers that break a promise.

use std::fs;
use std::path::Path;
use std::process::Command;

use coterie_harness::built;

/// Few partitions move quickly, and no verdict depends on how long a sync takes.
const SHORT: &str =
    "run --seed 1 --rate 300 --fault-seconds 1 --data-mb 1 --loss-ms 600000 --set partitions=16";

/// Runs the tool with words and a last path, expects an exit code, and returns what it has printed.
fn torture(words: &str, path: &Path, code: i32) -> String {
    let output = Command::new(built("coterie-torture"))
        .args(words.split(' '))
        .arg(path)
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(code), "{words}\n{text}");
    text
}

/// Returns the numbers in the line of the summary that begins with a label.
pub fn figures(text: &str, label: &str) -> Vec<u64> {
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix(label))
        .expect(label);
    line.split(' ')
        .filter_map(|word| word.parse().ok())
        .collect()
}

/// Runs faults, with further options, which must cause no violation. Returns the summary.
pub fn survive(faults: &str, options: &str) -> String {
    // It stays if the run fails.
    let directory = tempfile::tempdir().unwrap().keep();
    let text = torture(
        &format!("{SHORT} --faults {faults} {options} --dir"),
        &directory,
        0,
    );
    fs::remove_dir(directory).expect("nothing is left");
    for fault in faults.split(',') {
        let acknowledged = figures(&text, &format!("{fault} "))[2];
        assert!(acknowledged > 0, "{text}");
    }
    assert!(figures(&text, "transactions committed:")[0] > 1, "{text}");
    if !options.contains("--older") {
        let additions = figures(&text, "additions checked:");
        assert!(additions[0] > 0 && additions[1] == 8, "{text}");
    }
    text
}

#[test]
fn processes_fail() {
    survive("kill,stop,freeze,restarts,kill-all,stop-all", "--nodes 3");
}

#[test]
fn scripts_block_one_of_eight_workers() {
    survive(
        "script,kill",
        "--nodes 3 --set threads=8 --set layout=single",
    );
}

#[test]
fn disks_and_other_resources_fail() {
    survive(
        "starve,slow-disk,full-disk,no-descriptors,clock",
        "--nodes 3",
    );
}

#[test]
fn a_full_disk_refuses_writes() {
    // Checkpoints would make room again.
    let text = survive("full-disk", "--nodes 1 --set checkpoint-log-size=0");
    assert_eq!(figures(&text, "logs that could not grow:"), [1], "{text}");
}

#[test]
fn values_on_disk_survive() {
    survive(
        "kill,power,replace",
        "--nodes 3 --set disk-tier=yes --set disk-tier-spill=always",
    );
}

#[test]
fn disks_lose_writes_without_a_reboot() {
    survive("detach,failed-sync,snapshot", "--nodes 3");
}

#[test]
fn links_fail() {
    survive(
        "isolate,isolate-one-way,link,link-one-way,flap,lossy",
        "--nodes 3",
    );
}

#[test]
fn members_change() {
    let text = survive("join,drain,remove,replace,readdress", "--nodes 3");
    assert_eq!(figures(&text, "layout changes:"), [2], "{text}");
}

#[test]
fn the_cluster_heals() {
    survive("lose-disk,long-outage", "--nodes 3");
}

#[test]
fn faults_overlap() {
    survive("mixed,catch-up", "--nodes 3");
}

fn survive_with_a_standby(faults: &str, options: &str) -> String {
    let text = survive(faults, &format!("--standby {options}"));
    assert!(figures(&text, "events watched:")[0] > 0, "{text}");
    assert!(
        figures(&text, "prefixes seen at the standby:")[0] > 0,
        "{text}"
    );
    text
}

/// Runs faults after which neither a watcher nor the standby may need a new copy.
fn survive_without_a_copy(faults: &str, options: &str) {
    let text = survive_with_a_standby(faults, options);
    assert_eq!(figures(&text, "resets of watches:"), [0], "{text}");
    assert_eq!(figures(&text, "partitions seen flushed:"), [0], "{text}");
}

#[test]
fn two_servers_change_their_roles() {
    survive_without_a_copy("region-link,switchover,interrupted-switchover", "--nodes 1");
}

#[test]
fn a_failback_survives_power_loss() {
    survive_with_a_standby(
        "interrupted-failback",
        "--nodes 1 --durability os --rounds 2",
    );
}

#[test]
fn a_standby_cluster_keeps_up_and_is_promoted() {
    // Six nodes on a busy machine can miss the default timeouts for minutes.
    survive_without_a_copy(
        "kill,promote",
        "--clients 1 --set layout=sharded --set write-timeout-ms=4000 --set failure-timeout-ms=1000",
    );
}

#[test]
fn machines_lose_power() {
    survive("power,power-majority,power-all", "--durability always");
}

#[test]
fn machines_lose_power_and_unsynced_writes() {
    survive("power,power-all", "--durability everysec");
    survive("power,power-all", "--durability os");
}

#[test]
fn reboots_and_one_power_loss_lose_nothing() {
    survive("power-after-reboot,reboots", "--durability everysec");
}

#[test]
fn a_single_server_loses_power() {
    for durability in ["always", "everysec", "os"] {
        survive("power-all", &format!("--nodes 1 --durability {durability}"));
    }
}

#[test]
fn files_are_damaged() {
    let text = survive(
        "damage-log,damage-checkpoint,damage-topology,damage-two",
        "--nodes 3",
    );
    assert_eq!(figures(&text, "damaged files:"), [5]);
    assert!(figures(&text, "repairs:")[0] > 0, "{text}");
}

#[test]
fn damage_in_a_running_node_is_not_replicated() {
    survive("rot", "--rounds 3");
}

#[test]
fn writes_on_both_sides_of_a_cut_are_a_violation() {
    let directory = tempfile::tempdir().unwrap();
    let available = "--set write-quorum=1 --set read-quorum=1";
    let text = torture(
        &format!("{SHORT} --faults isolate --rounds 20 {available} --dir"),
        directory.path(),
        1,
    );
    // The run ends with the first round in which a checker objects.
    let verdicts = [
        "no order of the requests explains",
        "VIOLATION: lost",
        "VIOLATION: stale",
        "VIOLATION: surplus",
        "VIOLATION: torn",
        "VIOLATION: unserializable",
    ];
    assert!(verdicts.iter().any(|it| text.contains(it)), "{text}");
}

#[test]
fn a_server_that_does_not_sync_is_a_violation_that_can_be_replayed() {
    let directory = tempfile::tempdir().unwrap();
    let liar = "--nodes 1 --durability always --set durability=os";
    let text = torture(
        &format!("{SHORT} --faults power-all --rounds 20 {liar} --dir"),
        directory.path(),
        1,
    );
    let kept = fs::read_dir(&directory)
        .unwrap()
        .next()
        .unwrap()
        .unwrap()
        .path();
    let violation = text
        .lines()
        .find_map(|line| line.strip_prefix("VIOLATION: "))
        .unwrap();
    assert!(torture("check", &kept, 1).contains(violation));

    // With the flaw taken out, the same rounds pass.
    let options = fs::read_to_string(kept.join("options.json")).unwrap();
    fs::write(
        kept.join("options.json"),
        options.replace("\"os\"", "\"always\""),
    )
    .unwrap();
    let again = torture("replay", &kept, 0);
    assert!(again.starts_with("seed 1, "), "{again}");
    assert_eq!(
        figures(&again, "power-all ")[0],
        figures(&text, "power-all ")[0]
    );
}

#[test]
fn options_that_can_not_work_are_refused() {
    for (words, reason) in [
        ("run --nodes 2 --dir", "two nodes"),
        ("run --nodes 1 --faults link --dir", "needs 3 nodes"),
        ("run --faults upgrade --dir", "needs --older"),
        ("run --faults promote --dir", "needs --standby"),
        ("run --server", "missing: No such file"),
        ("check", "history.json"),
    ] {
        assert!(
            torture(words, Path::new("missing"), 2).contains(reason),
            "{words}"
        );
    }
}
