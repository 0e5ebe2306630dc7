//! The thread `cluster`, and the strand in which workers share its links.
//!
//! The strand runs on a worker only while that thread is parked. So no task of the links ever runs at the same time as an
//! election or any other task of the cluster, and the single-threaded simulation covers all their interleavings.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use coterie_base::clock;
use coterie_base::strand::{Affinity, Strand};
use futures_util::future::BoxFuture;
use tokio::runtime::{Builder, Runtime};
use tokio_util::sync::CancellationToken;

use super::{Activity, Shared, Transport};

/// Time limit for sending the queued frames when the transport stops.
const FLUSH: Duration = Duration::from_millis(250);
/// Interval of the checks for workers that are held up. It is halved while pings depend on a worker.
const CHECK_EVERY: Duration = Duration::from_millis(20);

pub(super) fn runtime_with_strand() -> io::Result<(Runtime, Arc<Strand>)> {
    let strand = Strand::new(Affinity::Waker);
    let hook = |action: fn(&Strand)| {
        // The strand has a handle of the runtime.
        let strand = Arc::downgrade(&strand);
        move || strand.upgrade().iter().for_each(|it| action(it))
    };
    let runtime = Builder::new_current_thread()
        .enable_all()
        .on_thread_park(hook(Strand::unreserve))
        .on_thread_unpark(hook(Strand::reserve))
        .build()?;
    strand.reserve();
    strand.set_home(runtime.handle().clone());
    Ok((runtime, strand))
}

pub(super) async fn watch(strand: Arc<Strand>, activity: Arc<Activity>) {
    let mut ticks = activity.ticks(CHECK_EVERY);
    loop {
        ticks.tick().await;
        strand.check();
        while strand.has_owner() {
            clock::next_tick(CHECK_EVERY / 2).await;
            strand.check();
            ticks = activity.ticks(CHECK_EVERY);
        }
    }
}

impl Transport {
    /// Returns the strand of the links; `None` in a simulation.
    pub fn strand(&self) -> Option<&Arc<Strand>> {
        self.strand.as_ref()
    }

    /// Starts a task that requests wait for. It is like one on the [runtime](Self::runtime), but workers may run it.
    pub fn spawn(&self, task: BoxFuture<'static, ()>) {
        match &self.strand {
            Some(strand) => strand.spawn(task),
            None => drop(self.runtime.spawn(task)),
        }
    }
}

/// Main function of the thread `cluster`.
pub(super) fn run(
    runtime: Runtime,
    shared: &Shared,
    stop: &CancellationToken,
    stopped: CancellationToken,
) {
    coterie_disk::tier::allow_ring();
    let _stopped = stopped.drop_guard();
    runtime.block_on(async {
        stop.cancelled().await;
        let sessions: Vec<_> = (shared.links.read().values())
            .filter_map(|link| link.session())
            .collect();
        let inbound = shared.inbound.all();
        shared.close_all();
        let flushed = async {
            let waiting = || {
                sessions.iter().any(|session| session.output.waiting() > 0)
                    || inbound.iter().any(|inbound| inbound.bytes_waiting() > 0)
            };
            while waiting() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        let _ = tokio::time::timeout(FLUSH, flushed).await;
    });
    drop(runtime);
    shared.datagrams.close();
    let _handler = shared.handler.write().take();
}
