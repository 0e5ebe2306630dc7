//! `EXEC`.

use std::sync::Arc;

use coterie_executor::admission::Source;
use coterie_executor::cold::delay::forbid_misses;
use coterie_executor::local::transaction::{ClientTransaction, Opening, Reach, later_bytes};
use coterie_executor::node::Node;
use coterie_executor::reply::limit::{self, Budget};
use coterie_executor::reply::write_error;
use coterie_executor::routing::router::may_lock_any;
use coterie_executor::session::ReplyMode;
use coterie_executor::session::multi::{Queue, Watched, discarded};
use coterie_executor::spec::exec_conditions::ExecCondition;
use coterie_executor::spec::{Categories, Handler};
use coterie_executor::statistics::Pending;
use coterie_executor::table::Command;
use coterie_executor::{CommandError, Deferred};
use coterie_protocol::internal::Capability;
use coterie_protocol::{ReplyWriter, Request};

use super::conditions::Preconditions;
use super::{ABORTED, cluster, indexes, parts};

/// Executes the commands that were queued since `MULTI`.
pub fn exec(
    mut opening: Opening<'_>,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> Result<Option<Deferred>, CommandError> {
    let conditions = conditions(&opening, request).map_err(|error| {
        opening.session.end_transaction();
        discarded(&error.to_line())
    })?;
    let Some(queue) = opening.session.queue.clone() else {
        return Err(CommandError::line("ERR EXEC without MULTI"));
    };
    if queue.failed {
        opening.session.end_transaction();
        return Err(ABORTED);
    }
    let may_abort = !(opening.session.watched.is_empty() && conditions.is_empty());
    let early_change = indexes::last_early_change(&queue, may_abort);
    let early_change = early_change.inspect_err(|_| opening.session.end_transaction())?;
    if opening.batch.routes.is_some()
        || early_change.is_some()
        || parts::may_need_change(&queue) && opening.node.agreed.lone_change().is_none()
    {
        return cluster::exec(opening, &queue, &conditions, early_change).map(Some);
    }
    let start = out.len();
    let mut payload = std::mem::take(&mut opening.session.payload);
    let done = run(opening.reborrow(), &queue, &conditions, &mut payload, out);
    let Opening { node, session, .. } = opening;
    session.payload = payload;
    // If the transaction has to be tried again, the queue must be unchanged.
    if !done.as_ref().is_err_and(CommandError::restarts) {
        session.end_transaction();
    }
    let later = done?;
    if later.is_empty() {
        return Ok(None);
    }
    let (node, written) = (node.clone(), out.split_off(start));
    Ok(Some(Box::pin(async move {
        complete(&node, &written, start, later).await
    })))
}

fn conditions<'r>(
    opening: &Opening<'_>,
    request: Request<'r>,
) -> Result<Vec<ExecCondition<'r>>, CommandError> {
    let conditions = ExecCondition::all(request)?;
    // The leader may run the last release.
    if !conditions.is_empty() && opening.batch.routes.is_some() {
        opening.node.require(Capability::NewerRedis)?;
    }
    Ok(conditions)
}

