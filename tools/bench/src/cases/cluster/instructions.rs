//! `--instructions`: the user-space instructions of an operation, summed over the servers, beside those of Redis.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use super::{CONNECTIONS, Entrance, NODES, commands::Commands, fill};
use crate::{
    callgrind::{Callgrind, preemptible},
    cases::{Settings, bullmq},
    error::{Context, Error, Result},
    generator::{Generator, Pacing, Until},
    group::Group,
    listeners::Listeners,
    proc::on_cpus,
    report::{Table, median, number},
    server::{Contender, Durability, Product},
};

const KEYS: u64 = 3000;
/// BullMQ's jobs in a round.
const JOBS: u64 = 500;
/// By the slow clock, a worker takes over the links between nodes in this time.
const WARM_UP: Duration = Duration::from_secs(3);
/// By the real clock, a leader sends to its slower follower in large batches again so long after a `WAIT` for both.
const CALM_AFTER: Duration = Duration::from_millis(500);

/// The options of `--instructions`.
#[derive(Clone, clap::Args)]
#[group(id = "counting")]
pub struct Options {
    /// Count the instructions of common loads under Valgrind, or of the rows that contain one of these texts. Needs root.
    #[arg(long, value_name = "TEXT", num_args = 0..)]
    #[arg(conflicts_with_all = ["cases", "list", "sweep", "write_page", "write_search", "write_types", "write_scaling"])]
    pub instructions: Option<Vec<String>>,
    /// Leave Redis out of these counts.
    #[arg(long, requires = "instructions")]
    without_redis: bool,
    /// Keep Callgrind's profile of each row and node in this directory.
    #[arg(long, value_name = "DIR", requires = "instructions")]
    profiles: Option<PathBuf>,
}

#[derive(Clone, Copy)]
enum Load {
    Generated {
        commands: Commands,
        connections: usize,
        pipeline: usize,
    },
    BullMq,
}

const fn generated(commands: Commands, connections: usize, pipeline: usize) -> Load {
    Load::Generated {
        commands,
        connections,
        pipeline,
    }
}

const LOADS: [(&str, Load); 11] = [
    ("get-c1", generated(Commands::Get, 1, 1)),
    ("get-p1", generated(Commands::Get, CONNECTIONS, 1)),
    ("get-p30", generated(Commands::Get, CONNECTIONS, 30)),
    ("set-c1", generated(Commands::Set, 1, 1)),
    ("set-p1", generated(Commands::Set, CONNECTIONS, 1)),
    ("set-p30", generated(Commands::Set, CONNECTIONS, 30)),
    ("multi", generated(Commands::PushMulti, CONNECTIONS, 1)),
    ("brpop", generated(Commands::Workers, CONNECTIONS, 1)),
    ("stream", generated(Commands::Stream, CONNECTIONS, 1)),
    ("publish", generated(Commands::Publish, CONNECTIONS, 1)),
    ("bullmq", Load::BullMq),
];

/// A name, the number of nodes, and where clients connect.
const PLACES: [(&str, usize, Entrance); 3] = [
    ("alone", 1, Entrance::Master),
    ("leader", NODES, Entrance::Master),
    ("follower", NODES, Entrance::Follower),
];

/// Counts the rows whose name contains one of the filters, or all without any.
pub fn run(settings: &Settings, options: &Options, filters: &[String]) -> Result<Table> {
    let mut rows = Vec::new();
    for (place, nodes, entrance) in PLACES {
        let is_wanted = |(name, load): &(String, Load)| {
            let can_run = settings.bullmq.is_some() || !matches!(load, Load::BullMq);
            can_run && (filters.is_empty() || filters.iter().any(|it| name.contains(it)))
        };
        let loads = LOADS.map(|(name, load)| (format!("{place}-{name}"), load));
        let loads = Vec::from_iter(loads.into_iter().filter(is_wanted));
        if loads.is_empty() {
            continue;
        }
        let subject = Counted::start(settings, settings.subject, nodes, entrance)?;
        let redis = (!options.without_redis)
            .then(|| Counted::start(settings, Product::Redis, nodes, entrance));
        let redis = redis.transpose()?;
        for (name, load) in loads {
            let profiles = options.profiles.as_ref().map(|it| it.join(&name));
            let own = subject.rounds(settings, load, profiles.as_deref())?;
            let peer = redis.as_ref().map(|it| it.rounds(settings, load, None));
            let row = cells(name, own, peer.transpose()?.map(median));
            eprintln!("{}", row.join("  "));
            rows.push(row);
        }
    }
    if rows.is_empty() {
        return Err(Error::NoRow(filters.join(", ")));
    }
    let header = ["row", settings.subject.name(), "spread %", "Redis", "ratio"];
    Ok(Table::new(&header, rows))
}

