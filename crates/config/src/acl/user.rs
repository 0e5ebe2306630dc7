//! Users: how they log in, and what they may do.

use super::Dialect;
use super::known::KnownCommands;
use super::password::PasswordHash;
use super::request::AccessRequest;
use super::rule_error::RuleError;
use super::selector::{Denied, Selector};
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
            b"" => {}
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
            b"clearselectors" => self.selectors.clear(),
            b"reset" => {
                *self = User::new(self.known(), all_channels);
                self.sanitizes = Some(true);
            }
            [b'>', ..] => self.add_password(PasswordHash::of(&rule[1..])),
            [b'#', ..] => self.add_password(hash(&rule[1..])?),
            [b'<', ..] => self.remove_password(PasswordHash::of(&rule[1..]))?,
            [b'!', ..] => self.remove_password(hash(&rule[1..])?)?,
            [b'(', .., b')'] => {
                let rules = &rule[1..rule.len() - 1];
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

    /// Whether every command is allowed.
    pub fn is_unrestricted(&self) -> bool {
        self.all_selectors().any(Selector::is_unrestricted)
    }

    /// Whether some selector is limited to databases.
    pub fn limits_databases(&self) -> bool {
        self.all_selectors().any(Selector::limits_databases)
    }

    /// Whether a request is allowed.
    ///
    /// # Errors
    /// The request is denied. If some selector allows the command itself, the error names the missing
    /// permission; of several selectors, it is a channel rather than a key, and the last one of the request.
    pub fn check(&self, request: &impl AccessRequest) -> Result<(), Denied> {
        let mut relevant = Denied::Database(0);
        for selector in self.all_selectors() {
            match selector.check(request) {
                Ok(()) => return Ok(()),
                Err(denied) => relevant = relevant.max(denied),
            }
        }
        Err(relevant)
    }

    /// Whether a channel may be used, by any selector.
    pub fn allows_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        let mut selectors = self.all_selectors();
        selectors.any(|selector| selector.allows_channel(name, is_pattern))
    }

    /// The permissions that are not in parentheses.
    pub fn root(&self) -> &Selector {
        &self.root
    }

    /// Additional selectors, which are in parentheses.
    pub fn selectors(&self) -> &[Selector] {
        &self.selectors
    }

    fn all_selectors(&self) -> impl Iterator<Item = &Selector> {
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

    /// Rules for the permissions, without flags and passwords.
    pub fn permissions(&self) -> Vec<u8> {
        let selectors = self.selectors.iter().map(Selector::rules);
        let selectors = selectors.map(|rules| parenthesized(&rules));
        let root = std::iter::once(self.root.rules());
        let parts: Vec<Vec<u8>> = root.chain(selectors).collect();
        parts.join(&b' ')
    }

    /// Rules that give a new user the same state.
    pub fn rules(&self) -> Vec<u8> {
        let flags = self.flags().map(|flag| flag.as_bytes().to_vec());
        let hashes = self.passwords().map(|hash| format!("#{hash}").into_bytes());
        let permissions = std::iter::once(self.permissions());
        let parts: Vec<Vec<u8>> = flags.chain(hashes).chain(permissions).collect();
        parts.join(&b' ')
    }

    /// Describes the user in the format of a file of users.
    pub fn line(&self, name: &[u8]) -> Vec<u8> {
        [b"user ", name, b" ", self.rules().as_slice()].concat()
    }
}

fn hash(text: &[u8]) -> Result<PasswordHash, RuleError> {
    PasswordHash::parse(text).ok_or(RuleError::Hash)
}
