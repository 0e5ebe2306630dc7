//! Access control lists: users, their rules, and the check of a command against them
//! (<https://redis.io/docs/latest/operate/oss_and_stack/management/security/acl/>).
//!
//! A connection holds the *account* that it is logged in as. For a user without restrictions, the check costs
//! one atomic load per command. The permissions of other users are in an immutable [`User`], which is replaced
//! as a whole when its rules change.

mod account;
mod command_set;
mod databases;
pub mod file;
mod foreign;
mod known;
pub mod log;
mod password;
mod request;
mod rule_error;
mod selector;
mod split;
mod user;

use std::collections::BTreeMap;
use std::sync::Arc;

use coterie_base::lock::{Mutex, MutexGuard};

pub use account::Account;
pub use known::KnownCommands;
pub use password::PasswordHash;
pub use request::{Access, AccessRequest};
pub use rule_error::RuleError;
pub use selector::{Denied, Selector};
pub use split::{has_spaces, merge_selectors};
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

/// Accounts in order of their names.
pub type Accounts = BTreeMap<Vec<u8>, Arc<Account>>;

/// All accounts of a server, and the log of denied requests.
pub struct Acl {
    /// Commands that are disabled for everyone.
    withheld: Arc<CommandSet>,
    default: Arc<Account>,
    /// Locked while users are changed or looked up by name.
    accounts: Mutex<Accounts>,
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
        let default = Arc::new(Account::without(withheld.clone(), DEFAULT_USER, user));
        Acl {
            withheld,
            accounts: Mutex::new(Accounts::from([(DEFAULT_USER.to_vec(), default.clone())])),
            default,
            log: Mutex::default(),
        }
    }

    /// The commands that rules can name.
    pub fn known(&self) -> &'static KnownCommands {
        self.withheld.known
    }

    /// Creates an account for a user without adding it to the list.
    pub fn account(&self, name: &[u8], user: User) -> Account {
        Account::without(self.withheld.clone(), name, user)
    }

    /// The default user's account, which new connections are logged in as.
    pub fn default_account(&self) -> &Arc<Account> {
        &self.default
    }

    /// The account with a name.
    pub fn get(&self, name: &[u8]) -> Option<Arc<Account>> {
        self.accounts.lock().get(name).cloned()
    }

    /// Locks the accounts, to read or change them.
    pub fn accounts(&self) -> MutexGuard<'_, Accounts> {
        self.accounts.lock()
    }

    /// The present rules of all users, by name.
    pub fn users(&self) -> BTreeMap<Vec<u8>, Arc<User>> {
        let accounts = self.accounts.lock();
        let all = accounts.iter();
        all.map(|(name, it)| (name.clone(), it.user())).collect()
    }

    /// Adds a user, or replaces its rules. Returns its account.
    pub fn set(&self, name: &[u8], user: User) -> Arc<Account> {
        let mut accounts = self.accounts.lock();
        if let Some(account) = accounts.get(name) {
            account.set(user);
            return account.clone();
        }
        let account = Arc::new(self.account(name, user));
        accounts.insert(name.to_vec(), account.clone());
        account
    }

    /// Returns the account with a name if the user may log in with this password.
    pub fn authenticate(&self, name: &[u8], password: &[u8]) -> Option<Arc<Account>> {
        let account = self.get(name)?;
        account.user().accepts(password).then_some(account)
    }

    /// Replaces the default user's password; an empty one allows everyone in (`requirepass`).
    pub fn set_default_password(&self, password: &[u8]) {
        let _changing = self.accounts.lock();
        let mut user = User::clone(&self.default.user());
        user.set_password(password);
        self.default.set(user);
    }

    /// Replaces all users. The default user is reset if it is not among the new ones. Returns all former
    /// accounts but the default user's, even those whose names exist again, so that the caller can disconnect
    /// their clients.
    pub fn replace(&self, users: file::Users) -> Vec<Arc<Account>> {
        self.load(users, Dialect::Redis7)
    }

    /// As [`replace`](Self::replace), but in the dialect of Redis 8, users that exist again keep their accounts.
    pub fn load(&self, mut users: file::Users, dialect: Dialect) -> Vec<Arc<Account>> {
        let default = users.entry(DEFAULT_USER.to_vec());
        default.or_insert_with(|| User::everyone(self.known()));
        let mut accounts = self.accounts.lock();
        let mut old = std::mem::take(&mut *accounts);
        for (name, user) in users {
            let stays = name == DEFAULT_USER || dialect == Dialect::Redis8;
            let account = if stays && let Some(account) = old.remove(&name) {
                account.set(user);
                account
            } else {
                Arc::new(self.account(&name, user))
            };
            accounts.insert(name, account);
        }
        old.into_values()
            .inspect(|account| close(account))
            .collect()
    }

    /// Removes a user. Returns its account if it existed.
    pub fn remove(&self, name: &[u8]) -> Option<Arc<Account>> {
        let account = self.accounts.lock().remove(name)?;
        close(&account);
        Some(account)
    }

    /// Describes all users in the format of a file of users.
    pub fn text(&self) -> Vec<u8> {
        let users: Vec<_> = {
            let accounts = self.accounts.lock();
            accounts
                .values()
                .map(|it| (it.clone(), it.user()))
                .collect()
        };
        file::text(
            users
                .iter()
                .map(|(account, user)| (account.name(), &**user)),
        )
    }

    /// Describes all users for a configuration file: a line for each, without the word `user`. Returns no lines
    /// if there is only the default user with this password and no other change.
    ///
    /// # Errors
    /// A name or rule is not UTF-8.
    pub fn lines_beside(&self, password: &[u8]) -> Result<Vec<String>, std::string::FromUtf8Error> {
        let mut expected = User::everyone(self.known());
        expected.set_password(password);
        if self.accounts.lock().len() == 1 && *self.default.user() == expected {
            return Ok(Vec::new());
        }
        let text = String::from_utf8(self.text())?;
        let lines = text.lines().filter_map(|line| line.strip_prefix("user "));
        Ok(lines.map(str::to_owned).collect())
    }
}

/// Revokes all permissions of a removed account, for connections that are just logging in as that user.
fn close(account: &Account) {
    account.set(User::new(account.user().known(), false));
}
