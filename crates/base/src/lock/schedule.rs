//! Lets `shuttle` choose the order of threads that use mutexes, condition variables and marks. Only in builds for tests.
//!
//! Shuttle runs its threads as coroutines of the test's thread. The locks stay those of `parking_lot` and hand over to
//! shuttle only within [`explore`], so all other tests share the build. Atomics are sequentially consistent here, and
//! waits never time out: a timer would hide a lost wakeup.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{self, Ordering};

use shuttle::scheduler::{PctScheduler, RandomScheduler};
use shuttle::{Config, FailurePersistence, Runner};
use tokio::sync::oneshot;

use super::Condvar;

/// Most preemptions at unlucky places that the second scheduler aims at.
const DEPTH: usize = 4;

/// A bug that a test injects, to show that it would be found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InjectedBug {
    /// The stored mark stays up when a record has to wait in memory for its segment.
    StoredWithoutSegment,
    /// A task begins to watch the marks after its last look at them.
    WatchesTooLate,
    /// A herald leaves without waking the others.
    SilentHerald,
}

struct Exploration {
    bug: Option<InjectedBug>,
    sleepers: VecDeque<(*const Condvar, oneshot::Sender<()>)>,
}

thread_local!(static CURRENT: RefCell<Option<Exploration>> = const { RefCell::new(None) });

fn with<T>(work: impl FnOnce(&mut Exploration) -> T) -> Option<T> {
    // A thread that ends may take locks after this variable is gone.
    CURRENT
        .try_with(|current| current.borrow_mut().as_mut().map(work))
        .ok()?
}

pub fn is_running() -> bool {
    with(|_| ()).is_some() && !std::thread::panicking()
}

pub fn is_injected(bug: InjectedBug) -> bool {
    with(|it| it.bug) == Some(Some(bug))
}

/// Runs a scenario in many schedules, the same ones for each `COTERIE_TEST_SEED`. Returns the message of the first panic or deadlock.
pub fn explore(
    bug: Option<InjectedBug>,
    scenario: impl Fn() + Clone + Send + Sync + 'static,
) -> Result<(), String> {
    // The search for an injected bug ends at its first finding.
    let usual = if bug.is_some() { 1000 } else { 100 };
    let number = |variable| {
        Some(
            std::env::var(variable)
                .ok()?
                .parse::<usize>()
                .expect("a number"),
        )
    };
    let count = number("COTERIE_SCHEDULES").unwrap_or(usual);
    let seed = number("COTERIE_TEST_SEED").unwrap_or(0) as u64;
    let mut config = Config::new();
    config.stack_size = 1 << 20;
    config.failure_persistence = FailurePersistence::None;
    let sleepers = VecDeque::new();
    CURRENT.set(Some(Exploration { bug, sleepers }));
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        Runner::new(
            RandomScheduler::new_from_seed(seed, count / 2),
            config.clone(),
        )
        .run(scenario.clone());
        Runner::new(PctScheduler::new_from_seed(seed, DEPTH, count / 2), config).run(scenario);
    }));
    // Dropping the sleepers of a failed run would wake tasks of an execution that is over.
    std::mem::forget(CURRENT.take());
    outcome.map_err(|panic| match panic.downcast::<String>() {
        Ok(message) => *message,
        Err(panic) => panic
            .downcast_ref::<&str>()
            .copied()
            .unwrap_or_default()
            .to_owned(),
    })
}

/// Lets another thread run here.
pub fn preempt() {
    if is_running() {
        shuttle::thread::sleep(std::time::Duration::ZERO);
    }
}

/// Returns when the mutex can be locked without blocking the thread that all coroutines share.
pub(super) fn until_free<T>(mutex: &parking_lot::Mutex<T>) {
    preempt();
    while is_running() && mutex.is_locked() {
        shuttle::thread::yield_now();
    }
}

pub(super) fn wait<T>(condvar: &Condvar, guard: &mut super::MutexGuard<'_, T>) {
    preempt();
    let (waker, woken) = oneshot::channel();
    with(|it| it.sleepers.push_back((condvar, waker)));
    // Dropping the sender is the signal.
    let _ = super::Guard::unlocked(guard, || shuttle::future::block_on(woken));
}

pub(super) fn notify(condvar: &Condvar, mut most: usize) {
    preempt();
    with(|it| {
        it.sleepers.retain(|(other, _)| {
            let is_woken = most > 0 && std::ptr::eq(*other, condvar);
            most -= usize::from(is_woken);
            !is_woken
        });
    });
    preempt();
}

/// An atomic number before and after each use of which another thread may run.
pub struct AtomicU64(atomic::AtomicU64);

impl AtomicU64 {
    pub fn new(value: u64) -> Self {
        AtomicU64(value.into())
    }

    pub fn load(&self, order: Ordering) -> u64 {
        preemptible(|| self.0.load(order))
    }

    pub fn store(&self, value: u64, order: Ordering) {
        preemptible(|| self.0.store(value, order));
    }

    pub fn swap(&self, value: u64, order: Ordering) -> u64 {
        preemptible(|| self.0.swap(value, order))
    }
}

/// Lets other threads run before and after a step.
pub fn preemptible<T>(step: impl FnOnce() -> T) -> T {
    preempt();
    let result = step();
    preempt();
    result
}
