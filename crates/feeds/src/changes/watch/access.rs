//! Decides which keys a user may watch.

use coterie_config::acl::log::Context;
use coterie_config::acl::{Access, Denied, Selector};
use coterie_executor::admission::access::Checked;
use coterie_executor::admission::permissions::{admit_again, note};
use coterie_executor::node::Node;
use coterie_executor::session::Session;
use coterie_executor::{CommandError, CommandResult, table};
use coterie_protocol::OwnedRequest;

use super::Selection;
use crate::changes::Keys;

/// The command whose permission every front end needs.
pub const COMMAND: [&str; 2] = ["COTERIE.WATCH", ""];

const READ: Access = Access {
    reads: true,
    writes: false,
};

/// Refuses a watch of one key that the user may not read, with an entry in `ACL LOG`.
pub fn admit_key(node: &Node, session: &Session, selection: &Selection) -> CommandResult {
    if let Keys::One(key) = &selection.keys
        && let Err(refusal) = Readable::of(node, selection)
    {
        let words = OwnedRequest::new(&[COMMAND[0].as_bytes(), key.as_slice()]);
        let (command, request) = (table::find(words.request())?, words.request());
        note(
            node,
            session,
            command,
            request,
            Denied::Key(1),
            Context::TopLevel,
        );
        return Err(refusal);
    }
    Ok(())
}

/// The selected keys that a user may read at present.
pub(super) enum Readable {
    All,
    /// The selectors that allow the command. Permissions of different selectors don't add up.
    Matching(Vec<Selector>),
}

impl Readable {
    /// Fails if the user may not watch at all, or not the one key that it has named.
    pub fn of(node: &Node, selection: &Selection) -> Result<Readable, CommandError> {
        let Some(account) = selection
            .account
            .as_ref()
            .filter(|it| !it.is_unrestricted())
        else {
            return Ok(Readable::All);
        };
        let (permissions, words) = (account.permissions(), OwnedRequest::new(&COMMAND));
        let request = words.request();
        admit_again(node, account, selection.database, request)?;
        let checked = Checked::new(node, selection.database, (table::find(request)?, request));
        let selectors = permissions.selectors();
        let mut selectors = selectors.filter(|it| it.check(&checked).is_ok());
        match &selection.keys {
            Keys::One(key) => match selectors.any(|it| it.allows_key(key, READ)) {
                true => Ok(Readable::All),
                false => Err(CommandError::line("NOPERM No permissions to access a key")),
            },
            _ if selectors.clone().any(Selector::reads_all_keys) => Ok(Readable::All),
            _ => Ok(Readable::Matching(selectors.cloned().collect())),
        }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Readable::All => true,
            Readable::Matching(selectors) => selectors.iter().any(|it| it.allows_key(key, READ)),
        }
    }

    /// Returns the key patterns, which are the same on all nodes.
    pub fn rules(&self) -> Vec<u8> {
        match self {
            Readable::All => b"~*".to_vec(),
            Readable::Matching(selectors) => {
                Vec::from_iter(selectors.iter().map(Selector::key_rules)).join(&b' ')
            }
        }
    }
}
