//! The chunks of module values on the disk tier.

use coterie_harness::cold::{assert_never_blocked, reads};
use coterie_harness::{Cluster, Connection, Server, wait_until};

use super::large::{add_samples, run};
use crate::backup::data::digest;
use crate::backup::tool::options;
use crate::disk_tier::{damage, spill};
use crate::regions;

const SAMPLES: usize = 5000;

fn tiered() -> Server {
    Server::start(options().flag("disk-tier", "yes").flag("maxmemory", "1gb"))
}

fn fill(client: &mut Connection, key: &str) {
    client.expect_ok(&format!("TS.CREATE {key} DUPLICATE_POLICY last"));
    add_samples(client, key, SAMPLES);
}

fn count(client: &mut Connection, key: &str) -> usize {
    client.run(&format!("TS.RANGE {key} - +")).items().len()
}

/// Damages one of the first chunks.
fn damage_chunk(dir: &std::path::Path) {
    let files = std::fs::read_dir(dir.join("values")).unwrap();
    let largest = files
        .map(|it| std::fs::read(it.unwrap().path()).unwrap())
        .max_by_key(Vec::len);
    damage(dir, &largest.unwrap()[6000..6032]);
}

#[test]
fn chunks_are_read_singly_collected_and_return_without_the_tier() {
    let mut server = tiered();
    let client = &mut server.connect();
    fill(client, "s");
    (0..20).for_each(|it| drop(run(client, &format!("COPY s garbage:{it}"))));
    let memory = |client: &mut Connection| client.run("MEMORY USAGE s").integer().unwrap();
    let resident = memory(client);
    spill(client);
    assert!(client.info("disk_tier_value_bytes") > resident as u64 / 2);
    // Cold chunks count as if they were loaded.
    assert!(memory(client) > resident / 2);
    run(client, "TS.ADD s 9000 1|TS.GET s|TS.INFO s");
    assert_eq!(reads(client), 0);
    run(client, "TS.RANGE s 5 6");
    assert_eq!(reads(client), 1);
    run(
        client,
        "MULTI|TS.ADD s 9001 1|TS.ADD s 2000 7|EXEC|TS.DEL s 1 1002|DEBUG SPILL|DUMP s",
    );
    assert_never_blocked(client);

    (0..20).for_each(|it| drop(run(client, &format!("DEL garbage:{it}"))));
    let before = digest(client);
    // So little garbage is collected only when space is short.
    client.expect_ok("CONFIG SET disk-tier-max-size 1mb");
    wait_until("files are collected", || {
        client.info("disk_tier_reclaimed_bytes") > 0
    });
    client.expect_ok("DEBUG RELOAD");
    server.kill();
    server.restart();
    let client = &mut server.connect();
    assert!(client.info("disk_tier_value_bytes") > resident as u64 / 4);
    assert_eq!(
        (count(client, "s"), &digest(client)),
        (SAMPLES - 1000, &before)
    );
    client.expect_ok("CONFIG SET disk-tier no");
    wait_until("the files are gone", || client.info("disk_tier_files") == 0);
    assert_eq!(digest(client), before);
}

#[test]
fn joined_and_blocked_reads_load_their_chunks() {
    let server = tiered();
    let (client, reader) = (&mut server.connect(), &mut server.connect());
    fill(client, "s");
    fill(client, "t");
    let joined = client.run("TS.NRANGE 2 s t - +");
    assert_eq!(joined.items().len(), SAMPLES);
    spill(client);
    assert_eq!(client.run("TS.NRANGE 2 s t - +"), joined);

    // It begins within a chunk, which it needs to tell whether enough samples follow.
    let wanted = client.run("TS.READ s 5").items().len() + 2;
    let line = format!("TS.READ s 5 BLOCK 0 {wanted}\r\n");
    reader.send(line.as_bytes()).unwrap();
    wait_until("the reader waits", || client.info("clients_in_queues") == 1);
    let before = reads(client);
    run(
        client,
        "DEBUG SPILL|TS.ADD s 9000 1|DEBUG SPILL|TS.ADD s 9001 1",
    );
    assert_eq!(reader.read().items().len(), wanted);
    assert!(reads(client) > before);
}

#[test]
fn series_outgrow_the_memory_limit() {
    let server = Server::start(options().flag("disk-tier", "yes").flag("maxmemory", "32mb"));
    let client = &mut server.connect();
    fill(client, "s");
    let expected = client.run("TS.RANGE s - +");
    // Each has about 40 KiB.
    for number in 0..1200 {
        run(client, &format!("COPY s {number}"));
    }
    for number in (0..1200).step_by(40) {
        run(
            client,
            &format!("TS.ADD {number} 0 1|TS.ADD {number} 9000 1"),
        );
        assert_eq!(
            client.run(&format!("TS.RANGE {number} 1 {SAMPLES}")),
            expected
        );
    }
    assert!(reads(client) > 0);
    assert_never_blocked(client);
}

#[test]
fn a_damaged_chunk_fails_only_the_commands_that_need_it() {
    let mut server = tiered();
    fill(&mut server.connect(), "s");
    spill(&mut server.connect());
    damage_chunk(&server.dir());
    for _ in 0..2 {
        let client = &mut server.connect();
        for line in [
            "TS.RANGE s - +",
            "DUMP s",
            "COPY s t",
            "DEBUG OBJECT s",
            "DEBUG DIGEST",
        ] {
            assert!(client.run(line).is_error("DAMAGED"), "{line}");
        }
        wait_until("the damage is noted", || {
            client.info("disk_tier_damaged_keys") == 1
        });
        run(client, "TS.RANGE s 3000 +|TS.ADD s 9000 1|DEBUG RELOAD");
        server.kill();
        server.restart();
    }
    run(&mut server.connect(), "TS.DEL s 0 3000");
    assert_eq!(count(&mut server.connect(), "s"), SAMPLES - 2999);
}

#[test]
fn a_cluster_repairs_a_damaged_chunk() {
    let cluster = Cluster::start(
        regions::setup(3)
            .flag("disk-tier", "yes")
            .flag("maxmemory", "1gb"),
    );
    let leader = cluster.only_leader();
    let client = &mut cluster.client(leader);
    fill(client, "s");
    cluster.wait_until_replicas_agree(3);
    (0..3).for_each(|node| spill(&mut cluster.client(node)));
    damage_chunk(&cluster.dir(leader));
    assert!(client.run("TS.RANGE s - +").is_error("DAMAGED"));
    wait_until("the repair", || client.info("repaired_keys") == 1);
    assert_eq!(count(client, "s"), SAMPLES);
    cluster.wait_until_replicas_agree(3);
}
