//! The target `coterie::cluster` in filters of log messages, which stands for modules of several crates.

const CLUSTER: &str = "coterie::cluster";
const CLUSTER_MODULES: [&str; 3] = [
    "coterie_cluster",
    "coterie_replication",
    "coterie::running::cluster",
];

/// Adds a directive for each of these modules. They come first: of two for one module, the later wins.
pub(crate) fn with_cluster_modules(filter: &str) -> String {
    let levels = (filter.split(','))
        .filter_map(|it| it.trim_start().strip_prefix(CLUSTER))
        .filter(|level| level.is_empty() || level.starts_with('='));
    let added = levels.flat_map(|level| CLUSTER_MODULES.map(|it| format!("{it}{level},")));
    String::from_iter(added) + filter
}

#[cfg(test)]
mod tests {
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    use super::*;

    #[test]
    fn one_target_covers_the_modules_of_a_cluster() {
        let nested = "coterie_replication=trace,coterie::cluster=off";
        for (filter, target, is_shown) in [
            ("info,coterie=debug", "coterie_disk::wal::log", true),
            ("info,coterie::cluster=debug", "coterie_disk::wal", false),
            ("coterie::cluster=debug", "coterie::running::cluster", true),
            ("coterie::cluster=debug", "coterie_cluster::topology", true),
            ("coterie::cluster", "coterie_replication::peers", true),
            ("coterie::clusters=debug", "coterie_cluster", false),
            (nested, "coterie_replication::peers", true),
            (nested, "coterie_cluster::topology", false),
        ] {
            let targets: Targets = with_cluster_modules(filter).parse().unwrap();
            let shows = targets.would_enable(target, &Level::DEBUG);
            assert_eq!(shows, is_shown, "{filter}: {target}");
        }
    }
}
