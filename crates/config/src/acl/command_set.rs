//! The set of commands that a selector allows.

use std::collections::BTreeMap;

use super::Dialect;
use super::known::{Age, KnownCommands};

/// A set of commands: a bit for each known command, and the first arguments with which others are allowed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommandSet {
    /// The commands that rules can name.
    pub known: &'static KnownCommands,
    bits: Vec<u64>,
    /// Whether commands of future versions are allowed, which is so if the rules started from all commands.
    pub has_future: bool,
    /// Whether no command was removed since all were allowed.
    pub is_everything: bool,
    /// For commands that are not allowed as a whole: first arguments with which they are.
    first_arguments: BTreeMap<usize, Vec<Vec<u8>>>,
    /// The rules since `+@all` or `-@all` in their order, without those that a later one of the same name overrides.
    rules: Vec<Vec<u8>>,
}

impl CommandSet {
    /// The empty set.
    pub fn nothing(known: &'static KnownCommands) -> Self {
        CommandSet {
            known,
            bits: vec![0; known.all().len().div_ceil(64)],
            has_future: false,
            is_everything: false,
            first_arguments: BTreeMap::new(),
            rules: Vec::new(),
        }
    }

    /// The set of all commands.
    pub fn everything(known: &'static KnownCommands) -> Self {
        let mut set = CommandSet::nothing(known);
        set.bits.fill(u64::MAX);
        set.has_future = true;
        set.is_everything = true;
        set
    }

    /// The set of these commands; unknown names are ignored.
    pub fn of(known: &'static KnownCommands, names: &[String]) -> Self {
        let mut set = CommandSet::nothing(known);
        for index in names.iter().filter_map(|name| known.find(name.as_bytes())) {
            set.set(index, true);
        }
        set
    }

    /// Whether the set is empty.
    pub fn is_nothing(&self) -> bool {
        self.bits.iter().all(|&bits| bits == 0)
    }

    /// Whether a command is allowed with any arguments.
    #[inline]
    pub fn contains(&self, index: usize) -> bool {
        self.bits[index / 64] & (1 << (index % 64)) != 0
    }

    /// Whether a command is allowed with this first argument in particular.
    pub(crate) fn contains_with(&self, index: usize, argument: Option<&[u8]>) -> bool {
        let allowed = self.first_arguments(index);
        argument.is_some_and(|argument| {
            allowed
                .iter()
                .any(|other| other.eq_ignore_ascii_case(argument))
        })
    }

    /// First arguments with which a command is allowed in particular.
    pub(crate) fn first_arguments(&self, index: usize) -> &[Vec<u8>] {
        self.first_arguments.get(&index).map_or(&[], Vec::as_slice)
    }

    /// Allows or forbids a command with all its subcommands.
    pub fn set(&mut self, index: usize, is_allowed: bool) {
        let bit = 1 << (index % 64);
        if is_allowed {
            self.bits[index / 64] |= bit;
        } else {
            self.bits[index / 64] &= !bit;
            self.is_everything = false;
        }
        self.first_arguments.remove(&index);
        for &subcommand in &self.known.all()[index].subcommands {
            self.set(subcommand, is_allowed);
        }
    }

    /// Allows or forbids all commands of some categories.
    pub(crate) fn set_categories(&mut self, categories: u32, is_allowed: bool) {
        for (index, known) in self.known.all().iter().enumerate() {
            if known.categories & categories != 0 {
                self.set(index, is_allowed);
            }
        }
    }

    /// Allows a command if it has this first argument.
    pub(crate) fn allow_with(&mut self, index: usize, argument: &[u8]) {
        if !self.contains_with(index, Some(argument)) {
            let allowed = self.first_arguments.entry(index).or_default();
            allowed.push(argument.to_vec());
        }
    }

    /// Counts the allowed and the forbidden commands of a category, of those that Redis has.
    fn count(&self, category: u32) -> (usize, usize) {
        let all = self.known.all().iter().enumerate();
        let of_category =
            all.filter(|(_, known)| known.age == Age::Redis7 && known.categories & category != 0);
        let (on, off): (Vec<_>, Vec<_>) = of_category.partition(|(index, _)| self.contains(*index));
        (on.len(), off.len())
    }

