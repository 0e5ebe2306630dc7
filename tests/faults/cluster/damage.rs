//! One of three nodes loses part of its files: it says so, answers nothing stale, and is made whole by the others.

use std::fs;
use std::path::{Path, PathBuf};

use coterie_harness::{Cluster, Link, Setup, cold, wait_until};

/// The node that loses files.
const DAMAGED: usize = 0;
/// The only other node that has the last writes.
const WITNESS: usize = 1;
/// The node that is away during the last writes.
const BEHIND: usize = 2;
const KEYS: usize = 48;

/// Returns a value so large that all keys together take several segments.
fn value(word: &str) -> String {
    format!("<{word}>{}", ".".repeat(60_000))
}

fn write(cluster: &Cluster, node: usize, word: &str) {
    let (mut client, value) = (cluster.client(node), value(word));
    for key in 0..KEYS {
        let reply = client.call(&["SET", &format!("key:{key}"), &value]);
        assert!(reply.is_ok(), "SET key:{key}: {reply}");
    }
}

/// As [`write`], but waits for partitions that are still recovering.
fn write_after_fault(cluster: &Cluster, node: usize, word: &str) {
    let (mut client, value) = (cluster.client(node), value(word));
    for key in 0..KEYS {
        cluster.eventually(
            || match client.call(&["SET", &format!("key:{key}"), &value]) {
                reply if reply.is_ok() => Ok(()),
                reply => Err(format!("SET key:{key}: {reply}")),
            },
        );
    }
}

/// Reads a key, and panics if it has another value. Returns the error if the node can't tell.
fn read(cluster: &Cluster, node: usize, key: usize, word: &str) -> Result<(), String> {
    let reply = cluster.client(node).run(&format!("GET key:{key}"));
    let text = reply.text();
    let refusals = ["CLUSTERDOWN", "NOREPLICAS", "NOQUORUM"];
    if refusals.iter().any(|refusal| reply.is_error(refusal)) {
        return Err(format!("node {node}, key:{key}: {text}"));
    }
    assert!(
        text == value(word),
        "node {node} says that key:{key} is {text:.40}, not {word}"
    );
    Ok(())
}

fn expect_values(cluster: &Cluster, word: &str) {
    for node in cluster.running() {
        for key in 0..KEYS {
            cluster.eventually(|| read(cluster, node, key, word));
        }
    }
}

/// Starts a cluster in which all nodes have old values.
fn start() -> Cluster {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("log-segment-size", "1mb"));
    write(&cluster, DAMAGED, "old");
    cluster.wait_until_replicas_agree(3);
    assert!(cluster.client(DAMAGED).run("DEBUG RELOAD").is_ok());
    cluster
}

/// Writes new values that only two nodes have, and kills all.
fn write_on_two(cluster: &mut Cluster) {
    cluster.kill(BEHIND);
    write_after_fault(cluster, WITNESS, "new");
    cluster.kill(DAMAGED);
    cluster.kill(WITNESS);
}

/// Brings the nodes back, the only one with the new values last.
fn return_without_witness(cluster: &mut Cluster) {
    cluster.restart(BEHIND);
    cluster.restart(DAMAGED);
    // A further restart must not make it forget.
    cluster.kill(DAMAGED);
    cluster.restart(DAMAGED);
    wait_until_connected(cluster);
    std::thread::scope(|scope| {
        for key in 0..KEYS {
            let door = cluster.door([DAMAGED, BEHIND][key % 2]);
            scope.spawn(move || {
                let reply = door.enter().unwrap().run(&format!("GET key:{key}"));
                assert!(
                    reply.is_error(""),
                    "key:{key} is answered: {:.40}",
                    reply.text()
                );
            });
        }
    });
    cluster.restart(WITNESS);
    expect_whole(cluster);
}

/// Expects that nothing is lost, and that the damaged node counts again.
fn expect_whole(cluster: &mut Cluster) {
    expect_values(cluster, "new");
    cluster.wait_until_replicas_agree(3);
    // Equal data does not show that copies are in step; writes that need all of them do.
    set_policy(cluster, "write_quorum all");
    write_after_fault(cluster, WITNESS, "last");
    set_policy(cluster, "write_quorum majority");
    cluster.kill(WITNESS);
    expect_values(cluster, "last");
}

