//! State of a connection's transaction: queued commands, watched keys.

use std::sync::{Arc, OnceLock};

use coterie_base::working_memory::{Consumer, Reservation, SMALL_BYTES};
use coterie_protocol::internal::transaction::TransactionRequest;
use coterie_protocol::text::parse_u64;
use coterie_protocol::{DatabaseId, OwnedRequest, PartitionId, Request};

use super::{Origin, Session};
use crate::call::size::request_bytes;
use crate::clients::reply_memory::SPARE_BYTES;
use crate::node::Node;
use crate::spec::exec_conditions::ExecCondition;
use crate::spec::{CommandSpec, Flags, Handler};
use crate::table::{self, Command};
use crate::{CommandError, CommandResult};

/// Commands that were queued since `MULTI`.
#[derive(Default)]
pub struct Queue {
    /// The commands, all of which are valid.
    pub commands: Vec<Queued>,
    /// Whether a command was refused, so that `EXEC` will be refused, too.
    pub failed: bool,
    /// Partition of the commands' keys in a cluster; `None` if they have none so far.
    pub partition: Option<PartitionId>,
    /// The database that its last valid `SELECT` names.
    pub(crate) selected: Option<DatabaseId>,
    flags: Option<Flags>,
    pub(crate) bytes: usize,
    memory: Option<Reservation>,
}

/// A command that waits for `EXEC`.
pub struct Queued {
    /// The command's entry in the table.
    pub command: &'static Command,
    request: OwnedRequest,
}

impl Queued {
    /// Returns the description of the command.
    pub fn spec(&self) -> &'static CommandSpec {
        self.command.spec
    }

    /// Returns the arguments.
    pub fn request(&self) -> Request<'_> {
        self.request.request()
    }
}

impl Queue {
    /// Queues a command.
    pub fn push(&mut self, command: &'static Command, request: Request<'_>) {
        self.flags = Some(self.flags().union(command.spec.flags));
        if self.failed {
            // They will not be executed.
            return;
        }
        let request = OwnedRequest::from(request);
        self.bytes += size_of::<Queued>() + request.allocated_bytes();
        self.commands.push(Queued { command, request });
    }

    /// Reserves working memory for the queue with one more request.
    pub(crate) fn reserve(&mut self, node: &Node, request: Request<'_>) -> CommandResult {
        let (pool, bytes) = (
            node.engine.working_memory(),
            self.bytes + request_bytes(request),
        );
        if bytes > SMALL_BYTES && !self.failed {
            let memory = self
                .memory
                .get_or_insert_with(|| pool.reservation(Consumer::Client));
            match request_bytes(request) > 2 * SPARE_BYTES {
                // It was admitted on its arrival, and its buffer is freed only once it is queued.
                true => memory.try_overdraw(bytes)?,
                false => memory.try_resize(bytes)?,
            }
        }
        Ok(())
    }

    /// Returns the union of all commands' flags.
    pub fn flags(&self) -> Flags {
        self.flags.unwrap_or(Flags::empty())
    }

    /// Returns the memory of the queue, in bytes.
    pub fn allocated_bytes(&self) -> usize {
        self.bytes
    }
}

/// A key that was watched for the next `EXEC`.
pub struct Watched {
    /// Its database.
    pub database: DatabaseId,
    /// Its name.
    pub key: Vec<u8>,
    /// Fingerprint at the time of `WATCH`.
    pub seen: Seen,
}

/// A key's fingerprint; see [`coterie_engine::Transaction::fingerprint`].
pub enum Seen {
    /// Fingerprint on this node.
    Here(u64),
    /// Fingerprint on the node that executes the transaction; empty until that node has answered.
    There(Arc<OnceLock<u64>>),
}

impl Seen {
    /// Returns the fingerprint; `None` if it is unknown.
    pub fn fingerprint(&self) -> Option<u64> {
        match self {
            Seen::Here(fingerprint) => Some(*fingerprint),
            Seen::There(answered) => answered.get().copied(),
        }
    }
}

/// Returns whether a command is queued instead of executed.
pub fn is_queued(session: &Session, spec: &CommandSpec) -> bool {
    let at_once = Flags::ENDS_MULTI | Flags::REFUSES_MULTI;
    session.queue.is_some() && !spec.flags.intersects(at_once)
}

/// Returns whether a command executes the queued ones.
pub(crate) fn is_exec(spec: &CommandSpec) -> bool {
    spec.flags.contains(Flags::ENDS_MULTI) && matches!(spec.handler, Handler::Transaction(_))
}

/// Returns the conditions of an `EXEC`; none for other commands, or if they are invalid.
pub fn conditions_of<'r>(spec: &CommandSpec, request: Request<'r>) -> Vec<ExecCondition<'r>> {
    match is_exec(spec) {
        true => ExecCondition::all(request).unwrap_or_default(),
        false => Vec::new(),
    }
}

