//! Lets the connections of a thread do the same thing one after the other, and share its cost.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use coterie_base::wakeups::{is_worker, set_promised, without_wakeups};

use crate::node::Node;

/// Number of reads in a row after which a client counts as the only active one of its thread.
const ALONE_AFTER: u32 = 8;

thread_local! {
    /// The client whose requests this thread has read last, and how many times in a row.
    static LAST_READ: Cell<(u64, u32)> = const { Cell::new((0, 0)) };
}

/// Notes that this thread has read requests of a client.
pub fn note_read(client: u64) {
    let (last, reads) = LAST_READ.get();
    let reads = if last == client { reads } else { 0 };
    LAST_READ.set((client, ALONE_AFTER.min(reads + 1)));
}

/// Returns whether a client would probably wait for others in vain.
pub fn is_alone(client: u64) -> bool {
    LAST_READ.get() == (client, ALONE_AFTER)
}

/// Goes to the end of the thread's queue of tasks. Unlike tokio's `yield_now`, it costs no look at the sockets.
pub async fn after_others() {
    let mut has_waited = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Polls a client's commands on a worker. If they have to wait, the thread's other requests go first, so that their
/// records and calls share the sync and the packet.
pub fn share_wakeups<T>(node: &Arc<Node>, client: u64, poll: impl FnOnce() -> Poll<T>) -> Poll<T> {
    let (polled, owes_wakeup) = without_wakeups(poll);
    if !owes_wakeup {
        return polled;
    }
    if polled.is_ready() {
        drop(Wakeup::take_on(node));
    } else if !set_promised(true) {
        // Other connections now rely on this wakeup, and the caller may not be polled while its client doesn't read.
        let node = node.clone();
        tokio::spawn(async move {
            let _wakeup = Wakeup(&node);
            if !is_alone(client) {
                tokio::task::yield_now().await;
            }
        });
    }
    polled
}

/// Runs work for a client, with [shared wakeups](share_wakeups) if this thread is a worker.
pub(crate) async fn in_turn<T>(
    node: &Arc<Node>,
    client: u64,
    mut work: impl Future<Output = T> + Unpin,
) -> T {
    poll_fn(|context| match is_worker() {
        true => share_wakeups(node, client, || Pin::new(&mut work).poll(context)),
        false => Pin::new(&mut work).poll(context),
    })
    .await
}

/// Makes up for wakeups that were held back when it is dropped, so that a connection that is killed does, too.
pub struct Wakeup<'a>(&'a Node);

impl<'a> Wakeup<'a> {
    /// Returns `None` if another connection of this thread has one.
    pub fn take_on(node: &'a Node) -> Option<Self> {
        (!set_promised(true)).then(|| Wakeup(node))
    }
}

impl Drop for Wakeup<'_> {
    fn drop(&mut self) {
        set_promised(false);
        self.0.engine.log().wake();
        self.0.engine.waited_keys().wake();
        if let Some(replication) = self.0.replication() {
            replication.peers.wake_links();
            if let Some(links) = replication.transport.strand() {
                links.resume();
            }
        }
    }
}
