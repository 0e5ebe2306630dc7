//! Filters of log messages that name modules where they stood in earlier versions.

/// Modules that moved within the crate `coterie` while it had all of them, and where they went.
const MOVED: [(&str, &str); 13] = [
    ("background", "running::background"),
    ("clients", "node::clients"),
    ("cluster", "running::cluster"),
    ("descriptors", "config::descriptors"),
    ("doors", "config::doors"),
    ("membership", "cluster::membership"),
    ("memory", "node::memory"),
    ("pubsub", "node::pubsub"),
    ("redis_files", "config::redis_files"),
    ("replication", "cluster::replication"),
    ("scripts", "lua::scripts"),
    ("topology", "cluster::topology"),
    ("transport", "cluster::transport"),
];

/// Modules of the crate `coterie` that are now in other crates.
const EXTRACTED: [(&str, &str); 31] = [
    ("acl", "coterie_config::acl"),
    ("api", "coterie_server::api"),
    ("changes", "coterie_feeds::changes"),
    ("clock", "coterie_base::clock"),
    ("cluster", "coterie_cluster"),
    ("cluster", "coterie_replication"),
    ("cluster::membership", "coterie_cluster::membership"),
    ("cluster::replication", "coterie_replication"),
    ("cluster::topology", "coterie_cluster::topology"),
    ("cluster::transport", "coterie_cluster::transport"),
    ("commands", "coterie_commands"),
    ("config", "coterie_config"),
    ("engine", "coterie_engine"),
    ("executor", "coterie_executor"),
    ("lasting", "coterie_base::lasting"),
    ("lua", "coterie_lua"),
    ("node", "coterie_executor::node"),
    ("order", "coterie_order"),
    ("rdb", "coterie_rdb"),
    ("redis_replication", "coterie_feeds::redis_replication"),
    ("regions", "coterie_feeds::regions"),
    ("running", "coterie_commands::import"),
    ("running", "coterie_executor::node::tiering"),
    ("running::import", "coterie_commands::import"),
    ("running::tiering", "coterie_executor::node::tiering"),
    ("server", "coterie_server"),
    ("service", "coterie_config::service"),
    ("store", "coterie_store"),
    ("tier", "coterie_disk::tier"),
    ("tls", "coterie_config::tls"),
    ("wal", "coterie_disk::wal"),
];

/// Adds a directive for the present module for each that names an earlier one. They come first: of two for one module,
/// the later wins.
pub(crate) fn with_present_names(filter: &str) -> String {
    let named = || {
        let directives = filter.split(',');
        directives.filter_map(|it| it.trim_start().strip_prefix("coterie::"))
    };
    let moved = Vec::from_iter(named().flat_map(|it| renamed(it, &MOVED)));
    let in_one_crate = moved.iter().map(String::as_str).chain(named());
    let mut directives = Vec::from_iter(in_one_crate.flat_map(|it| renamed(it, &EXTRACTED)));
    directives.extend(moved.iter().map(|it| format!("coterie::{it}")));
    directives.push(filter.to_owned());
    directives.join(",")
}

/// Returns a directive with each new name of the module that it begins with.
fn renamed(directive: &str, names: &[(&str, &str)]) -> Vec<String> {
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    let renamed = names.iter().filter_map(|(earlier, present)| {
        let rest = directive.strip_prefix(earlier)?;
        (!rest.starts_with(is_name)).then(|| format!("{present}{rest}"))
    });
    renamed.collect()
}

#[cfg(test)]
mod tests {
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    use super::*;

    #[test]
    fn earlier_names_filter_what_they_did() {
        let nested = "coterie::cluster::replication=trace,coterie::cluster=off";
        for (filter, target, is_shown) in [
            ("info,coterie=debug", "coterie_disk::wal::log", true),
            ("coterie::wal=debug", "coterie_disk::wal::log", true),
            ("coterie::wal=debug", "coterie_disk::tier", false),
            (
                "coterie::transport::link=trace",
                "coterie_cluster::transport::link",
                true,
            ),
            (
                "coterie::transport::link=trace",
                "coterie_cluster::transport::inbound",
                false,
            ),
            ("coterie::cluster=debug", "coterie::running::cluster", true),
            ("coterie::cluster=debug", "coterie_cluster::topology", true),
            ("coterie::cluster=debug", "coterie_replication", true),
            (nested, "coterie_replication::ordered", true),
            (nested, "coterie_cluster::topology", false),
            (
                "coterie::clients=debug",
                "coterie_executor::node::clients",
                true,
            ),
            (
                "coterie::clientship=debug",
                "coterie_executor::node::clients",
                false,
            ),
        ] {
            let targets: Targets = with_present_names(filter).parse().unwrap();
            let shows = targets.would_enable(target, &Level::DEBUG);
            assert_eq!(shows, is_shown, "{filter}: {target}");
        }
    }
}
