//! Sends the replies to forwarded requests once their conditions are met.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use coterie_base::strand;
use coterie_cluster::transport::{CallId, Inbound};
use coterie_executor::clients::outstanding::Outstanding;
use coterie_executor::commit;
use coterie_executor::commit::leader::is_committed;
use coterie_executor::node::Node;
use coterie_executor::session::Origin;
use coterie_protocol::internal::batch::put_ends;
use coterie_replication::linearizable::early_replies::EarlyReplies;
use coterie_replication::{Barrier, Peer, Replication};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::late::relay_notices;

/// Number of replies that wait together at most.
const TOGETHER_MAX: usize = 128;
/// Time after which each of them waits alone: a partition that lacks a replica must not hold up the others.
const TOGETHER_FOR: Duration = Duration::from_millis(20);
/// Size of the largest early reply. The log stream waits behind it.
const EARLY_BYTES_MAX: usize = 8 << 10;

/// Closed once the task of a reply has ended.
pub(super) type Sending = oneshot::Sender<()>;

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
            strand::spawn(async move {
                from.reply_when_writable(call, &out).await;
                drop(memory);
            });
        }
    }

    /// Has a task of its own complete the reply and send it.
    fn send_when_final(self, node: Arc<Node>) -> Sending {
        let (sending, running) = oneshot::channel();
        strand::spawn(async move {
            self.complete(&node).await;
            drop(running);
        });
        sending
    }

    /// Waits until its conditions are met, and sends it.
    pub async fn complete(mut self, node: &Arc<Node>) {
        let (outstanding, out) = (self.outstanding.take(), &mut self.out);
        match &mut self.ends {
            Some(ends) => commit::wait_each(outstanding, node, &self.origin, (out, ends)).await,
            None => wait_for_single(outstanding, node, (&self.origin, &self.to.0), out).await,
        }
        self.send();
    }
}

/// Completes the reply to a request that came by itself, and so may have been relayed (R15).
pub(super) async fn wait_for_single(
    outstanding: Outstanding,
    node: &Arc<Node>,
    (origin, from): (&Origin, &Inbound),
    out: &mut Vec<u8>,
) {
    let leader = outstanding.forwards.first().map(|it| it.peer.clone());
    let wait = pin!(commit::wait(outstanding, node, origin, out));
    relay_notices(leader, from, wait).await;
}

/// Replies for one node that wait only for commits. One acknowledgement usually covers them all, so they share a task.
#[derive(Default)]
pub(super) struct Replies(Vec<Reply>);

impl Replies {
    /// Takes a reply. Returns its task if it has one of its own; otherwise it may wait for [`Replies::flush`].
    pub fn add(&mut self, node: &Arc<Node>, reply: Reply) -> Option<Sending> {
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

    /// Has the replies so far sent: early if possible, and otherwise as soon as they are committed.
    pub fn flush(&mut self, node: &Arc<Node>) {
        let Some(replication) = node.replication().filter(|_| !self.0.is_empty()) else {
            return;
        };
        // The lines for monitors take the connection of the calls, and have to arrive first. An invalidation leaves at the
        // commit, and would otherwise hit the reads that follow its write.
        if !node.has_remote_monitors()
            && node.messages.is_empty()
            && let Some(origin) = replication.peers.find(self.0[0].to.0.node())
            && replication.takes_early_replies(&origin)
        {
            let is_early = |it: &Reply| {
                it.out.len() <= EARLY_BYTES_MAX
                    && !it.outstanding.awaits_messages()
                    && replication.commits_with(&origin, &it.outstanding.barrier)
            };
            let mut early = self.take();
            self.0.extend(early.extract_if(.., |it| !is_early(it)));
            send_early(node, (replication, &origin), early);
        }
        if !self.0.is_empty() {
            send_when_committed(node, self.take());
        }
    }

    /// Takes the replies without moving each, and leaves room for as many.
    fn take(&mut self) -> Vec<Reply> {
        let room = Vec::with_capacity(self.0.len());
        std::mem::replace(&mut self.0, room)
    }
}

fn send_early(
    node: &Arc<Node>,
    (replication, origin): (&Replication, &Peer),
    mut replies: Vec<Reply>,
) {
    if replies.is_empty() {
        return;
    }
    let mut early = EarlyReplies::default();
    for Reply {
        out,
        ends,
        outstanding,
        to,
        ..
    } in &mut replies
    {
        let length = out.len();
        ends.iter().for_each(|ends| put_ends(ends, out));
        let terms = outstanding.led.iter().map(|it| (it.partition, it.term));
        early.add((&to.0, to.1), out, &outstanding.barrier, terms);
        out.truncate(length);
    }
    // The node owns the queue.
    let node = Arc::downgrade(node);
    let fallback = move || {
        if let Some(node) = node.upgrade() {
            send_when_committed(&node, replies);
        }
    };
    replication.reply_early(origin, early, Box::new(fallback));
}

fn send_when_committed(node: &Arc<Node>, replies: Vec<Reply>) {
    let Some(replication) = node.replication().filter(|_| !replies.is_empty()) else {
        return;
    };
    let (node, replication) = (node.clone(), replication.clone());
    strand::spawn(async move {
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
