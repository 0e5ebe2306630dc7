//! The account that connections are logged in as: it stays the same while the rules of its user change.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;

use super::command_set::CommandSet;
use super::permissions::Permissions;
use super::request::AccessRequest;
use super::selector::Denied;
use super::user::User;

/// A user's name with its present rules, shared by all connections that are logged in as that user.
pub struct Account {
    name: Box<[u8]>,
    /// Commands that are disabled for everyone.
    withheld: Arc<CommandSet>,
    permissions: ArcSwap<Permissions>,
    /// Whether every command is allowed, so that no further checks are necessary.
    is_unrestricted: AtomicBool,
    /// Whether the user can log in without a password.
    is_open: AtomicBool,
}

impl Account {
    /// Creates an account for a user, with some commands disabled.
    pub(super) fn without(
        withheld: Arc<CommandSet>,
        name: &[u8],
        permissions: Permissions,
    ) -> Self {
        let account = Account {
            name: name.into(),
            permissions: ArcSwap::from_pointee(User::new(withheld.known, false).into()),
            withheld,
            is_unrestricted: AtomicBool::new(false),
            is_open: AtomicBool::new(false),
        };
        account.set(permissions);
        account
    }

    /// Name of the user.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// The present rules of the user.
    pub fn user(&self) -> Arc<User> {
        self.permissions.load().user.clone()
    }

    /// Returns the user's current permissions, including those of its roles.
    pub fn permissions(&self) -> Arc<Permissions> {
        self.permissions.load_full()
    }

    /// Replaces the rules of the user. They apply to the next command of each connection that is logged in.
    pub(super) fn set(&self, permissions: Permissions) {
        let is_unrestricted = permissions.is_unrestricted() && self.withheld.is_nothing();
        let is_open = permissions.user.is_on && permissions.user.no_password;
        // Restrictions are announced before the new rules are stored, so that no command skips the check
        // meanwhile.
        if !is_unrestricted {
            self.is_unrestricted.store(false, Ordering::Release);
        }
        self.permissions.store(Arc::new(permissions));
        self.is_unrestricted
            .store(is_unrestricted, Ordering::Release);
        self.is_open.store(is_open, Ordering::Release);
    }

    /// Whether every command is allowed.
    #[inline]
    pub fn is_unrestricted(&self) -> bool {
        self.is_unrestricted.load(Ordering::Acquire)
    }

    /// Whether the command with this number is disabled for everyone.
    pub fn withholds(&self, command: usize) -> bool {
        self.withheld.contains(command)
    }

    /// Whether a request is allowed.
    ///
    /// # Errors
    /// The request is denied: see [`Permissions::check`].
    pub fn check(&self, request: &impl AccessRequest) -> Result<(), Denied> {
        if self.withholds(request.command()) {
            return Err(Denied::Command);
        }
        self.permissions.load().check(request)
    }

    /// Whether the user can log in without a password.
    #[inline]
    pub fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Acquire)
    }
}

impl fmt::Debug for Account {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Account({})", self.name.escape_ascii())
    }
}
