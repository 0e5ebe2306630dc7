//! Tracks the partitions that long commands hold, so that other requests can wait for them without blocking a thread.
//!
//! Only latency depends on this: the locks of the partitions still keep commands apart.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::thread::{self, ThreadId};
use std::time::Duration;

use coterie_base::lock::Mutex;
use coterie_base::test_hooks::watch;
use coterie_base::working_memory::{Consumer, MemoryPool};
use coterie_protocol::PartitionId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

use crate::transaction::loads::Load;

/// Number of requests that run beside the workers. All of them may pass the checks of memory and disk at the same time.
const THREADS_MAX: usize = 8;
/// The same for scripts and transactions of other nodes, which get a thread however short they are.
const TRANSACTION_THREADS_MAX: usize = 8;

/// Partitions that a request locks.
#[derive(Clone)]
pub enum Needs {
    /// These, in ascending order.
    Some(Vec<PartitionId>),
    /// All of them.
    All,
}

impl Needs {
    fn contains(&self, id: PartitionId) -> bool {
        match self {
            Needs::Some(own) => own.binary_search(&id).is_ok(),
            Needs::All => true,
        }
    }

    fn overlaps(&self, other: &Needs) -> bool {
        match (self, other) {
            (Needs::Some(some), any) | (any, Needs::Some(some)) => {
                some.iter().any(|id| any.contains(*id))
            }
            (Needs::All, Needs::All) => true,
        }
    }
}

/// See the module.
pub struct LongCommands {
    running: Mutex<Vec<Holder>>,
    is_any: AtomicBool,
    threads: Arc<Semaphore>,
    transaction_threads: Arc<Semaphore>,
    /// The next long command pauses for as long as this lives.
    breakpoint: Mutex<Option<Weak<dyn Send + Sync>>>,
}

struct Holder {
    needs: Needs,
    /// Tells whether it has its locks. Closed at its end.
    progress: watch::Sender<bool>,
    /// Where it is executed, once it has begun.
    thread: Option<ThreadId>,
}

impl Default for LongCommands {
    fn default() -> Self {
        LongCommands {
            running: Mutex::default(),
            is_any: AtomicBool::new(false),
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
            transaction_threads: Arc::new(Semaphore::new(TRANSACTION_THREADS_MAX)),
            breakpoint: Mutex::default(),
        }
    }
}

/// The end of a long command; or, if it has no locks yet, the moment at which it has them and may have narrowed them.
/// Or the end of a read from disk, or of a wait for working memory.
#[derive(Clone, Debug)]
pub struct End(Of);

#[derive(Clone, Debug)]
enum Of {
    Command(watch::Receiver<bool>),
    Load(Box<Load>),
    Memory(Box<(Arc<MemoryPool>, usize, Instant)>),
}

impl End {
    /// Returns a value, and the moment at which that is dropped.
    pub(crate) fn at_drop() -> (Box<dyn Send + Sync>, End) {
        let (sender, receiver) = watch::channel(true);
        (Box::new(sender), End(Of::Command(receiver)))
    }

    pub fn of_load(load: Load) -> End {
        End(Of::Load(Box::new(load)))
    }

    /// Returns the moment at which a pool has room for this many bytes, or else the deadline.
    pub fn of_shortage(pool: Arc<MemoryPool>, bytes: usize, deadline: Instant) -> End {
        End(Of::Memory(Box::new((pool, bytes, deadline))))
    }

    pub fn is_of_load(&self) -> bool {
        matches!(self.0, Of::Load(_))
    }

    pub fn load_mut(&mut self) -> Option<&mut Load> {
        match &mut self.0 {
            Of::Command(_) | Of::Memory(_) => None,
            Of::Load(load) => Some(load),
        }
    }

    /// Returns whether it is the command's end.
    pub fn is_final(&self) -> bool {
        matches!(&self.0, Of::Command(progress) if *progress.borrow())
    }

    /// Waits for it.
    pub async fn reached(self) {
        match self.0 {
            Of::Command(mut progress) => _ = progress.changed().await,
            Of::Load(load) => Box::pin(load.run()).await,
            Of::Memory(wanted) => {
                let (pool, bytes, deadline) = &*wanted;
                _ = Box::pin(timeout_at(
                    *deadline,
                    pool.reserve(Consumer::Command, *bytes),
                ))
                .await;
            }
        }
    }
}

