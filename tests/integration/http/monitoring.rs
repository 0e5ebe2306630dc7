//! The dashboard and the alert rules in `tools/monitoring/` name metrics that exist.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use coterie_harness::site::server;
use coterie_harness::wait_until;

fn read(file: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{file}: {error}"))
}

/// Returns the words of a text that look like names of metrics, but for those of the program and its like.
fn names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let is_metric = |word: &&str| {
        let rest = word
            .strip_prefix("redis_")
            .or(word.strip_prefix("coterie_"));
        rest.is_some_and(|rest| !["", "exporter"].contains(&rest))
    };
    words.filter(is_metric).collect()
}

#[test]
fn every_metric_that_is_named_exists() {
    let (_server, site) = server(&[]);
    let mut scrape = String::new();
    wait_until("the keys are counted", || {
        scrape = site.text("/metrics");
        scrape.contains("coterie_keys_counted 1")
    });
    let existing = names(&scrape);
    for file in [
        "tools/monitoring/dashboard.json",
        "tools/monitoring/alerts.yml",
    ] {
        let text = read(file);
        let named = names(&text);
        assert!(named.len() > 10, "{file}");
        let missing: Vec<_> = named.difference(&existing).collect();
        assert!(missing.is_empty(), "{file}: {missing:?}");
    }
}

#[test]
fn every_panel_of_the_dashboard_has_a_query() {
    let dashboard = read("tools/monitoring/dashboard.json");
    let dashboard: serde_json::Value = serde_json::from_str(&dashboard).expect("JSON");
    let panels = dashboard["panels"].as_array().expect("panels");
    assert!(panels.len() > 10);
    for panel in panels {
        let query = panel["targets"][0]["expr"].as_str().unwrap_or_default();
        assert!(!names(query).is_empty(), "{}", panel["title"]);
    }
}
