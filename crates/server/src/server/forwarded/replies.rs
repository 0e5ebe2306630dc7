//! Sends the replies to forwarded requests once their conditions are met.

use std::sync::Arc;
use std::time::Duration;

use coterie_protocol::internal::batch::put_ends;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::executor::commit;
use crate::executor::commit::leader::is_committed;
use crate::executor::session::Origin;
use crate::node::Node;
use crate::node::outstanding::Outstanding;
use crate::replication::Barrier;
use crate::transport::{CallId, Inbound};

/// Number of replies that wait together at most.
const TOGETHER_MAX: usize = 128;
/// Time after which each of them waits alone: a partition that lacks a replica must not hold up the others.
const TOGETHER_FOR: Duration = Duration::from_millis(20);

/// A reply that is written, and the call that it answers.
pub(super) struct Reply {
    pub out: Vec<u8>,
    /// For a batch, where the reply to each of its requests ends.
    pub ends: Option<Vec<usize>>,
    pub outstanding: Outstanding,
    pub origin: Origin,
    pub to: (Arc<Inbound>, CallId),
}

impl Reply {
    /// Sends it now, or from a task of its own if too many bytes wait for its node.
    fn send(self) {
        let (mut out, (from, call)) = (self.out, self.to);
        if let Some(ends) = &self.ends {
            put_ends(ends, &mut out);
        }
        if !from.try_reply(call, &out) {
            let memory = self.outstanding.memory;
            tokio::spawn(async move {
                from.reply_when_writable(call, &out).await;
                drop(memory);
            });
        }
    }

    /// Has a task of its own complete the reply and send it.
    fn send_when_final(self, node: Arc<Node>) -> JoinHandle<()> {
        tokio::spawn(async move { self.complete(&node).await })
    }

    /// Waits until its conditions are met, and sends it.
    pub async fn complete(mut self, node: &Arc<Node>) {
        let (outstanding, out) = (self.outstanding.take(), &mut self.out);
        match &mut self.ends {
            Some(ends) => commit::wait_each(outstanding, node, &self.origin, (out, ends)).await,
            None => commit::wait(outstanding, node, &self.origin, out).await,
        }
        self.send();
    }
}

/// Replies that wait only for commits. One acknowledgement usually covers them all, so they share a task.
#[derive(Default)]
pub(super) struct Replies(Vec<Reply>);

impl Replies {
    /// Takes a reply. Returns its task if it has one of its own; otherwise it may wait for [`Replies::flush`].
    pub fn add(&mut self, node: &Arc<Node>, reply: Reply) -> Option<JoinHandle<()>> {
        node.announce(reply.out.len());
        let outstanding = &reply.outstanding;
        if outstanding.is_empty() {
            reply.send();
        } else if outstanding.orders_commands() || !outstanding.barrier.local().is_empty() {
            return Some(reply.send_when_final(node.clone()));
        } else {
            self.0.push(reply);
            if self.0.len() == TOGETHER_MAX {
                self.flush(node);
            }
        }
        None
    }

    /// Has the replies so far sent as soon as they are committed.
    pub fn flush(&mut self, node: &Arc<Node>) {
        let Some(replication) = node.replication().filter(|_| !self.0.is_empty()) else {
            return;
        };
        let next = Vec::with_capacity(self.0.len());
        let replies = std::mem::replace(&mut self.0, next);
        let (node, replication) = (node.clone(), replication.clone());
        tokio::spawn(async move {
            let mut all = Barrier::default();
            replies
                .iter()
                .for_each(|reply| all.add_all(reply.outstanding.barrier.conditions()));
            let _ = replication
                .waiters
                .wait(&all, Instant::now() + TOGETHER_FOR)
                .await;
            for reply in replies {
                match is_committed(&replication, &reply.outstanding) {
                    true => reply.send(),
                    false => drop(reply.send_when_final(node.clone())),
                }
            }
        });
    }
}