/// A long command, until this is dropped.
pub struct Running {
    all: Arc<LongCommands>,
    end: watch::Sender<bool>,
}

impl LongCommands {
    /// Returns whether any is running.
    #[inline]
    pub fn is_any(&self) -> bool {
        self.is_any.load(Ordering::Relaxed)
    }

    /// Has the next long command pause with its locks until `owner` is dropped, so that a test need not race it.
    pub fn set_breakpoint(&self, owner: Weak<impl Send + Sync + 'static>) {
        *self.breakpoint.lock() = Some(owner);
    }

    /// Blocks the thread of a long command at a breakpoint, if one is set.
    pub fn pass_breakpoint(&self) {
        let Some(owner) = self.breakpoint.lock().take() else {
            return;
        };
        tracing::info!("a long command has reached the breakpoint");
        while owner.strong_count() > 0 {
            thread::sleep(Duration::from_millis(10));
        }
    }

    /// Waits until the requests that have a thread, or wait for one, have ended.
    pub async fn drain(&self) {
        drop(self.threads.acquire_many(THREADS_MAX as u32).await);
    }

    /// Waits until another request may have a thread of its own.
    pub async fn thread(&self) -> OwnedSemaphorePermit {
        self.threads
            .clone()
            .acquire_owned()
            .await
            .expect("it is never closed")
    }

    /// The same for a script or a transaction of another node.
    pub async fn transaction_thread(&self) -> OwnedSemaphorePermit {
        let threads = self.transaction_threads.clone();
        threads.acquire_owned().await.expect("it is never closed")
    }

    /// Notes that one begins.
    pub fn begin(self: &Arc<Self>, needs: Needs) -> Running {
        self.add(needs, false)
    }

    /// Notes one that has its locks already.
    pub fn begin_locked(self: &Arc<Self>, needs: Needs) -> Running {
        self.add(needs, true)
    }

    fn add(self: &Arc<Self>, needs: Needs, is_locked: bool) -> Running {
        let end = watch::Sender::new(is_locked);
        let mut running = self.running.lock();
        running.push(Holder {
            needs,
            progress: end.clone(),
            thread: None,
        });
        self.is_any.store(true, Ordering::Relaxed);
        Running {
            all: self.clone(),
            end,
        }
    }

    /// Returns the end of the latest one that holds any of these partitions.
    pub fn holding(&self, needs: &Needs) -> Option<End> {
        let running = self.running.lock();
        let latest = running.iter().rfind(|it| needs.overlaps(&it.needs))?;
        Some(End(Of::Command(latest.progress.subscribe())))
    }

    /// Returns whether any holds a partition.
    pub fn holds(&self, id: PartitionId) -> bool {
        self.is_any() && self.running.lock().iter().any(|it| it.needs.contains(id))
    }

    /// Returns those of some partitions that any holds.
    pub fn held_of(&self, partitions: &[PartitionId]) -> Vec<PartitionId> {
        let running = self.running.lock();
        let is_held = |id: &PartitionId| running.iter().any(|it| it.needs.contains(*id));
        partitions.iter().copied().filter(is_held).collect()
    }

    /// Notes that the one on this thread, if any, has its locks. Requests that have come before try again. Returns
    /// whether there is one.
    pub fn locked(&self) -> bool {
        let (running, here) = (self.running.lock(), Some(thread::current().id()));
        let own = running.iter().find(|it| it.thread == here);
        if let Some(own) = own {
            (own.progress).send_if_modified(|is_locked| !std::mem::replace(is_locked, true));
        }
        own.is_some()
    }
}

impl Running {
    /// Notes that this thread executes it.
    pub fn enter(&self) {
        let mut running = self.all.running.lock();
        if let Some(own) = running
            .iter_mut()
            .find(|it| it.progress.same_channel(&self.end))
        {
            own.thread = Some(thread::current().id());
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let mut running = self.all.running.lock();
        running.retain(|it| !it.progress.same_channel(&self.end));
        self.all
            .is_any
            .store(!running.is_empty(), Ordering::Relaxed);
    }
}
