//! Executes a request in a linearizable database exactly once, also if it is sent again because its reply was lost.
//!
//! Its record includes its id and its reply, so that any later leader answers a retry identically (R10).

use coterie_engine::Transaction;
use coterie_protocol::{DatabaseId, Request};
use coterie_replication::Operation;
use coterie_store::Known;
use coterie_store::effect::{Effect, OperationId, OperationKind};
use smallvec::SmallVec;

use crate::node::Node;
use crate::routing::router::Levels;
use crate::session::Session;
use crate::session::request_ids::{OUT_OF_ORDER, UNKNOWN, refusal};
use crate::spec::{CommandSpec, Flags, Handler, KeyFlags, key_access};
use crate::{CommandError, CommandResult, table};

/// Identity of a request, and one of its keys.
pub(crate) struct Once {
    operation: Operation,
    /// Requests that may still arrive, and must not be executed then. This one is among them if it was sent before.
    given_up: Vec<u64>,
    key: SmallVec<u8, 48>,
}

impl Once {
    /// Returns the identity of a request; `None` if it has none, or if this node does not execute it as a leader.
    pub fn of<'k>(
        session: &Session,
        levels: &Levels,
        mut keys: impl Iterator<Item = &'k [u8]>,
    ) -> Option<Self> {
        levels.term?;
        let operation = session.request.operation.clone()?;
        Some(Once {
            given_up: operation.all_given_up(),
            operation,
            key: SmallVec::from(keys.next()?),
        })
    }

    /// Returns whether an earlier copy of the request may still arrive.
    pub fn is_resent(&self) -> bool {
        self.given_up.contains(&self.operation.id.number)
    }

    /// Returns the recorded reply if the request was executed before.
    ///
    /// # Errors
    /// It is unknown whether it was, or what the reply was.
    pub fn reply(&self, transaction: &Transaction<'_>) -> Result<Option<Box<[u8]>>, CommandError> {
        if self.operation.is_over() {
            return Err(UNKNOWN);
        }
        match transaction.operation(&self.key, self.operation.id) {
            Known::Done(Some(recorded)) => Ok(Some(recorded)),
            Known::Done(None) => Err(UNKNOWN),
            Known::Forgotten => Err(refusal(&self.operation)),
            Known::Unknown if self.would_overtake(transaction) => Err(OUT_OF_ORDER),
            Known::Unknown => Ok(None),
        }
    }

    /// Returns whether earlier writes of its batch may have been lost in an election. A batch runs within one term (R16).
    fn would_overtake(&self, transaction: &Transaction<'_>) -> bool {
        self.operation.in_batch.is_some_and(|batch| {
            let guard = transaction
                .partitions()
                .find(|it| it.id() == batch.partition);
            (guard.and_then(|it| it.replica()))
                .is_some_and(|replica| replica.voted_term() != batch.term)
        })
    }

    /// Precedes each data command of the request, so that the recorded reply can refer to the values that it reads.
    pub fn prepare(
        &self,
        transaction: &mut Transaction<'_>,
        database: DatabaseId,
        (spec, request): (&CommandSpec, Request<'_>),
    ) {
        transaction.begin_reply();
        if may_return_values(spec, request)
            && !spec.flags.intersects(Flags::TWO_PHASE | Flags::INTERNAL)
        {
            for key in spec.keys.of(request) {
                transaction.expect_in_reply(&self.key, (database, key), request);
            }
        }
    }

    /// Returns whether the request needs a record. One that was sent before does without changes, too: if the first copy comes
    /// later, it might find something to change. So does one that publishes, or has a successor in its batch.
    fn is_recorded(&self, transaction: &Transaction<'_>) -> bool {
        transaction.has_changes()
            || transaction.has_messages()
            || !self.given_up.is_empty()
            || self.operation.in_batch.is_some_and(|it| it.has_successor)
    }

    /// Checks that the log has room for the reply, which a retry will need.
    ///
    /// # Errors
    /// It has none, or none yet. The request must be undone if that is possible.
    #[inline]
    pub fn reserve(
        &self,
        node: &Node,
        transaction: &mut Transaction<'_>,
        reply: &[u8],
    ) -> CommandResult {
        transaction.begin_reply();
        if transaction.reply_room(reply.len()) == 0 || !self.is_recorded(transaction) {
            return Ok(());
        }
        let bytes = transaction.changed_bytes() + reply.len();
        node.announce(bytes);
        let room = node.engine.log().room(bytes);
        room.map_err(|error| CommandError::NoRoom(error, bytes))
    }

    /// Records with the changes of a transaction that the request has made them, and its reply unless that is empty.
    pub fn note(&self, transaction: &mut Transaction<'_>, database: DatabaseId, reply: &[u8]) {
        coterie_base::test_hooks::inject_bug!(ForgetsOperation, return);
        if self.is_recorded(transaction) {
            let delta = transaction.encode_reply(&self.key, reply);
            let recorded = (self.operation.id.number, delta.as_deref().unwrap_or(reply));
            self.note_one(transaction, database, recorded);
            self.fence_others(transaction, database);
        }
        transaction.end_reply();
    }

    fn fence_others(&self, transaction: &mut Transaction<'_>, database: DatabaseId) {
        let OperationId { origin, number } = self.operation.id;
        for &other in self.given_up.iter().filter(|other| **other != number) {
            let id = OperationId {
                origin,
                number: other,
            };
            if transaction.operation(&self.key, id) == Known::Unknown {
                self.note_one(transaction, database, (other, &[]));
            }
        }
    }

    /// Without a reply, replicas refuse the request if it comes again.
    fn note_one(
        &self,
        transaction: &mut Transaction<'_>,
        database: DatabaseId,
        (number, reply): (u64, &[u8]),
    ) {
        let origin = self.operation.id.origin;
        let effect = Effect::Operation {
            key: &self.key,
            id: OperationId { origin, number },
            settled: self.operation.settled,
            kind: OperationKind::default(),
            reply,
        };
        transaction.note_operation(database, &effect);
    }
}

fn may_return_values(spec: &CommandSpec, request: Request<'_>) -> bool {
    let wants_ids = || request.iter().any(|it| it.eq_ignore_ascii_case(b"justid"));
    let mut flags = (spec.key_specs.iter()).map(|it| key_access::flags(it, request));
    flags.any(|it| it.contains(KeyFlags::ACCESS) || it.contains(KeyFlags::CLAIMS) && !wants_ids())
}

/// Returns whether the leader that executes a request records the id that a client gives it.
pub(crate) fn records_id(request: Request<'_>) -> bool {
    let Ok(command) = table::find(request) else {
        return false;
    };
    let spec = command.spec;
    matches!(spec.handler, Handler::Data(_) | Handler::Script(_))
        && spec.flags.is_write()
        && !spec.flags.contains(Flags::BLOCKING)
        && !spec.locks.is_all()
        && spec.keys.of(request).len() > 0
}