fn cells(name: String, rounds: Vec<f64>, redis: Option<f64>) -> Vec<String> {
    let least = rounds.iter().copied().fold(f64::INFINITY, f64::min);
    let most = rounds.iter().copied().fold(0.0, f64::max);
    let own = median(rounds);
    vec![
        name,
        number(own, 0),
        number((most - least) / own * 100.0, 1),
        redis.map(|it| number(it, 0)).unwrap_or_default(),
        redis.map(|it| number(own / it, 2)).unwrap_or_default(),
    ]
}

/// Servers that run under Callgrind.
struct Counted {
    // The servers end before their directory is removed.
    group: Group,
    callgrind: Callgrind,
    port: u16,
}

impl Counted {
    fn start(
        settings: &Settings,
        product: Product,
        nodes: usize,
        entrance: Entrance,
    ) -> Result<Counted> {
        eprintln!("starting {} x{nodes}", product.name());
        let (callgrind, mut launcher) =
            Callgrind::prepare(&settings.launcher.with_default_layout())?;
        // Valgrind does not see what a ring writes to memory, and a start under it stalls for seconds.
        let flags = [
            "--io-uring=no",
            "--failure-timeout-ms=20000",
            "--write-timeout-ms=20000",
        ];
        launcher.coterie_args.splice(..0, flags.map(Into::into));
        let contender = Contender {
            product,
            durability: Durability::Everysec,
        };
        let group = Group::start(&launcher, contender, nodes)?;
        fill(&group, KEYS)?;
        group.wait_until_idle()?;
        std::thread::sleep(CALM_AFTER);
        let port = entrance.ports(&group)?[0];
        callgrind.begin(&group.pids())?;
        Ok(Counted {
            group,
            callgrind,
            port,
        })
    }

    /// Returns the instructions of an operation in each round.
    fn rounds(&self, settings: &Settings, load: Load, profiles: Option<&Path>) -> Result<Vec<f64>> {
        // `send` sends requests for about so long, and returns the number of operations.
        let count = |send: &mut dyn FnMut(Duration) -> Result<u64>| {
            self.count(send(WARM_UP)?, None)?;
            let length = Duration::from_secs_f64(settings.seconds);
            (0..settings.rounds)
                .map(|_| self.count(send(length)?, profiles))
                .collect()
        };
        let Load::Generated {
            commands,
            connections,
            pipeline,
        } = load
        else {
            let jobs = || bullmq::run_jobs(settings, preemptible("node"), self.port, JOBS);
            return count(&mut |_| on_cpus(settings.client_cpus.as_deref(), jobs)?.map(|_| JOBS));
        };
        let listeners = commands.listeners(self.port)?;
        let mut generator = Generator::connect(self.port, connections)?;
        let mut workload = commands.workload(&self.group, KEYS)?;
        let pacing = Pacing::Closed {
            pipeline: commands.requests(pipeline),
        };
        // Each connection has a batch in flight at both ends of a round, so a round executes as many as it gets replies to.
        let rounds = count(&mut |length| {
            Ok(generator
                .run(&mut *workload, pacing, Until::Elapsed(length))?
                .operations)
        });
        listeners.map(Listeners::end).transpose()?;
        rounds
    }

    /// Divides the instructions of all servers since the last call, once they have nothing left to do.
    fn count(&self, operations: u64, profiles: Option<&Path>) -> Result<f64> {
        self.group.wait_until_asleep()?;
        let mut total = 0;
        for (pid, node) in self.group.pids().into_iter().zip(1..) {
            let profile = self.callgrind.take_profile(pid)?;
            total += profile.instructions;
            if let Some(path) = profiles.map(|it| it.with_extension(node.to_string())) {
                let text = format!("{}# operations: {operations}\n", profile.text);
                fs::write(&path, text).context(format!("writing {path:?}"))?;
            }
        }
        Ok(total as f64 / operations as f64)
    }
}
