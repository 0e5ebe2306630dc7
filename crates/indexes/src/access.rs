//! Checks that a user may use an index: one selector has to allow the command, and all keys with the index's prefixes.

use coterie_config::acl::log::Context;
use coterie_config::acl::{Access, Denied, Selector};
use coterie_executor::admission::access::Checked;
use coterie_executor::admission::permissions::note;
use coterie_executor::node::Node;
use coterie_executor::session::{Origin, Session};
use coterie_executor::{CommandError, CommandResult, Control, table};
use coterie_protocol::OwnedRequest;
use coterie_search::Definition;

pub const READ: Access = Access {
    reads: true,
    writes: false,
};

const SOME_KEYS: CommandError = CommandError::line(
    "NOPERM User does not have the required permissions to query the index: its key patterns must cover all prefixes",
);

/// The permissions of a request's user, to be checked once the index is known. It is empty if the user may do anything.
pub struct Permissions(Option<Restricted>);

struct Restricted {
    origin: Origin,
    request: OwnedRequest,
    database_count: u32,
}

impl Permissions {
    pub fn of(call: &Control<'_, '_>) -> Permissions {
        let origin = &call.session.origin;
        let is_restricted = (origin.user.as_ref()).is_some_and(|it| !it.is_unrestricted());
        Permissions(is_restricted.then(|| Restricted {
            origin: origin.clone(),
            request: call.request.into(),
            database_count: call.node.engine.store().databases(),
        }))
    }

    pub fn allow(&self, definition: &Definition, needed: Access) -> bool {
        self.has_selector(|it| {
            definition
                .prefixes()
                .iter()
                .all(|prefix| it.allows_prefix(prefix, needed))
        })
    }

    /// The same, with an entry in `ACL LOG` and an error for a refusal.
    pub fn admit(&self, node: &Node, definition: &Definition, needed: Access) -> CommandResult {
        self.allow(definition, needed)
            .then_some(())
            .ok_or_else(|| self.refuse(node, SOME_KEYS))
    }

    pub fn is_unrestricted(&self) -> bool {
        self.0.is_none()
    }

    pub fn may_read(&self, key: &[u8]) -> bool {
        self.has_selector(|it| it.allows_key(key, READ))
    }

    /// Makes an entry in `ACL LOG`, which names the command in place of a key.
    pub fn refuse(&self, node: &Node, error: CommandError) -> CommandError {
        if let Some(Restricted {
            origin, request, ..
        }) = &self.0
            && let Ok(command) = table::find(request.request())
        {
            note(
                node,
                &Session::of(origin.clone()),
                command,
                request.request(),
                Denied::Key(0),
                Context::TopLevel,
            );
        }
        error
    }

    /// Returns whether one selector both allows the command and `covers` its keys.
    fn has_selector(&self, covers: impl Fn(&Selector) -> bool) -> bool {
        let Some(Restricted {
            origin,
            request,
            database_count,
        }) = &self.0
        else {
            return true;
        };
        let request = request.request();
        let (Some(account), Ok(command)) = (&origin.user, table::find(request)) else {
            return false;
        };
        let permissions = account.permissions();
        let mut selectors = permissions.selectors();
        let checked = Checked {
            command,
            request,
            database: origin.database,
            database_count: *database_count,
        };
        selectors.any(|it| covers(it) && it.check(&checked).is_ok())
    }
}
