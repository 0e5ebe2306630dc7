//! Lets the nodes of a target exceed `maxmemory` a little during a restore, so that the backup of a full server fits.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use super::nodes::Cluster;
use crate::client::Target;

/// Time for which nodes grant it, and so for which it outlasts a restore that is killed.
const LEASE: Duration = Duration::from_secs(60);

/// Does some work while the lease is renewed.
pub fn with_headroom<T>(target: &Target, work: impl FnOnce() -> T) -> T {
    let Ok(mut cluster) = Cluster::find(target) else {
        return work();
    };
    let mut lease = move |time: Duration| {
        for mut node in cluster.nodes() {
            // The user may lack the permission. If keys then don't fit, the restore says so.
            let _ = node
                .client
                .call(&["COTERIE.BACKUP", "HEADROOM", &time.as_secs().to_string()]);
        }
    };
    lease(LEASE);
    thread::scope(|scope| {
        let (_working, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            while ended.recv_timeout(LEASE / 6) == Err(RecvTimeoutError::Timeout) {
                lease(LEASE);
            }
            lease(Duration::ZERO);
        });
        work()
    })
}
