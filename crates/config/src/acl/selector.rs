//! A set of permissions: commands, keys, channels, databases. A user may do what any one of its selectors allows.

use coterie_base::text::{is_space, split_quoted};
use coterie_protocol::text::glob::{self, Case};

use super::Dialect;
use super::command_set::CommandSet;
use super::databases::Databases;
use super::known::KnownCommands;
use super::request::{Access, AccessRequest};
use super::rule_error::RuleError;
use super::split::has_spaces;

/// A pattern of keys, and the access that it allows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyPattern {
    pattern: Vec<u8>,
    access: Access,
}

impl KeyPattern {
    /// Formats the pattern as a rule.
    fn rule(&self) -> Vec<u8> {
        let before: &[u8] = match (self.access.reads, self.access.writes) {
            (true, false) => b"%R~",
            (false, true) => b"%W~",
            _ => b"~",
        };
        [before, &self.pattern].concat()
    }

    /// Parses `~pattern` or `%RW~pattern`.
    fn parse(rule: &[u8]) -> Result<Self, RuleError> {
        let (access, pattern) = match rule {
            [b'~', pattern @ ..] => (Access::FULL, pattern),
            [_, letters_and_pattern @ ..] => {
                let mut access = Access {
                    reads: false,
                    writes: false,
                };
                let mut rest = letters_and_pattern;
                while let [letter, after @ ..] = rest {
                    rest = after;
                    match letter.to_ascii_uppercase() {
                        b'R' if !access.reads => access.reads = true,
                        b'W' if !access.writes => access.writes = true,
                        b'~' if access.reads || access.writes => break,
                        _ => return Err(RuleError::Syntax),
                    }
                }
                if !access.reads && !access.writes {
                    return Err(RuleError::Syntax);
                }
                (access, rest)
            }
            [] => return Err(RuleError::Syntax),
        };
        if has_spaces(pattern) {
            return Err(RuleError::Syntax);
        }
        Ok(KeyPattern {
            pattern: pattern.to_vec(),
            access,
        })
    }
}

/// Why a request is denied.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Denied {
    /// The database that the argument at this index names is not allowed. Index 0 stands for one that the command implies.
    Database(usize),
    /// The command is not allowed.
    Command,
    /// The key at this index of the arguments is not allowed.
    Key(usize),
    /// The channel at this index of the arguments is not allowed.
    Channel(usize),
}

/// Permissions for commands, keys, channels and databases, all of which a request needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Selector {
    commands: CommandSet,
    all_keys: bool,
    keys: Vec<KeyPattern>,
    all_channels: bool,
    channels: Vec<Vec<u8>>,
    databases: Databases,
}

impl Selector {
    /// Creates a selector that allows nothing, except for all channels if `all_channels`
    /// (`acl-pubsub-default`).
    pub fn new(known: &'static KnownCommands, all_channels: bool) -> Self {
        Selector {
            commands: CommandSet::nothing(known),
            all_keys: false,
            keys: Vec::new(),
            all_channels,
            channels: Vec::new(),
            databases: Databases::All,
        }
    }

    /// Creates a selector that allows everything.
    pub(crate) fn unrestricted(known: &'static KnownCommands) -> Self {
        Selector {
            commands: CommandSet::everything(known),
            all_keys: true,
            ..Selector::new(known, true)
        }
    }

