//! The commands without keys of a transaction in a cluster, and their replies among those of the leader.
//!
//! They concern the connection or its node (`PING`, `SELECT`, `CLIENT …`), which executes them in their order. They precede
//! the commands with keys, which thus see changed users, libraries and settings. After `WATCH`, or if `EXEC` has conditions,
//! they follow those instead, because only the leader's reply tells whether the transaction takes place.

use std::future::ready;
use std::sync::Arc;

use coterie_executor::batch::Batch;
use coterie_executor::local::transaction::Opening;
use coterie_executor::node::Node;
use coterie_executor::pipeline::handlers::run;
use coterie_executor::reply::limit::Budget;
use coterie_executor::reply::{encoded, write_error};
use coterie_executor::routing::router::is_about_data;
use coterie_executor::session::multi::{Queue, Queued};
use coterie_executor::session::{Message, Origin, Session};
use coterie_executor::spec::{CommandSpec, Flags, Handler, Metadata, Precedes};
use coterie_executor::statistics::{Pending, finish};
use coterie_executor::{CommandError, Deferred, execute_one};
use coterie_protocol::{OwnedRequest, ReplyWriter, RespVersion, frame};

use super::indexes;
use crate::client::set_name;

const PARTIAL: CommandError = CommandError::line(
    "EXECABORT A watched key has changed or a condition has failed, so no command with keys was executed. Commands without keys, such as changes of functions, tracking, users and settings, had to precede those and may have taken effect",
);

fn is_about_agreed(spec: &CommandSpec) -> bool {
    spec.metadata.is_some()
}

/// Returns whether a command may have to see an earlier one's change of users, libraries or settings. A transaction
/// can't wait for the agreement.
pub fn may_need_change(queue: &Queue) -> bool {
    let mut specs = queue.commands.iter().map(Queued::spec);
    specs.any(is_about_agreed) && specs.any(|it| is_about_agreed(it) || indexes::may_use(it))
}

/// Returns whether later commands with keys depend on a command that can also be executed twice. Its effect must be one
/// that [`Parts::undo`] covers, that ends with the transaction, or that only fills a cache.
fn prepares_others(spec: &CommandSpec) -> bool {
    spec.flags.contains(Flags::ABOUT_CONNECTION) && spec.may_be_repeated()
        || spec.precedes == Precedes::Repeatably
}

/// Returns whether commands with keys depend on an earlier one that can neither be undone nor follow them.
fn needs_its_order(queue: &Queue) -> bool {
    let has = |first: fn(&CommandSpec) -> bool, later: fn(&CommandSpec) -> bool| {
        let mut specs = queue.commands.iter().map(Queued::spec);
        specs.any(first) && specs.any(later)
    };
    let changes_functions = |it: &CommandSpec| {
        it.metadata == Some(Metadata::Functions) && matches!(it.handler, Handler::Deferred(_))
    };
    let calls_function = |it: &CommandSpec| it.flags.contains(Flags::CALLS_FUNCTION);
    has(changes_functions, calls_function)
        || has(|it| it.precedes == Precedes::Irrevocably, is_about_data)
}

/// Reply to one command of a transaction, or where it comes from.
enum Part {
    Here(Vec<u8>),
    Later(Pending),
    /// A change of users, libraries, settings or indexes, which is completed before the commands behind it.
    Change(Pending),
    /// A command without keys that must see such a change, and is executed after it.
    Behind(Box<Session>, OwnedRequest),
    /// The command at this place of the queue, which waits for the leader's check of the watched keys and conditions.
    Postponed(usize),
    /// The next reply of the node that executes the commands with keys.
    There,
    /// The same for a `SELECT` that was added for that node. The client does not get it.
    Selected,
}

/// Restores the client's settings from before the transaction.
type Undo = Box<dyn FnOnce(&mut Session) + Send>;

/// The replies of a transaction, in their order.
pub struct Parts {
    list: Vec<Part>,
    queue: Arc<Queue>,
    /// The place of the last change of an index that precedes the commands with keys.
    early_change: Option<usize>,
    /// Whether the commands without keys follow the others.
    postpones: bool,
    has_change: bool,
    /// `None` if no command can change the client's settings.
    undo: Option<Undo>,
    replies: Budget,
}

