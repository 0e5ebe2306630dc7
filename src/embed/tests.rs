//! An embedded node without the allocator's statistics, as in a program with its own allocator. See
//! `crates/executor/src/telemetry/memory.rs`.

use std::collections::HashMap;

use coterie_config::Config;
use coterie_protocol::Frame;
use coterie_protocol::api::Commands;
use tempfile::TempDir;

use super::{Database, Node};

const MAXMEMORY: usize = 2 << 20;
const VALUE: [u8; 16 << 10] = [7; _];
/// The number of values that would fill `maxmemory`.
const CAPACITY: usize = MAXMEMORY / VALUE.len();

fn start() -> (TempDir, Node) {
    let directory = tempfile::tempdir().unwrap();
    let mut config = Config::default();
    config.maxmemory = MAXMEMORY as u64;
    let builder = Node::builder().config(config).listen(false);
    let node = builder.directory(directory.path()).start().unwrap();
    (directory, node)
}

async fn info(database: &Database) -> HashMap<String, String> {
    let reply = database.command(&["INFO", "memory"]).await;
    let Ok(Frame::VerbatimString { data, .. }) = reply else {
        panic!("{reply:?}");
    };
    let lines = str::from_utf8(&data).unwrap().lines();
    let fields = lines.filter_map(|line| line.split_once(':'));
    fields
        .map(|(name, value)| (name.into(), value.into()))
        .collect()
}

/// Writes twice as much as fits, and returns the errors.
async fn overfill(database: &Database, prefix: &str) -> Vec<String> {
    let mut errors = Vec::new();
    for number in 0..2 * CAPACITY {
        let result = database.set(format!("{prefix}{number}"), VALUE).await;
        errors.extend(result.err().map(|error| error.to_string()));
    }
    errors
}

#[tokio::test]
async fn maxmemory_limits_the_dataset_whatever_the_program_allocates() {
    let _programs_own = std::hint::black_box(vec![1u8; 2 * MAXMEMORY]);
    let (_directory, node) = start();
    let database = node.database(0);
    for (policy, refused) in [
        ("noeviction", CAPACITY..CAPACITY * 3 / 2),
        ("allkeys-lru", 0..1),
    ] {
        let set_policy = ["CONFIG", "SET", "maxmemory-policy", policy];
        database.command(&set_policy).await.unwrap();
        let errors = overfill(&database, policy).await;
        assert!(refused.contains(&errors.len()), "{policy}: {errors:?}");
        assert!(errors.iter().all(|error| error.starts_with("OOM ")));
        let used: usize = info(&database).await["used_memory"].parse().unwrap();
        assert!(
            used.abs_diff(MAXMEMORY) < MAXMEMORY / 10,
            "{policy}: {used}"
        );
    }
    node.stop().await.unwrap();
}

#[tokio::test]
async fn what_needs_jemalloc_is_omitted_or_refused() {
    let (_directory, node) = start();
    let database = node.database(0);
    let info = info(&database).await;
    assert_eq!(info["mem_allocator"], "external");
    assert_ne!(info["used_memory_rss"], "0");

    let Ok(Frame::Map { data, .. }) = database.command(&["MEMORY", "STATS"]).await else {
        panic!("no map");
    };
    let stats = data.keys().map(|name| match name {
        Frame::BlobString { data, .. } => str::from_utf8(data).unwrap(),
        other => panic!("{other:?}"),
    });
    let names: Vec<_> = stats.chain(info.keys().map(String::as_str)).collect();
    assert!(names.contains(&"dataset.bytes"));
    for word in ["resident", "fragmentation", "overhead", "ratio", "startup"] {
        assert_eq!(names.iter().find(|name| name.contains(word)), None);
    }

    for subcommand in ["PURGE", "MALLOC-STATS"] {
        let error = database.command(&["MEMORY", subcommand]).await.unwrap_err();
        assert!(error.to_string().contains("feature 'jemalloc'"), "{error}");
    }
    node.stop().await.unwrap();
}
