//! A user's permissions. A request is allowed if one selector of the user, or of its roles, allows it.

use std::sync::Arc;

use super::request::AccessRequest;
use super::selector::{Denied, Selector};
use super::user::{User, rules_of};

/// The rules of a user and of its roles, at one moment.
pub struct Permissions {
    pub(super) user: Arc<User>,
    pub(super) roles: Vec<Arc<User>>,
}

impl From<User> for Permissions {
    /// Leaves out the user's roles.
    fn from(user: User) -> Self {
        Permissions {
            user: Arc::new(user),
            roles: Vec::new(),
        }
    }
}

impl Permissions {
    /// Returns all selectors, the user's own first.
    pub fn selectors(&self) -> impl Iterator<Item = &Selector> + Clone {
        let all = std::iter::once(&self.user).chain(&self.roles);
        all.flat_map(|it| it.all_selectors())
    }

    /// Whether every command is allowed.
    pub fn is_unrestricted(&self) -> bool {
        self.selectors().any(Selector::is_unrestricted)
    }

    /// Whether a request is allowed.
    ///
    /// # Errors
    /// The request is denied. If some selector allows the command itself, the error names the missing
    /// permission; of several selectors, it is a channel rather than a key, and the last one of the request.
    pub fn check(&self, request: &impl AccessRequest) -> Result<(), Denied> {
        let mut relevant = Denied::Database(0);
        for selector in self.selectors() {
            match selector.check(request) {
                Ok(()) => return Ok(()),
                Err(denied) => relevant = relevant.max(denied),
            }
        }
        Err(relevant)
    }

    /// Whether a channel may be used, by any selector.
    pub fn allows_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        let mut selectors = self.selectors();
        selectors.any(|selector| selector.allows_channel(name, is_pattern))
    }

    /// Rules that give a user without roles the same permissions.
    pub fn rules(&self) -> Vec<u8> {
        rules_of(self.selectors())
    }
}
