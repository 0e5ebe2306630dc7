//! The receiving end of log streams: a task for each sender, which applies its batches and acknowledges them.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use coterie_base::lock::{Mutex, place};
use coterie_base::working_memory::{Consumer, Reservation};
use coterie_cluster::transport::{CallId, Inbound, Service};
use coterie_disk::wal::{LogOffset, NoRoom};
use coterie_engine::tiering::preloading::Missing;
use coterie_protocol::{Incarnation, NodeId};
use coterie_store::ConsistencyMode;
use coterie_store::effect::Effect;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use crate::Replication;
use crate::commit::barrier::Local;
use crate::peers::grace::LATE_TOLD_EVERY;
use crate::wire::{Malformed, Reader};

/// Batches of a peer that wait to be applied. Its window bounds their bytes; this, their number.
pub(crate) const QUEUED_BATCHES_MAX: usize = 4096;
/// Batches that wait for one sync at most.
const TAKEN_AT_ONCE: usize = 256;
/// Queued batches whose cold values are read together.
const PRELOADED_AT_ONCE: usize = 64;

/// A batch, or with a call the question how far the sender's log was followed. That question begins a stream.
pub(crate) struct Message {
    pub from: Arc<Inbound>,
    pub service: Service,
    pub call: Option<CallId>,
    pub body: Bytes,
    pub _reserved: Reservation,
}

impl Replication {
    /// Counts bytes that a peer has sent. They can't be refused, but its window limits them.
    pub(crate) fn reserve_received(&self, bytes: usize) -> Reservation {
        let mut reserved = self
            .engine
            .working_memory()
            .reservation(Consumer::Replication);
        reserved.resize(bytes);
        reserved
    }
}

/// Applies one kind of records.
pub(crate) trait Intake: Send + 'static {
    const MODE: ConsistencyMode;

    fn new(source: Source) -> Self;

    fn source(&mut self) -> &mut Source;

    /// Begins a stream whose log was followed up to an offset. Returns the answer to its sender.
    fn begin(&mut self, from: NodeId, followed: LogOffset) -> Vec<u8>;

    /// Applies and logs a batch, and gives it to [`Source::took`].
    fn accept(&mut self, batch: &Message) -> impl Future<Output = Result<(), Malformed>> + Send;

    /// Returns cold values that the first of these batches need.
    fn missing_for(&self, batches: &[Message]) -> Missing;

    /// Runs until the next message comes.
    fn idle(&mut self) -> impl Future<Output = ()> + Send {
        async {}
    }
}

/// The connection that a log comes on. Batches of an earlier one may still arrive, with a gap before them.
type Current = Arc<ArcSwapOption<Inbound>>;

/// The tasks of one kind of records, by sender.
#[derive(Default)]
pub(crate) struct Intakes(
    Mutex<BTreeMap<NodeId, (mpsc::Sender<Message>, Current)>, { place::TABLE }>,
);

impl Intakes {
    /// Returns whether the log of a node comes here.
    pub fn hears(&self, node: NodeId) -> bool {
        self.connection(node).is_some()
    }

    /// Returns the connection on which the log of a node comes.
    pub fn connection(&self, node: NodeId) -> Option<Arc<Inbound>> {
        let current = self
            .0
            .lock()
            .get(&node)
            .and_then(|(_, current)| current.load_full());
        current.filter(|from| from.is_open())
    }

    /// Queues a message behind the others of its sender.
    pub fn pass<I: Intake>(&self, replication: &Arc<Replication>, message: Message) {
        let (mut all, from) = (self.0.lock(), message.from.clone());
        let (queue, _) = all.entry(from.node()).or_insert_with(|| {
            let ((queue, messages), current) =
                (mpsc::channel(QUEUED_BATCHES_MAX), Current::default());
            let source = Source {
                replication: replication.clone(),
                mode: I::MODE,
                current: current.clone(),
                taken: Vec::new(),
                deferred: Vec::new(),
                announce_at: Instant::now(),
            };
            replication
                .transport
                .spawn(Box::pin(run(I::new(source), messages)));
            (queue, current)
        });
        if queue.is_closed() {
            tracing::error!(peer = %from.node(), "the task that receives a peer's log stream panicked; restarting it");
            all.remove(&from.node());
            from.close();
        } else if queue.try_send(message).is_err() {
            tracing::warn!(peer = %from.node(), "disconnected a peer that exceeded its flow control window");
            from.close();
        }
    }
}

async fn run<I: Intake>(mut intake: I, mut messages: mpsc::Receiver<Message>) {
    let (engine, mut queued) = (intake.source().replication.engine.clone(), Vec::new());
    loop {
        let message = tokio::select! {
            biased;
            message = messages.recv() => message,
            () = intake.idle() => messages.recv().await,
        };
        let Some(message) = message else { return };
        queued.push(message);
        let mut _loaded = Vec::new();
        if engine.store().may_have_stubs() && !messages.is_empty() {
            messages.recv_many(&mut queued, PRELOADED_AT_ONCE).await;
            _loaded = intake.missing_for(&queued).load(&engine).await;
        }
        for message in queued.drain(..) {
            if handle(&mut intake, &message).await.is_err() {
                tracing::error!(peer = %message.from.node(), "disconnected a peer that sent malformed records");
                intake.source().disconnect();
                message.from.close();
            }
        }
        // Batches that came together share a sync.
        if messages.is_empty() || intake.source().taken.len() >= TAKEN_AT_ONCE {
            intake.source().acknowledge().await;
        }
    }
}

