//! Cost of replicated writes and of reads on several servers, summed over all of them.

mod applications;
mod commands;
pub mod instructions;

use std::time::Duration;

use self::commands::Commands;
use crate::{
    cases::{Case, Entry, Settings, expect_keys, send_all},
    error::Result,
    generator::{Generator, Pacing, Until},
    group::{COPIES, Group},
    proc::{Others, count_usage},
    report::{Metric, OTHER_CPU, PACKETS, SWITCHES, Sample, compared},
    server::{Contender, Durability, Product},
    sockets::Traffic,
    workload::{Incompressible, Sequence},
};

const METRICS: &[Metric] = &[
    compared("ops/s", 0),
    compared("ops/CPU s", 0),
    compared("CPU us/op", 2),
    SWITCHES,
    PACKETS,
    compared("node-to-node B/op", 0),
    compared("with headers B/op", 0),
    compared("p50 ms", 2),
    compared("p99 ms", 2),
    OTHER_CPU,
];
/// Number of keys, unless `--keys` is smaller.
const KEYS: u64 = 100_000;
const VALUE: usize = 64;
const CONNECTIONS: usize = 50;
const NODES: usize = 3;
/// Number of nodes in the cases without a cluster client.
const SHARDS: usize = 5;
/// Numbers of nodes, or of Redis Cluster's masters, in the cases with one, and its connections to each.
pub const CLUSTER_SIZES: [usize; 3] = [3, 6, 12];
const CONNECTIONS_PER_SHARD: usize = 20;
/// The beginning of the names of both kinds.
pub const SHARDED: &str = "sharded-";

type Command = &'static [&'static [u8]];

/// Where clients connect.
#[derive(Debug, Clone, Copy)]
enum Entrance {
    Everywhere,
    /// At the address that Sentinel gives.
    Master,
    /// At another node.
    Follower,
}

impl Entrance {
    fn ports(self, group: &Group) -> Result<Vec<u16>> {
        Ok(match self {
            Entrance::Everywhere => group.entrances(),
            Entrance::Master => vec![group.sentinel_master()?],
            Entrance::Follower => {
                let master = group.sentinel_master()?;
                let other = group.entrances().into_iter().find(|port| *port != master);
                vec![other.unwrap_or(master)]
            }
        })
    }
}

/// One side of the comparison.
#[derive(Debug, Clone, Copy)]
struct Side {
    product: Product,
    nodes: usize,
    is_redis_cluster: bool,
    commands: Commands,
    entrance: Entrance,
    /// First command on each connection.
    greeting: Option<Command>,
    /// Distinguishing settings, for the label.
    manner: &'static str,
}

impl Side {
    /// A Redis master with its replicas.
    fn redis(commands: Commands, manner: &'static str) -> Self {
        Self {
            product: Product::Redis,
            nodes: NODES,
            is_redis_cluster: false,
            commands,
            entrance: Entrance::Everywhere,
            greeting: None,
            manner,
        }
    }

    fn cluster(
        settings: &Settings,
        commands: Commands,
        greeting: Option<Command>,
        manner: &'static str,
    ) -> Self {
        Self {
            product: settings.subject,
            nodes: NODES,
            is_redis_cluster: false,
            commands,
            entrance: Entrance::Everywhere,
            greeting: greeting.filter(|_| settings.subject == Product::Coterie),
            manner,
        }
    }

    fn sharded(settings: &Settings, commands: Commands, manner: &'static str) -> Self {
        Self {
            nodes: SHARDS,
            ..Self::cluster(settings, commands, None, manner)
        }
    }

    fn single(settings: &Settings, commands: Commands) -> Self {
        Self {
            nodes: 1,
            ..Self::cluster(settings, commands, None, "")
        }
    }

    fn label(&self) -> String {
        let product = self.product.name();
        match self.nodes {
            1 => format!("{product} x1"),
            nodes => format!("{product} x{nodes}, {}", self.manner),
        }
    }

    /// Starts the servers, and gives them their data.
    fn start(&self, settings: &Settings) -> Result<Group> {
        let launcher = match self.entrance {
            Entrance::Everywhere => settings.launcher.clone(),
            Entrance::Master | Entrance::Follower => settings.launcher.with_default_layout(),
        };
        if self.is_redis_cluster {
            let group = Group::start_redis_cluster(&launcher, self.contender(), self.nodes)?;
            return fill_shards(&group, keys(settings)).map(|()| group);
        }
        let group = Group::start(&launcher, self.contender(), self.nodes)?;
        fill(&group, keys(settings)).map(|()| group)
    }

