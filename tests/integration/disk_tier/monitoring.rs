//! The disk tier in `INFO`, in metrics and in the console.

use coterie_harness::{cold, site, wait_until};

use super::{damage, noise, spill};

#[test]
fn sizes_hits_and_damage_are_reported() {
    let (server, site) = site::server(&cold::FLAGS);
    let mut client = server.connect();
    let random = noise(1, 2000);
    assert!(client.call(&[&b"SET"[..], b"random", &random]).is_ok());
    client.expect_ok(&format!("SET text {}", "a".repeat(30_000)));
    // Expiring fields keep a hash in memory.
    assert_eq!(
        client.run("HSETEX hot EX 9000 FIELDS 1 f v").integer(),
        Some(1)
    );
    spill(&mut client);
    let hits = client.info("disk_tier_hits");
    assert_eq!(client.run("GET text").text().len(), 30_000);
    assert_eq!(client.run("HGET hot f").text(), "v");

    for (field, metric, expected) in [
        ("keys", "keys", 2),
        ("value_bytes", "value_bytes", 32_000),
        ("hits", "hits_total", hits + 1),
        ("misses", "misses_total", 1),
        ("reads", "read_duration_seconds_count", 1),
    ] {
        assert_eq!(
            client.info(&format!("disk_tier_{field}")),
            expected,
            "{field}"
        );
        assert_eq!(
            site.metric(&format!("coterie_disk_tier_{metric}")),
            Some(expected as f64),
            "{metric}"
        );
    }
    let live = client.info("disk_tier_live_bytes");
    assert!((2000..2500).contains(&live) && client.info("disk_tier_disk_bytes") >= live);
    wait_until("the page shows the tier", || {
        let nodes = site.json("/api/nodes");
        let mut tiers = nodes
            .as_object()
            .unwrap()
            .values()
            .map(|it| &it["diskTier"]);
        tiers.any(|it| it["keys"] == 2 && it["compressionRatio"].as_f64() > Some(10.0))
    });

    assert!(!site.text("/api/findings").contains("tier-"));
    damage(&server.dir(), &random[100..132]);
    assert!(client.run("GET random").is_error("DAMAGED"));
    wait_until("the doctor reports it", || {
        site.text("/api/findings").contains("tier-damaged")
    });
    client.run("FLUSHALL");
    for field in ["keys", "damaged_keys", "live_bytes", "stub_bytes"] {
        assert_eq!(client.info(&format!("disk_tier_{field}")), 0, "{field}");
    }
}
