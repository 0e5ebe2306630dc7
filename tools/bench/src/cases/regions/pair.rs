//! Starts a primary and its standby at two sites, and compares their data.

use std::time::Duration;

use coterie_torture::network::Network;

use super::{CONNECTIONS, COTERIE};
use crate::{
    cases::Settings,
    control::Control,
    error::{Error, Result},
    generator::{Generator, Pacing, Until},
    group::Group,
    server::Launcher,
    sites::{self, ROUND_TRIP, Site},
    workload::{Incompressible, Rng, Workload},
};

/// The servers and data of each side.
#[derive(Clone, Copy)]
pub struct Shape {
    nodes: usize,
    value_len: usize,
    is_cold: bool,
}

pub const CLUSTER: Shape = Shape {
    nodes: 3,
    value_len: 64,
    is_cold: false,
};
pub const SINGLE: Shape = Shape {
    nodes: 1,
    ..CLUSTER
};
pub const COLD: Shape = Shape {
    nodes: 3,
    value_len: 1024,
    is_cold: true,
};

impl Shape {
    pub fn label(self) -> String {
        let place = if self.is_cold { "on disk" } else { "in memory" };
        format!(
            "incompressible values of {} bytes {place}, {ROUND_TRIP:?} between the sites; nodes at each: {}",
            self.value_len, self.nodes
        )
    }

    fn keys(self, settings: &Settings) -> u64 {
        // Each comparison reads all values.
        settings
            .many_keys
            .min(if self.is_cold { 10_000 } else { 100_000 })
    }

    /// Returns endless writes of random keys.
    pub fn writes(self, settings: &Settings) -> Box<dyn Workload> {
        let (keys, mut rng) = (self.keys(settings), Rng::new(1));
        Box::new(Incompressible::new(
            std::iter::repeat_with(move || rng.below(keys)),
            self.value_len,
            2,
        ))
    }

    fn launcher(self, settings: &Settings, site: &Site) -> Launcher {
        let tier = if self.is_cold {
            "--disk-tier yes --disk-tier-spill always"
        } else {
            ""
        };
        site.launcher(
            &settings.launcher,
            &format!("--enable-debug-command yes --change-log-size 1gb {tier}"),
        )
    }
}

/// The servers of one site.
pub struct Side {
    pub group: Group,
    site: Site,
    shape: Shape,
}

impl Side {
    fn start(launcher: &Launcher, site: Site, shape: Shape) -> Result<Self> {
        let group = site.enter(|| Group::start(launcher, COTERIE, shape.nodes))?;
        Ok(Self { group, site, shape })
    }

    fn leader(&self) -> Result<u16> {
        self.site.enter(|| self.group.sentinel_master())
    }

    pub fn control(&self) -> Result<Control> {
        self.site.control(self.leader()?)
    }

    pub fn generator(&self) -> Result<Generator> {
        self.site
            .enter(|| Generator::connect(self.leader()?, CONNECTIONS))
    }

    /// Waits until the other side has all writes of this one.
    pub fn wait_for_standby(&self) -> Result<()> {
        match self
            .control()?
            .integer(&[b"COTERIE.WAITREGION", b"60000"])?
        {
            1 => Ok(()),
            _ => Err(Error::WrongReply(
                "the standby is still behind after a minute".to_owned(),
            )),
        }
    }
}

/// How far a primary is prepared for the loss of its site.
#[derive(Clone, Copy, PartialEq)]
pub enum Protection {
    None,
    History,
    Standby,
}

pub struct Pair {
    pub primary: Side,
    pub standby: Option<Side>,
    _network: Network,
}

impl Pair {
    /// Fills a primary, and then has the standby copy it.
    pub fn start(settings: &Settings, shape: Shape, protection: Protection) -> Result<Self> {
        let (_network, mut sites) = sites::connected(2, Duration::ZERO)?;
        let (near, far) = (sites.remove(0), sites.remove(0));
        let mut launcher = shape.launcher(settings, &near);
        if protection == Protection::None {
            launcher
                .coterie_args
                .extend(["--change-log-size".into(), "0".into()]);
        }
        let primary = Side::start(&launcher, near, shape)?;
        let mut keys = Incompressible::new(0..shape.keys(settings), shape.value_len, 0);
        primary
            .generator()?
            .run(&mut keys, Pacing::Closed { pipeline: 16 }, Until::Exhausted)?;
        let mut pair = Self {
            primary,
            standby: None,
            _network,
        };
        if protection == Protection::Standby {
            let launcher = Launcher {
                cpus: settings.standby_cpus.clone(),
                ..shape.launcher(settings, &far)
            };
            let standby = pair.standby.insert(Side::start(&launcher, far, shape)?);
            let (host, port) = (
                pair.primary.site.address().to_string(),
                pair.primary.leader()?.to_string(),
            );
            standby.control()?.status(&[
                b"COTERIE.REGION",
                b"FOLLOW",
                host.as_bytes(),
                port.as_bytes(),
            ])?;
        }
        pair.settle()?;
        pair.compare()?;
        Ok(pair)
    }

    pub fn pids(&self) -> Vec<u32> {
        self.standby
            .iter()
            .chain([&self.primary])
            .flat_map(|side| side.group.pids())
            .collect()
    }

    /// Waits until the primary's followers and the standby have all writes.
    pub fn settle(&self) -> Result<()> {
        let Side { group, site, shape } = &self.primary;
        site.enter(|| group.settle(shape.value_len))?;
        self.standby
            .as_ref()
            .map_or(Ok(()), |_| self.primary.wait_for_standby())
    }

    /// Fails if the sides of a settled pair have different data.
    pub fn compare(&self) -> Result<()> {
        let Some(standby) = &self.standby else {
            return Ok(());
        };
        let digest = |side: &Side| side.control()?.text(&[b"DEBUG", b"DIGEST"]);
        match (digest(&self.primary)?, digest(standby)?) {
            (ours, theirs) if ours == theirs => Ok(()),
            (ours, theirs) => Err(Error::WrongReply(format!(
                "the primary has the digest {ours}, and the standby {theirs}"
            ))),
        }
    }
}
