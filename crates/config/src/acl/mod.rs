//! Access control lists: users, their rules and roles, and the check of a command against them
//! (<https://redis.io/docs/latest/operate/oss_and_stack/management/security/acl/>).
//!
//! A connection holds the *account* that it is logged in as. For a user without restrictions, the check costs
//! one atomic load per command. The permissions of other users are in immutable [`Permissions`], which are replaced
//! as a whole when the rules of the user or of its roles change.

mod account;
mod command_set;
mod databases;
mod directory;
pub mod file;
mod foreign;
mod known;
pub mod log;
mod password;
mod permissions;
mod principal;
mod request;
mod rule_error;
mod selector;
mod split;
mod user;

use std::collections::BTreeMap;
use std::sync::Arc;

use coterie_base::lock::{Mutex, MutexGuard};

pub use account::Account;
pub use directory::{Affected, Changes, Directory};
pub use known::{Age, KnownCommands};
pub use password::PasswordHash;
pub use permissions::Permissions;
pub use principal::Principal;
pub use request::{Access, AccessRequest};
pub use rule_error::RuleError;
pub use selector::{Denied, Selector};
pub use split::merge_selectors;
pub use user::User;

use command_set::CommandSet;
use log::Log;

/// Name of the user that new connections are logged in as.
pub const DEFAULT_USER: &[u8] = b"default";

/// The version of Redis whose descriptions of users and refusals are followed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dialect {
    /// Redis 7.0.
    Redis7,
    /// Later versions.
    Redis8,
}

/// All accounts and roles of a server, and the log of denied requests.
pub struct Acl {
    /// Commands that are disabled for everyone.
    withheld: Arc<CommandSet>,
    default: Arc<Account>,
    /// Locked while users are changed or looked up by name.
    directory: Mutex<Directory>,
    /// Recently denied requests (`ACL LOG`).
    pub log: Mutex<Log>,
}

impl Acl {
    /// Creates a list with only the default user and its password, which is empty for none. The `commands` are disabled for
    /// everyone (`rename-command`).
    pub fn without(known: &'static KnownCommands, commands: &[String], password: &[u8]) -> Self {
        let withheld = Arc::new(CommandSet::of(known, commands));
        let mut user = User::everyone(known);
        user.set_password(password);
        let default = Arc::new(Account::without(
            withheld.clone(),
            DEFAULT_USER,
            user.into(),
        ));
        Acl {
            directory: Mutex::new(Directory::new(withheld.clone(), default.clone())),
            withheld,
            default,
            log: Mutex::default(),
        }
    }

    /// The commands that rules can name.
    pub fn known(&self) -> &'static KnownCommands {
        self.withheld.known
    }

    /// Creates an account for a user without roles, and does not add it to the list.
    pub fn account(&self, name: &[u8], user: User) -> Account {
        Account::without(self.withheld.clone(), name, user.into())
    }

    /// The default user's account, which new connections are logged in as.
    pub fn default_account(&self) -> &Arc<Account> {
        &self.default
    }

    /// The account with a name.
    pub fn get(&self, name: &[u8]) -> Option<Arc<Account>> {
        self.directory.lock().accounts.get(name).cloned()
    }

    /// Locks the users and roles, to read or change them.
    pub fn directory(&self) -> MutexGuard<'_, Directory> {
        self.directory.lock()
    }

    /// The present rules of the user or role with a [key](Principal::key).
    pub fn rules_of(&self, key: &[u8]) -> Option<Arc<User>> {
        self.directory.lock().get(Principal::of_key(key))
    }

    /// The present rules of all users and roles, by their keys.
    pub fn users(&self) -> BTreeMap<Vec<u8>, Arc<User>> {
        let directory = self.directory.lock();
        let all = directory.all();
        all.map(|(principal, it)| (principal.key(), it)).collect()
    }

    /// Adds, replaces or deletes the user or role with a key.
    pub fn set(&self, key: &[u8], rules: Option<User>) {
        let changes = Changes::from([(key.to_vec(), rules)]);
        self.directory.lock().apply(changes);
    }

    /// Returns the account with a name if the user may log in with this password.
    pub fn authenticate(&self, name: &[u8], password: &[u8]) -> Option<Arc<Account>> {
        let account = self.get(name)?;
        account.user().accepts(password).then_some(account)
    }

    /// Replaces the default user's password; an empty one allows everyone in (`requirepass`).
    pub fn set_default_password(&self, password: &[u8]) {
        let mut directory = self.directory.lock();
        let mut user = User::clone(&self.default.user());
        user.set_password(password);
        directory.apply(Changes::from([(DEFAULT_USER.to_vec(), Some(user))]));
    }

    /// Replaces all users and roles. The default user is reset if it is not among the new ones. All other accounts are
    /// removed, even those whose names exist again.
    pub fn replace(&self, users: file::Users) {
        self.load(users, Dialect::Redis7);
    }

    /// As [`replace`](Self::replace), but in the dialect of Redis 8, users that exist again keep their accounts.
    pub fn load(&self, mut users: file::Users, dialect: Dialect) -> Affected {
        let default = users.entry(DEFAULT_USER.to_vec());
        default.or_insert_with(|| User::everyone(self.known()));
        let mut directory = self.directory.lock();
        let mut removed = Vec::new();
        if dialect == Dialect::Redis7 {
            let all = Changes::from_iter(directory.accounts.keys().map(|it| (it.clone(), None)));
            removed = directory.apply(all).removed;
        }
        let mut changes = Changes::from_iter(directory.all().map(|(it, _)| (it.key(), None)));
        changes.extend(users.into_iter().map(|(key, user)| (key, Some(user))));
        let mut affected = directory.apply(changes);
        affected.removed.extend(removed);
        affected
    }

    /// Describes all roles and users in the format of a file of users.
    pub fn text(&self) -> Vec<u8> {
        let all = self.directory.lock().listed();
        file::text(all.iter().map(|(key, user)| (&key[..], &**user)))
    }

    /// Describes all users and all roles for a configuration file: a line for each, without its first word. Returns no lines
    /// if there is only the default user with this password and no other change.
    ///
    /// # Errors
    /// A name or rule is not UTF-8.
    pub fn lines_beside(
        &self,
        password: &[u8],
    ) -> Result<[Vec<String>; 2], std::string::FromUtf8Error> {
        let mut expected = User::everyone(self.known());
        expected.set_password(password);
        if self.directory.lock().all().count() == 1 && *self.default.user() == expected {
            return Ok(Default::default());
        }
        let text = String::from_utf8(self.text())?;
        Ok(["user ", "role "].map(|word| {
            let lines = text.lines().filter_map(|line| line.strip_prefix(word));
            lines.map(str::to_owned).collect()
        }))
    }
}
