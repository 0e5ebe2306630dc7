//! Takes forwarded calls from their queue, and prefetches the data of short batches together.

use std::sync::Arc;

use bytes::Bytes;
use coterie_cluster::transport::{CallId, Inbound};
use coterie_executor::node::Node;
use coterie_executor::pipeline::prefetch::prepare;
use coterie_protocol::internal::batch::{Call, queue_of};
use coterie_store::{PREFETCH_KEYS, Prefetch, Store};
use tokio::sync::mpsc;

/// Longer calls are decoded when it is their turn, since most of them have enough keys of their own.
const SHORT_BYTES: usize = 512;

pub(super) struct Received {
    pub from: Arc<Inbound>,
    pub call: CallId,
    pub body: Bytes,
    /// Its batch, if that was decoded for a prefetch.
    pub decoded: Option<Arc<Call<Bytes>>>,
}

pub(super) struct Incoming {
    queue: mpsc::Receiver<Received>,
    /// The next one is last.
    prefetched: Vec<Received>,
}

impl Incoming {
    pub fn new(queue: mpsc::Receiver<Received>) -> Self {
        Incoming {
            queue,
            prefetched: Vec::new(),
        }
    }

    pub fn queued(&self) -> usize {
        self.queue.len() + self.prefetched.len()
    }

    pub async fn next(&mut self, node: &Node) -> Option<Received> {
        if self.prefetched.is_empty()
            && self
                .queue
                .recv_many(&mut self.prefetched, PREFETCH_KEYS)
                .await
                > 1
        {
            self.prefetched
                .iter_mut()
                .for_each(|it| it.decoded = announce(node.engine.store(), &it.body));
            Prefetch::catch_up(node.engine.store());
            self.prefetched.reverse();
        }
        self.prefetched.pop()
    }
}

/// Decodes a short batch. Notes the keys of a single request, which has no others to share its waits for memory with.
fn announce(store: &Store, body: &Bytes) -> Option<Arc<Call<Bytes>>> {
    queue_of(body).filter(|_| body.len() <= SHORT_BYTES)?;
    let call = Arc::new(Call::decode(body.clone()).ok()?);
    if call.items.len() == 1 {
        let mut keys = Prefetch::new(store);
        prepare(&mut keys, call.head.execute.database, call.request(0));
        keys.postpone();
    }
    Some(call)
}
