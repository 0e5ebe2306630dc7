//! Checks that a user may use an index: one selector has to allow the command, and all keys with the index's prefixes.

use coterie_protocol::{OwnedRequest, Request};
use coterie_search::Definition;

use crate::acl::log::Context;
use crate::acl::{Access, Denied, Selector};
use crate::executor::admission::access::Checked;
use crate::executor::admission::permissions::note;
use crate::executor::session::{Origin, Session};
use crate::executor::{CommandError, CommandResult, Control, table};
use crate::node::Node;

pub const READ: Access = Access {
    reads: true,
    writes: false,
};

const SOME_KEYS: CommandError = CommandError::line(
    "NOPERM User does not have the required permissions to query the index: its key patterns must cover all prefixes",
);

/// The permissions of a request's user, to be checked once the index is known. It is empty if the user may do anything.
pub struct Permissions(Option<(Origin, OwnedRequest)>);

impl Permissions {
    pub fn of(call: &Control<'_, '_>) -> Permissions {
        let origin = &call.session.origin;
        let is_restricted = (origin.user.as_ref()).is_some_and(|it| !it.is_unrestricted());
        Permissions(is_restricted.then(|| (origin.clone(), call.request.into())))
    }

    pub fn allow(&self, definition: &Definition, needed: Access) -> bool {
        let restricted = self.0.as_ref();
        restricted
            .is_none_or(|(origin, request)| fits(origin, request.request(), definition, needed))
    }

    /// The same, with an entry in `ACL LOG` and an error for a refusal.
    pub fn admit(&self, node: &Node, definition: &Definition, needed: Access) -> CommandResult {
        let Some((origin, request)) = self.0.as_ref().filter(|_| !self.allow(definition, needed))
        else {
            return Ok(());
        };
        let (session, request) = (Session::of(origin.clone()), request.request());
        // `ACL LOG` names the command in place of a key.
        let (command, denied) = (table::find(request)?, Denied::Key(0));
        note(node, &session, command, request, denied, Context::TopLevel);
        Err(SOME_KEYS)
    }
}

fn fits(origin: &Origin, request: Request<'_>, definition: &Definition, needed: Access) -> bool {
    let (Some(account), Ok(command)) = (&origin.user, table::find(request)) else {
        return false;
    };
    let covers = |selector: &Selector| {
        (definition.prefixes().iter()).all(|prefix| selector.allows_prefix(prefix, needed))
            && selector.check(&Checked { command, request }).is_ok()
    };
    let user = account.user();
    std::iter::once(user.root())
        .chain(user.selectors())
        .any(covers)
}
