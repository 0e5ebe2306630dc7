//! The servers of the cases search-* and types-*, and the CPU time that requests cost them.

use std::{ops::Range, path::Path, rc::Rc, time::Duration};

use super::corpus::{Request, request};
use crate::{
    cases::Settings,
    control::Control,
    error::{Context, Result},
    generator::{Generator, Pacing, Until},
    group::{COPIES, Group},
    proc::count_usage,
    server::{Contender, Durability, Launcher, Product},
    workload::{Listed, VALUE, Workload},
};

pub const COTERIE: [&str; 3] = [
    "Coterie",
    "Coterie x3, at the leader",
    "Coterie x3, at a follower",
];
pub const VALKEY: [&str; 2] = ["Valkey", "Valkey x3"];
pub const REDIS: [&str; 2] = ["Redis", "Redis x3"];
pub const CONNECTIONS: usize = 16;
const PIPELINE: usize = 30;
/// The contenders take so many turns at loading, so that other processes disturb them alike.
const TURNS: usize = 8;

/// A group of servers, and the one to which clients connect.
pub struct Target {
    pub label: &'static str,
    pub group: Rc<Group>,
    pub is_follower: bool,
}

pub fn start(launcher: &Launcher, product: Product, nodes: usize) -> Result<Group> {
    let contender = Contender {
        product,
        durability: Durability::Everysec,
    };
    Group::start(&launcher.with_default_layout(), contender, nodes)
}

/// Starts one server and three. A follower's target comes last, and shares its group with the leader's.
pub fn targets(settings: &Settings, product: Product) -> Result<Vec<Target>> {
    let labels: &[_] = match product {
        Product::Coterie => &COTERIE,
        Product::Redis => &REDIS,
        _ => &VALKEY,
    };
    let mut groups = vec![Rc::new(start(&settings.launcher, product, 1)?)];
    if !settings.search.search_one_node {
        let three = Rc::new(start(&settings.launcher, product, COPIES)?);
        groups.extend([three.clone(), three]);
    }
    let targets = labels.iter().zip(groups).map(|(&label, group)| Target {
        label,
        group,
        is_follower: label == COTERIE[2],
    });
    Ok(targets.collect())
}

/// Returns settings with which servers load these modules.
pub fn with_modules(settings: &Settings, modules: &[impl AsRef<Path>]) -> Result<Settings> {
    let mut settings = settings.clone();
    for module in modules.iter().map(AsRef::as_ref) {
        let module = module
            .canonicalize()
            .context(format!("finding {module:?}"))?;
        settings
            .launcher
            .shared_args
            .extend(["--loadmodule".into(), module.into()]);
    }
    Ok(settings)
}

/// Sends the writes to each group. Returns each target with a node's CPU microseconds for a write.
pub fn load_in_turns(
    targets: Vec<Target>,
    writes: &[Request],
    mut begin_turn: impl FnMut(Range<usize>) -> Result<()>,
) -> Result<Vec<(Target, f64)>> {
    let mut sums = vec![(0.0, 0.0); targets.len()];
    for turn in 0..TURNS {
        let [first, end] = [turn, turn + 1].map(|it| writes.len() * it / TURNS);
        begin_turn(first..end)?;
        // A leader and its follower share the turns, in an order that favors neither as the index grows.
        let is_followers = turn.count_ones() % 2 == 1;
        for (target, (micros, count)) in targets.iter().zip(&mut sums) {
            let is_shared = Rc::strong_count(&target.group) > 1;
            if !is_shared || target.is_follower == is_followers {
                *micros += target.load(&writes[first..end])?;
                *count += (end - first) as f64;
            }
        }
    }
    let means = sums.into_iter().map(|(micros, count)| micros / count);
    Ok(targets.into_iter().zip(means).collect())
}

impl Target {
    fn port(&self) -> Result<u16> {
        Ok(self.group.leader_first()?[usize::from(self.is_follower)].port())
    }

    pub fn nodes(&self) -> f64 {
        self.group.servers().len() as f64
    }

    pub fn execute(&self, line: &str) -> Result<()> {
        self.replies(&[request(line, &[])]).map(drop)
    }

    /// Returns the strings and numbers in the reply to each request.
    pub fn replies(&self, requests: &[Request]) -> Result<Vec<Vec<String>>> {
        let (mut control, mut replies) = (Control::connect(self.port()?)?, Vec::new());
        for batch in requests.chunks(PIPELINE) {
            replies.extend(control.pipeline(batch)?);
        }
        Ok(replies)
    }

    /// Returns the CPU microseconds of all servers for each request, including its replication.
    pub fn cost(&self, workload: &mut dyn Workload, until: Until<'_>) -> Result<f64> {
        let mut generator = Generator::connect(self.port()?, CONNECTIONS)?;
        // Accepting the connections must not count.
        let pings = vec![request("PING", &[]); CONNECTIONS];
        generator.run(
            &mut Listed(pings.iter()),
            Pacing::Closed { pipeline: 1 },
            Until::Exhausted,
        )?;
        let used = count_usage(self.group.pids());
        let mut tally = generator.run(workload, Pacing::Closed { pipeline: PIPELINE }, until)?;
        tally.merge(&generator.drain()?);
        self.group.settle(VALUE)?;
        Ok(micros(used().cpu) / tally.operations as f64)
    }

    /// The same for requests that are each sent once.
    pub fn cost_of(&self, requests: &[Request]) -> Result<f64> {
        self.cost(&mut Listed(requests.iter()), Until::Exhausted)
    }

    /// Returns the CPU microseconds of each node until it has indexed all of the writes.
    pub fn load(&self, writes: &[Request]) -> Result<f64> {
        let used = count_usage(self.group.pids());
        self.cost_of(writes)?;
        self.group.wait_until_idle()?;
        Ok(micros(used().cpu) / self.nodes())
    }
}

fn micros(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}