/// Executes the queued commands, unless a watched key was changed or a condition fails. Returns the deferred replies, and
/// their positions in the output.
fn run(
    mut opening: Opening<'_>,
    queue: &Queue,
    conditions: &[ExecCondition<'_>],
    payload: &mut Vec<u8>,
    out: &mut Vec<u8>,
) -> Result<Vec<(usize, Pending)>, CommandError> {
    let watched = std::mem::take(&mut opening.session.watched);
    let seen = |watched: &Watched| watched.seen.fingerprint();
    let states: Vec<_> = watched
        .iter()
        .map(|watched| (watched.database, watched.key.as_slice(), seen(watched)))
        .collect();
    let commands: Vec<_> = queue
        .commands
        .iter()
        .map(|queued| (queued.command, queued.request()))
        .collect();
    let take_back = opening.session.choices();
    let mode = opening.session.reply_mode;
    let before = Preconditions {
        watched: &states,
        conditions,
    };
    let result = execute_all(opening.reborrow(), None, before, &commands, payload, out);
    let session = opening.session;
    match &result {
        Err(error) if error.restarts() => {
            take_back(session);
            session.watched = watched;
        }
        // The commands themselves have decided which of their replies are withheld.
        _ => session.request.answered = mode != ReplyMode::Skip,
    }
    result
}

/// Executes commands as one transaction, if its preconditions hold. In a cluster, the partition of the key
/// that it was `routed_by` records its id.
pub fn execute_all<'k>(
    mut opening: Opening<'_>,
    routed_by: Option<&'k [u8]>,
    before: Preconditions<'_, 'k>,
    commands: &[(&'static Command, Request<'k>)],
    payload: &mut Vec<u8>,
    out: &mut Vec<u8>,
) -> Result<Vec<(usize, Pending)>, CommandError> {
    let mut reach = Reach::default();
    reach.keys.extend(routed_by);
    let is_confined = !may_lock_any(opening.batch, opening.here);
    for (command, request) in commands {
        reach.add(command.spec, *request, is_confined);
    }
    // It could not start over for a linked key, or for the documents of a cursor.
    let may_link = |it: &(&Command, _)| {
        it.0.spec
            .categories
            .intersects(Categories::TIMESERIES | Categories::KEYSPACE | Categories::SEARCH)
    };
    reach.everything |= !is_confined
        && !commands.iter().all(|it| it.0.spec.may_be_repeated())
        && commands.iter().any(may_link);
    reach.keys.extend(before.keys());
    let (began, start) = (opening.batch.ticks, out.len());
    loop {
        let changes_session = commands
            .iter()
            .any(|it| !matches!(it.0.spec.handler, Handler::Data(_)));
        let take_back = changes_session.then(|| opening.session.choices());
        let done = attempt(
            opening.reborrow(),
            (&reach, routed_by.is_some()),
            before,
            commands,
            payload,
            out,
        );
        // The time of the opening command includes that of all others, even if they are undone.
        opening.batch.ticks = began;
        if !matches!(done, Err(CommandError::NotLocked)) || is_confined || reach.everything {
            return done;
        }
        take_back.into_iter().for_each(|it| it(opening.session));
        out.truncate(start);
        reach.everything = true;
    }
}

fn attempt<'k>(
    opening: Opening<'_>,
    (reach, is_routed): (&Reach<'k>, bool),
    before: Preconditions<'_, 'k>,
    commands: &[(&'static Command, Request<'k>)],
    payload: &mut Vec<u8>,
    out: &mut Vec<u8>,
) -> Result<Vec<(usize, Pending)>, CommandError> {
    let mode = opening.session.reply_mode;
    let mut transaction = ClientTransaction::begin(opening, reach, payload)?;
    if transaction.was_executed(out)? {
        return Ok(transaction.commit(&[]));
    }
    let began = out.len();
    if !before.check(&mut transaction, out)? {
        return Ok(transaction.commit(&out[began..]));
    }
    let resp = transaction.session().origin.resp;
    let data = transaction.data();
    if data.may_have_stubs() && !commands.iter().all(|it| it.0.spec.may_be_repeated()) {
        forbid_misses(data)?;
    }
    if mode == ReplyMode::On {
        ReplyWriter::new(out, resp).array(commands.len());
    }
    let (mut preloaded, mut left) = (0, reach.bytes);
    for (index, &(command, request)) in commands.iter().enumerate() {
        if index == preloaded {
            preloaded +=
                transaction.preload(&mut commands[index..].iter().map(|it| (it.0.spec, it.1)))?;
        }
        let start = out.len();
        left = left.saturating_sub(later_bytes(command.spec, request));
        let node = transaction.node();
        match transaction.admit(command, request, Source::Queued) {
            // The whole reply goes into the record.
            Ok(()) if is_routed && matches!(command.spec.handler, Handler::Deferred(_)) => {
                transaction.run_to_end(command, request, &|| true, out)?;
                transaction.replies().charge(out, start);
            }
            Ok(()) => transaction.run(command, request, left, out)?,
            Err(error) => write_error(node, transaction.session().origin.resp, &error, out),
        }
        if transaction.session().reply_mode == ReplyMode::Off {
            out.truncate(start);
        }
    }
    transaction.check_reply(&out[began..])?;
    Ok(transaction.commit(&out[began..]))
}

/// Inserts the deferred replies at their positions.
async fn complete(
    node: &Arc<Node>,
    written: &[u8],
    start: usize,
    later: Vec<(usize, Pending)>,
) -> Vec<u8> {
    let mut reply = Vec::with_capacity(written.len() + 64 * later.len());
    let mut copied = 0;
    let limit = limit::of_clients(&node.config.load());
    let mut replies = Budget::new(limit.saturating_sub(written.len()));
    for (at, pending) in later {
        reply.extend_from_slice(&written[copied..at - start]);
        copied = at - start;
        reply.extend_from_slice(&replies.admit(pending.wait(node).await));
    }
    reply.extend_from_slice(&written[copied..]);
    reply
}
