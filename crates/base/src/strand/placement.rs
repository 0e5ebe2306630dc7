//! Chooses the thread that runs a strand, and takes the strand from a worker that is held up. Only speed depends on this.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::thread::{self, ThreadId};

use futures_util::task::AtomicWaker;
use tokio::runtime::{Builder, Handle, Runtime};

use super::Strand;

thread_local!(static THREAD: ThreadId = thread::current().id());

/// Number of consecutive checks at which a worker must have been the only one to use a strand, to become its owner.
const OWNS_AFTER: u8 = 2;

/// Where the tasks of a strand run, as long as that thread is not held up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Affinity {
    /// On the worker or the home thread that wakes them. A worker owns the strand while no other one uses it.
    Waker,
    /// On its first worker.
    Worker,
}

/// A thread with a single-threaded runtime, which can run strands.
#[derive(Clone)]
pub struct Host {
    pub runtime: Handle,
    is_parked: Arc<AtomicBool>,
}

impl Host {
    /// Builds the runtime of a worker.
    pub fn build(builder: &mut Builder) -> std::io::Result<(Runtime, Host)> {
        let is_parked = Arc::new(AtomicBool::new(false));
        let set = |value| {
            let is_parked = is_parked.clone();
            move || is_parked.store(value, SeqCst)
        };
        let built = builder
            .on_thread_park(set(true))
            .on_thread_unpark(set(false))
            .build()?;
        let runtime = built.handle().clone();
        Ok((built, Host { runtime, is_parked }))
    }
}

/// The task by which one thread runs a strand.
pub(super) struct Runner {
    pub host: Host,
    thread: OnceLock<ThreadId>,
    waker: AtomicWaker,
    /// Whether it was woken to see if its thread is held up, and has not run since.
    is_probed: AtomicBool,
    pub is_available: AtomicBool,
    /// Whether its thread has woken a task since the last check, and at how many checks in a row no other worker had.
    has_used: AtomicBool,
    sole_uses: AtomicU8,
}

impl Runner {
    fn new(host: Host) -> Arc<Runner> {
        Arc::new(Runner {
            host,
            thread: OnceLock::new(),
            waker: AtomicWaker::new(),
            is_probed: AtomicBool::new(false),
            is_available: AtomicBool::new(false),
            has_used: AtomicBool::new(false),
            sole_uses: AtomicU8::new(0),
        })
    }

    pub fn wake(&self) {
        self.waker.wake();
    }

    fn is_current(&self) -> bool {
        THREAD.with(|it| self.thread.get() == Some(it))
    }

    /// Returns whether it has not run since the last call, although it was woken then.
    fn is_held_up(&self) -> bool {
        // A worker parks only when no task is ready.
        if self.host.is_parked.load(SeqCst) {
            return false;
        }
        let is_unanswered = self.is_probed.swap(true, SeqCst);
        self.wake();
        is_unanswered
    }
}

/// A runner until its runtime ends.
struct Running(Arc<Strand>, Arc<Runner>);

impl Running {
    fn start(self) {
        let runtime = self.1.host.runtime.clone();
        runtime.spawn(poll_fn(move |context| {
            let Running(strand, runner) = &self;
            runner.thread.get_or_init(|| THREAD.with(|it| *it));
            runner.waker.register(context.waker());
            runner.is_probed.store(false, SeqCst);
            runner.is_available.store(true, SeqCst);
            strand.run(runner);
            Poll::<()>::Pending
        }));
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let Running(strand, runner) = self;
        match strand.home.get().is_some_and(|it| Arc::ptr_eq(it, runner)) {
            true => strand.close(),
            false => strand.withdraw_from(runner),
        }
    }
}

impl Strand {
    /// Makes the thread of a single-threaded runtime its home. Call once.
    pub fn set_home(self: &Arc<Self>, runtime: Handle) {
        let is_parked = Arc::default();
        let home = self
            .home
            .get_or_init(|| Runner::new(Host { runtime, is_parked }));
        Running(self.clone(), home.clone()).start();
    }

    /// Lets these workers run the tasks, unless it has workers. From then on, [`check`](Self::check) must be called regularly.
    pub fn set_workers(self: &Arc<Self>, hosts: &[Host]) {
        if self.workers.get().is_none()
            && self
                .workers
                .set(hosts.iter().cloned().map(Runner::new).collect())
                .is_ok()
        {
            for runner in self.runners() {
                Running(self.clone(), runner.clone()).start();
            }
        }
    }

    /// Returns the worker with an index.
    pub fn worker(&self, index: usize) -> Option<Host> {
        self.runners().get(index).map(|it| it.host.clone())
    }

    /// Returns whether a worker waits for its sockets.
    pub fn has_owner(&self) -> bool {
        self.owner.lock().is_some()
    }

    /// Takes the tasks from workers that have been held up since the last call, and chooses the owner.
    pub fn check(&self) {
        let mut users = Vec::new();
        for runner in self.runners() {
            if runner.is_held_up() && runner.is_available.load(SeqCst) {
                self.withdraw_from(runner);
                // It may have answered just before, and becomes available only by running.
                runner.wake();
            }
            if runner.has_used.swap(false, SeqCst) && runner.is_available.load(SeqCst) {
                users.push(runner);
            } else {
                runner.sole_uses.store(0, SeqCst);
            }
        }
        for runner in &users {
            let count = runner.sole_uses.load(SeqCst).saturating_add(1);
            runner
                .sole_uses
                .store(if users.len() == 1 { count } else { 0 }, SeqCst);
        }
        self.set_owner(
            users
                .pop()
                .filter(|it| it.sole_uses.load(SeqCst) >= OWNS_AFTER),
        );
    }

    fn set_owner(&self, runner: Option<&Arc<Runner>>) {
        let mut owner = self.owner.lock();
        // Under the lock, since the worker may be ending.
        let runner = runner.filter(|it| it.is_available.load(SeqCst));
        let has_left =
            owner.is_some() && owner.as_ref().map(Arc::as_ptr) != runner.map(Arc::as_ptr);
        *owner = runner.cloned();
        drop(owner);
        if has_left {
            self.wake_all();
        }
    }

    fn withdraw_from(&self, runner: &Arc<Runner>) {
        runner.is_available.store(false, SeqCst);
        self.owner.lock().take_if(|it| Arc::ptr_eq(it, runner));
        self.wake_all();
    }

    fn runners(&self) -> &[Arc<Runner>] {
        self.workers.get().map_or(&[], Vec::as_slice)
    }

    fn current_worker(&self) -> Option<&Arc<Runner>> {
        self.runners().iter().find(|it| it.is_current())
    }

    pub(super) fn note_use(&self) {
        if self.affinity == Affinity::Waker
            && let Some(runner) = self.current_worker()
        {
            runner.has_used.store(true, SeqCst);
        }
    }

    /// Has a thread run the ready tasks.
    pub(super) fn schedule(&self) {
        let Some(home) = self.home.get() else { return };
        let owner;
        let worker = match self.affinity {
            Affinity::Worker => self.runners().first(),
            Affinity::Waker if home.is_current() => None,
            Affinity::Waker if let Some(current) = self.current_worker() => Some(current),
            Affinity::Waker => {
                owner = self.owner.lock().clone();
                owner.as_ref()
            }
        };
        worker
            .filter(|it| it.is_available.load(SeqCst))
            .unwrap_or(home)
            .wake();
    }
}
