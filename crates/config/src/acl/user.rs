//! Users: how they log in, and what they may do.

use std::collections::BTreeSet;

use super::Dialect;
use super::known::KnownCommands;
use super::password::PasswordHash;
use super::principal::Principal;
use super::rule_error::RuleError;
use super::selector::Selector;
use super::split::{merge_selectors, parenthesized};

/// A user's login data and permissions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct User {
    /// Whether the user can log in.
    pub is_on: bool,
    /// Whether any password is accepted.
    pub no_password: bool,
    /// `sanitize-payload` or `skip-sanitize-payload`, if either was set. Has no effect: payloads are always
    /// checked.
    sanitizes: Option<bool>,
    passwords: Vec<PasswordHash>,
    root: Selector,
    selectors: Vec<Selector>,
    /// Names of its roles, in the order in which they were given.
    pub(super) roles: Vec<Vec<u8>>,
}

impl User {
    /// Creates a user that is off and has no permissions, except for all channels if `all_channels`
    /// (`acl-pubsub-default`).
    pub fn new(known: &'static KnownCommands, all_channels: bool) -> Self {
        User {
            is_on: false,
            no_password: false,
            sanitizes: None,
            passwords: Vec::new(),
            root: Selector::new(known, all_channels),
            selectors: Vec::new(),
            roles: Vec::new(),
        }
    }

    /// Creates the default user in its initial state: no password and all permissions.
    pub fn everyone(known: &'static KnownCommands) -> Self {
        User {
            is_on: true,
            no_password: true,
            root: Selector::unrestricted(known),
            ..User::new(known, true)
        }
    }

    /// Reads what [`rules`](Self::rules) or [`permissions`](Self::permissions) has written; `None` if it is invalid.
    pub fn of_rules(known: &'static KnownCommands, rules: &[u8]) -> Option<Self> {
        let words: Vec<&[u8]> = rules.split(|&byte| byte == b' ').collect();
        let mut user = User::new(known, false);
        for rule in merge_selectors(&words).ok()? {
            user.apply(&rule, false).ok()?;
        }
        Some(user)
    }

