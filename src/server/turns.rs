//! Lets the connections of a thread do the same thing one after the other, and share its cost.

use std::future::poll_fn;
use std::task::Poll;

use crate::node::Node;
use crate::wakeups::set_promised;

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
        if let Some(replication) = self.0.replication() {
            replication.peers.wake_links();
        }
    }
}