impl Parts {
    /// Begins a transaction. The session keeps back its messages from now on.
    pub fn new(
        opening: &mut Opening<'_>,
        queue: &Arc<Queue>,
        early_change: Option<usize>,
        may_abort: bool,
    ) -> Self {
        let session = &mut *opening.session;
        session.request.messages = Some(Vec::new());
        let undo = queue.flags().contains(Flags::ABOUT_CONNECTION).then(|| {
            let (undo, name) = (
                session.choices(),
                session.origin.client.details.lock().name.clone(),
            );
            Box::new(move |session: &mut Session| {
                undo(session);
                set_name(&session.origin.client, &name);
            }) as _
        });
        Parts {
            list: Vec::with_capacity(queue.commands.len()),
            queue: queue.clone(),
            early_change,
            postpones: may_abort && !needs_its_order(queue),
            has_change: false,
            undo,
            replies: Budget::new(opening.batch.reply_limit),
        }
    }

    /// Adds the error of a command that was not admitted.
    pub(crate) fn add_refused(&mut self, error: Vec<u8>) {
        self.list.push(Part::Here(error));
    }

    /// Adds a command that the leader executes.
    pub(crate) fn add_with_keys(&mut self, has_selected: bool) {
        self.list.extend(has_selected.then_some(Part::Selected));
        self.list.push(Part::There);
    }

    /// Executes or postpones the command at a place of the queue.
    pub(crate) fn add_without_keys(&mut self, opening: Opening<'_>, place: usize) {
        if !self.postpones {
            let part = self.execute(opening, place);
            return self.list.push(part);
        }
        let queued = &self.queue.commands[place];
        let spec = queued.spec();
        if prepares_others(spec) {
            // The second execution has the reply.
            _ = run(opening, spec, queued.request(), &mut Vec::new());
        }
        self.list.push(Part::Postponed(place));
    }

    /// Returns the reply to `EXEC`, given that of the `leader`.
    pub fn finish(
        mut self,
        opening: Opening<'_>,
        leader: Result<Deferred, CommandError>,
    ) -> Result<Deferred, CommandError> {
        let (node, session) = (opening.node.clone(), opening.session);
        let messages = take_messages(session);
        let leader = leader.inspect_err(|_| self.undo(session))?;
        if self.list.iter().any(|it| matches!(it, Part::Postponed(_))) {
            opening.batch.second_step = Some(Box::new(move |session, reply| {
                self.execute_postponed(node, session, reply)
            }));
            return Ok(leader);
        }
        if let Some(undo) = self.undo.take() {
            opening.batch.second_step = Some(Box::new(|session, reply| {
                if !was_executed(&reply) {
                    undo(session);
                }
                Box::pin(ready(reply))
            }));
        }
        Ok(self.complete(node, &session.origin, leader, messages))
    }

    fn undo(&mut self, session: &mut Session) {
        self.undo.take().into_iter().for_each(|undo| undo(session));
    }

    /// Goes on with the leader's reply to a transaction that watches keys or has conditions.
    fn execute_postponed(
        mut self,
        node: Arc<Node>,
        session: &mut Session,
        mut reply: Vec<u8>,
    ) -> Deferred {
        self.undo(session);
        if !was_executed(&reply) {
            // The leader has used the protocol of a `HELLO` that is undone.
            if is_aborted(&reply) {
                reply = encoded(session.origin.resp, |it| it.null_array());
            }
            return Box::pin(ready(reply));
        }
        // Commands such as `WAIT` and `SUBSCRIBE` act differently within a transaction.
        session.queue = Some(self.queue.clone());
        session.request.messages = Some(Vec::new());
        Batch::with(&node, |batch| {
            for index in 0..self.list.len() {
                if let Part::Postponed(place) = self.list[index] {
                    let opening = Opening {
                        node: &node,
                        session,
                        batch,
                        here: None,
                        unsent_bytes: 0,
                    };
                    self.list[index] = self.execute(opening, place);
                }
            }
        });
        session.end_transaction();
        let messages = take_messages(session);
        self.complete(node, &session.origin, Box::pin(ready(reply)), messages)
    }