    /// Remembers a rule that was applied. It replaces earlier ones for its name and for the subcommands of that.
    pub fn record(&mut self, rule: &[u8]) {
        let name = &rule[1..];
        let is_replaced = |old: &[u8]| match old[1..].split_at_checked(name.len()) {
            Some((start, [] | [b'|', ..])) => start.eq_ignore_ascii_case(name),
            _ => false,
        };
        self.rules.retain(|old| !is_replaced(old));
        self.rules.push(rule.to_vec());
    }

    /// Whether a rule names a command or category that the last release does not know.
    pub(super) fn names_new_command(&self) -> bool {
        self.rules.iter().any(|rule| self.known.is_new(&rule[1..]))
    }

    /// Returns rules that result in this set.
    pub fn rules(&self) -> Vec<u8> {
        let mut text = if self.has_future { b"+@all" } else { b"-@all" }.to_vec();
        for rule in &self.rules {
            text.push(b' ');
            text.extend(rule);
        }
        text
    }

    /// Rewrites the rules as a version of Redis shows them.
    pub(super) fn restate(&mut self, dialect: Dialect) {
        match dialect {
            Dialect::Redis7 => self.rules = self.derived_rules(),
            Dialect::Redis8 => self
                .rules
                .iter_mut()
                .for_each(|it| it.make_ascii_lowercase()),
        }
    }

    /// Derives rules from the set, as Redis 7.0 does: first the categories that come closest to it, then single commands.
    fn derived_rules(&self) -> Vec<Vec<u8>> {
        let adds = !self.has_future;
        let mut reached = match adds {
            true => CommandSet::nothing(self.known),
            false => CommandSet::everything(self.known),
        };
        let mut rules = Vec::new();
        let mut left = self.clone();
        let mut applied = 0;
        while let Some((bit, name)) = left.nearest_category(adds, applied) {
            let sign = if adds { '+' } else { '-' };
            rules.push(format!("{sign}@{name}").into_bytes());
            reached.set_categories(bit, adds);
            left.set_categories(bit, !adds);
            applied |= bit;
        }
        for index in self.known.top_level() {
            self.add_single(index, &mut reached, &mut rules);
        }
        rules
    }

    /// Returns the category to apply next: one of which more commands match the set than not, with the fewest
    /// that do not. Among equals it is the one with the most matching commands, or else the first.
    fn nearest_category(&self, adds: bool, applied: u32) -> Option<(u32, &'static str)> {
        let mut nearest = None;
        let (mut least, mut most) = (usize::MAX, 0);
        for (index, &name) in self.known.categories().iter().enumerate() {
            let bit = 1 << index;
            if applied & bit != 0 {
                continue;
            }
            let (on, off) = self.count(bit);
            let (same, different) = if adds { (on, off) } else { (off, on) };
            let is_nearer = different < least || different == least && same > most;
            if same > different && is_nearer {
                nearest = Some((bit, name));
                (least, most) = (different, same);
            }
        }
        nearest
    }

    /// Appends the rules for a command and its subcommands that `reached` does not fulfil yet.
    fn add_single(&self, index: usize, reached: &mut CommandSet, rules: &mut Vec<Vec<u8>>) {
        let known = &self.known.all()[index];
        // Neither this server nor Redis 7.0 has the command.
        if index >= self.known.own_count() && known.age != Age::Redis7 {
            return;
        }
        let is_allowed = self.contains(index);
        if reached.contains(index) != is_allowed {
            let sign = if is_allowed { '+' } else { '-' };
            rules.push(format!("{sign}{}", known.name).into_bytes());
            reached.set(index, is_allowed);
        }
        for &subcommand in &known.subcommands {
            self.add_single(subcommand, reached, rules);
        }
        if !is_allowed {
            for argument in self.first_arguments(index) {
                rules.push([b"+", known.name.as_bytes(), b"|", argument].concat());
            }
        }
    }
}
