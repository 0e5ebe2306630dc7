//! Transactions in a cluster. The commands with keys travel as one request, which their leader executes as a unit. If they
//! have several leaders, it becomes a distributed transaction.
//!
//! Commands without keys (`PING`, `SELECT`, `CLIENT …`) concern the connection. Its node executes them, in their order,
//! before the others. That includes changes of users, libraries and settings, which the cluster has to agree on first.
//! A standalone server does the same if it has to [change an index](super::indexes) first.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use coterie_protocol::internal::unit;

use coterie_protocol::{
    DatabaseId, Frame, OwnedRequest, PartitionId, ReplyWriter, Request, RespVersion, frame,
};

use super::exec::execute_all;
use super::indexes;
use crate::executor::admission::{Source, admit};
use crate::executor::distributed::{self, SEEN};
use crate::executor::forward::scripts;
use crate::executor::forward::whole_partitions::WholePartitions;
use crate::executor::local::run;
use crate::executor::local::transaction::Opening;
use crate::executor::reply::{Replies, encoded, write_error};
use crate::executor::reply_limit::Budget;
use crate::executor::routing::router::{
    CROSS_SLOT, NO_KEY, SPREAD, is_about_data, is_about_keys, may_lock_any,
};
use crate::executor::session::multi::{Queue, Queued, Seen, UNIT, WATCHED, Watched, watched_state};
use crate::executor::session::{Session, track_read};
use crate::executor::spec::CommandSpec;
use crate::executor::statistics::{
    Pending, count_errors_within, finish, finish_forwarded, show_script,
};
use crate::executor::{
    Call, CommandError, CommandResult, Deferred, Pipeline, begin, execute_one, table,
};
use crate::node::Node;

/// First word of the request that the origin inserts where a forwarded transaction changes its database.
const SELECT: &[u8] = b"SELECT";

const DATABASES: CommandError = CommandError::line(
    "ERR All keys of a transaction must be in one database, unless the databases are linearizable and the cluster has 'layout single' or 'redirect proxy'",
);
const MALFORMED: CommandError = CommandError::line("ERR malformed transaction");

/// Returns whether a command reads or changes users, libraries or settings.
fn is_about_agreed(spec: &CommandSpec) -> bool {
    let family = spec.name.split('|').next();
    matches!(
        family,
        Some("acl" | "config" | "function" | "item.function")
    )
}

/// Returns whether a command may have to see an earlier one's change of those. A unit can't wait for the agreement.
pub fn may_need_change(queue: &Queue) -> bool {
    let mut specs = queue.commands.iter().map(Queued::spec);
    specs.any(is_about_agreed) && specs.any(|it| is_about_agreed(it) || indexes::may_use(it))
}

fn is_one_keyspace(node: &Node, database: DatabaseId) -> bool {
    (node.others()).is_none_or(|it| it.routes().is_one_keyspace(database))
}

/// Returns whether another node executes all commands on the keys of a database.
fn is_led_elsewhere(node: &Node, database: DatabaseId) -> bool {
    is_one_keyspace(node, database)
        && (node.others()).is_some_and(|it| !it.ordered.leaders.is_ready(PartitionId(0)))
}

/// Returns whether a transaction can use any keys of a database, and of others for which this holds.
fn may_span(node: &Node, database: DatabaseId) -> bool {
    is_one_keyspace(node, database) || distributed::is_available_in(node, database)
}

