//! Stores the longest extension of leases that this node gives, so that it keeps to them after a restart (R9).
//!
//! The setting can't tell that, because the next process may start with a lower one.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use coterie_base::clock::now_ns;
use coterie_base::offload::offload;
use coterie_consensus::{EXTENSION_MAX_NS, Lender};
use coterie_disk::wal::{SystemFiles, replace_file};
use tokio::time::sleep;

use crate::Replication;

/// A line with a number of nanoseconds. A node that has never extended a lease has no such file.
const FILE: &str = "LEASE";
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Returns the lender of a starting node. Blocks on the disk.
pub(crate) fn recover(directory: &Path) -> Lender {
    coterie_base::test_hooks::inject_bug!(ForgetsLeaseExtension, return Lender::new(now_ns(), 0));
    let stored = read(directory);
    if stored.is_none() {
        tracing::warn!(
            "the file {FILE} is unreadable: this node waits out the longest possible lease before it votes"
        );
    }
    let mut lender = Lender::new(now_ns(), stored.unwrap_or(EXTENSION_MAX_NS));
    lender.extension_max = stored.unwrap_or(0);
    lender
}

fn read(directory: &Path) -> Option<u64> {
    match std::fs::read_to_string(directory.join(FILE)) {
        Ok(text) => (text.strip_suffix('\n')?.parse().ok()).filter(|it| *it <= EXTENSION_MAX_NS),
        Err(error) => (error.kind() == ErrorKind::NotFound).then_some(0),
    }
}

/// Makes the limit follow `cluster-round-trip-ms`. The file covers all running leases at every moment.
pub async fn run(replication: Arc<Replication>) {
    let leases = &replication.linearizable.leases;
    loop {
        let wanted = replication.lease_extension();
        if leases.lender.lock().extension_max == wanted {
            leases.configured.notified().await;
            continue;
        }
        let bound_until = {
            let mut lender = leases.lender.lock();
            lender.extension_max = lender.extension_max.min(wanted);
            lender.bound_until()
        };
        sleep(Duration::from_nanos(bound_until.saturating_sub(now_ns()))).await;
        let (log, text) = (replication.engine.log().clone(), format!("{wanted}\n"));
        match offload(move || replace_file(&SystemFiles, log.directory(), FILE, &text)).await {
            Ok(()) => leases.lender.lock().extension_max = wanted,
            Err(error) => {
                tracing::warn!(%error, "can't store the duration of leases, so this node gives no longer ones");
                sleep(RETRY_AFTER).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_file_stands_for_the_longest_lease() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(read(directory.path()), Some(0));
        for text in ["", "160", "-1\n", "18446744073709551615\n"] {
            std::fs::write(directory.path().join(FILE), text).unwrap();
            let (before, lender) = (now_ns(), recover(directory.path()));
            assert!(lender.bound_until() > before + EXTENSION_MAX_NS, "{text}");
            assert_eq!(lender.extension_max, 0);
        }
    }
}
