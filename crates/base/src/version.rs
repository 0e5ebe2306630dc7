//! The version of the product, and those of its data format and protocol.

use std::sync::OnceLock;

use coterie_protocol::internal::NEWEST_VERSION;

use crate::cluster_version::ClusterVersion;

/// The version of the product.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The format of data directories that this build writes once an upgrade is finalized.
pub const DATA_FORMAT: u32 = ClusterVersion::NEWEST.format();

/// The newest version of the protocol between nodes that this build speaks.
pub const PROTOCOL: u16 = NEWEST_VERSION;

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Notes the commit of this build. A constant in this crate would rebuild all others after each commit.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// Returns the commit of this build.
pub fn commit() -> &'static str {
    COMMIT.get().unwrap_or(&"unknown")
}

/// Returns what `--version` prints after the name of a program.
pub fn description() -> String {
    let commit = commit();
    format!("{VERSION} (commit {commit}, data format {DATA_FORMAT}, protocol {PROTOCOL})")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Cargo takes all of 0.1.x for compatible, so the requirements of users keep matching.
    #[test]
    fn the_version_rises_with_the_data_format() {
        assert_eq!(VERSION, ClusterVersion::NEWEST.to_string());
    }
}
