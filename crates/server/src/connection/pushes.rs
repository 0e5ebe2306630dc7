//! Places push messages among the replies of a subscriber or a tracking client.
//!
//! A reply may depend on a change whose messages still wait for their commit, or are on their way from another node. So
//! the replies of a *segment* of the pipeline wait for a fence, and the messages that have come by then go before them.
//! An invalidation follows a read of its key, though: the client would otherwise cache the old value for ever.

use coterie_executor::batch::Batch;
use coterie_executor::messaging::pubsub::pushed_by_thread;
use coterie_executor::messaging::tracking::{Invalidation, KeySet};
use coterie_executor::pipeline::attempt::Outcome;
use coterie_executor::session::{Session, multi};
use coterie_executor::spec::{CommandSpec, Flags};
use coterie_executor::table;
use coterie_protocol::internal::delivery::Fence;
use coterie_protocol::quorum::Quorum;
use coterie_protocol::{Request, RespVersion};
use coterie_replication::peers::NodeSet;

use super::batch::Progress;
use super::{Connection, Stream};
use crate::window::Window;

/// Consecutive commands whose replies share a fence.
#[derive(Default)]
pub(super) struct Segment {
    /// Position of the first reply in the output.
    start: usize,
    commands: usize,
    /// Whether messages keep their place after the replies so far, such as the confirmation of a subscription.
    is_pinned: bool,
    /// Whether the reply to the last command is still to come.
    is_deferred: bool,
    /// Whether the only command has waited for data.
    was_blocked: bool,
    /// Whether a command before the last has used data.
    has_used_data: bool,
    last: Step,
    /// The keys that the client may cache from these replies.
    read: KeySet,
    /// Messages that follow the replies.
    after: Vec<u8>,
}

/// What a command means for the place of messages.
#[derive(Default)]
struct Step {
    /// Whether it may subscribe, unsubscribe or publish to its own client.
    pins: bool,
    uses_data: bool,
    /// The keys of a write; empty if it names none.
    written: Option<KeySet>,
}

impl Step {
    fn of(session: &Session, spec: &CommandSpec, request: Request<'_>) -> Step {
        if multi::is_queued(session, spec) {
            return Step::default();
        }
        let flags = multi::flags(session, spec);
        let publishes_only = spec.flags.may_write() && !session.is_subscriber();
        let queue = session.queue.iter().flat_map(|queue| &queue.commands);
        let queued = queue.flat_map(|it| it.spec().keys.of(it.request()));
        let writes = flags.may_write() && !spec.flags.contains(Flags::PUBSUB);
        Step {
            pins: flags.contains(Flags::PUBSUB) && !publishes_only,
            uses_data: writes || flags.contains(Flags::READONLY),
            written: writes.then(|| {
                let mut keys = KeySet::default();
                spec.keys.of(request).for_each(|key| keys.insert(key));
                queued.for_each(|key| keys.insert(key));
                keys
            }),
        }
    }
}

impl Segment {
    /// Returns whether messages must stay in the outbox until the segment ends.
    pub(crate) fn holds_messages(&self) -> bool {
        !self.is_pinned || self.is_deferred
    }

    /// Returns whether messages may need a place between its replies and that of the next command.
    fn ends_before(&self, next: &Step) -> bool {
        let invalidates_read = |keys: &KeySet| match keys.is_empty() {
            true => !self.read.is_empty(),
            false => keys.intersects(&self.read),
        };
        self.was_blocked
            || self.is_pinned != next.pins
            || self.last.written.as_ref().is_some_and(invalidates_read)
    }

