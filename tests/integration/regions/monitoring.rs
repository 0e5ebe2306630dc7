//! The link between regions in `INFO`, in metrics, in the console and in the doctor's findings.

use coterie_harness::site::Site;
use coterie_harness::{Cluster, Setup, free_port, wait_until};

use super::{client, follow, setup, side};

fn monitored() -> (Cluster, Site) {
    let site = Site::at(free_port());
    (
        Cluster::start(setup(1).flag("http-port", &site.port.to_string())),
        site,
    )
}

fn wait_for_finding(side: &Cluster, code: i32, words: &str) {
    side.eventually(|| {
        let output = side.ctl(0, &["doctor"]);
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        (output.status.code() == Some(code) && text.contains(words))
            .then_some(())
            .ok_or(text)
    });
}

#[test]
fn both_sides_report_the_lag_and_a_broken_link() {
    let ((mut primary, primary_site), (mut standby, standby_site)) = (monitored(), monitored());
    assert_eq!(primary_site.metric("coterie_region_linked"), Some(0.0));
    client(&primary).expect_ok(&format!("SET key {}", "a".repeat(30_000)));
    follow(&standby, &primary);
    for (side, site, role) in [
        (&primary, &primary_site, "primary"),
        (&standby, &standby_site, "standby"),
    ] {
        wait_for_finding(side, 0, "ms behind");
        assert_eq!(
            site.metric(&format!("coterie_region_info{{role=\"{role}\"}}")),
            Some(1.0)
        );
        assert!(site.metric("coterie_change_log_max_bytes") > Some(0.0));
        assert!(client(side).info("region_link_uncompressed_bytes") >= 30_000);
        wait_until("the page shows the link", || {
            let nodes = site.json("/api/nodes");
            let mut regions = nodes.as_object().unwrap().values().map(|it| &it["region"]);
            regions.any(|it| it["role"] == role && it["isUp"] == true && it["lagMs"].is_u64())
        });
    }

    standby.kill(0);
    wait_for_finding(&primary, 3, "other region is down");
    client(&primary).expect_ok("CONFIG SET region-max-lag-ms 1000");
    wait_for_finding(&primary, 2, "region-max-lag-ms 0");
    assert!(primary_site.metric("coterie_region_lag_seconds") >= Some(1.0));
    standby.restart(0);
    wait_for_finding(&standby, 0, "ms behind");

    primary.kill(0);
    wait_for_finding(&standby, 3, "other region is down");
    assert_eq!(standby_site.metric("coterie_region_link_up"), Some(0.0));
    assert!(standby_site.text("/api/findings").contains("region-down"));
    wait_until("the lag grows", || {
        client(&standby).info("region_lag_ms") > 1000
    });
}

#[test]
fn the_primary_reports_a_standby_that_is_stuck_in_a_new_copy() {
    let (primary, mut standby) = (side(1), Cluster::start(setup(1).flag("maxmemory", "20mb")));
    follow(&standby, &primary);
    wait_for_finding(&primary, 0, "ms behind");
    standby.kill(0);
    let mut writer = client(&primary);
    writer.expect_ok("CONFIG SET change-log-size 0");
    // Unlike strings, hashes turn out to be too large only while they are loaded.
    for number in 0..80 {
        writer.call(&["HSET", &format!("key:{number}"), "f", &"x".repeat(400_000)]);
    }
    writer.expect_ok("CONFIG SET change-log-size 1gb");
    standby.restart(0);
    wait_for_finding(&primary, 3, "exceeds the standby's 'maxmemory'");
    wait_for_finding(&primary, 3, "not known to have a complete copy");

    client(&standby).expect_ok("CONFIG SET maxmemory 100mb");
    wait_for_finding(&primary, 0, "ms behind");
}

#[test]
fn a_fenced_side_fails_all_checks() {
    for is_cluster in ["yes", "no"] {
        assert_fenced_fails(setup(1).flag("cluster-enabled", is_cluster));
    }
}

fn assert_fenced_fails(primary: Setup) {
    let (site, standby) = (Site::at(free_port()), side(1));
    let mut primary = Cluster::empty(primary.flag("http-port", &site.port.to_string()));
    primary.add();
    follow(&standby, &primary);
    assert_eq!(site.get("/health/ready").status, 200);
    standby.operate(0, &["region", "promote"]);
    wait_for_finding(&primary, 2, "its standby was promoted");
    assert_eq!(site.json("/api/session")["isFenced"], true);
    let (ready, status) = (
        site.get("/health/ready"),
        primary.ctl(0, &["cluster", "status"]),
    );
    assert!(
        ready.status == 503 && ready.body.contains("fenced"),
        "{ready:?}"
    );
    assert_eq!(status.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&status.stdout).contains("fenced"));
}