/// Returns the flags of everything that a command executes: for `EXEC`, including those of the queued commands.
pub fn flags(session: &Session, spec: &CommandSpec) -> Flags {
    match &session.queue {
        Some(queue) if is_exec(spec) => spec.flags.union(queue.flags()),
        _ => spec.flags,
    }
}

/// Handles the refusal of a command: `EXEC` will fail. Returns the error to send instead of `error`, if there is one.
pub fn refused(
    session: &mut Session,
    spec: Option<&CommandSpec>,
    error: &CommandError,
) -> Option<CommandError> {
    if spec.is_some_and(is_exec) {
        session.end_transaction();
        return Some(discarded(&error.to_line()));
    }
    if let Some(queue) = session.queue.as_mut().and_then(Arc::get_mut) {
        queue.failed = true;
        if error.lacks_memory() {
            (queue.commands, queue.bytes, queue.memory) = (Vec::new(), 0, None);
        }
    }
    None
}

/// Returns the reply to an `EXEC` that has ended its transaction because of an error.
pub fn discarded(line: &[u8]) -> CommandError {
    let line = line.strip_prefix(b"ERR ").unwrap_or(line);
    let before = b"EXECABORT Transaction discarded because of: ";
    CommandError::Bytes([before.as_slice(), line].concat())
}

/// Command that executes a transaction in a cluster. Its arguments are a [`TransactionRequest`] and then all keys.
pub const TRANSACTION_COMMAND: &str = "coterie.unit";

/// Returns whether a command is [`TRANSACTION_COMMAND`], which carries a whole transaction.
pub(crate) fn is_transaction(spec: &CommandSpec) -> bool {
    spec.flags.contains(Flags::INTERNAL) && matches!(spec.handler, Handler::Transaction(_))
}

/// The same for a request.
pub(crate) fn is_transaction_request(request: Request<'_>) -> bool {
    table::find(request).is_ok_and(|it| is_transaction(it.spec))
}

/// Returns the commands of the transaction in a [`TRANSACTION_COMMAND`] request; `None` for any other request.
pub fn commands_of_transaction(request: Request<'_>) -> Option<Vec<OwnedRequest>> {
    let encoded = request
        .get(1)
        .filter(|_| request.name() == TRANSACTION_COMMAND.as_bytes())?;
    let transaction = TransactionRequest::decode(encoded).ok()?;
    Some(Vec::from_iter(
        transaction.requests.iter().map(|it| OwnedRequest::new(it)),
    ))
}

impl Session {
    /// Returns a session for another attempt at a client's request, which may be the [`TRANSACTION_COMMAND`] request that stands for its `EXEC`.
    pub(crate) fn for_retry(origin: &Origin, request: Request<'_>) -> Session {
        let mut session = Session::for_part(origin.clone());
        session.origin.internal |= is_transaction_request(request);
        session
    }
}

/// Wraps one command in a transaction, where it does not block.
pub(crate) fn transaction_request(
    command: &'static Command,
    request: OwnedRequest,
) -> OwnedRequest {
    encode_transaction(&[], &[Queued { command, request }])
}

pub(crate) fn encode_transaction(watched: &[Watched], commands: &[Queued]) -> OwnedRequest {
    // A key without a fingerprint is not watched, since its `WATCH` has failed.
    let watched = watched
        .iter()
        .filter_map(|it| Some((&it.key[..], it.seen.fingerprint()?)));
    let requests = commands.iter().map(|it| it.request().iter().collect());
    let transaction = TransactionRequest {
        watched: watched.collect(),
        requests: requests.collect(),
    };
    let encoded = transaction.encode();
    let mut words = vec![TRANSACTION_COMMAND.as_bytes(), &encoded];
    words.extend(transaction.watched.iter().map(|it| it.0));
    words.extend(
        commands
            .iter()
            .flat_map(|it| it.spec().keys.of(it.request())),
    );
    OwnedRequest::new(&words)
}

/// First word of a request within a transaction that stands for a watched key of another database. The number of that database,
/// the key and its fingerprint follow.
pub const WATCHED: &[u8] = b"\0WATCHED";

/// Reads a request that begins with [`WATCHED`].
pub fn watched_state<'r>(
    node: &Node,
    request: Request<'r>,
) -> Option<(DatabaseId, &'r [u8], Option<u64>)> {
    let database = database_in(node, request.get(1)?)?;
    Some((database, request.get(2)?, parse_u64(request.get(3)?)))
}

/// Returns the database that a word names, if the node has it.
pub(crate) fn database_in(node: &Node, word: &[u8]) -> Option<DatabaseId> {
    let number = parse_u64(word).filter(|it| *it < u64::from(node.engine.store().databases()))?;
    Some(DatabaseId(number as u16))
}