    /// All servers write logs that are synced once a second.
    fn contender(&self) -> Contender {
        Contender {
            product: self.product,
            durability: Durability::Everysec,
        }
    }
}

pub fn entries() -> Vec<Entry> {
    const PIPELINES: [usize; 2] = [1, 30];
    const NAMES: [[&str; 2]; 6] = [
        ["cluster-set-leader-p1", "cluster-set-leader-p30"],
        ["cluster-get-leader-p1", "cluster-get-leader-p30"],
        ["cluster-set-p1", "cluster-set-p30"],
        ["cluster-set-one-p1", "cluster-set-one-p30"],
        ["cluster-get-one-p1", "cluster-get-one-p30"],
        ["cluster-get-majority-p1", "cluster-get-majority-p30"],
    ];
    let mut entries = Vec::new();
    for (names, sides) in NAMES.into_iter().zip([
        set_at_leader,
        get_at_leader,
        majority,
        one,
        get_one,
        get_majority,
    ]) {
        for (name, pipeline) in names.into_iter().zip(PIPELINES) {
            entries.push(entry(name, pipeline, sides));
        }
    }
    entries.extend([
        by_sentinel_with("cluster-sentinel-get-c1", Commands::Get, 1, 1),
        by_sentinel("cluster-sentinel-get-p1", Commands::Get, 1),
        by_sentinel("cluster-sentinel-get-p30", Commands::Get, 30),
        by_sentinel_with("cluster-sentinel-set-c1", Commands::Set, 1, 1),
        by_sentinel("cluster-sentinel-set-p1", Commands::Set, 1),
        by_sentinel("cluster-sentinel-set-p30", Commands::Set, 30),
        by_sentinel("cluster-sentinel-mget-p1", Commands::Mget, 1),
        by_sentinel("cluster-sentinel-rpush-p100", Commands::Push, 100),
        by_sentinel("cluster-sentinel-add-job-p1", Commands::AddJob, 1),
        by_sentinel("cluster-sentinel-push-script-p1", Commands::PushScript, 1),
        by_sentinel("cluster-sentinel-push-multi-p1", Commands::PushMulti, 1),
        by_sentinel("cluster-sentinel-workers-p1", Commands::Workers, 1),
        by_sentinel("cluster-sentinel-limiter-p1", Commands::Limiter, 1),
        through_any_shard("sharded-mset-p1", Commands::Mset),
        through_any_shard("sharded-add-job-p1", Commands::AddJob),
        through_any_shard("sharded-push-script-p1", Commands::PushScript),
        through_any_shard("sharded-get-p1", Commands::Get),
        through_any_shard("sharded-set-p1", Commands::Set),
        through_any_shard("sharded-mget-p1", Commands::Mget),
    ]);
    for shards in CLUSTER_SIZES {
        entries.extend([
            by_slot(shards, "set-p1", Commands::SetAtLeader, 1),
            by_slot(shards, "set-p30", Commands::SetAtLeader, 30),
            by_slot(shards, "get-p1", Commands::GetAtLeader, 1),
        ]);
    }
    entries
}

/// Clients that know one address, beside a Redis master with asynchronous replicas.
fn by_sentinel(name: &'static str, commands: Commands, pipeline: usize) -> Entry {
    by_sentinel_with(name, commands, CONNECTIONS, pipeline)
}

fn by_sentinel_with(
    name: &'static str,
    commands: Commands,
    connections: usize,
    pipeline: usize,
) -> Entry {
    let what = commands.label();
    let description = format!(
        "{what} at the address that Sentinel gives and at another node, logs synced each second, \
         connections: {connections}, pipeline {pipeline}; CPU of all servers"
    );
    Entry::new(name, description, move |settings| {
        let at = |entrance, manner| Side {
            entrance,
            ..Side::cluster(settings, commands, None, manner)
        };
        let peers = settings.launcher.peers().map(|product| Side {
            product,
            ..Side::redis(commands, "no WAIT")
        });
        let ours = [
            at(Entrance::Follower, "at another node"),
            at(Entrance::Master, "at the master"),
        ];
        Cluster {
            sides: peers.chain(ours).collect(),
            connections,
            pipeline,
            groups: Vec::new(),
        }
    })
}

