//! Filters of log messages that name modules where they stood in earlier versions.

/// Earlier modules that log, and where they are now, below `coterie::`.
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

/// Adds a directive for the present module for each that names an earlier one. They come first: of two for one module,
/// the later wins.
pub(super) fn with_present_names(filter: &str) -> String {
    let mut directives: Vec<String> = Vec::new();
    for directive in filter.split(',') {
        let Some(path) = directive.trim_start().strip_prefix("coterie::") else {
            continue;
        };
        let is_name = |c: char| c.is_alphanumeric() || c == '_';
        let (module, rest) = path.split_at(path.find(|c| !is_name(c)).unwrap_or(path.len()));
        if let Some((_, present)) = MOVED.iter().find(|(earlier, _)| *earlier == module) {
            directives.push(format!("coterie::{present}{rest}"));
        }
    }
    directives.push(filter.to_owned());
    directives.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_names_filter_what_they_did() {
        for (filter, expected) in [
            ("info,coterie=debug", "info,coterie=debug"),
            (
                "warn,coterie::transport::link=trace",
                "coterie::cluster::transport::link=trace,warn,coterie::transport::link=trace",
            ),
            (
                "coterie::cluster=off",
                "coterie::running::cluster=off,coterie::cluster=off",
            ),
            ("coterie::clientship", "coterie::clientship"),
            ("coterie::wal=debug", "coterie::wal=debug"),
        ] {
            assert_eq!(with_present_names(filter), expected);
        }
    }
}
