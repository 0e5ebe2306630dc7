//! A machine: the files and clocks that outlast a process, and when that process runs.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use coterie_base::clock::Clock;
use coterie_base::cluster_version::ClusterVersion;
use coterie_base::test_hooks::{random_range, simulated};
use coterie_cluster::topology::Topology;
use coterie_config::{Config, log_durability};
use coterie_disk::tier::MemoryStore;
use coterie_disk::wal;
use coterie_disk::wal::simulated::Unsynced;
use coterie_engine::tiering::TierOptions;
use coterie_engine::{Engine, EngineOptions};
use coterie_executor::cluster::{ClusterView, made_up};
use coterie_protocol::Partitions;
use tempfile::TempDir;
use tokio::task::{JoinHandle, JoinSet};

use super::network::Network;
use super::process::Process;
use super::{Ms, one_in};

/// Unix time at which a run begins.
pub const BEGINNING: Ms = 1_800_000_000_000;
/// A process to which nothing comes runs this seldom, so its timers are late. That saves most of the work.
const IDLE: Ms = 4;

thread_local! {
    /// The version of the clusters in this thread's run.
    pub static CLUSTER_VERSION: Cell<ClusterVersion> = const { Cell::new(ClusterVersion::NEWEST) };
}

type Hook = Box<dyn Fn(&Process)>;

pub struct Machine {
    pub process: Option<Process>,
    /// Clients that wait for replies.
    pub clients: JoinSet<()>,
    pub down_until: Ms,
    pub frozen_until: Ms,
    pub slow_disk_until: Ms,
    /// Whether no sync ends.
    pub is_disk_stalled: bool,
    /// Until then, the consensus takes it for dead.
    pub uninformed_until: Ms,
    /// The process adopts it when it runs next.
    pub next_topology: Option<Arc<Topology>>,
    number: usize,
    /// Settings of the next process.
    pub config: Config,
    /// They run in each new process, to start the tasks that only some runs need.
    pub on_start: Vec<Hook>,
    /// It tells the histories of clusters apart.
    pub hash_seed: u64,
    view: ClusterView,
    directory: TempDir,
    /// Its shared memory, which a reboot empties.
    memory: TempDir,
    /// The files of its disk tier, if it has one.
    pub values: Option<Arc<MemoryStore>>,
    wall: Arc<AtomicU64>,
    /// How far its clock is ahead of the true time.
    pub wall_ahead: Ms,
    /// A time that goes on when the clock is set back, as the data directory keeps it.
    life_ms: Ms,
    booted: Ms,
    has_run: bool,
    /// Data that the last process left in the page cache.
    unsynced: Option<Unsynced>,
    /// When the sync ends that is under way.
    synced_at: Option<Ms>,
    /// The hand-over before a normal stop.
    stopping: Option<JoinHandle<()>>,
    /// Whether the machine reboots after that stop.
    reboots: bool,
}

/// Returns a temporary directory in memory, where real syncs take no time.
fn in_memory() -> TempDir {
    let directory = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
    directory.expect("a temporary directory")
}

impl Machine {
    pub fn new(number: usize, mut config: Config, mut view: ClusterView) -> Machine {
        view.own = made_up::id(number + 1);
        let directory = in_memory();
        config.dir = directory.path().to_owned();
        Machine {
            process: None,
            clients: JoinSet::new(),
            down_until: 0,
            frozen_until: 0,
            slow_disk_until: 0,
            is_disk_stalled: false,
            uninformed_until: 0,
            next_topology: None,
            number,
            config,
            on_start: Vec::new(),
            hash_seed: 0,
            view,
            directory,
            memory: in_memory(),
            values: None,
            wall: Arc::default(),
            wall_ahead: random_range(0..200),
            life_ms: 0,
            booted: 0,
            has_run: false,
            unsynced: None,
            synced_at: None,
            stopping: None,
            reboots: false,
        }
    }

    /// Returns the topology that it has on its disk.
    pub fn topology(&self) -> &Topology {
        &self.view.topology
    }

    /// Replaces that topology before the first start.
    pub fn install(&mut self, topology: Arc<Topology>) {
        self.view.topology = topology;
    }

    /// Lets a millisecond pass. Returns whether the process has run.
    pub fn step(&mut self, now: Ms, network: &mut Network) -> bool {
        if now < self.frozen_until {
            return false;
        }
        if self.stopping.as_ref().is_some_and(JoinHandle::is_finished) {
            self.process.iter_mut().for_each(Process::sync);
            self.process.iter().for_each(|it| it.disk.close());
            match self.reboots {
                true => self.lose_power(now),
                false => self.kill(),
            }
        }
        let packets = network.arrivals(self.number, now);
        let is_synced = !self.is_disk_stalled && self.synced_at.take_if(|at| *at <= now).is_some();
        let is_due = match &self.process {
            Some(process) => is_synced || !packets.is_empty() || now >= process.ran_until + IDLE,
            None => now >= self.down_until,
        };
        if !is_due {
            return false;
        }
        let _span = tracing::info_span!("at", ms = now, node = self.number + 1).entered();
        self.wall
            .store(BEGINNING + now + self.wall_ahead, Ordering::Relaxed);
        self.life_ms = (self.life_ms + 1).max(self.wall.load(Ordering::Relaxed));
        simulated::set_uptime_ms(1000 + now - self.booted);
        let Some(process) = &mut self.process else {
            self.start(now, network);
            return true;
        };
        let inside = process.runtime.enter();
        if is_synced {
            process.disk.finish();
        }
        if let Some(topology) = self.next_topology.take() {
            tracing::info!(epoch = topology.epoch.0, "adopts a topology");
            process.replication.set_topology(topology.clone());
            process.delegate.topologies.send_replace(topology.clone());
            self.view.topology = topology;
        }
        drop(inside);
        if self.values.is_some() && one_in(4) {
            let (_inside, engine) = (process.runtime.enter(), &process.node.engine);
            engine.spill_all().expect("there is space");
            engine.collect_some().expect("there is space");
        }
        process.run(now, packets);
        self.follow_up(now);
        network.collect(now);
        true
    }

