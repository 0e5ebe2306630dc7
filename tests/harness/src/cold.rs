//! Runs tests with all values on disk, which `COTERIE_TEST_COLD=1` asks for.

use std::sync::Mutex;

use crate::{Connection, Protocol};

/// With these flags, a server moves every value to disk in the background.
pub const FLAGS: [(&str, &str); 2] = [("disk-tier", "yes"), ("disk-tier-spill", "always")];

pub fn is_requested() -> bool {
    std::env::var_os("COTERIE_TEST_COLD").is_some_and(|value| value == "1")
}

/// Returns the number of values that the node has read from disk since its start.
pub fn reads(node: &mut Connection) -> u64 {
    node.info("disk_tier_reads")
}

/// Checks that no thread which serves several clients has waited for a value.
#[track_caller]
pub fn assert_never_blocked(node: &mut Connection) {
    assert_eq!(node.info("disk_tier_blocking_reads"), 0, "blocking reads");
}

/// Spills the values of a server through a connection of its own, since others may be in a transaction.
pub(crate) struct Spiller {
    port: u16,
    connection: Mutex<Option<Connection>>,
}

impl Spiller {
    pub fn new(port: u16) -> Self {
        let connection = Mutex::new(None);
        Spiller { port, connection }
    }

    /// Returns once all values are cold, or at once if a test has stopped the server or asks for a password.
    pub fn spill(&self) {
        let spill = |mut connection: Connection| {
            let reply = connection.try_run("DEBUG SPILL").ok()?;
            assert!(!reply.is_error("ERR"), "{reply}");
            reply.is_ok().then_some(connection)
        };
        let mut connection = self.connection.lock().expect("no spill has failed");
        // A restart ends the earlier connection.
        *connection = (connection.take().and_then(spill))
            .or_else(|| spill(Connection::open(self.port, Protocol::Resp2).ok()?));
    }
}
