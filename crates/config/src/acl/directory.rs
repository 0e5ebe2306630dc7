//! The users and roles of a server, and the rule that each account has the present permissions of its roles.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::DEFAULT_USER;
use super::account::Account;
use super::command_set::CommandSet;
use super::permissions::Permissions;
use super::principal::Principal;
use super::user::User;

/// New rules by the [key](Principal::key) of a user or role; `None` deletes it.
pub type Changes = BTreeMap<Vec<u8>, Option<User>>;

/// The accounts whose clients may have lost something by a change.
#[derive(Default)]
pub struct Affected {
    pub changed: Vec<Arc<Account>>,
    pub removed: Vec<Arc<Account>>,
}

/// Accounts and roles in order of their names.
///
/// A user can name a role that does not exist, because files are edited without a look at the users that commands have made. Such
/// a role allows nothing.
pub struct Directory {
    withheld: Arc<CommandSet>,
    pub(super) accounts: BTreeMap<Vec<u8>, Arc<Account>>,
    roles: BTreeMap<Vec<u8>, Arc<User>>,
}

impl Directory {
    pub(super) fn new(withheld: Arc<CommandSet>, default: Arc<Account>) -> Self {
        Directory {
            withheld,
            accounts: BTreeMap::from([(DEFAULT_USER.to_vec(), default)]),
            roles: BTreeMap::new(),
        }
    }

    /// Returns the rules of a user or role.
    pub fn get(&self, principal: Principal<'_>) -> Option<Arc<User>> {
        match principal {
            Principal::User(name) => self.accounts.get(name).map(|it| it.user()),
            Principal::Role(name) => self.roles.get(name).cloned(),
        }
    }

    /// Returns all roles, and then all users.
    pub fn all(&self) -> impl Iterator<Item = (Principal<'_>, Arc<User>)> {
        let roles = self.roles.iter();
        let roles = roles.map(|(name, it)| (Principal::Role(name), it.clone()));
        let users = self.accounts.iter();
        roles.chain(users.map(|(name, it)| (Principal::User(name), it.user())))
    }

    /// The same by their keys, but without missing roles in the rules, which could not be loaded again.
    pub fn listed(&self) -> Vec<(Vec<u8>, Arc<User>)> {
        let exists = |role: &Vec<u8>| self.roles.contains_key(role);
        let listed = self.all().map(|(principal, mut user)| {
            if !user.roles.iter().all(exists) {
                Arc::make_mut(&mut user).roles.retain(exists);
            }
            (principal.key(), user)
        });
        listed.collect()
    }

    /// Makes changes. Each account goes from its former permissions to the final ones in one step. The default user is never deleted.
    pub fn apply(&mut self, changes: Changes) -> Affected {
        let (mut affected, mut users, mut roles) =
            (Affected::default(), BTreeMap::new(), BTreeSet::new());
        for (key, rules) in changes {
            match (Principal::of_key(&key), rules) {
                (Principal::Role(name), rules) => {
                    match rules {
                        Some(role) => self.roles.insert(name.to_vec(), Arc::new(role)),
                        None => self.roles.remove(name),
                    };
                    roles.insert(name.to_vec());
                }
                (Principal::User(name), Some(user)) => {
                    users.insert(name.to_vec(), Arc::new(user));
                }
                (Principal::User(DEFAULT_USER), None) => {}
                (Principal::User(name), None) => {
                    affected.removed.extend(self.accounts.remove(name));
                }
            }
        }
        for account in &affected.removed {
            // Connections may just be logging in as that user.
            account.set(User::new(self.withheld.known, false).into());
        }
        if !roles.is_empty() {
            for (name, account) in &self.accounts {
                let user = account.user();
                if user.roles.iter().any(|it| roles.contains(it)) {
                    users.entry(name.clone()).or_insert(user);
                }
            }
        }
        for (name, user) in users {
            let roles = user.roles.iter().filter_map(|it| self.roles.get(it));
            let roles = roles.cloned().collect();
            let permissions = Permissions { user, roles };
            if let Some(account) = self.accounts.get(&name) {
                account.set(permissions);
                affected.changed.push(account.clone());
            } else {
                let account = Account::without(self.withheld.clone(), &name, permissions);
                self.accounts.insert(name, Arc::new(account));
            }
        }
        affected
    }
}
