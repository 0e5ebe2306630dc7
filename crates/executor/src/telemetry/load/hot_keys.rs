//! A collection of the keys with the highest load, from `HOTKEYS START` to `HOTKEYS RESET`.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;
use coterie_base::lock::{Mutex, place};
use coterie_base::system::processor::Times;
use coterie_protocol::Slot;

use super::Load;
use super::heaviest::Heaviest;

/// Number of parts of a collection. A thread always counts in the same one, so threads don't wait for each other.
const PARTS: usize = 64;

static THREADS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static PART: usize = THREADS.fetch_add(1, Relaxed) % PARTS;
}

/// A measure by which keys are ranked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Metric {
    /// Time of execution, in nanoseconds.
    Time,
    /// Size of requests and replies.
    Bytes,
}

impl Metric {
    /// Returns this measure of a load.
    pub fn of(self, load: Load) -> u64 {
        match self {
            Metric::Time => load.nanoseconds,
            Metric::Bytes => load.bytes(),
        }
    }
}

/// The commands with keys that a total covers.
#[derive(Clone, Copy, Debug)]
pub enum Scope {
    /// All of them.
    All,
    /// Those in the selected slots.
    Selected,
    /// Those of the selected slots that were sampled. Only these count for their keys.
    Sampled,
}

/// The options of a collection.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Measures by which keys are ranked.
    pub metrics: Vec<Metric>,
    /// Number of keys to report.
    pub count: usize,
    /// Time after which it stops by itself.
    pub duration_ms: Option<u64>,
    /// One of this many commands is sampled; at least 1.
    pub sample_ratio: u32,
    /// Numbers of the selected slots; empty for all.
    pub slots: BTreeSet<u16>,
}

/// The counts of one thread, by [`Scope`] and by [`Metric`].
#[derive(Default)]
struct Part {
    totals: [[u64; 2]; 3],
    keys: [Heaviest; 2],
}

/// A collection that runs or has stopped.
pub struct Collection {
    /// Its options.
    pub plan: Plan,
    /// Its start, Unix milliseconds.
    pub began_ms: u64,
    began: Times,
    ended: OnceLock<(u64, Times)>,
    hasher: RandomState,
    parts: [Mutex<Part>; PARTS],
}

impl Collection {
    /// Returns whether it still counts.
    pub fn is_active(&self) -> bool {
        self.ended.get().is_none()
    }

    /// Returns its duration, and the processor time of the process outside and in the kernel during it, in
    /// milliseconds.
    pub fn spent_ms(&self, now_ms: u64) -> [u64; 3] {
        let ended = self.ended.get().copied();
        let (ended_ms, ended) = ended.unwrap_or_else(|| (now_ms, Times::of_process()));
        let milliseconds = |seconds: f64| (seconds * 1000.0).round() as u64;
        [
            ended_ms.saturating_sub(self.began_ms),
            milliseconds(ended.user - self.began.user),
            milliseconds(ended.system - self.began.system),
        ]
    }

    /// Returns the load of all keys together.
    pub fn total(&self, scope: Scope, metric: Metric) -> u64 {
        let total = |part: &Mutex<Part>| part.lock().totals[scope as usize][metric as usize];
        self.parts.iter().map(total).sum()
    }

    /// Returns the keys with the highest load, the highest first.
    pub fn top(&self, metric: Metric) -> Vec<(Box<[u8]>, u64)> {
        let mut all = Heaviest::default();
        for part in &self.parts {
            all.merge(&part.lock().keys[metric as usize]);
        }
        all.top(self.plan.count)
    }

    fn add<'k>(&self, shares: impl Iterator<Item = (&'k [u8], Load)>) {
        let plan = &self.plan;
        let is_sampled = rand::random_range(0..plan.sample_ratio) == 0;
        let mut part = self.parts[PART.with(|part| *part)].lock();
        for (key, load) in shares {
            let is_selected = plan.slots.is_empty() || plan.slots.contains(&Slot::of(key).number());
            let counts = is_selected && is_sampled;
            let scopes = 1 + usize::from(is_selected) + usize::from(counts);
            for totals in &mut part.totals[..scopes] {
                totals[Metric::Time as usize] += load.nanoseconds;
                totals[Metric::Bytes as usize] += load.bytes();
            }
            if counts {
                let hash = self.hasher.hash_one(key);
                for &metric in &plan.metrics {
                    part.keys[metric as usize].add(hash, key, metric.of(load));
                }
            }
        }
    }
}

/// The error of a change that has to wait until the running collection is stopped.
#[derive(Debug)]
pub struct Collecting;

/// The latest collection of a node.
#[derive(Default)]
pub struct HotKeys {
    is_active: AtomicBool,
    latest: ArcSwapOption<Collection>,
    /// Serializes starts and stops. Commands that are counted don't take it.
    changing: Mutex<(), { place::TABLE }>,
}

impl HotKeys {
    /// Returns whether commands are to be counted.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.is_active.load(Relaxed)
    }

    /// Returns the latest collection, unless it was reset.
    pub fn latest(&self) -> Option<Arc<Collection>> {
        self.latest.load_full()
    }

    /// Counts a command: each of its keys, with its share of the load.
    pub fn add<'k>(&self, shares: impl Iterator<Item = (&'k [u8], Load)>) {
        if let Some(collection) = &*self.latest.load() {
            collection.add(shares);
        }
    }

    /// Starts a collection in place of the last one.
    pub fn start(&self, plan: Plan, now_ms: u64) -> Result<(), Collecting> {
        self.replace(Some(Arc::new(Collection {
            plan,
            began_ms: now_ms,
            began: Times::of_process(),
            ended: OnceLock::new(),
            hasher: RandomState::new(),
            parts: std::array::from_fn(|_| Mutex::default()),
        })))
    }

    /// Frees the last collection.
    pub fn reset(&self) -> Result<(), Collecting> {
        self.replace(None)
    }

    fn replace(&self, collection: Option<Arc<Collection>>) -> Result<(), Collecting> {
        let _changing = self.changing.lock();
        if self.is_active() {
            return Err(Collecting);
        }
        let is_active = collection.is_some();
        self.latest.store(collection);
        self.is_active.store(is_active, Relaxed);
        Ok(())
    }

    /// Stops the collection. Returns whether one was running.
    pub fn stop(&self, now_ms: u64) -> bool {
        self.stop_if(now_ms, |_| true)
    }

    /// Stops the collection if its duration is over. To be called now and then.
    pub fn stop_if_due(&self, now_ms: u64) {
        self.stop_if(now_ms, |it| {
            (it.plan.duration_ms).is_some_and(|duration_ms| now_ms >= it.began_ms + duration_ms)
        });
    }

    fn stop_if(&self, now_ms: u64, is_due: impl FnOnce(&Collection) -> bool) -> bool {
        let _changing = self.changing.lock();
        let Some(collection) = self.latest().filter(|it| it.is_active() && is_due(it)) else {
            return false;
        };
        self.is_active.store(false, Relaxed);
        collection.ended.set((now_ms, Times::of_process())).is_ok()
    }
}
