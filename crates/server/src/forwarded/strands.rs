//! The strands in which workers execute forwarded requests, and the thread that takes over from a worker that is held up.

use std::sync::Arc;
use std::time::Duration;

use coterie_base::strand::{Affinity, Strand};
use coterie_base::supervision::supervised;
use coterie_cluster::transport::Activity;
use coterie_executor::node::Node;
use tokio::runtime::Handle;

use crate::workers::Worker;

const CHECK_EVERY: Duration = Duration::from_millis(20);

/// Starts a strand for each worker; `None` in a simulation. They end with the current runtime, so that nothing is executed once
/// the transport has stopped.
pub(super) fn start(node: &Node, count: usize) -> Option<Arc<[Arc<Strand>]>> {
    let transport = &node.replication()?.transport;
    let (links, activity) = (transport.strand()?.clone(), transport.activity().clone());
    let strands: Arc<[_]> = (0..count).map(|_| Strand::new(Affinity::Worker)).collect();
    let home = start_home();
    strands.iter().for_each(|it| it.set_home(home.clone()));
    let watched = strands.clone();
    tokio::spawn(supervised("watch-forwarded", move || {
        watch(watched.clone(), links.clone(), activity.clone())
    }));
    Some(strands)
}

async fn watch(strands: Arc<[Arc<Strand>]>, links: Arc<Strand>, activity: Arc<Activity>) {
    let mut ticks = activity.ticks(CHECK_EVERY);
    loop {
        for (index, strand) in strands.iter().enumerate() {
            // Other nodes may forward requests before this one has started its workers.
            if let Some(worker) = links.worker(index) {
                strand.set_workers(&[worker]);
            }
            strand.check();
        }
        ticks.tick().await;
    }
}

/// Stops a thread when it is dropped.
struct Stopping(Option<Worker>);

impl Drop for Stopping {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Worker::stop);
    }
}

fn start_home() -> Handle {
    let worker = match Worker::start_for_peers("fallback".to_owned()) {
        Ok(worker) => worker,
        Err(error) => {
            tracing::warn!(%error, "can't start a thread for forwarded requests");
            return Handle::current();
        }
    };
    let (handle, stopping) = (worker.handle().clone(), Stopping(Some(worker)));
    tokio::spawn(async move {
        let _stopping = stopping;
        std::future::pending::<()>().await;
    });
    handle
}