    /// Begins the sync that the process has asked for, and lets go of what has ended.
    fn follow_up(&mut self, now: Ms) {
        while self.clients.try_join_next().is_some() {}
        let Some(process) = &mut self.process else {
            return;
        };
        let _inside = process.runtime.enter();
        if self.synced_at.is_none() && process.disk.begin() {
            let longest = if now < self.slow_disk_until { 300 } else { 5 };
            self.synced_at = Some(now + random_range(1..longest));
        }
    }

    fn start(&mut self, now: Ms, network: &mut Network) {
        tracing::info!("starts");
        // The transport takes no datagrams from or for an earlier process.
        for other in 0..self.view.topology.members.len() {
            network.path(self.number, other).lose_datagrams();
            network.path(other, self.number).lose_datagrams();
        }
        let mut log = wal::Options::new(self.directory.path());
        log.segment_bytes = 2 * wal::MIN_SEGMENT_BYTES;
        log.durability = log_durability(self.config.durability);
        log.log_id = Some(self.number as u128 + 1);
        log.boot = Some(self.booted.to_string());
        log.shared_memory = Some(self.memory.path().to_owned());
        log.files = Arc::new(super::files::InPlace);
        let options = EngineOptions {
            directory: self.directory.path().to_owned(),
            databases: self.config.databases,
            partitions: Partitions::new(self.config.partitions).expect("a power of two"),
            seed: Some(self.hash_seed),
            threads: 1,
            log,
        };
        let mut tier = TierOptions::of(&self.config);
        if let Some(values) = &self.values {
            tier.values = Some(values.clone());
        }
        let (engine, _) = Engine::open_tiered(options, tier).expect("the data directory opens");
        let devices = (Clock::Manual(self.wall.clone()), network.plug(self.number));
        let is_back = std::mem::replace(&mut self.has_run, true);
        let settings = (&self.config, &self.view);
        let process = self.process.insert(Process::start(
            engine,
            settings,
            devices,
            is_back,
            (now, self.life_ms),
        ));
        let _inside = process.runtime.enter();
        let (engine, version) = (&process.node.engine, CLUSTER_VERSION.get());
        engine
            .raise_cluster_version(version)
            .expect("there is space");
        self.on_start.iter().for_each(|hook| hook(process));
    }

    /// Has the process hand its partitions over, sync its log and end.
    pub fn stop(&mut self) {
        if let (Some(process), None) = (&self.process, &self.stopping) {
            let replication = process.replication.clone();
            let handing_over = async move { replication.hand_over_all().await };
            self.stopping = Some(process.runtime.spawn(handing_over));
        }
    }

    /// Stops the process, and then reboots.
    pub fn reboot(&mut self) {
        self.stop();
        self.reboots = self.stopping.is_some();
    }

    /// Lets the kernel write all that is in the page cache.
    pub fn write_back(&mut self) {
        self.process.iter_mut().for_each(Process::sync);
        self.unsynced = None;
    }

    /// Returns whether it runs, and has everything again that a power loss may have taken.
    pub fn is_whole(&self) -> bool {
        let Some(process) = &self.process else {
            return false;
        };
        let engine = &process.node.engine;
        let may_have_lost_log =
            |id| process.replication.holds(id) && engine.replica_of(id).may_have_lost_log();
        !engine.store().ids().any(may_have_lost_log)
    }

    pub fn kill(&mut self) {
        if let Some(process) = self.process.take() {
            self.unsynced = Some(process.disk.unsynced());
        }
        (self.clients, self.reboots) = (JoinSet::new(), false);
        (self.stopping, self.synced_at, self.frozen_until) = (None, None, 0);
    }

    pub fn lose_power(&mut self, now: Ms) {
        self.kill();
        (self.booted, self.memory) = (now, in_memory());
        self.values.iter().for_each(|it| it.lose_power());
        if let Some(unsynced) = self.unsynced.take() {
            unsynced.lose();
        }
    }

    /// Loses the page cache while the machine keeps running, as when its volume is detached.
    pub fn lose_cache(&mut self) {
        self.kill();
        self.values.iter().for_each(|it| it.lose_power());
        if let Some(unsynced) = self.unsynced.take() {
            unsynced.lose_without_trace();
        }
    }

    /// Ends the process by a failed sync, whose pages never reach the disk.
    pub fn fail_sync(&mut self) {
        if let Some(process) = &self.process {
            process.disk.fail();
            self.kill();
            self.unsynced.take().into_iter().for_each(Unsynced::lose);
        }
    }

    /// Makes a checkpoint, and removes the log before it whether or not the others have it.
    pub fn make_checkpoint(&mut self) {
        if let Some(process) = &mut self.process {
            process.sync();
            let engine = process.node.engine.clone();
            // As on a full disk, so that the checkpoints of incomplete replicas are simulated too.
            engine.give_up_old_copies(engine.log().appended());
            let claim = engine.checkpoints().claim().expect("one at a time");
            // A checkpoint may log expiries and then waits for them, but no thread syncs a simulated log.
            let mut sync = || {
                if engine.log().durable() < engine.log().appended() {
                    process.sync();
                }
            };
            engine
                .checkpoint_with(claim, &mut sync)
                .expect("a checkpoint");
            let _inside = process.runtime.enter();
            if let Some(indexer) = process.node.indexes.indexer.get() {
                indexer.save(&process.node);
            }
        }
    }
}