    /// Returns whether a message goes before the replies, and whether after them. As in Redis, the messages of a write
    /// follow its reply, unless that would put them after another reply.
    fn places(&self, message: &[u8]) -> (bool, bool) {
        if self.is_pinned {
            return (false, true);
        }
        let written = self.last.written.as_ref().filter(|_| self.commands == 1);
        match Invalidation::parse(message) {
            None => (written.is_none(), written.is_some()),
            Some(_) if written.is_some_and(KeySet::is_empty) => (false, true),
            Some(Invalidation::All) => (true, !self.read.is_empty()),
            Some(Invalidation::Keys(keys)) if written.is_some_and(|it| it.intersects(&keys)) => {
                (false, true)
            }
            Some(Invalidation::Keys(keys)) => {
                (!keys.is_subset(&self.read), keys.intersects(&self.read))
            }
        }
    }
}

impl<S: Stream> Connection<S> {
    /// Returns whether the client may get messages that its replies must not overtake.
    #[inline]
    pub(super) fn is_listening(&self) -> bool {
        self.session.tracking.is_some() || self.session.is_subscriber() || self.segment.is_some()
    }

    /// Returns whether the messages of an earlier change may not be in the outbox yet.
    fn may_lag(&self) -> bool {
        (self.node.others().is_some() || !self.node.messages.is_empty())
            && !self.session.origin.client.port_kind.is_sentinel
    }

    fn segment(&mut self) -> &mut Segment {
        let start = self.output.bytes.len();
        self.segment.get_or_insert_with(|| {
            Box::new(Segment {
                start,
                ..Segment::default()
            })
        })
    }

    /// Like [`Self::execute`], for one request of a client that is listening.
    #[inline(never)]
    pub(super) fn execute_listening(
        &mut self,
        window: &Window,
        index: usize,
        batch: &mut Batch,
    ) -> Option<Progress> {
        let (request, ..) = window.request(index, &self.scanner, &self.input);
        let command = (!request.is_empty())
            .then(|| table::find(request).ok())
            .flatten();
        let step = command.map_or_else(Step::default, |it| {
            Step::of(&self.session, it.spec, request)
        });
        if self
            .segment
            .as_ref()
            .is_some_and(|it| it.ends_before(&step))
        {
            return Some(Progress::Flush);
        }
        if self.session.tracking.is_some() && self.accepts_stale_reads() {
            self.node.tracking.note_follower_reads();
        }
        self.take_messages();
        // The reply may turn out to be deferred, and no message must be taken before it.
        let was_pinned = std::mem::take(&mut self.segment().is_pinned);
        let mode = |it: &Session| (it.origin.resp, it.tracking.is_some(), it.is_subscriber());
        let (mode_before, pushed) = (mode(&self.session), pushed_by_thread());
        let (_, progress) = self.execute(window, index..index + 1, batch);
        self.segment().is_pinned = was_pinned;
        if let Some(Progress::Offload(..) | Progress::Suspended(Outcome::Later(_))) = progress {
            return progress;
        }
        let may_lag = self.may_lag();
        let is_alone = !may_lag && self.segment().commands == 0;
        let pins = step.pins
            || mode(&self.session) != mode_before
            || is_alone && pushed_by_thread() != pushed;
        let segment = self.segment();
        segment.commands += 1;
        segment.is_pinned |= pins;
        segment.has_used_data |= std::mem::replace(&mut segment.last, step).uses_data;
        self.collect_reads();
        // Replies that other nodes have yet to complete are known by their positions.
        if !may_lag && batch.routes.is_none() {
            self.place_messages();
        }
        progress
    }

    /// Has the replies so far wait for a fence, and keeps messages behind them.
    #[inline(never)]
    pub(super) fn pin_segment(&mut self) {
        if self.is_listening() {
            self.segment().is_pinned = true;
        }
    }

    /// Has the segment last until [`Self::append_deferred`], unless the command waits for data.
    pub(super) fn defer_segment(&mut self, outcome: &Outcome) {
        if let (Some(segment), Outcome::Deferred(pending)) = (&mut self.segment, outcome) {
            segment.is_deferred = !pending.waits_for_data();
        }
    }

