//! Backups in a real S3 server.

mod faults;
mod providers;
mod relay;
mod store;
mod tool;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use coterie_harness::wait_until;

use relay::Relay;
use store::Store;
use tool::{Backup, assert_fails, digest, server, write};

fn now_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.expect("a time").as_millis() as u64
}

fn let_pass(duration: Duration) {
    let until_ms = now_ms() + duration.as_millis() as u64;
    wait_until("the clock goes on", || now_ms() > until_ms);
}

/// The scenarios share one server, which takes longer to start than most of them take to run.
#[test]
fn backups_in_a_bucket() {
    let store = Store::start();
    increments_are_restored_to_any_time(&store);
    expired_generations_are_deleted(&store);
    damage_is_found_without_a_restore(&store);
    listings_may_have_several_pages(&store);
    providers::demands_and_hiccups_need_no_variables(&store);
    providers::a_locked_generation_keeps_only_what_it_needs(&store);
    providers::archived_objects_are_named_and_not_built_on(&store);
}

fn increments_are_restored_to_any_time(store: &Store) {
    let (mut original, backup) = (server(), Backup::at("bucket/a b/é+/", store.site.port));
    assert_fails(
        &backup.output("restore", &original),
        &["no finished backup"],
    );
    write(&original, "DEBUG POPULATE 10000");
    let (first, populated) = (backup.run("backup", &original), digest(&original));
    write(&original, "SET precious 1");
    let before_mistake = digest(&original);
    let_pass(Duration::from_millis(100));
    let time_ms = now_ms();
    let_pass(Duration::from_millis(100));
    write(&original, "DEL precious key:1");
    let second = backup.run("backup", &original);
    assert_eq!([&first["bases"], &second["bases"]], [4, 0]);
    assert!(second["bytes"].as_u64() < first["bytes"].as_u64().map(|it| it / 10));

    // After a restart, the new bases are connected with the history in the bucket.
    original.kill();
    original.restart();
    write(&original, "SET later 1");
    let third = backup.run("backup", &original);
    assert_eq!([&third["bases"], &third["needs"]], [4, 1]);
    assert_eq!(backup.verified(&original), [1, 2, 3]);
    assert_eq!(backup.restored("restore"), digest(&original));
    assert_eq!(backup.restored("restore --generation 1"), populated);
    let until = format!("restore --until {time_ms}");
    assert_eq!(backup.restored(&until), before_mistake);
}

fn expired_generations_are_deleted(store: &Store) {
    let (original, backup) = (server(), Backup::at("bucket/kept", store.site.port));
    write(&original, "SET key 1");
    store.put("kept/notes/mine");
    for line in ["backup", "backup", "backup --full --keep 1h"] {
        backup.run(line, &original);
    }
    assert_eq!(backup.verified(&original), [1, 2, 3]);
    let_pass(Duration::from_secs(1));
    write(&original, "SET key 2");
    backup.run("backup --keep 1s --full-every 1h", &original);
    assert_eq!(backup.verified(&original), [3, 4]);
    assert!(store.keys("kept/")[0].starts_with("kept/000003/"));
    assert_eq!(store.keys("kept/notes"), ["kept/notes/mine"]);
    assert_eq!(backup.restored("restore"), digest(&original));
}

fn damage_is_found_without_a_restore(store: &Store) {
    let (original, backup) = (server(), Backup::at("bucket/damaged", store.site.port));
    write(&original, "DEBUG POPULATE 100");
    backup.run("backup", &original);
    let keys = store.keys("damaged/");
    let key = keys.iter().find(|it| it.ends_with("partition-00002"));
    let key = key.expect("an object");
    store.put(key);
    let verify = || backup.output("backup --verify", &original);
    assert_fails(
        &verify(),
        &[&format!("s3://bucket/{key} has the wrong size")],
    );
    store.delete(key);
    assert_fails(&verify(), &[&format!("s3://bucket/{key} is missing")]);
    assert_fails(&backup.output("backup", &original), &["With --full"]);
    backup.run("backup --full", &original);
    assert_eq!(backup.restored("restore"), digest(&original));
}

fn listings_may_have_several_pages(store: &Store) {
    // They fill the first page of the prefix, since they sort before all generations.
    (0..1000).for_each(|number| store.put(&format!("paged/0-{number}")));
    let continued = Arc::new(AtomicUsize::new(0));
    let count = continued.clone();
    let relay = Relay::start(store.site.port, move |request| {
        count.fetch_add(request.contains("continuation-token").into(), SeqCst);
        None
    });
    let (original, backup) = (server(), Backup::at("bucket/paged", relay.port));
    for generation in 1..=2 {
        write(&original, "INCR runs");
        assert_eq!(backup.run("backup", &original)["generation"], generation);
    }
    assert_eq!(backup.restored("restore"), digest(&original));
    assert!(continued.load(SeqCst) > 0);
}