/// Clients that take a sharded cluster for one Redis, beside a Redis master with asynchronous replicas.
fn through_any_shard(name: &'static str, commands: Commands) -> Entry {
    let description = format!(
        "{} through any of {SHARDS} sharded nodes, no hash tags, logs synced each second, \
         {CONNECTIONS} connections, pipeline 1; CPU of all servers",
        commands.label()
    );
    Entry::new(name, description, move |settings| Cluster {
        sides: vec![
            Side::redis(commands, "no WAIT"),
            Side::sharded(settings, commands, "at any node"),
        ],
        connections: CONNECTIONS,
        pipeline: 1,
        groups: Vec::new(),
    })
}

/// Cluster clients, beside a Redis Cluster with as many shards and copies.
fn by_slot(shards: usize, name: &str, commands: Commands, pipeline: usize) -> Entry {
    let connections = shards * CONNECTIONS_PER_SHARD;
    let description = format!(
        "{} at each key's leader among {shards} sharded nodes, against Redis Cluster with {shards} shards of \
         {COPIES} servers, logs synced each second, {connections} connections, pipeline {pipeline}; CPU of all servers",
        commands.label()
    );
    let redis = Side {
        nodes: shards * COPIES,
        is_redis_cluster: true,
        ..Side::redis(commands, "Cluster, no WAIT")
    };
    let name = format!("{SHARDED}{shards}-{name}");
    Entry::new(name, description, move |settings| {
        let ours = Side {
            nodes: shards,
            ..Side::sharded(settings, commands, "at the leader")
        };
        Cluster {
            sides: vec![redis, ours],
            connections,
            pipeline,
            groups: Vec::new(),
        }
    })
}

fn entry(name: &'static str, pipeline: usize, sides: fn(&Settings, usize) -> Vec<Side>) -> Entry {
    let command = match name.contains("set") {
        true => "SET",
        false => "GET",
    };
    let description = format!(
        "{command} on servers with the same data, logs synced each second, {VALUE}-byte values, \
         at most {KEYS} keys uniformly random, {CONNECTIONS} connections, pipeline {pipeline}; CPU of all servers"
    );
    Entry::new(name, description, move |settings| Cluster {
        sides: sides(settings, pipeline),
        connections: CONNECTIONS,
        pipeline,
        groups: Vec::new(),
    })
}

/// Writes that are answered once two of three servers have them.
fn majority(settings: &Settings, pipeline: usize) -> Vec<Side> {
    let mut sides = vec![Side::redis(Commands::SetWait(1), "WAIT 1 after each write")];
    if pipeline > 1 {
        sides.push(Side::redis(
            Commands::SetWait(pipeline),
            "one WAIT 1 a batch",
        ));
    }
    sides.push(Side::redis(Commands::Set, "no WAIT"));
    let subject = Side::cluster(settings, Commands::Set, None, "write majority");
    sides.push(subject);
    sides
}

/// The same from clients that know the leaders, as those of Redis know the master.
fn set_at_leader(settings: &Settings, pipeline: usize) -> Vec<Side> {
    let mut sides = majority(settings, pipeline);
    sides.pop();
    sides.push(Side::cluster(
        settings,
        Commands::SetAtLeader,
        None,
        "at the leader",
    ));
    sides
}

fn get_at_leader(settings: &Settings, _: usize) -> Vec<Side> {
    vec![
        Side::single(settings, Commands::GetAtLeader),
        Side::cluster(settings, Commands::GetAtLeader, None, "at the leader"),
    ]
}

/// Writes that are answered before any other server has them.
fn one(settings: &Settings, _: usize) -> Vec<Side> {
    const ONE: Command = &[b"COTERIE.CONSISTENCY", b"WRITE", b"one"];
    vec![
        Side::redis(Commands::Set, "no WAIT"),
        Side::cluster(settings, Commands::Set, Some(ONE), "write one"),
    ]
}

fn get_one(settings: &Settings, _: usize) -> Vec<Side> {
    const ONE: Command = &[b"COTERIE.CONSISTENCY", b"READ", b"one"];
    vec![
        Side::single(settings, Commands::Get),
        Side::cluster(settings, Commands::Get, Some(ONE), "read one"),
    ]
}

