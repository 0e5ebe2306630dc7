//! Distant sites: a network namespace each, with delayed packets between them. This needs root.

use std::{fs::File, net::Ipv4Addr, os::fd::AsFd, time::Duration};

use coterie_torture::network::{Host, Network, Path};
use rustix::thread::move_into_link_name_space;

use crate::{
    control::Control,
    error::{Context, Result},
    server::Launcher,
};

/// Round trip between two sites.
pub const ROUND_TRIP: Duration = Duration::from_millis(80);
const OWN_NAMESPACE: &str = "/proc/thread-self/ns/net";

/// Returns sites and their network, which must outlive their use. The delay of each packet varies in both directions by
/// up to `jitter`.
pub fn connected(count: usize, jitter: Duration) -> Result<(Network, Vec<Site>)> {
    let (network, mut sites) = (Network::new(0), Vec::new());
    let path = Path {
        delay: ROUND_TRIP / 2 - jitter,
        jitter: 2 * jitter,
        ..Path::default()
    };
    for number in 0..count {
        let host = network
            .try_add_host()
            .context("making a network namespace, which needs root and `ip`")?;
        let namespace = host
            .run(|| File::open(OWN_NAMESPACE))
            .context(OWN_NAMESPACE)?;
        network.set_between(&[number], &Vec::from_iter(0..number), path);
        sites.push(Site { host, namespace });
    }
    Ok((network, sites))
}

pub struct Site {
    host: Host,
    namespace: File,
}

impl Site {
    pub fn address(&self) -> Ipv4Addr {
        self.host.address()
    }

    /// Runs `work` with this thread at the site. The sockets and processes that it creates stay there.
    pub fn enter<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let move_to = |it: &File| move_into_link_name_space(it.as_fd(), None).context("setns");
        let before = File::open(OWN_NAMESPACE).context(OWN_NAMESPACE)?;
        move_to(&self.namespace)?;
        let result = work();
        move_to(&before).and(result)
    }

    pub fn control(&self, port: u16) -> Result<Control> {
        self.enter(|| Control::connect(port))
    }

    /// Returns a launcher of servers that other sites can reach. The user's arguments override `settings`.
    pub fn launcher(&self, base: &Launcher, settings: &str) -> Launcher {
        let mut launcher = base.with_default_layout();
        launcher
            .coterie_args
            .splice(..0, settings.split_whitespace().map(Into::into));
        let reachable = format!(
            "--bind 0.0.0.0 --cluster-announce-ip {} --cluster-secret bench --protected-mode no",
            self.address()
        );
        launcher
            .shared_args
            .extend(reachable.split(' ').map(Into::into));
        launcher
    }
}
