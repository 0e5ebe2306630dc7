//! Strands: sets of tasks that run one at a time, on whichever thread saves a context switch.
//!
//! A strand has a *home* thread, which serves no clients. Its tasks use the timers and the blocking pool of that thread's runtime
//! wherever they run, so they can always go on there. `crates/server/docs/threads.md` describes the strands of a node.

mod placement;
mod socket;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Wake, Waker};

use futures_util::future::BoxFuture;
use tokio::task::coop::has_budget_remaining;

use crate::lock::{Condvar, Mutex, place};
use placement::Runner;
pub use placement::{Affinity, Host};
pub use socket::Socket;

thread_local! {
    static CURRENT: RefCell<Option<Arc<Strand>>> = const { RefCell::new(None) };
    static THREAD: usize = next_number();
}

fn next_number() -> usize {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    NEXT.fetch_add(1, SeqCst)
}

/// Returns a small number for the current strand, or outside of one for the thread. Tasks with the same number are held up
/// together, and wake each other without a system call.
pub fn executor_number() -> usize {
    let strand = CURRENT.with_borrow(|it| it.as_ref().map(|it| it.number));
    strand.unwrap_or_else(|| THREAD.with(|it| *it))
}

/// Returns whether the caller is a task of a strand.
pub fn is_inside() -> bool {
    CURRENT.with_borrow(Option::is_some)
}

/// Starts a task in the current strand, or outside of one on the current runtime.
pub fn spawn(task: impl Future<Output = ()> + Send + 'static) {
    let task: BoxFuture<'static, ()> = Box::pin(task);
    match CURRENT.with_borrow(Clone::clone) {
        Some(strand) => strand.spawn(task),
        None => drop(tokio::spawn(task)),
    }
}

/// See the module. Its tasks end with the runtime of its home thread.
pub struct Strand {
    number: usize,
    affinity: Affinity,
    state: Mutex<State, { place::RUN_QUEUE }>,
    /// Notified when a thread stops running the tasks.
    released: Condvar,
    home: OnceLock<Arc<Runner>>,
    workers: OnceLock<Vec<Arc<Runner>>>,
    /// The worker that waits for the sockets, and runs the tasks that other threads wake.
    owner: Mutex<Option<Arc<Runner>>, { place::RUN_QUEUE }>,
}

#[derive(Default)]
struct State {
    tasks: BTreeMap<u64, Arc<Task>>,
    last_id: u64,
    ready: VecDeque<Arc<Task>>,
    is_running: bool,
    /// Whether only the home thread may run the tasks.
    is_reserved: bool,
    is_closed: bool,
}

struct Task {
    id: u64,
    strand: Arc<Strand>,
    /// `None` during a poll, and after the last one.
    future: Mutex<Option<BoxFuture<'static, ()>>>,
    is_ready: AtomicBool,
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let mut state = self.strand.state.lock();
        if !state.is_closed && !self.is_ready.swap(true, SeqCst) {
            state.ready.push_back(self.clone());
        }
        let is_taken_along = state.is_running;
        drop(state);
        self.strand.note_use();
        // Even if it was ready before, since the thread that was to run it may be held up.
        if !is_taken_along {
            self.strand.schedule();
        }
    }
}

impl Task {
    /// A panic ends only this task, as in a runtime.
    fn poll(self: Arc<Self>) {
        let Some(mut future) = self.future.lock().take() else {
            return;
        };
        let waker = Waker::from(self.clone());
        let poll = || {
            let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
            polled.is_pending().then_some(future)
        };
        match catch_unwind(AssertUnwindSafe(poll)) {
            Ok(Some(future)) => *self.future.lock() = Some(future),
            _ => drop(self.strand.state.lock().tasks.remove(&self.id)),
        }
    }
}

impl Strand {
    /// Creates a strand whose tasks wait until it has a [home](Self::set_home).
    pub fn new(affinity: Affinity) -> Arc<Strand> {
        Arc::new(Strand {
            number: next_number(),
            affinity,
            state: Mutex::default(),
            released: Condvar::default(),
            home: OnceLock::new(),
            workers: OnceLock::new(),
            owner: Mutex::default(),
        })
    }

    pub fn spawn(self: &Arc<Self>, future: BoxFuture<'static, ()>) {
        let mut state = self.state.lock();
        if state.is_closed {
            return;
        }
        state.last_id += 1;
        let task = Arc::new(Task {
            id: state.last_id,
            strand: self.clone(),
            future: Mutex::new(Some(future)),
            is_ready: AtomicBool::new(false),
        });
        state.tasks.insert(task.id, task.clone());
        drop(state);
        task.wake();
    }

    /// Keeps the tasks from running anywhere but on the calling home thread. Waits for the poll that is under way.
    pub fn reserve(&self) {
        let mut state = self.state.lock();
        state.is_reserved = true;
        while state.is_running {
            self.released.wait(&mut state);
        }
    }

    /// Lets workers run the tasks again.
    pub fn unreserve(&self) {
        self.state.lock().is_reserved = false;
    }

    /// Has the ready tasks run, in case the worker that has woken them is held up.
    pub fn resume(&self) {
        let state = self.state.lock();
        if !state.is_running && !state.ready.is_empty() {
            drop(state);
            self.schedule();
        }
    }

    /// Polls the tasks that are ready now. Those that they wake come after the thread's own tasks, such as the replies to clients.
    fn run(self: &Arc<Self>, runner: &Runner) {
        let home = self
            .home
            .get()
            .expect("it has a home before it has workers");
        let is_allowed = |state: &State| {
            // Without budget, the later tasks would be polled in vain, and lose their places.
            has_budget_remaining()
                && (std::ptr::eq(runner, &**home)
                    || !state.is_reserved && runner.is_available.load(SeqCst))
        };
        let _runtime = home.host.runtime.enter();
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.is_running, true) {
            return;
        }
        CURRENT.set(Some(self.clone()));
        for _ in 0..state.ready.len() {
            let Some(task) = is_allowed(&state)
                .then(|| state.ready.pop_front())
                .flatten()
            else {
                break;
            };
            task.is_ready.store(false, SeqCst);
            drop(state);
            task.poll();
            state = self.state.lock();
        }
        CURRENT.set(None);
        state.is_running = false;
        let (has_more, is_reserved) = (!state.ready.is_empty(), state.is_reserved);
        drop(state);
        self.released.notify_one();
        match (has_more, is_reserved) {
            (false, _) => {}
            (true, true) => home.wake(),
            (true, false) => self.schedule(),
        }
    }

    /// Wakes all tasks, since their wakers may be with a worker that is held up: for a socket, or after a yield.
    fn wake_all(&self) {
        let tasks = Vec::from_iter(self.state.lock().tasks.values().cloned());
        tasks.into_iter().for_each(Task::wake);
    }

    fn close(&self) {
        self.reserve();
        let mut state = self.state.lock();
        state.is_closed = true;
        state.ready.clear();
        let tasks = std::mem::take(&mut state.tasks);
        drop(state);
        for task in tasks.into_values() {
            let _dropped_after_unlocking = task.future.lock().take();
        }
    }
}