/// Waits until two running nodes hear each other: a policy is set by a majority.
fn wait_until_connected(cluster: &Cluster) {
    set_policy(cluster, "write_quorum majority");
}

fn set_policy(cluster: &Cluster, words: &str) {
    let line = format!("COTERIE.POLICY SET 0 {words}");
    // Each node knows the policy once it has set it.
    for node in cluster.running() {
        cluster.eventually(|| match cluster.client(node).run(&line) {
            reply if reply.is_error("") => Err(format!("{line}: {reply}")),
            _ => Ok(()),
        });
    }
}

/// Expects that the node refuses to start and names the command, and runs that.
fn repair(cluster: &mut Cluster) {
    let log = cluster.try_restart(DAMAGED).expect_err("damage is noticed");
    assert!(log.contains("coterie-ctl wal repair"), "{log}");
    for (words, succeeds) in [
        ("check", false),
        ("repair", false),
        ("repair --yes", true),
        ("check", true),
    ] {
        let mut command = Cluster::ctl_command();
        command.arg("wal").args(words.split(' '));
        let output = command.arg(cluster.dir(DAMAGED)).output().unwrap();
        assert_eq!(output.status.success(), succeeds, "{words}: {output:?}");
    }
}

fn survive(damage: fn(&Path)) {
    let mut cluster = start();
    write_on_two(&mut cluster);
    damage(&cluster.dir(DAMAGED));
    repair(&mut cluster);
    return_without_witness(&mut cluster);
}