    /// Appends a reply that has come after the earlier ones were flushed.
    pub(super) fn append_deferred(&mut self, reply: &[u8], was_blocked: bool) {
        if self.is_listening() {
            let start = self.output.bytes.len();
            let segment = self.segment();
            (segment.start, segment.commands) = (start, 1);
            (segment.is_deferred, segment.was_blocked) = (false, was_blocked);
        }
        self.output.bytes.extend_from_slice(reply);
    }

    /// Waits for the messages that were published before a subscriber's requests, which may end its subscriptions.
    pub(super) async fn await_earlier_messages(&mut self) {
        if self.may_lag() {
            self.node.fence(Fence::Sent, NodeSet::MAX).await;
        }
    }

    /// Waits for the messages that the segment's replies may depend on, and places them. The replies must be complete.
    pub(super) async fn end_segment(&mut self) {
        let segment = self.segment();
        if segment.is_deferred && !segment.has_used_data {
            return;
        }
        self.await_messages().await;
        self.place_messages();
    }

    /// The same for a part of its replies. Messages that follow the replies wait for the last part, which may have reads
    /// that they invalidate.
    pub(super) async fn end_part(&mut self) {
        if self.segment.is_some() {
            self.await_messages().await;
            self.insert_messages();
        }
    }

    /// Has the segment go on at the end of the output, after a part of its replies was sent.
    pub(super) fn begin_part(&mut self) {
        if let Some(segment) = &mut self.segment {
            segment.start = self.output.bytes.len();
        }
    }

    async fn await_messages(&mut self) {
        let &mut Segment {
            is_pinned,
            was_blocked,
            ..
        } = self.segment();
        // With RESP2, messages and replies about data use different connections.
        if self.may_lag() && (is_pinned || self.session.origin.resp == RespVersion::Resp3) {
            let senders = match is_pinned || self.session.is_subscriber() {
                true => NodeSet::MAX,
                false if self.accepts_stale_reads() => 0,
                false => self.node.check_leaders(),
            };
            let node = &self.node;
            if is_pinned {
                node.share_subscribers(None);
            }
            if was_blocked
                && senders != 0
                && node
                    .others()
                    .is_some_and(|it| !it.routes().has_one_leader())
            {
                // The write that has woken the client may have overtaken earlier ones of its pipeline.
                node.fence(Fence::Forwarded, NodeSet::MAX).await;
            }
            node.fence(Fence::Sent, senders).await;
            node.check_leaders();
            node.send_delayed_invalidation();
        }
        self.collect_reads();
    }

    fn collect_reads(&mut self) {
        if let (Some(segment), Some(tracked)) = (&mut self.segment, &self.session.tracking) {
            tracked.move_reads(&mut segment.read);
        }
    }

    /// Inserts the messages that go before the segment's replies, and keeps the others.
    fn insert_messages(&mut self) {
        let Some(segment) = &mut self.segment else {
            return;
        };
        let mut before = Vec::new();
        for message in self.session.origin.client.outbox.take_all() {
            let (is_before, is_after) = segment.places(&message);
            if is_before {
                before.extend_from_slice(&message);
            }
            if is_after {
                segment.after.extend_from_slice(&message);
            }
        }
        // The segment may begin in a later part.
        let start = segment.start.min(self.output.bytes.len());
        self.output.bytes.splice(start..start, before);
    }

    fn place_messages(&mut self) {
        self.insert_messages();
        let Some(mut segment) = self.segment.take() else {
            return;
        };
        if segment.is_deferred {
            segment.has_used_data = false;
            self.segment = Some(segment);
        } else {
            self.output.bytes.append(&mut segment.after);
        }
    }

    /// Returns whether the client's reads may be answered by a replica that is behind.
    fn accepts_stale_reads(&self) -> bool {
        let origin = &self.session.origin;
        self.node.others().is_some_and(|replication| {
            let policy = replication.routes().policy(origin.database);
            let level = origin.consistency.read.unwrap_or(policy.read_quorum);
            origin.consistency.local_reads || level == Quorum::Count(1) || policy.merges()
        })
    }
}