async fn handle<I: Intake>(intake: &mut I, message: &Message) -> Result<(), Malformed> {
    let (source, from) = (intake.source(), &message.from);
    let Some(call) = message.call else {
        let is_current = source
            .current
            .load()
            .as_ref()
            .is_some_and(|at| Arc::ptr_eq(at, from));
        return if is_current {
            intake.accept(message).await
        } else {
            Ok(())
        };
    };
    source.acknowledge().await;
    let incarnation = Incarnation(Reader::new(&message.body).u16()?);
    source.current.store(Some(from.clone()));
    let engine = &source.replication.engine;
    let followed = match I::MODE {
        ConsistencyMode::Linearizable => engine.followed_up_to(incarnation),
        ConsistencyMode::Eventual => engine.received(ConsistencyMode::Eventual, incarnation),
    };
    from.reply(call, &intake.begin(from.node(), followed));
    Ok(())
}

/// A batch that is applied, and not acknowledged yet.
pub(crate) struct Taken {
    pub from: Arc<Inbound>,
    pub incarnation: Incarnation,
    pub end: LogOffset,
    /// Part of the own log that has to be safe first.
    pub local: Local,
    pub acknowledgement: (Service, Vec<u8>),
    /// Whether that may wait for the next message to its sender.
    pub may_delay: bool,
}

/// The stream of one sender.
pub(crate) struct Source {
    pub replication: Arc<Replication>,
    mode: ConsistencyMode,
    current: Current,
    taken: Vec<Taken>,
    /// Work that waits for the acknowledgement of these batches.
    deferred: Vec<Box<dyn FnOnce() + Send + Sync>>,
    /// When back pressure may be announced again. Many short waits add up like a long one.
    announce_at: Instant,
}

impl Source {
    /// Returns whether more batches may come.
    pub fn is_open(&self) -> bool {
        self.current.load().as_ref().is_some_and(|it| it.is_open())
    }

    /// Ignores batches until the sender begins another stream.
    pub fn end(&self) {
        self.current.store(None);
    }

    /// Makes the sender begin another stream.
    pub fn disconnect(&self) {
        if let Some(from) = self.current.swap(None) {
            from.close();
        }
    }

    /// Waits while spilling lags.
    pub async fn wait_for_memory(&mut self) {
        if self.replication.engine.tiering().must_wait() {
            let engine = self.replication.engine.clone();
            Box::pin(self.apply_back_pressure(engine.wait_for_memory())).await;
        }
    }

    /// Waits until the log can take a record. Returns whether it had to.
    pub async fn wait_for_room(&mut self, bytes: usize) -> bool {
        let room = self
            .replication
            .engine
            .log()
            .room(Effect::encoded_bytes_max(0, bytes));
        if room.is_err() {
            let replication = self.replication.clone();
            Box::pin(self.apply_back_pressure(wait_for_room(&replication, bytes))).await;
        }
        room.is_err()
    }

    /// Waits for the disk. Unless that is full, the sender's writers wait too, beyond their usual time limit.
    async fn apply_back_pressure(&mut self, disk: impl Future<Output = ()>) {
        self.acknowledge().await;
        let mut disk = pin!(disk);
        while timeout_at(self.announce_at, &mut disk).await.is_err() {
            self.announce_at = Instant::now() + LATE_TOLD_EVERY;
            if let Some(from) = self.current.load_full().filter(|it| it.is_open())
                && self.replication.engine.log().can_grow()
            {
                self.replication.announce_back_pressure(from.node());
            }
        }
    }

    /// Acknowledges a batch at once if it is safe, or else with the next ones.
    pub async fn took(&mut self, batch: Taken) {
        self.taken.push(batch);
        if self
            .taken
            .iter()
            .all(|batch| batch.local.is_reached(self.replication.engine.log()))
        {
            self.acknowledge().await;
        }
    }

    /// Acknowledges batches, in their order, once their records are as safe as they have to be.
    pub async fn acknowledge(&mut self) {
        let engine = &self.replication.engine;
        for batch in self.taken.drain(..) {
            if !batch.local.is_reached(engine.log()) {
                Box::pin(batch.local.reached(engine.log())).await;
            }
            engine.note_received(self.mode, batch.incarnation, batch.end);
            batch.from.push_or_delay(
                batch.acknowledgement.0,
                &batch.acknowledgement.1,
                batch.may_delay,
            );
        }
        self.deferred.drain(..).for_each(|work| work());
    }

    /// Does something once all batches so far are acknowledged.
    pub(crate) fn when_acknowledged(&mut self, work: impl FnOnce() + Send + Sync + 'static) {
        match self.taken.is_empty() {
            true => work(),
            false => self.deferred.push(Box::new(work)),
        }
    }
}

/// Waits until the log can take a record of a peer. It waits as long as the disk is full: the peer's window fills.
pub(crate) async fn wait_for_room(replication: &Replication, bytes: usize) {
    let log = replication.engine.log();
    let bytes = Effect::encoded_bytes_max(0, bytes);
    while let Err(reason) = log.room(bytes) {
        log.wait_for_room(bytes).await;
        if !matches!(reason, NoRoom::Preparing) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}