/// Executes `WATCH`.
pub fn watch(
    node: &Arc<Node>,
    session: &mut Session,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> Result<Option<Deferred>, CommandError> {
    let keys: Vec<&[u8]> = request.iter().skip(1).collect();
    let store = node.engine.store();
    let partition = store.partition_of(keys[0]);
    if keys.iter().any(|key| store.partition_of(key) != partition)
        && !may_span(node, session.origin.database)
    {
        return Err(CROSS_SLOT);
    }
    forget_failed(&mut session.watched);
    let mut words = vec![SEEN.as_bytes()];
    let mut answers = Vec::new();
    for key in keys {
        let database = session.origin.database;
        let is_it = |watched: &Watched| watched.database == database && watched.key == key;
        if session.watched.iter().any(is_it) {
            continue;
        }
        let answer = Arc::new(OnceLock::new());
        words.push(key);
        answers.push(answer.clone());
        session.watched.push(Watched {
            database,
            key: key.to_vec(),
            seen: Seen::There(answer),
        });
    }
    let request = OwnedRequest::new(&words);
    if answers.is_empty()
        || seen_at_once(node, session, &request).is_some_and(|it| keep_fingerprints(&answers, &it))
    {
        ReplyWriter::new(out, session.origin.resp).ok();
        return Ok(None);
    }
    let (node, mut session) = (node.clone(), Session::of(session.origin.internal()));
    Ok(Some(Box::pin(async move {
        let reply = execute_one(&node, &mut session, &request).await.bytes;
        match keep_fingerprints(&answers, &reply) {
            true => encoded(session.origin.resp, |reply| reply.ok()),
            false => reply,
        }
    })))
}

/// Returns the reply to [`SEEN`] if this node leads all keys, and has to wait for no lease, commit or lock. The connection's
/// earlier commands need not be committed then, since they have taken effect here.
fn seen_at_once(node: &Arc<Node>, session: &Session, request: &OwnedRequest) -> Option<Vec<u8>> {
    let whole = WholePartitions::new(node, &session.origin)?;
    if !whole.leads_group() || session.outstanding.orders_commands() {
        return None;
    }
    let (mut session, mut replies) = (Session::of(session.origin.internal()), Replies::default());
    let pipeline = Pipeline::new(std::slice::from_ref(request));
    let is_final = begin(node, &mut session, pipeline, &mut replies).is_none();
    is_final.then(|| replies.into_bytes())
}

/// Keeps the fingerprints in a reply to [`SEEN`]. Returns whether it has one for each key.
fn keep_fingerprints(answers: &[Arc<OnceLock<u64>>], reply: &[u8]) -> bool {
    let Some(seen) = fingerprints(reply).filter(|it| it.len() == answers.len()) else {
        return false;
    };
    for (answer, seen) in answers.iter().zip(seen) {
        answer.get_or_init(|| seen);
    }
    true
}

/// Drops keys whose `WATCH` has failed, since they are not watched.
fn forget_failed(watched: &mut Vec<Watched>) {
    watched.retain(|watched| watched.seen.fingerprint().is_some());
}

fn fingerprints(reply: &[u8]) -> Option<Vec<u64>> {
    let Ok(Some((Frame::Array { data, .. }, _))) = frame::decode(reply) else {
        return None;
    };
    let number = |frame: Frame| match frame {
        Frame::Number { data, .. } => Some(data as u64),
        _ => None,
    };
    data.into_iter().map(number).collect()
}

/// Executes [`SEEN`].
pub fn seen(call: &mut Call<'_, '_>) -> CommandResult {
    let keys = call.request.skip(1);
    call.reply.array(keys.len());
    for key in keys.iter() {
        let fingerprint = call.transaction.watch(call.database, key);
        call.reply.integer(fingerprint as i64);
    }
    Ok(())
}

/// Reply to one command of a transaction, or where it comes from.
enum Part {
    Here(Vec<u8>),
    Later(Pending),
    /// A change of users, libraries, settings or indexes, which is completed before the commands with keys.
    Change(Pending),
    /// A command without keys that must see such a change, and is executed after it.
    Behind(Box<Session>, OwnedRequest),
    /// The next reply of the node that executes the commands with keys.
    There,
    /// The same for a `SELECT` that was added for that node. The client does not get it.
    Selected,
}

/// Executes `EXEC`. The changes of indexes up to the place `early_change` precede the commands with keys.
pub fn exec(
    opening: Opening<'_>,
    queue: &Queue,
    early_change: Option<usize>,
) -> Result<Deferred, CommandError> {
    let Opening {
        node,
        session,
        batch,
        ..
    } = opening;
    let mut watched = std::mem::take(&mut session.watched);
    forget_failed(&mut watched);
    let mut target = Target::default();
    let checked = watched
        .iter()
        .try_for_each(|watched| target.watch(node, watched));
    // Another node may not know scripts by their digest, so their text is sent.
    let spelled_out = queue.commands.iter().map(Queued::request);
    let spelled_out: Vec<Option<OwnedRequest>> = spelled_out
        .map(|request| {
            scripts::remember(node, request);
            scripts::spelled_out(node, request)
        })
        .collect();
    let mut parts = Vec::new();
    let mut has_change = false;
    let mut replies = Budget::new(batch.reply_limit);
    session.request.messages = Some(Vec::new());
    let began = batch.ticks;
    let result = checked.and_then(|()| {
        for (place, (queued, spelled_out)) in queue.commands.iter().zip(&spelled_out).enumerate() {
            let (spec, request) = (queued.spec(), queued.request());
            let database = session.origin.database;
            if let Err(error) = admit(
                node,
                session,
                (queued.command, request),
                batch,
                Source::Queued,
            ) {
                let mut out = Vec::new();
                write_error(node, session.origin.resp, &error, &mut out);
                parts.push(Part::Here(out));
            } else if is_about_keys(spec, request)
                || is_about_data(spec) && is_one_keyspace(node, database)
                || distributed::can_execute(spec) && may_span(node, database)
            {
                track_read(session.tracking.as_deref(), spec, request);
                let words = spelled_out.as_ref().map_or(request, OwnedRequest::request);
                let has_selected = target.push(node, database, spec, words)?;
                parts.extend(has_selected.then_some(Part::Selected));
                parts.push(Part::There);
                if is_led_elsewhere(node, database) {
                    show_script(node, session, spec, request);
                    finish_forwarded(node, session, queued.command, request, batch);
                }
            } else if has_change && (is_about_agreed(spec) || indexes::may_use(spec)) {
                let apart = Session::of(session.origin.clone());
                parts.push(Part::Behind(Box::new(apart), request.into()));
            } else {
                parts.push(execute_here(
                    Opening {
                        node,
                        session,
                        batch,
                        here: None,
                        unsent_bytes: 0,
                    },
                    queued,
                    is_about_agreed(spec)
                        || indexes::is_change(spec) && Some(place) <= early_change,
                    &mut replies,
                ));
                has_change |= matches!(parts.last(), Some(Part::Change(_)));
            }
        }
        Ok(())
    });
    session.end_transaction();
    let messages = session.request.messages.take().unwrap_or_default();
    // The time of `EXEC` includes that of all commands.
    batch.ticks = began;
    result?;
    let (node, mut other) = (node.clone(), Session::of(session.origin.internal()));
    other.origin.database = target.database.unwrap_or(session.origin.database);
    // The user's permissions apply to what scripts call. The commands of the transaction themselves were checked above.
    other.origin.user.clone_from(&session.origin.user);
    let is_forwarded = (node.others().zip(target.partition))
        .is_some_and(|(it, partition)| !it.ordered.leaders.is_ready(partition));
    let request = target.request();
    Ok(Box::pin(async move {
        let parts = complete_changes(&node, parts, &mut replies).await;
        let mut reply = Vec::new();
        if let Some(request) = request {
            reply = execute_one(&node, &mut other, &request).await.bytes;
            if !reply.starts_with(b"*") || reply.starts_with(b"*-1") {
                return reply;
            }
            if is_forwarded {
                count_errors_within(&node, &reply);
            }
        }
        for message in messages {
            let publisher = (&other.origin, &mut other.outstanding);
            node.publish_for(publisher, message.shard, &message.channel, &message.text);
        }
        let reply = merge(&node, other.origin.resp, &reply, parts, &mut replies).await;
        replies.enforce(&node, &other.origin.client);
        reply
    }))
}

/// The part of a transaction that its leader executes.
#[derive(Default)]
struct Target<'k> {
    /// The database in which it begins, and the one that it has selected since.
    database: Option<DatabaseId>,
    selected: Option<DatabaseId>,
    partition: Option<PartitionId>,
    keys: Vec<&'k [u8]>,
    watched: Vec<(&'k [u8], u64)>,
    requests: Vec<Vec<Cow<'k, [u8]>>>,
}

fn word(number: impl ToString) -> Cow<'static, [u8]> {
    number.to_string().into_bytes().into()
}

