//! Transactions in a cluster. The commands with keys travel as one request, which their leader executes atomically. If they
//! have several leaders, it becomes a distributed transaction.
//!
//! The client's node executes the [commands without keys](super::parts). A standalone server divides a transaction in the
//! same way if it has to [change an index](super::indexes) first.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::sync::{Arc, OnceLock};

use coterie_executor::admission::{Source, admit};
use coterie_executor::distributed::SEEN;
use coterie_executor::forward::scripts;
use coterie_executor::local::transaction::Opening;
use coterie_executor::node::Node;
use coterie_executor::reply::{Replies, encoded, write_error};
use coterie_executor::routing::distributed;
use coterie_executor::routing::router::{CROSS_SLOT, SPREAD, is_about_data, may_lock_any};
use coterie_executor::scatter::whole_partitions::WholePartitions;
use coterie_executor::session::multi::{
    Queue, Seen, TRANSACTION_COMMAND, WATCHED, Watched, watched_state,
};
use coterie_executor::session::{Origin, Session, track_read};
use coterie_executor::spec::CommandSpec;
use coterie_executor::spec::exec_conditions::{CONDITION_COMMAND, ExecCondition};
use coterie_executor::spec::routing_keys::{NO_KEY, is_about_keys};
use coterie_executor::statistics::{count_errors_within, finish_forwarded, show_script};
use coterie_executor::{
    Call, CommandError, CommandResult, Deferred, Pipeline, begin, execute_one, table,
};
use coterie_protocol::internal::transaction::TransactionRequest;
use coterie_protocol::{DatabaseId, Frame, OwnedRequest, PartitionId, ReplyWriter, Request, frame};

use super::conditions::Preconditions;
use super::exec::execute_all;
use super::parts::Parts;

/// First word of the request that the origin inserts where a forwarded transaction changes its database.
const SELECT: &[u8] = b"SELECT";

const DATABASES: CommandError = CommandError::line(
    "ERR All keys of a transaction must be in one database, unless the databases are linearizable and the cluster has 'layout single' or 'redirect proxy'",
);
const MALFORMED: CommandError = CommandError::line("ERR malformed transaction");

fn is_one_keyspace(node: &Node, database: DatabaseId) -> bool {
    (node.others()).is_none_or(|it| it.routes().is_one_keyspace(database))
}

/// Returns whether another node executes all commands on the keys of a database.
fn is_led_elsewhere(node: &Node, database: DatabaseId) -> bool {
    is_one_keyspace(node, database)
        && (node.others()).is_some_and(|it| !it.linearizable.leaders.is_ready(PartitionId(0)))
}

