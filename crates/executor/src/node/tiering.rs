//! The threads of the disk tier: one spills and watches resident memory, the other collects garbage and scrubs.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coterie_base::supervision::vital_thread;
use coterie_disk::wal::LogOffset;
use coterie_engine::tiering::{Scrub, Spilled, ThreadWaker, Tiering, remembered};

use crate::node::Node;
use crate::telemetry::memory::{self, ProcessMemory};

/// Interval at which memory is measured.
const MEMORY_INTERVAL: Duration = Duration::from_millis(100);
/// Pause while spilling waits for something else, and between the sweeps of `disk-tier-spill always`.
const SHORT_PAUSE: Duration = Duration::from_millis(10);
/// Interval at which garbage is counted.
const COUNT_INTERVAL: Duration = Duration::from_secs(1);
/// Longest sleep, after which a thread notices that its node was dropped without being stopped.
const SLEEP_MAX: Duration = Duration::from_secs(30);
/// Ratio of rest to work while the work finds nothing to do.
const REST_FACTOR: u32 = 20;
/// The first scrub leaves the disk to clients while the hot values are loaded.
const FIRST_SCRUB: Duration = Duration::from_secs(600);
const SCRUB_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Does some work, and returns how long to sleep.
type Step = Box<dyn FnMut(&Node) -> Duration + Send>;

/// Starts the threads, which sleep while the tier is unused and end with the node. `is_configured` says whether the node's files
/// or flags turn the tier on.
pub fn start(node: &Arc<Node>, is_configured: bool) -> io::Result<()> {
    let mut spilling = Spilling {
        is_configured,
        remembered: remembered::read(&node.config.load().dir),
        ..Spilling::default()
    };
    let step = Box::new(move |node: &Node| spilling.step(node));
    spawn("tier-spill", node, Tiering::spiller_waker, step)?;
    let mut scrubbing = Scrubbing {
        rate: node.config.load().disk_tier_scrub_rate,
        due: Instant::now() + FIRST_SCRUB,
        pass: None,
    };
    let step = Box::new(move |node: &Node| {
        let pause = collect(node);
        pause.min(scrubbing.step(node, pause.is_zero()))
    });
    spawn("tier-collect", node, Tiering::collector_waker, step)
}

fn spawn(
    name: &'static str,
    node: &Arc<Node>,
    waker: fn(&Tiering) -> &ThreadWaker,
    mut step: Step,
) -> io::Result<()> {
    let (weak, tiering) = (Arc::downgrade(node), node.engine.tiering().clone());
    let thread = vital_thread(name, move || {
        coterie_base::allocator::arena::join();
        while let Some(node) = weak.upgrade().filter(|_| !tiering.is_closed()) {
            let pause = step(&node);
            drop(node);
            if !pause.is_zero() {
                waker(&tiering).sleep(pause.min(SLEEP_MAX));
            }
        }
    })?;
    waker(node.engine.tiering()).attach(thread.thread());
    Ok(())
}

#[derive(Default)]
struct Spilling {
    is_configured: bool,
    /// The memory limit in the record of [`remembered`].
    remembered: Option<u64>,
    measured: Option<Instant>,
    /// The allocator's resident memory beside its active pages that a purge does not free.
    metadata_bytes: usize,
    /// The end of the WAL and the memory of the data when the last sweep of `disk-tier-spill always` began.
    swept: Option<(LogOffset, usize)>,
}

impl Spilling {
    fn step(&mut self, node: &Node) -> Duration {
        let (tiering, began) = (node.engine.tiering(), Instant::now());
        self.remember(node);
        if !tiering.is_on() {
            return SLEEP_MAX;
        }
        if self.measured.is_none_or(|at| began - at >= MEMORY_INTERVAL) {
            self.measured = Some(began);
            tiering.set_overhead(overhead(node));
            self.purge_if_over(node);
        }
        match node.engine.spill_some() {
            Spilled::Bytes(bytes) => std::thread::sleep(tiering.delay_after(bytes)),
            // Waiting writers would end a sleep on the waker at once.
            Spilled::Busy => {
                std::thread::sleep(SHORT_PAUSE.max(began.elapsed()).min(COUNT_INTERVAL))
            }
            _ if tiering.spills_always() => {
                self.spill_changes(node);
                return (began.elapsed() * 4).clamp(SHORT_PAUSE, COUNT_INTERVAL);
            }
            Spilled::Stuck => return MEMORY_INTERVAL.max(began.elapsed() * REST_FACTOR),
            Spilled::Idle => return MEMORY_INTERVAL,
        }
        Duration::ZERO
    }