    /// The commands that rules can name.
    pub fn known(&self) -> &'static KnownCommands {
        self.root.known()
    }

    /// Replaces all passwords by this one; an empty one allows everyone in (`requirepass`).
    pub fn set_password(&mut self, password: &[u8]) {
        self.no_password = password.is_empty();
        self.passwords.clear();
        if !password.is_empty() {
            self.passwords.push(PasswordHash::of(password));
        }
    }

    /// Replaces all passwords by those of another user.
    pub fn copy_passwords(&mut self, other: &User) {
        self.no_password = other.no_password;
        self.passwords.clone_from(&other.passwords);
    }

    /// Applies a rule; if it is invalid, the user stays unchanged. `all_channels` is whether new selectors
    /// allow every channel.
    pub fn apply(&mut self, rule: &[u8], all_channels: bool) -> Result<(), RuleError> {
        match rule.to_ascii_lowercase().as_slice() {
            b"on" => self.is_on = true,
            b"off" => self.is_on = false,
            b"nopass" => {
                self.no_password = true;
                self.passwords.clear();
            }
            b"resetpass" => {
                self.no_password = false;
                self.passwords.clear();
            }
            b"sanitize-payload" => self.sanitizes = Some(true),
            b"skip-sanitize-payload" => self.sanitizes = Some(false),
            b"resetroles" => self.roles.clear(),
            b"reset" => {
                *self = User::new(self.known(), all_channels);
                self.sanitizes = Some(true);
            }
            [b'>', ..] => self.add_password(PasswordHash::of(&rule[1..])),
            [b'#', ..] => self.add_password(hash(&rule[1..])?),
            [b'<', ..] => self.remove_password(PasswordHash::of(&rule[1..]))?,
            [b'!', ..] => self.remove_password(hash(&rule[1..])?)?,
            _ if let Some(list) = role_list(rule) => self.roles = role_names(list)?,
            _ => self.apply_permission(rule, all_channels)?,
        }
        Ok(())
    }

    /// Applies a rule that a command or a file gives a user or role. A role takes only permissions, and a user only roles that exist.
    pub fn apply_for(
        &mut self,
        principal: Principal<'_>,
        rule: &[u8],
        all_channels: bool,
        has_role: impl Fn(&[u8]) -> bool,
    ) -> Result<(), RuleError> {
        if principal.is_role() {
            return self.apply_permission(rule, all_channels);
        }
        if let Some(list) = role_list(rule)
            && !role_names(list)?.iter().all(|name| has_role(name))
        {
            return Err(RuleError::NoSuchRole);
        }
        self.apply(rule, all_channels)
    }

    fn apply_permission(&mut self, rule: &[u8], all_channels: bool) -> Result<(), RuleError> {
        match rule {
            [] => {}
            _ if rule.eq_ignore_ascii_case(b"clearselectors") => self.selectors.clear(),
            [b'(', rules @ .., b')'] => {
                self.selectors
                    .push(Selector::parse(self.known(), rules, all_channels)?);
            }
            _ => self.root.apply(rule)?,
        }
        Ok(())
    }

    fn add_password(&mut self, hash: PasswordHash) {
        if !self.passwords.contains(&hash) {
            self.passwords.push(hash);
        }
        self.no_password = false;
    }

    fn remove_password(&mut self, hash: PasswordHash) -> Result<(), RuleError> {
        let index = self.passwords.iter().position(|other| *other == hash);
        self.passwords
            .remove(index.ok_or(RuleError::NoSuchPassword)?);
        Ok(())
    }

    /// Whether the user can log in with this password.
    pub fn accepts(&self, password: &[u8]) -> bool {
        let given = PasswordHash::of(password);
        // All hashes are compared, so that the time does not reveal which one matches.
        let matching = self.passwords.iter().filter(|hash| hash.matches(&given));
        let is_right = matching.count() > 0;
        self.is_on && (self.no_password || is_right)
    }

    /// Whether some selector is limited to databases.
    pub fn limits_databases(&self) -> bool {
        self.all_selectors().any(Selector::limits_databases)
    }

    /// Whether the last release could not read its rules.
    pub fn has_new_rules(&self) -> bool {
        !self.roles.is_empty() || self.all_selectors().any(Selector::names_new_command)
    }

    /// Names of its roles.
    pub fn roles(&self) -> &[Vec<u8>] {
        &self.roles
    }

    /// The permissions that are not in parentheses.
    pub fn root(&self) -> &Selector {
        &self.root
    }

    /// Additional selectors, which are in parentheses.
    pub fn selectors(&self) -> &[Selector] {
        &self.selectors
    }

    pub(super) fn all_selectors(&self) -> impl Iterator<Item = &Selector> + Clone {
        std::iter::once(&self.root).chain(&self.selectors)
    }

    /// Returns an equivalent user, whose flags and rules read as a version of Redis shows them.
    pub fn restated(&self, dialect: Dialect) -> User {
        let mut user = self.clone();
        if dialect == Dialect::Redis8 {
            user.sanitizes.get_or_insert(true);
        }
        user.root.restate(dialect);
        user.selectors.iter_mut().for_each(|it| it.restate(dialect));
        user
    }

    /// Flags of the user, as rules.
    pub fn flags(&self) -> impl Iterator<Item = &'static str> {
        let is_on = if self.is_on { "on" } else { "off" };
        let sanitizes = match self.sanitizes {
            Some(true) => Some("sanitize-payload"),
            Some(false) => Some("skip-sanitize-payload"),
            None => None,
        };
        let no_password = self.no_password.then_some("nopass");
        std::iter::once(is_on).chain(no_password).chain(sanitizes)
    }

    /// Hashes of the passwords.
    pub fn passwords(&self) -> impl ExactSizeIterator<Item = &PasswordHash> {
        self.passwords.iter()
    }

    /// Rules for the permissions and roles, without flags and passwords.
    pub fn permissions(&self) -> Vec<u8> {
        let mut rules = rules_of(self.all_selectors());
        if !self.roles.is_empty() {
            rules.extend(b" role=");
            rules.extend(self.roles.join(&b','));
        }
        rules
    }

    /// Rules that give a new user the same state.
    pub fn rules(&self) -> Vec<u8> {
        let flags = self.flags().map(|flag| flag.as_bytes().to_vec());
        let hashes = self.passwords().map(|hash| format!("#{hash}").into_bytes());
        let permissions = std::iter::once(self.permissions());
        let parts: Vec<Vec<u8>> = flags.chain(hashes).chain(permissions).collect();
        parts.join(&b' ')
    }

    /// Describes the user or role with this [key](Principal::key) in the format of a file of users.
    pub fn line(&self, key: &[u8]) -> Vec<u8> {
        let principal = Principal::of_key(key);
        let rules = match principal {
            Principal::User(_) => self.rules(),
            Principal::Role(_) => self.permissions(),
        };
        [principal.kind().as_bytes(), principal.name(), &rules[..]].join(&b' ')
    }
}

/// Writes the rules of selectors, all but the first in parentheses.
pub(super) fn rules_of<'s>(selectors: impl Iterator<Item = &'s Selector>) -> Vec<u8> {
    let mut rules = selectors.map(Selector::rules);
    let root = rules.next();
    let others = rules.map(|it| parenthesized(&it));
    Vec::from_iter(root.into_iter().chain(others)).join(&b' ')
}

/// Returns what follows `role=`, if this is such a rule.
fn role_list(rule: &[u8]) -> Option<&[u8]> {
    let (word, list) = rule.split_at_checked("role=".len())?;
    word.eq_ignore_ascii_case(b"role=").then_some(list)
}

/// Returns the names in a list of roles, each once.
fn role_names(list: &[u8]) -> Result<Vec<Vec<u8>>, RuleError> {
    let (names, mut seen) = (list.split(|&byte| byte == b','), BTreeSet::new());
    if names.clone().any(<[u8]>::is_empty) {
        return Err(RuleError::Syntax);
    }
    Ok(names.filter(|it| seen.insert(*it)).map(Vec::from).collect())
}

fn hash(text: &[u8]) -> Result<PasswordHash, RuleError> {
    PasswordHash::parse(text).ok_or(RuleError::Hash)
}
