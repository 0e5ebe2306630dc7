//! A follower in the single layout, which stands in for a standalone server.

use super::{Options, Program, Server};
use crate::{free_port, wait_until};

/// Enough for most commands with several keys to span partitions, and few enough for a fast start.
const PARTITIONS: &str = "8";

impl Options {
    #[must_use]
    pub fn follower(self) -> Self {
        Self {
            is_follower: true,
            ..self
        }
    }
}

impl Server {
    /// Starts a follower with default options.
    pub fn follower() -> Self {
        Self::start(Options::new(Program::Subject).follower())
    }

    /// Returns the server that executes this one's data commands.
    pub fn leader(&self) -> &Server {
        self.leader.as_deref().unwrap_or(self)
    }

    /// Starts a cluster of two nodes that call themselves standalone, and returns the one that leads nothing.
    pub(super) fn start_with_leader(mut options: Options) -> Result<Self, String> {
        options.is_follower = false;
        let partitions = match options.flags.iter().position(|it| it.0 == "partitions") {
            Some(index) => options.flags.remove(index).1,
            None => std::env::var("COTERIE_TEST_PARTITIONS").unwrap_or(PARTITIONS.to_owned()),
        };
        let options = options
            .flag("layout", "single")
            .flag("partitions", &partitions)
            .flag("failure-timeout-ms", "20000")
            .flag("write-timeout-ms", "10000");
        let node = || {
            options
                .clone()
                .flag("cluster-port", &free_port().to_string())
        };
        let leader = Server::try_start(node())?;
        let mut follower =
            Server::try_start(node().flag("join", &format!("127.0.0.1:{}", leader.port)))?;
        let mut client = leader.connect();
        wait_until("the first node leads the second", || {
            let mut has =
                |command, line: &str| client.run(command).text().lines().any(|it| it == line);
            has("INFO cluster", "cluster_known_nodes:2")
                && has("INFO cluster", "cluster_moving_partitions:0")
                && has("INFO stats", &format!("led_partitions:{partitions}"))
                && client.run("WAIT 1 10").integer() == Some(1)
        });
        follower.leader = Some(Box::new(leader));
        Ok(follower)
    }
}
