//! Packs a transaction of the source into one request, which takes effect as a whole.

use coterie_executor::node::Node;
use coterie_executor::reply::{Reply, Status};
use coterie_executor::session::multi::{TRANSACTION_COMMAND, commands_of_transaction};
use coterie_executor::spec::{CommandSpec, Handler};
use coterie_executor::table;
use coterie_protocol::internal::transaction::TransactionRequest;
use coterie_protocol::{DatabaseId, OwnedRequest, Request, frame};

use super::stream::Change;
use crate::redis_replication::samples;

/// Size up to which a transaction is packed. A larger one could exceed the limit for the changes of a transaction.
const BYTES_MAX: usize = 64 << 20;

/// Returns whether one transaction may have any keys here.
pub(super) fn is_possible(node: &Node) -> bool {
    let has_one_leader =
        (node.others()).is_none_or(|it| it.routes().is_one_keyspace(DatabaseId(0)));
    has_one_leader && !node.config.load().redirects()
}

/// Returns whether a command can be packed with others.
pub(super) fn takes(spec: &CommandSpec, request: Request<'_>) -> bool {
    matches!(spec.handler, Handler::Data(_))
        && spec.keys.of(request).len() > 0
        && !spec.locks.covers_everything(request)
}

/// Returns one request with the effect of commands that it [`takes`], unless they are too large.
pub(super) fn pack(changes: Vec<Change>) -> Vec<Change> {
    let words = changes.iter().flat_map(|it| it.1.request().iter());
    let bytes: usize = words.map(<[u8]>::len).sum();
    if changes.len() < 2 || bytes > BYTES_MAX {
        return changes;
    }
    let numbers = Vec::from_iter(changes.iter().map(|it| it.0.to_string()));
    let (mut transaction, mut keys, mut selected) =
        (TransactionRequest::default(), Vec::new(), changes[0].0);
    for ((database, change), number) in changes.iter().zip(&numbers) {
        if std::mem::replace(&mut selected, *database) != *database {
            transaction
                .requests
                .push(vec![b"SELECT", number.as_bytes()]);
        }
        let request = change.request();
        transaction.requests.push(request.iter().collect());
        keys.extend((table::find(request).into_iter()).flat_map(|it| it.spec.keys.of(request)));
    }
    let encoded = transaction.encode();
    let words = [&[TRANSACTION_COMMAND.as_bytes(), &encoded], &keys[..]].concat();
    vec![(changes[0].0, OwnedRequest::new(&words))]
}

/// Returns whether executing a request twice is as good as once.
pub(super) fn is_plain(request: Request<'_>) -> bool {
    match commands_of_transaction(request) {
        Some(commands) => commands.iter().all(|it| is_plain(it.request())),
        None => table::find(request).is_ok_and(|it| it.spec.is_plain(request)),
    }
}

/// Returns the reply that tells the outcome of a request, and its command if that is one of a transaction.
pub(super) fn outcome<'r>(
    request: Request<'_>,
    reply: Reply<&'r [u8]>,
) -> (Reply<&'r [u8]>, Option<OwnedRequest>) {
    let Some(commands) = commands_of_transaction(request) else {
        return (samples::outcome(request, reply), None);
    };
    for (command, bytes) in
        (commands.into_iter()).zip(frame::elements(reply.bytes).unwrap_or_default())
    {
        let mut inner = samples::outcome(command.request(), Reply::new(bytes));
        if let Status::Refused(_) = inner.status {
            // The other commands have taken effect.
            inner.status = Status::Unknown;
        }
        if inner.status != Status::Applied {
            return (inner, Some(command));
        }
    }
    (reply, None)
}