fn files(directory: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
    let those = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
    let mut paths: Vec<_> = those.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

/// Returns the segments with new values, and where the first one is in each.
fn new_values(directory: &Path) -> Vec<(PathBuf, usize)> {
    let find = |path| {
        let at = fs::read(&path)
            .unwrap()
            .windows(5)
            .position(|bytes| bytes == b"<new>")?;
        Some((path, at))
    };
    files(directory, "segment-")
        .into_iter()
        .filter_map(find)
        .collect()
}

fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

fn flip_a_bit(directory: &Path) {
    let (path, at) = new_values(directory).remove(0);
    edit(&path, |bytes| bytes[at] ^= 1);
}

/// Damages a block of the checkpoint.
fn damage_checkpoint(directory: &Path) {
    edit(&files(directory, "checkpoint-")[0], |bytes| {
        bytes[100_000] ^= 1
    });
}

/// Leaves what a machine has after a power loss before which no new value was synced.
fn lose_power(directory: &Path) {
    let (first, at) = new_values(directory).remove(0);
    edit(&first, |bytes| bytes[at..].fill(0));
    for path in files(directory, "segment-")
        .iter()
        .filter(|path| **path > first)
    {
        fs::remove_file(path).unwrap();
    }
    fs::write(directory.join("REACHED"), []).unwrap();
    fs::write(directory.join("BOOT"), "another\n").unwrap();
}

#[test]
fn a_bad_record() {
    survive(flip_a_bit);
}

#[test]
fn a_truncated_segment() {
    survive(|directory| {
        let (path, at) = new_values(directory).pop().unwrap();
        edit(&path, |bytes| bytes.truncate(at));
    });
}

#[test]
fn a_zeroed_tail() {
    survive(|directory| {
        let (path, _) = new_values(directory).pop().unwrap();
        edit(&path, |bytes| bytes[64..].fill(0));
    });
}

#[test]
fn a_missing_last_segment() {
    survive(|directory| fs::remove_file(new_values(directory).pop().unwrap().0).unwrap());
}

#[test]
fn a_missing_middle_segment() {
    survive(|directory| fs::remove_file(&new_values(directory)[1].0).unwrap());
}

#[test]
fn no_segment_at_all() {
    survive(|directory| {
        for path in files(directory, "segment-") {
            fs::remove_file(path).unwrap();
        }
    });
}

#[test]
fn a_damaged_checkpoint() {
    survive(damage_checkpoint);
}

#[test]
fn a_truncated_checkpoint() {
    survive(|directory| {
        edit(&files(directory, "checkpoint-")[0], |bytes| {
            bytes.truncate(1000)
        })
    });
}

#[test]
fn a_node_repairs_itself_while_the_others_go_on() {
    for damage in [flip_a_bit, damage_checkpoint] {
        let mut cluster = start();
        write(&cluster, DAMAGED, "new");
        cluster.wait_until_replicas_agree(3);
        cluster.kill(DAMAGED);
        damage(&cluster.dir(DAMAGED));
        cluster.restart(DAMAGED);
        let kept = files(&cluster.dir(DAMAGED), "");
        assert!(
            kept.iter()
                .any(|it| it.extension().is_some_and(|it| it == "removed"))
        );
        expect_whole(&mut cluster);
    }
}

#[test]
fn a_node_without_one_of_its_value_files_is_ready_only_with_the_values() {
    let setup = Setup::new(3, Link::Loopback);
    let mut cluster = Cluster::start(
        cold::FLAGS
            .iter()
            .fold(setup, |it, (name, value)| it.flag(name, value)),
    );
    let values = cluster.dir(DAMAGED).join("values");
    write(&cluster, WITNESS, "new");
    // Each run begins a file.
    for run in 1..=2 {
        assert!(
            cluster
                .client(DAMAGED)
                .call(&["SET", &run.to_string(), &value("other")])
                .is_ok()
        );
        wait_until("values are on disk", || {
            values.exists() && files(&values, "").len() >= run
        });
        cluster.client(DAMAGED).expect_ok("DEBUG RELOAD");
        cluster.terminate(DAMAGED);
        if run == 2 {
            fs::remove_file(&files(&values, "")[0]).unwrap();
        }
        cluster.client(WITNESS).expect_ok("SET both 1");
        cluster.restart(DAMAGED);
        cluster.wait_until_healthy(DAMAGED);
    }
    cluster.wait_for_log(DAMAGED, &["automatic repair", "missing"]);
    let mut client = cluster.client(DAMAGED);
    client.expect_ok("READONLY");
    assert!((0..KEYS).all(|key| client.run(&format!("GET key:{key}")).text() == value("new")));
}

#[test]
fn a_node_does_not_repair_itself_while_it_may_have_the_only_copy() {
    let mut cluster = start();
    write_on_two(&mut cluster);
    damage_checkpoint(&cluster.dir(DAMAGED));
    cluster.restart(BEHIND);
    let log = cluster
        .try_restart(DAMAGED)
        .expect_err("the witness is down");
    assert!(log.contains("may lack acknowledged writes"), "{log}");
    cluster.restart(WITNESS);
    write_after_fault(&cluster, WITNESS, "new");
    cluster.restart(DAMAGED);
    expect_whole(&mut cluster);
}

#[test]
fn a_node_heeds_a_pause_of_healing_that_it_has_missed() {
    let mut cluster = start();
    write(&cluster, DAMAGED, "new");
    cluster.wait_until_replicas_agree(3);
    cluster.kill(DAMAGED);
    damage_checkpoint(&cluster.dir(DAMAGED));
    write_after_fault(&cluster, WITNESS, "new");
    wait_until_connected(&cluster);
    cluster.client(WITNESS).expect_ok("CONFIG SET auto-heal no");
    let log = cluster
        .try_restart(DAMAGED)
        .expect_err("it is not repaired");
    assert!(log.contains("healing is paused"), "{log}");
}

#[test]
fn a_database_that_replicas_merge_is_made_whole_too() {
    for damage in [flip_a_bit, damage_checkpoint] {
        let mut cluster = start();
        set_policy(&cluster, "consistency available");
        cluster.wait_for_eventual_mode(true);
        write(&cluster, DAMAGED, "new");
        cluster.wait_until_replicas_agree(3);
        cluster.kill(DAMAGED);
        damage(&cluster.dir(DAMAGED));
        repair(&mut cluster);
        cluster.restart(DAMAGED);
        cluster.wait_for_eventual_mode(true);
        cluster.wait_until_replicas_agree(3);
        expect_values(&cluster, "new");
    }
}

#[test]
fn a_power_loss_is_remembered_after_a_start_that_ended_while_loading() {
    let mut cluster = start();
    write_on_two(&mut cluster);
    lose_power(&cluster.dir(DAMAGED));
    // A wrong setting ends the start at a certain point: the log is open, and the data is not loaded.
    let wrong = vec![("partitions".to_owned(), "8".to_owned())];
    cluster.setup_mut().node_flags.insert(DAMAGED, wrong);
    cluster
        .try_restart(DAMAGED)
        .expect_err("the setting is wrong");
    cluster.setup_mut().node_flags.clear();
    return_without_witness(&mut cluster);
}

#[test]
fn a_leader_of_the_past_makes_no_short_copy_whole() {
    let mut cluster = start();
    write_on_two(&mut cluster);
    lose_power(&cluster.dir(DAMAGED));
    // The witness has led partitions, and connects without leading any. It sends none of their changes.
    cluster.restart(DAMAGED);
    cluster.restart(WITNESS);
    wait_until_connected(&cluster);
    cluster.kill(WITNESS);
    cluster.kill(DAMAGED);
    return_without_witness(&mut cluster);
}

#[test]
fn a_leader_that_lost_the_end_of_its_log_goes_on_as_another_incarnation() {
    let mut cluster = start();
    write(&cluster, DAMAGED, "new");
    cluster.wait_until_replicas_agree(3);
    // A stream that begins tells the peer where the log ends, whatever this node leads.
    cluster.kill(WITNESS);
    cluster.restart(WITNESS);
    cluster.wait_until_settled(3);
    cluster.kill(DAMAGED);
    lose_power(&cluster.dir(DAMAGED));
    cluster.restart(DAMAGED);
    cluster.wait_for_log(DAMAGED, &["continues with a new actor"]);
    expect_whole(&mut cluster);
}

/// The first node has no `--join`, and without its snapshot it knows of no other node.
#[test]
fn the_files_of_the_topology_are_restored_from_the_others() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("partitions", "16"));
    write(&cluster, DAMAGED, "new");
    let snapshot = cluster.dir(DAMAGED).join("topology/snapshot");
    while !snapshot.exists() {
        set_policy(&cluster, "write_quorum majority");
    }
    // Byte 10 of the log is part of a length, which then reaches past the end of the file.
    for (name, at) in [
        ("log", 10),
        ("log", 0),
        ("log", 100),
        ("snapshot", 50),
        ("known", 50),
    ] {
        cluster.kill(DAMAGED);
        edit(&snapshot.with_file_name(name), |bytes| bytes[at] ^= 0x80);
        let is_sound = |cluster: &Cluster| {
            let mut check = Cluster::ctl_command();
            let output = check
                .args(["wal", "check"])
                .arg(cluster.dir(DAMAGED))
                .output()
                .unwrap();
            !String::from_utf8_lossy(&output.stdout).contains("/topology/")
        };
        assert!(!is_sound(&cluster), "{name}");
        cluster.restart(DAMAGED);
        assert!(is_sound(&cluster), "{name}");
        assert_eq!(
            cluster
                .cluster_info(DAMAGED, "cluster_known_nodes")
                .unwrap(),
            "3"
        );
    }
    // Its vote and its data count again.
    cluster.kill(WITNESS);
    set_policy(&cluster, "hinted_handoff no");
    expect_values(&cluster, "new");
}

