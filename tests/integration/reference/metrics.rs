//! Generates `metrics.md` from a scrape in which every metric has a sample, and so shows its labels.

use std::collections::{BTreeMap, BTreeSet};

use coterie_harness::site::Site;
use coterie_harness::{Authority, Cluster, Link, Setup, free_port, repository};

use super::{assert_current, code_list, source};

/// Returns the name and the table row of a metric; `None` if it has no sample.
fn row(family: &str) -> Option<(String, String)> {
    let mut lines = family.lines();
    let (name, help) = lines.next()?.split_once(' ')?;
    let (_, kind) = lines.next()?.rsplit_once(' ')?;
    let labels = lines.next()?.split_once('{').unwrap_or_default().1;
    let labels = labels
        .split("\",")
        .filter_map(|it| Some(it.split_once('=')?.0));
    let row = format!("| `{name}` | {kind} | {} | {help} |\n", code_list(labels));
    Some((name.to_owned(), row))
}

/// Returns the rows of all metrics by name. Some have samples only with another node, with TLS, or after an error.
fn scrape() -> BTreeMap<String, String> {
    let site = Site::at(free_port());
    let setup = Setup::new(2, Link::Loopback).node_flag(0, "http-port", &site.port.to_string());
    let authority = Authority::new("ours");
    let identity = authority.issue("node");
    let flags = identity.flags().into_iter().chain([("tls-cluster", "yes")]);
    let cluster = Cluster::start(flags.fold(setup, |it, (name, value)| it.flag(name, value)));
    assert!(cluster.client(0).run("NONSENSE").is_error("ERR"));
    let mut rows = BTreeMap::new();
    cluster.eventually(|| {
        rows = (site.text("/metrics").split("# HELP ").skip(1))
            .map(|family| row(family).ok_or_else(|| format!("no sample: {family}")))
            .collect::<Result<_, _>>()?;
        Ok(())
    });
    rows
}

#[test]
fn the_page_is_current() {
    let rows = scrape();
    let code = source(&repository().join("src/http/metrics"));
    let mut page = String::new();
    for (prefix, heading) in [
        ("coterie_", "Coterie metrics"),
        ("redis_", "Redis-compatible metrics"),
    ] {
        page += &format!(
            "\n## {heading}\n\n| Name | Type | Labels | Meaning |\n| --- | --- | --- | --- |\n"
        );
        let names: BTreeSet<_> = code
            .split('"')
            .filter(|it| it.starts_with(prefix))
            .collect();
        for name in names {
            // A metric that only a special state produces must not go unnoticed.
            let is_label = rows["redis_instance_info"].contains(&format!("`{name}`"));
            assert!(
                rows.contains_key(name) || is_label,
                "the scrape lacks {name}"
            );
            page.extend(rows.get(name).cloned());
        }
    }
    assert_eq!(page.matches("\n| `").count(), rows.len());
    assert_current("metrics.md", &page);
}
