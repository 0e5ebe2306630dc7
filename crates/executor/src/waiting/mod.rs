//! How the wait of a blocked client goes on and ends, wherever its keys are.

pub mod message;

use coterie_protocol::{DatabaseId, OwnedRequest, Request, RespVersion};
use coterie_store::{Entry, Kind};
use tokio::time::Instant;

use crate::admission::permissions;
use crate::clients::blocked::{End, Interest, Waiting, Wake};
use crate::node::Node;
use crate::reply::{Refusal, Status, encoded, error};
use crate::routing::leader::reaches_majorities;
use crate::session::{Origin, Session};
use crate::spec::Flags;
use crate::table;

/// Returns whether a blocking command may change something.
pub(crate) fn writes(request: Request<'_>) -> bool {
    table::find(request).is_ok_and(|it| it.spec.flags.intersects(Flags::WRITE))
}

/// Returns whether a client that has been waiting goes on despite this reply: nothing was done, and a leader can be expected.
pub(crate) fn outlasts(node: &Node, request: Request<'_>, reply: &[u8]) -> bool {
    let is_passing = match Status::of(reply) {
        Status::Refused(Refusal::WrongNode | Refusal::NoLeader) => true,
        Status::Unknown => !writes(request),
        _ => false,
    };
    is_passing && reaches_majorities(node, request)
}

/// Returns the encoded reply after waiting without result.
pub(crate) fn nothing(resp: RespVersion) -> Vec<u8> {
    encoded(resp, |reply| reply.null_array())
}

pub const UNBLOCKED: &[u8] = b"UNBLOCKED client unblocked via CLIENT UNBLOCK";

/// Waits until a deadline; forever if there is none.
pub async fn until(deadline: Option<Instant>) {
    match deadline {
        // Boxed, so that a wait without a deadline keeps no room for a timer.
        Some(deadline) => Box::pin(tokio::time::sleep_until(deadline)).await,
        None => std::future::pending().await,
    }
}

/// Waits until the client's own node ends its waiting at another node.
pub async fn ended(absence: &Absence, deadline: Option<Instant>) -> End {
    loop {
        tokio::select! {
            biased;
            wake = absence.waiting().woken() => if let Wake::Ended(end) = wake {
                return end;
            },
            () = until(deadline) => return End::TimedOut,
        }
    }
}

/// Registration of a client, at its own node, while it waits at another one.
pub struct Absence(Waiting);

impl Absence {
    pub fn of(node: &Node, origin: Origin, request: OwnedRequest) -> Self {
        Absence(node.blocked.add(Interest {
            origin,
            request,
            kind: Kind::String,
            keys: Vec::new(),
        }))
    }

    /// Returns the reply for a client that has lost its permission while it waited. Only its own node knows its user.
    pub fn refusal(&self, node: &Node) -> Option<Vec<u8>> {
        let Interest {
            origin, request, ..
        } = self.0.interest();
        let denied =
            permissions::admit_unblocked(node, &Session::of(origin.clone()), request.request())
                .err()?;
        Some(error(origin.resp, &denied.to_line()))
    }

    /// Returns the registration, which wakes the client.
    pub fn waiting(&self) -> &Waiting {
        &self.0
    }
}

/// Has the clients that wait for a stream or a time series served when it expires, since that can end their wait.
pub fn expect_expiry(node: &Node, database: DatabaseId, key: &[u8], entry: Option<&Entry>) {
    let read = entry.filter(|it| it.kind() == Kind::Stream || it.module_tag().is_some());
    if let Some(at_ms) = read.and_then(Entry::expire_at) {
        (node.engine.waited_keys()).expect_expiry(database, key, at_ms);
    }
}