impl<'k> Target<'k> {
    fn add(&mut self, node: &Node, database: DatabaseId, key: &'k [u8]) -> CommandResult {
        let (partition, first) = (
            node.engine.store().partition_of(key),
            *self.database.get_or_insert(database),
        );
        let is_one = || may_span(node, first) && may_span(node, database);
        if *self.partition.get_or_insert(partition) != partition && !is_one() {
            return Err(CROSS_SLOT);
        }
        if first != database && !is_one() {
            return Err(DATABASES);
        }
        self.keys.push(key);
        Ok(())
    }

    fn watch(&mut self, node: &Node, watched: &'k Watched) -> CommandResult {
        let (key, fingerprint) = (
            &watched.key[..],
            watched.seen.fingerprint().unwrap_or_default(),
        );
        self.add(node, watched.database, key)?;
        match self.database == Some(watched.database) {
            true => self.watched.push((key, fingerprint)),
            false => self.requests.push(vec![
                WATCHED.into(),
                word(watched.database.0),
                key.into(),
                word(fingerprint),
            ]),
        }
        Ok(())
    }

    /// Adds a command. Returns whether a `SELECT` had to come before it.
    fn push(
        &mut self,
        node: &Node,
        database: DatabaseId,
        spec: &CommandSpec,
        request: Request<'k>,
    ) -> Result<bool, CommandError> {
        let keys = spec.keys.of(request);
        let any_key = self.keys.first().copied().unwrap_or(NO_KEY);
        let implied = (keys.len() == 0 && may_span(node, database)).then_some(any_key);
        if spec.locks.is_all() && !is_one_keyspace(node, database) {
            return Err(SPREAD);
        }
        let has_keys = keys.len() > 0 || implied.is_some();
        keys.chain(implied)
            .try_for_each(|key| self.add(node, database, key))?;
        let selects =
            has_keys && self.selected.replace(database).or(self.database) != Some(database);
        if selects {
            self.requests.push(vec![SELECT.into(), word(database.0)]);
        }
        self.requests
            .push(request.iter().map(Cow::Borrowed).collect());
        Ok(selects)
    }