    /// The commands that rules can name.
    pub fn known(&self) -> &'static KnownCommands {
        self.commands.known
    }

    /// Whether the selector allows everything.
    pub fn is_unrestricted(&self) -> bool {
        self.commands.is_everything
            && self.all_keys
            && self.all_channels
            && !self.limits_databases()
    }

    pub(super) fn limits_databases(&self) -> bool {
        self.databases != Databases::All
    }

    pub(super) fn names_new_command(&self) -> bool {
        self.commands.names_new_command()
    }

    /// Parses a rule in parentheses, which are not part of `rules`.
    pub fn parse(
        known: &'static KnownCommands,
        rules: &[u8],
        all_channels: bool,
    ) -> Result<Self, RuleError> {
        let mut selector = Selector::new(known, all_channels);
        // An unclosed quote results in no rules at all, as in Redis.
        for rule in split_quoted(rules).unwrap_or_default() {
            selector.apply(&rule)?;
        }
        Ok(selector)
    }

    /// Applies a rule; if it is invalid, the selector stays unchanged.
    pub fn apply(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        match rule.to_ascii_lowercase().as_slice() {
            b"allkeys" | b"~*" => self.set_keys(true),
            b"resetkeys" => self.set_keys(false),
            b"allchannels" | b"&*" => self.set_channels(true),
            b"resetchannels" => self.set_channels(false),
            b"allcommands" | b"+@all" => self.commands = CommandSet::everything(self.known()),
            b"nocommands" | b"-@all" => self.commands = CommandSet::nothing(self.known()),
            [b'~' | b'%', ..] => return self.add_keys(rule),
            [b'&', ..] => return self.add_channels(&rule[1..]),
            [b'+' | b'-', ..] => return self.change_commands(rule),
            b"alldbs" => self.databases = Databases::All,
            b"resetdbs" => self.databases = Databases::NONE,
            [b'd', b'b', b'=', list @ ..] => self.databases = Databases::parse(list)?,
            _ => return Err(RuleError::Syntax),
        }
        Ok(())
    }

    /// Applies a rule that consists of a sign and a command or category.
    fn change_commands(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        let allows = rule[0] == b'+';
        match &rule[1..] {
            [b'@', name @ ..] => {
                let category = self.known().category(name).ok_or(RuleError::Unknown)?;
                self.commands.set_categories(category, allows);
            }
            name if allows => self.allow(name)?,
            name => {
                let command = self.known().find(name).ok_or(RuleError::Unknown)?;
                self.commands.set(command, false);
            }
        }
        self.commands.record(rule);
        Ok(())
    }

    /// Rewrites the rules for commands as a version of Redis shows them.
    pub(super) fn restate(&mut self, dialect: Dialect) {
        self.commands.restate(dialect);
    }

    fn set_keys(&mut self, all: bool) {
        self.all_keys = all;
        self.keys.clear();
    }

    fn set_channels(&mut self, all: bool) {
        self.all_channels = all;
        self.channels.clear();
    }

    fn add_keys(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        if self.all_keys {
            return Err(RuleError::AllKeys);
        }
        let new = KeyPattern::parse(rule)?;
        match self.keys.iter_mut().find(|old| old.pattern == new.pattern) {
            Some(old) => {
                old.access.reads |= new.access.reads;
                old.access.writes |= new.access.writes;
            }
            None => self.keys.push(new),
        }
        Ok(())
    }

    fn add_channels(&mut self, pattern: &[u8]) -> Result<(), RuleError> {
        if self.all_channels {
            return Err(RuleError::AllChannels);
        }
        if has_spaces(pattern) {
            return Err(RuleError::Syntax);
        }
        if !self.channels.iter().any(|other| other == pattern) {
            self.channels.push(pattern.to_vec());
        }
        Ok(())
    }

    /// Allows `name`, `container|subcommand` or `name|argument`.
    fn allow(&mut self, what: &[u8]) -> Result<(), RuleError> {
        let known = self.known();
        let Some(bar) = what.iter().rposition(|&byte| byte == b'|') else {
            let command = known.find(what).ok_or(RuleError::Unknown)?;
            self.commands.set(command, true);
            return Ok(());
        };
        let (name, argument) = (&what[..bar], &what[bar + 1..]);
        let command = known.find(name).ok_or(RuleError::Unknown)?;
        let container = &known.all()[command];
        if container.is_subcommand {
            return Err(RuleError::FirstArgument);
        }
        if argument.is_empty() {
            return Err(RuleError::Syntax);
        }
        if container.subcommands.is_empty() {
            // In a saved file, the rest of the argument would be further rules.
            if argument.iter().any(|byte| is_space(*byte)) {
                return Err(RuleError::Syntax);
            }
            self.commands.allow_with(command, argument);
        } else {
            let subcommand = known.find(what).ok_or(RuleError::Unknown)?;
            self.commands.set(subcommand, true);
        }
        Ok(())
    }

    /// Checks whether a request is allowed.
    pub fn check(&self, request: &impl AccessRequest) -> Result<(), Denied> {
        if let Databases::Only(allowed) = &self.databases {
            let used = request.databases().ok_or(Denied::Database(0))?;
            if let Some((place, _)) = used.iter().find(|it| !allowed.contains(&it.1)) {
                return Err(Denied::Database(*place));
            }
        }
        let command = request.command();
        let is_free = self.commands.is_everything || request.is_always_allowed();
        if !is_free && !self.commands.contains(command) {
            let argument = request.first_argument();
            if !self.commands.contains_with(command, argument) {
                return Err(Denied::Command);
            }
        }
        if !self.all_keys {
            let denied = |(place, access): &(usize, Access)| {
                !self.allows_key(request.argument(*place), *access)
            };
            if let Some((place, _)) = request.keys().into_iter().find(denied) {
                return Err(Denied::Key(place));
            }
        }
        // The names of these keys come from the elements of the first one.
        if request.reads_any_key() && !self.reads_all_keys() {
            return Err(Denied::Key(1));
        }
        if !self.all_channels {
            let (mut channels, are_patterns) = request.channels();
            let denied =
                channels.find(|&place| !self.allows_channel(request.argument(place), are_patterns));
            if let Some(place) = denied {
                return Err(Denied::Channel(place));
            }
        }
        Ok(())
    }

    pub fn reads_all_keys(&self) -> bool {
        let mut keys = self.keys.iter();
        self.all_keys || keys.any(|it| it.access.reads && it.pattern == b"*")
    }

    pub fn allows_key(&self, key: &[u8], needed: Access) -> bool {
        self.all_keys
            || self.keys.iter().any(|it| {
                it.access.covers(needed) && glob::matches(&it.pattern, key, Case::Sensitive)
            })
    }

    /// Whether access to all keys with a prefix is allowed: a pattern matches the prefix, and ends with a wildcard.
    pub fn allows_prefix(&self, prefix: &[u8], needed: Access) -> bool {
        let covers = |pattern: &[u8]| {
            let before = pattern.strip_suffix(b"*");
            // A class that is never closed, or a backslash, would take the asterisk literally.
            let is_open = |it: &[u8]| {
                let last = |byte| it.iter().rposition(|other| *other == byte);
                !it.ends_with(b"\\")
                    && last(b'[').is_none_or(|_| !it.contains(&b'\\'))
                    && last(b'[') <= last(b']')
            };
            // As in Redis, a wildcard does not match the empty text, which is the prefix of an index over all keys.
            pattern == b"*"
                || before.is_some_and(is_open) && glob::matches(pattern, prefix, Case::Sensitive)
        };
        self.all_keys
            || (self.keys.iter()).any(|it| it.access.covers(needed) && covers(&it.pattern))
    }

    /// Whether access to a channel is allowed. For a subscription to a pattern, the same pattern must be in the
    /// rules.
    pub fn allows_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        self.all_channels
            || self.channels.iter().any(|pattern| {
                if is_pattern {
                    pattern == name
                } else {
                    glob::matches(pattern, name, Case::Sensitive)
                }
            })
    }

    /// Rules for the commands, in the order in which they were applied.
    pub fn command_rules(&self) -> String {
        String::from_utf8_lossy(&self.commands.rules()).into_owned()
    }

    /// Rules for the keys.
    pub fn key_rules(&self) -> Vec<u8> {
        if self.all_keys {
            return b"~*".to_vec();
        }
        let rules: Vec<Vec<u8>> = self.keys.iter().map(KeyPattern::rule).collect();
        rules.join(&b' ')
    }

    /// Rules for the channels.
    pub fn channel_rules(&self) -> Vec<u8> {
        if self.all_channels {
            return b"&*".to_vec();
        }
        let rule = |pattern: &Vec<u8>| [b"&", pattern.as_slice()].concat();
        let rules: Vec<Vec<u8>> = self.channels.iter().map(rule).collect();
        rules.join(&b' ')
    }

    /// Rule for the databases; empty for none.
    pub fn database_rule(&self) -> String {
        self.databases.rule()
    }

    /// Rules that give a new selector the same permissions.
    pub fn rules(&self) -> Vec<u8> {
        let mut parts = Vec::new();
        if self.all_keys {
            parts.push(self.key_rules());
        }
        parts.extend(self.keys.iter().map(|key| match key.rule() {
            // This spelling drops the patterns before it, and makes those after it errors.
            rule if rule == b"~*" && self.keys.len() > 1 => b"%RW~*".to_vec(),
            rule => rule,
        }));
        if !self.all_channels {
            parts.push(b"resetchannels".to_vec());
        }
        if self.all_channels || !self.channels.is_empty() {
            parts.push(self.channel_rules());
        }
        match &self.databases {
            // Redis can't read `alldbs`.
            Databases::All => {}
            none if *none == Databases::NONE => parts.push(b"resetdbs".to_vec()),
            some => parts.push(some.rule().into_bytes()),
        }
        parts.push(self.commands.rules());
        parts.join(&b' ')
    }
}
