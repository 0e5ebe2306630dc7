//! `--keep` and `--full-every`, in a directory.

use std::fs;

use coterie_harness::wait_until;

use super::data::{digest, moment, run};
use super::tool::{Backup, number, server};

fn let_a_second_pass() {
    let until_ms = moment() + 1000;
    wait_until("the clock goes on", || moment() > until_ms);
}

fn generations(backup: &Backup) -> Vec<u64> {
    let report = backup.run("backup --verify", 0);
    let listed = report["generations"].as_array().expect("a list").iter();
    listed.map(|it| number(it, "generation")).collect()
}

#[test]
fn a_generation_is_deleted_once_no_time_in_the_period_needs_it() {
    let (original, backup) = (server(), Backup::new());
    let (port, client) = (original.port(), &mut original.connect());
    backup.run("backup --keep 1s", port);
    run(client, &["SET precious 1"]);
    let (before_mistake, time_ms) = (digest(client), moment());
    run(client, &["DEL precious"]);
    let_a_second_pass();

    // The full backup that is due must not hide the changes before it.
    let full = backup.run("backup --keep 1h --full-every 1s", port);
    assert_eq!(["generation", "needs"].map(|it| number(&full, it)), [3, 3]);
    assert_eq!(generations(&backup), [1, 2, 3]);
    let restored = backup.restored(&format!("restore --until {time_ms}"));
    assert_eq!(digest(&mut restored.connect()), before_mistake);

    // The third is older than the period by then, but the fourth needs it.
    let_a_second_pass();
    backup.run("backup --keep 1s --full-every 1h", port);
    assert_eq!(generations(&backup), [3, 4]);
    assert_eq!(number(&backup.run("backup --keep 1s", port), "needs"), 6);
    assert!(!backup.path("coterie-unfinished").exists());
    let restored = backup.restored("restore");
    assert_eq!(digest(&mut restored.connect()), digest(client));
}

#[test]
fn nothing_expires_while_backups_fail() {
    let (original, backup) = (server(), Backup::new());
    let (port, client) = (original.port(), &mut original.connect());
    let began_ms = moment();
    backup.run("backup", port);
    backup.run("backup --full", port);
    let ended_ms = moment();
    let keep = format!("backup --keep {}s", (ended_ms - began_ms).div_ceil(1000));
    wait_until("both are older than the period", || {
        moment() > 2 * ended_ms - began_ms + 1000
    });
    run(client, &["SET coterie:unfinished-restore other"]);
    backup.refuses(&keep, port, "a restore is not finished");
    assert_eq!(generations(&backup), [1, 2]);

    // With a damaged last generation, nobody knows what is needed.
    fs::write(backup.path("000002/MANIFEST"), "").expect("a file");
    backup.refuses("backup --keep 1s", port, "can't be deleted");
    assert!(backup.path("000001/MANIFEST").exists());
}

#[test]
fn only_generations_of_the_same_cluster_expire() {
    let (lost, empty, backup) = (server(), server(), Backup::new());
    fs::create_dir_all(backup.path("000001")).expect("a folder");
    fs::write(backup.path("000001/report"), "not ours").expect("a file");
    backup.run("backup --full", lost.port());
    backup.run("backup", empty.port());
    backup.run("backup --full", empty.port());
    let_a_second_pass();
    backup.run("backup --full --keep 1s", empty.port());
    let exists = ["000001/report", "000002", "000003", "000005"].map(|it| backup.path(it).exists());
    assert_eq!(exists, [true, true, false, true]);
}

#[test]
fn the_time_before_a_full_backup_is_kept() {
    let (original, backup) = (server(), Backup::new());
    let (port, client) = (original.port(), &mut original.connect());
    backup.run("backup", port);
    let_a_second_pass();
    run(client, &["SET precious 1"]);
    let (before_mistake, time_ms) = (digest(client), moment());
    run(client, &["DEL precious"]);
    let full = backup.run("backup --full --keep 1s", port);
    // On a busy machine, the backup may outlast the period.
    if time_ms + 1000 >= number(&full, "until_ms") {
        let restored = backup.restored(&format!("restore --until {time_ms}"));
        assert_eq!(digest(&mut restored.connect()), before_mistake);
    }
}

#[test]
fn a_replacement_that_was_restored_may_shrink() {
    let (lost, new, backup) = (server(), server(), Backup::new());
    run(&mut lost.connect(), &["MSET a 1 b 2 c 3 d 4"]);
    backup.run("backup", lost.port());
    backup.run("backup", new.port());
    backup.refuses("restore", new.port(), "of another cluster");
    backup.run("restore --generation 1", new.port());
    for deletion in ["DEL a", "DEL b c"] {
        run(&mut new.connect(), &[deletion]);
        backup.run("backup", new.port());
    }
    assert_eq!(number(&backup.run("restore", server().port()), "keys"), 1);
}