    /// Returns the [`UNIT`]; `None` if no keys are concerned.
    fn request(self) -> Option<OwnedRequest> {
        let requests = self
            .requests
            .iter()
            .map(|words| words.iter().map(|word| &**word).collect());
        let blob = unit::Unit {
            watched: self.watched,
            requests: requests.collect(),
        }
        .encode();
        let mut words = vec![UNIT.as_bytes(), &blob];
        words.extend(&self.keys);
        (!self.keys.is_empty()).then(|| OwnedRequest::new(&words))
    }
}

/// Executes a command that concerns the connection.
fn execute_here(
    mut opening: Opening<'_>,
    queued: &Queued,
    is_change: bool,
    replies: &mut Budget,
) -> Part {
    let (command, request) = (queued.command, queued.request());
    let mut out = Vec::new();
    let result = run(opening.reborrow(), command.spec, request, &mut out);
    let Opening {
        node,
        session,
        batch,
        ..
    } = opening;
    match result {
        Ok(Some(reply)) => {
            let began = batch.ticks;
            batch.ticks = node.ticks.raw();
            let pending = Pending::new(node, reply, command, request, session, began, false);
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
    Part::Here(replies.admit(out))
}

/// Completes the changes of users, libraries and settings, and the commands behind them, in their order.
async fn complete_changes(node: &Arc<Node>, parts: Vec<Part>, replies: &mut Budget) -> Vec<Part> {
    let mut completed = Vec::with_capacity(parts.len());
    for part in parts {
        completed.push(match part {
            Part::Change(pending) => Part::Here(pending.wait(node).await),
            Part::Behind(mut session, request) => {
                Part::Here(replies.admit(execute_one(node, &mut session, &request).await.bytes))
            }
            other => other,
        });
    }
    completed
}

/// Combines the replies to all commands.
async fn merge(
    node: &Node,
    resp: RespVersion,
    reply: &[u8],
    parts: Vec<Part>,
    replies: &mut Budget,
) -> Vec<u8> {
    let mut out = Vec::new();
    ReplyWriter::new(&mut out, resp).array(
        parts
            .iter()
            .filter(|it| !matches!(it, Part::Selected))
            .count(),
    );
    let mut theirs = frame::elements(reply).unwrap_or_default().into_iter();
    for part in parts {
        match part {
            Part::Here(reply) => out.extend_from_slice(&reply),
            Part::Later(pending) => out.extend_from_slice(&replies.admit(pending.wait(node).await)),
            Part::Change(_) | Part::Behind(..) => unreachable!("changes are completed first"),
            Part::Selected => _ = theirs.next(),
            Part::There => {
                let start = out.len();
                out.extend_from_slice(theirs.next().unwrap_or_default());
                replies.charge(&mut out, start);
            }
        }
    }
    out
}

/// Executes [`UNIT`].
pub fn unit(
    mut opening: Opening<'_>,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> Result<Option<Deferred>, CommandError> {
    let unit = unit::Unit::decode(request.arg(1)).map_err(|_| MALFORMED)?;
    let requests: Vec<OwnedRequest> = unit.requests.iter().map(|r| OwnedRequest::new(r)).collect();
    let database = opening.session.origin.database;
    let mut watched = Vec::from_iter(
        unit.watched
            .iter()
            .map(|(key, seen)| (database, *key, Some(*seen))),
    );
    let mut commands = Vec::with_capacity(requests.len());
    for request in requests.iter().map(OwnedRequest::request) {
        if request.name() == WATCHED {
            watched.push(watched_state(opening.node, request).ok_or(MALFORMED)?);
            continue;
        }
        let command = table::find(request)?;
        if !is_about_data(command.spec) && request.name() != SELECT {
            return Err(MALFORMED);
        }
        // The layout has changed since it was queued.
        if command.spec.locks.is_all() && !may_lock_any(opening.batch, opening.here) {
            // The client's node knows whether it may have been executed before.
            let has_coordinator = distributed::is_available_in(opening.node, database);
            return Err(if has_coordinator {
                CommandError::NotLocked
            } else {
                SPREAD
            });
        }
        commands.push((command, request));
    }
    let mut payload = std::mem::take(&mut opening.session.payload);
    let done = execute_all(
        opening.reborrow(),
        request.get(2),
        &watched,
        &commands,
        &mut payload,
        out,
    );
    opening.session.payload = payload;
    opening.session.origin.database = database;
    done.map(|later| {
        debug_assert!(later.is_empty());
        None
    })
}