/// Returns whether a transaction in the sharded layout has its keys in one partition, which another node leads.
fn is_in_other_shard(
    node: &Node,
    database: DatabaseId,
    queue: &Queue,
    watched: &[Watched],
) -> bool {
    if is_one_keyspace(node, database) || !distributed::is_available_in(node, database) {
        return false;
    }
    let queued = (queue.commands.iter()).flat_map(|it| it.spec().keys.of(it.request()));
    let keys = queued.chain(watched.iter().map(|it| &it.key[..]));
    let mut partitions = keys.map(|key| node.engine.store().partition_of(key));
    node.others()
        .zip(partitions.next())
        .is_some_and(|(others, first)| {
            !others.linearizable.leaders.is_ready(first) && partitions.all(|it| it == first)
        })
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

/// Executes `EXEC`. The changes of indexes up to the place `early_change` precede the commands with keys.
pub fn exec(
    mut opening: Opening<'_>,
    queue: &Arc<Queue>,
    conditions: &[ExecCondition<'_>],
    early_change: Option<usize>,
) -> Result<Deferred, CommandError> {
    let mut watched = std::mem::take(&mut opening.session.watched);
    forget_failed(&mut watched);
    let spelled_out = vec![OnceCell::new(); queue.commands.len()];
    let may_abort = !(watched.is_empty() && conditions.is_empty());
    let mut parts = Parts::new(&mut opening, queue, early_change, may_abort);
    let began = opening.batch.ticks;
    let target = divide(
        opening.reborrow(),
        (queue, &spelled_out),
        (&watched, conditions),
        &mut parts,
    );
    // The time of `EXEC` includes that of all commands.
    opening.batch.ticks = began;
    opening.session.end_transaction();
    let leader = target.map(|it| it.execute(opening.node, &opening.session.origin));
    parts.finish(opening, leader)
}

/// Goes through the queue. Returns the commands for the leader, and leaves the others to `parts`.
fn divide<'k>(
    mut opening: Opening<'_>,
    (queue, spelled_out): (&'k Queue, &'k [OnceCell<OwnedRequest>]),
    (watched, conditions): (&'k [Watched], &[ExecCondition<'k>]),
    parts: &mut Parts,
) -> Result<Target<'k>, CommandError> {
    let (node, mut target) = (opening.node, Target::default());
    // They come first, so that the transaction begins in their database.
    for condition in conditions {
        target.add(node, opening.session.origin.database, condition.key)?;
        let words = condition.words().into_iter().map(Cow::Borrowed);
        target.requests.push(words.collect());
    }
    watched.iter().try_for_each(|it| target.watch(node, it))?;
    let is_forwarded = is_in_other_shard(node, opening.session.origin.database, queue, watched);
    for (place, (queued, spelled_out)) in queue.commands.iter().zip(spelled_out).enumerate() {
        let Opening { session, batch, .. } = opening.reborrow();
        let (spec, request) = (queued.spec(), queued.request());
        let (database, call) = (session.origin.database, (queued.command, request));
        if let Err(error) = admit(node, session, call, batch, Source::Queued) {
            let mut out = Vec::new();
            write_error(node, session.origin.resp, &error, &mut out);
            parts.add_refused(out);
        } else if is_about_keys(spec, request)
            || is_about_data(spec) && is_one_keyspace(node, database)
            || distributed::can_execute(spec) && may_span(node, database)
        {
            track_read(session.tracking.as_deref(), spec, request);
            // Another node may not know a script by its digest, so its text is sent.
            scripts::remember(node, request);
            let words = scripts::spelled_out(node, request)
                .map_or(request, |it| spelled_out.get_or_init(|| it).request());
            let has_selected = target.push(node, database, spec, words)?;
            parts.add_with_keys(has_selected);
            if is_forwarded || is_led_elsewhere(node, database) {
                show_script(node, session, spec, request);
                finish_forwarded(node, session, queued.command, request, batch);
            }
        } else {
            parts.add_without_keys(opening.reborrow(), place);
        }
    }
    Ok(target)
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

    /// Has the leader execute it, once the result is polled. That is the array of its replies, if it was executed.
    fn execute(self, node: &Arc<Node>, origin: &Origin) -> Deferred {
        let (node, mut session) = (node.clone(), Session::of(origin.internal()));
        session.origin.database = self.database.unwrap_or(origin.database);
        // The user's permissions apply to what scripts call. The commands of the transaction themselves were checked already.
        session.origin.user.clone_from(&origin.user);
        let is_forwarded = (node.others().zip(self.partition))
            .is_some_and(|(it, partition)| !it.linearizable.leaders.is_ready(partition));
        let request = self.request();
        Box::pin(async move {
            let Some(request) = request else {
                return encoded(session.origin.resp, |reply| reply.array(0));
            };
            let reply = execute_one(&node, &mut session, &request).await.bytes;
            if is_forwarded {
                count_errors_within(&node, &reply);
            }
            reply
        })
    }

    /// Returns the [`TRANSACTION_COMMAND`] command that carries the transaction; `None` if no keys are concerned.
    fn request(self) -> Option<OwnedRequest> {
        let requests = self
            .requests
            .iter()
            .map(|words| words.iter().map(|word| &**word).collect());
        let blob = TransactionRequest {
            watched: self.watched,
            requests: requests.collect(),
        }
        .encode();
        let mut words = vec![TRANSACTION_COMMAND.as_bytes(), &blob];
        words.extend(&self.keys);
        (!self.keys.is_empty()).then(|| OwnedRequest::new(&words))
    }
}

/// Handles [`TRANSACTION_COMMAND`]: executes the transaction in its [`TransactionRequest`].
pub fn execute_request(
    mut opening: Opening<'_>,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> Result<Option<Deferred>, CommandError> {
    let transaction = TransactionRequest::decode(request.arg(1)).map_err(|_| MALFORMED)?;
    let requests: Vec<OwnedRequest> = transaction
        .requests
        .iter()
        .map(|r| OwnedRequest::new(r))
        .collect();
    let database = opening.session.origin.database;
    let mut watched = Vec::from_iter(
        transaction
            .watched
            .iter()
            .map(|(key, seen)| (database, *key, Some(*seen))),
    );
    let (mut commands, mut conditions) = (Vec::with_capacity(requests.len()), Vec::new());
    for request in requests.iter().map(OwnedRequest::request) {
        if request.name() == WATCHED {
            watched.push(watched_state(opening.node, request).ok_or(MALFORMED)?);
            continue;
        }
        if request.name() == CONDITION_COMMAND.as_bytes() {
            conditions.push(ExecCondition::at(request, 1)?);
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
        Preconditions {
            watched: &watched,
            conditions: &conditions,
        },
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