    /// Records whether the next start needs the tier without being told, before any value depends on it.
    fn remember(&mut self, node: &Node) {
        let settings = node.engine.tiering().settings();
        let wanted = Some(settings.memory_bytes)
            .filter(|bytes| settings.is_on && *bytes > 0 && !self.is_configured);
        if std::mem::replace(&mut self.remembered, wanted) != wanted
            && let Err(error) = remembered::write(&node.config.load().dir, wanted)
        {
            tracing::warn!(%error, "can't record whether the disk tier is on: set 'disk-tier' in the configuration");
        }
    }

    fn spill_changes(&mut self, node: &Node) {
        let engine = &node.engine;
        let now = (engine.log().appended(), engine.store().allocated_bytes());
        if self.swept.replace(now) != Some(now)
            && let Err(error) = engine.spill_all()
        {
            engine.tiering().note_full(&error);
            self.swept = None;
        }
    }

    /// Returns unused pages to the system while resident memory exceeds `maxmemory`.
    fn purge_if_over(&mut self, node: &Node) {
        let maxmemory = node.config.load().maxmemory;
        if maxmemory == 0 || !memory::has_statistics() {
            return;
        }
        let unused = |it: &ProcessMemory| it.resident.saturating_sub(it.active);
        let mut process = ProcessMemory::read();
        let dirty = unused(&process).saturating_sub(self.metadata_bytes);
        if process.rss as u64 > maxmemory
            && dirty as u64 > maxmemory / 64
            && memory::purge().is_ok()
        {
            process = ProcessMemory::read();
            self.metadata_bytes = unused(&process);
        }
        self.metadata_bytes = self.metadata_bytes.min(unused(&process));
    }
}

/// Returns the part of `maxmemory` that data must leave, so that resident memory stays near it. Unlike eviction, spilling
/// loses nothing, so it also leaves room for fragmentation and mapped files.
fn overhead(node: &Node) -> u64 {
    const MAPPED_BYTES: u64 = 48 << 20;
    let maxmemory = node.config.load().maxmemory;
    if maxmemory == 0 || !memory::has_statistics() {
        return 0;
    }
    node.steady_overhead() + (MAPPED_BYTES + maxmemory / 16).min(maxmemory / 4)
}

fn collect(node: &Node) -> Duration {
    let (tiering, began) = (node.engine.tiering(), Instant::now());
    if !tiering.wants_checkpoint() && tiering.tier().files().is_empty() {
        return SLEEP_MAX;
    }
    if !tiering.is_on() {
        tiering.set_overhead(node.steady_overhead());
    }
    match node.engine.collect_some() {
        Ok(true) => Duration::ZERO,
        Ok(false) => (began.elapsed() * REST_FACTOR).clamp(COUNT_INTERVAL, 5 * COUNT_INTERVAL),
        Err(error) => {
            tracing::warn!(%error, "can't collect the garbage in value files");
            5 * COUNT_INTERVAL
        }
    }
}

struct Scrubbing {
    rate: u64,
    due: Instant,
    pass: Option<Scrub>,
}

impl Scrubbing {
    fn step(&mut self, node: &Node, is_collecting: bool) -> Duration {
        let (rate, now) = (node.engine.tiering().settings().scrub_rate, Instant::now());
        if std::mem::replace(&mut self.rate, rate) != rate {
            self.due = now;
        }
        if rate == 0 {
            self.pass = None;
            return SLEEP_MAX;
        }
        // Garbage is counted after each step, so steps should not be very short.
        self.due = self.due.max(now.checked_sub(COUNT_INTERVAL).unwrap_or(now));
        while self.due <= now && now.elapsed() < MEMORY_INTERVAL {
            let pass = self.pass.get_or_insert_with(|| Scrub::begin(&node.engine));
            match pass.step(&node.engine) {
                Some(bytes) => self.due += Duration::from_secs_f64(bytes as f64 / rate as f64),
                None => (self.pass, self.due) = (None, now + SCRUB_INTERVAL),
            }
            // Writers may depend on garbage collection, so a fast scrub takes turns with it.
            if is_collecting {
                break;
            }
        }
        match self.due.checked_duration_since(now) {
            Some(pause) => pause.max(COUNT_INTERVAL),
            None => Duration::ZERO,
        }
    }
}
