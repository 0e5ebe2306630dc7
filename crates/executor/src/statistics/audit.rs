//! Writes audit events for the commands that change users, settings or the cluster, or that flush data, and for failed logins.

use std::sync::Arc;

use coterie_base::audit::{AuditLog, Event, Kind, printable};
use coterie_protocol::Request;
use coterie_protocol::internal::sender::Sender;

use super::redaction::redacted;
use crate::node::Node;
use crate::reply::error_line;
use crate::session::{Origin, Session};
use crate::spec::{CommandSpec, Secrets};

/// Where a command comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Caller {
    Client,
    Script,
}

/// The event of a command. It is recorded when this is dropped, so also if another node has the reply, or if the client
/// is disconnected before it.
pub(super) struct Audited {
    log: Arc<AuditLog>,
    event: Event,
    /// All that is logged of a command that fails: a password may stand where no secret is expected.
    name: String,
}

impl Audited {
    /// Returns `None` unless this node audits the command. That is the client's node, which knows the user, but only the
    /// node that runs a script knows its commands.
    #[inline(always)]
    pub(super) fn of(
        node: &Node,
        session: &Session,
        (spec, request): (&CommandSpec, Request<'_>),
        caller: Caller,
    ) -> Option<Box<Self>> {
        Self::describe(node, session, (spec, request), (spec.audit?, caller))
    }

    #[cold]
    fn describe(
        node: &Node,
        session: &Session,
        (spec, request): (&CommandSpec, Request<'_>),
        (kind, caller): (Kind, Caller),
    ) -> Option<Box<Self>> {
        let origin = &session.origin;
        let is_first = !origin.forwarded && !session.outstanding.is_part;
        if !is_first && caller != Caller::Script {
            return None;
        }
        let subject = match caller {
            Caller::Script => "a script",
            Caller::Client if origin.is_link => "the server that this one follows",
            Caller::Client => "a client",
        };
        let name = spec.name.replace('|', " ").to_uppercase();
        let words = name.split(' ').count();
        let command = match spec.secrets {
            Secrets::UserRules => printable(without_passwords(request.iter().skip(words))),
            _ => printable(redacted(spec, request).skip(words)),
        };
        let event = Event {
            user: user_of(origin),
            client: Some(origin.real_client(node.now_ms()).address.clone()),
            command: Some(format!("{name} {command}").trim_end().to_owned()),
            database: (kind == Kind::Flush).then_some(origin.database.0),
            ..Event::new(kind, format!("{subject} ran {name}"))
        };
        let log = node.audit.clone();
        Some(Box::new(Audited { log, event, name }))
    }

    /// Records it with the outcome that its reply tells.
    pub(super) fn ends_with(mut self, reply: &[u8]) {
        let Some(line) = error_line(reply) else {
            return;
        };
        let code = printable(line.split(|byte| *byte == b' ').take(1));
        // After this error, the command was valid and may have taken effect (I3).
        if code != "NOQUORUM" {
            self.event.command = Some(std::mem::take(&mut self.name));
        }
        self.event.error = Some(code);
    }
}

impl Drop for Audited {
    fn drop(&mut self) {
        self.log.record(self.event.clone());
    }
}

/// Returns the name of a request's user, whichever node the client is connected to.
fn user_of(origin: &Origin) -> Option<String> {
    let sender = origin.sender.as_ref().and_then(Sender::identity);
    let sent = sender.map(|it| it.user).filter(|it| !it.is_empty());
    let name = origin.user.as_ref().map(|it| it.name()).or(sent)?;
    Some(printable([name]))
}

/// Returns the name and the rules of a user, with each password or hash replaced by its sign and a placeholder.
fn without_passwords<'w>(words: impl Iterator<Item = &'w [u8]>) -> impl Iterator<Item = &'w [u8]> {
    words.enumerate().map(|(index, word)| match word.first() {
        _ if index == 0 => word,
        Some(b'>' | b'#') => b">(redacted)",
        Some(b'<' | b'!') => b"<(redacted)",
        _ => word,
    })
}

/// Records a failed login. The name of an unknown user is left out, since it may be a password in the wrong field.
pub(crate) fn failed_login(node: &Node, session: &Session, name: &[u8]) {
    let account = node.acl.get(name);
    let reason = match &account {
        None => "there is no such user",
        Some(account) if !account.user().is_on => "the user is disabled",
        Some(_) => "the password is wrong",
    };
    node.audit.record(Event {
        user: account.map(|it| printable([it.name()])),
        client: Some(session.origin.client.address.clone()),
        ..Event::new(Kind::Login, "a client failed to log in").because(reason)
    });
}