#[test]
fn a_node_that_is_lost_for_good_is_removed_by_one_command() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("partitions", "16"));
    write(&cluster, DAMAGED, "new");
    let id = cluster.node_id(BEHIND);
    assert!(
        !cluster
            .ctl(WITNESS, &["node", "remove", &id])
            .status
            .success(),
        "it is alive"
    );
    cluster.kill(BEHIND);
    cluster.wait_until_seen_down(BEHIND);
    cluster.operate(WITNESS, &["node", "remove", &id]);
    cluster.wait_until_settled(2);
    expect_values(&cluster, "new");
}

#[test]
fn small_files_that_are_damaged_are_replaced() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("partitions", "16"));
    let library = "#!lua name=one\nredis.register_function('one', function() return 1 end)";
    assert_eq!(
        cluster
            .client(DAMAGED)
            .call(&["FUNCTION", "LOAD", library])
            .text(),
        "one"
    );
    for name in ["FORMAT", "functions"] {
        cluster.kill(DAMAGED);
        let path = cluster.dir(DAMAGED).join(name);
        edit(&path, |bytes| bytes[0] ^= 1);
        cluster.restart(DAMAGED);
        assert!(path.with_extension("removed").exists());
        cluster.eventually(|| match cluster.client(DAMAGED).run("FCALL one 0") {
            reply if reply.integer() == Some(1) => Ok(()),
            reply => Err(reply.to_string()),
        });
    }
}