fn get_majority(settings: &Settings, _: usize) -> Vec<Side> {
    const MAJORITY: Command = &[b"COTERIE.CONSISTENCY", b"READ", b"majority"];
    vec![
        Side::single(settings, Commands::Get),
        Side::cluster(settings, Commands::Get, Some(MAJORITY), "read majority"),
    ]
}

struct Cluster {
    sides: Vec<Side>,
    connections: usize,
    pipeline: usize,
    /// All servers run for the whole case, as their rounds interleave. Sides with the same product
    /// and number of nodes share a group.
    groups: Vec<(Product, usize, Group)>,
}

impl Cluster {
    fn group(&self, side: Side) -> Option<&Group> {
        let mut groups = self.groups.iter();
        let found = groups.find(|(product, nodes, _)| (*product, *nodes) == side_key(side));
        found.map(|(_, _, group)| group)
    }
}

fn side_key(side: Side) -> (Product, usize) {
    (side.product, side.nodes)
}

impl Case for Cluster {
    fn metrics(&self) -> &'static [Metric] {
        METRICS
    }

    fn labels(&self) -> Vec<String> {
        self.sides.iter().map(Side::label).collect()
    }

    fn subjects(&self) -> usize {
        let is_follower = |side: &&Side| matches!(side.entrance, Entrance::Follower);
        1 + self.sides.iter().filter(is_follower).count()
    }

    fn prepare(&mut self, settings: &Settings) -> Result<()> {
        for side in self.sides.clone() {
            if self.group(side).is_some() {
                continue;
            }
            let group = side.start(settings)?;
            self.groups.push((side.product, side.nodes, group));
        }
        Ok(())
    }

    fn measure(&mut self, settings: &Settings, contender: usize) -> Result<Sample> {
        let side = self.sides[contender];
        let Some(group) = self.group(side) else {
            unreachable!("every side has its servers since the case was prepared")
        };
        let ports = side.entrance.ports(group)?;
        let mut generator = Generator::connect_to(&ports, self.connections, side.greeting)?;
        let mut workload = side.commands.workload(group, keys(settings))?;
        let pipeline = side.commands.requests(self.pipeline);
        let pacing = Pacing::Closed { pipeline };
        let seconds = Duration::from_secs_f64(settings.seconds);
        generator.run(&mut *workload, pacing, Until::Elapsed(seconds / 4))?;
        generator.drain()?;
        group.settle(VALUE)?;

        let others = Others::watch(group.pids());
        let (usage, before) = (count_usage(group.pids()), group.traffic());
        let tally = generator.run(&mut *workload, pacing, Until::Elapsed(seconds))?;
        let rest = generator.drain()?;
        group.settle(VALUE)?;
        let (usage, after) = (usage(), group.traffic());
        let other_percent = others.percent();

        let operations = tally.operations + rest.operations;
        let [cpu_us, switches, packets] = usage.per(operations);
        let traffic = before.zip(after).map(|(before, after)| after.since(before));
        let per_operation = |bytes: fn(Traffic) -> u64| {
            traffic.map_or(f64::NAN, |traffic| {
                bytes(traffic) as f64 / operations as f64
            })
        };
        Ok(vec![
            tally.per_second(),
            1e6 / cpu_us,
            cpu_us,
            switches,
            packets,
            per_operation(|traffic| traffic.bytes),
            per_operation(Traffic::wire_bytes),
            tally.milliseconds_at(0.5),
            tally.milliseconds_at(0.99),
            other_percent,
        ])
    }
}

fn keys(settings: &Settings) -> u64 {
    settings.many_keys.min(KEYS)
}

/// Writes the data set to a group, and checks that each server has all of it.
fn fill(group: &Group, keys: u64) -> Result<()> {
    let mut generator = Generator::connect_to(&group.entrances(), CONNECTIONS, None)?;
    let pacing = Pacing::Closed { pipeline: 16 };
    let mut writes = Sequence::set(keys, VALUE);
    generator.run(&mut writes, pacing, Until::Exhausted)?;
    group.settle(VALUE)?;
    for server in group.servers() {
        expect_keys(server, keys)?;
    }
    Ok(())
}

/// Writes the data set to servers that refuse each other's keys.
fn fill_shards(group: &Group, keys: u64) -> Result<()> {
    for (server, share) in group.writable().iter().zip(group.shares(keys as u32)?) {
        let share = share.into_iter().map(u64::from);
        send_all(server, Incompressible::new(share, VALUE, 0))?;
    }
    group.settle(VALUE)
}