    /// Executes a command without keys, unless it has to wait for a change.
    fn execute(&mut self, mut opening: Opening<'_>, place: usize) -> Part {
        let queued = &self.queue.commands[place];
        let (command, spec, request) = (queued.command, queued.spec(), queued.request());
        if self.has_change && (is_about_agreed(spec) || indexes::may_use(spec)) {
            let apart = Session::of(opening.session.origin.clone());
            return Part::Behind(Box::new(apart), request.into());
        }
        let mut out = Vec::new();
        let result = run(opening.reborrow(), spec, request, &mut out);
        let Opening {
            node,
            session,
            batch,
            ..
        } = opening;
        match result {
            Ok(Some(reply)) => {
                let began = std::mem::replace(&mut batch.ticks, node.ticks.raw());
                let pending = Pending::new(node, reply, command, request, session, began, false);
                let is_change = is_about_agreed(spec)
                    || indexes::is_change(spec) && Some(place) <= self.early_change;
                self.has_change |= is_change;
                return match is_change {
                    true => Part::Change(pending),
                    false => Part::Later(pending),
                };
            }
            Ok(None) => {}
            Err(error) => {
                out.clear();
                write_error(node, session.origin.resp, &error, &mut out);
            }
        }
        finish(node, session, command, request, batch, &out);
        Part::Here(self.replies.admit(out))
    }

    /// Waits for all replies. The messages are published only if the leader has executed its commands.
    fn complete(
        mut self,
        node: Arc<Node>,
        origin: &Origin,
        leader: Deferred,
        messages: Vec<Message>,
    ) -> Deferred {
        let mut publisher = Session::of(origin.internal());
        Box::pin(async move {
            self.complete_changes(&node).await;
            let reply = leader.await;
            if (is_aborted(&reply) || reply.starts_with(b"-EXECABORT")) && !self.postpones {
                return encoded(publisher.origin.resp, |it| it.error(PARTIAL.to_line()));
            }
            if !was_executed(&reply) {
                return reply;
            }
            for message in messages {
                let publisher = (&publisher.origin, &mut publisher.outstanding);
                node.publish_for(publisher, message.shard, &message.channel, &message.text);
            }
            let reply = self.merge(&node, publisher.origin.resp, &reply).await;
            self.replies.enforce(&node, &publisher.origin.client);
            reply
        })
    }

    /// Completes the changes of users, libraries and settings, and the commands behind them, in their order.
    async fn complete_changes(&mut self, node: &Arc<Node>) {
        for part in std::mem::take(&mut self.list) {
            let completed = match part {
                Part::Change(pending) => Part::Here(pending.wait(node).await),
                Part::Behind(mut session, request) => {
                    let reply = execute_one(node, &mut session, &request).await;
                    Part::Here(self.replies.admit(reply.bytes))
                }
                other => other,
            };
            self.list.push(completed);
        }
    }

    /// Combines the replies to all commands.
    async fn merge(&mut self, node: &Node, resp: RespVersion, reply: &[u8]) -> Vec<u8> {
        let (parts, replies) = (std::mem::take(&mut self.list), &mut self.replies);
        let mut out = Vec::new();
        let shown = parts.iter().filter(|it| !matches!(it, Part::Selected));
        ReplyWriter::new(&mut out, resp).array(shown.count());
        let mut theirs = frame::elements(reply).unwrap_or_default().into_iter();
        for part in parts {
            match part {
                Part::Here(reply) => out.extend_from_slice(&reply),
                Part::Later(pending) => {
                    out.extend_from_slice(&replies.admit(pending.wait(node).await))
                }
                Part::Change(_) | Part::Behind(..) | Part::Postponed(_) => {
                    unreachable!("these are executed first")
                }
                Part::Selected => _ = theirs.next(),
                Part::There => {
                    // The leader has applied the limit before its commit.
                    let reply = theirs.next().unwrap_or_default();
                    replies.count(reply);
                    out.extend_from_slice(reply);
                }
            }
        }
        out
    }
}

fn take_messages(session: &mut Session) -> Vec<Message> {
    session.request.messages.take().unwrap_or_default()
}

/// Returns whether the reply to a transaction is the null of a changed watched key or a failed condition.
fn is_aborted(reply: &[u8]) -> bool {
    reply.starts_with(b"*-1") || reply.starts_with(b"_")
}

fn was_executed(reply: &[u8]) -> bool {
    reply.starts_with(b"*") && !is_aborted(reply)
}
