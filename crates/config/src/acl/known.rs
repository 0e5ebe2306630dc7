//! The commands that rules can name: those of this server, and those of Redis and Valkey that it lacks.
//!
//! Rules written for Redis (`-replicaof`, `+@all -module`) are thus accepted, and displayed in the same form as
//! by Redis. Commands that Redis 7.0 lacks are ignored when choosing the form of that version.

use std::collections::HashMap;
use std::fmt;

use super::foreign::{CATEGORIES, FOREIGN, NEWER, NEWEST};

/// The age of a command's name, which decides the nodes that know it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Age {
    /// Redis 7.0 has the command.
    Redis7,
    /// Redis 7.0 lacks it, but the last release of this server takes it in rules.
    Released,
    /// The last release would disable a user whose rules name it.
    New,
}

/// A command that a rule can name.
pub struct Known {
    /// Full name in lower case; for a subcommand `container|subcommand`.
    pub name: &'static str,
    /// Categories, with a bit for each in the order of [`KnownCommands::categories`].
    pub categories: u32,
    /// Numbers of its subcommands.
    pub subcommands: Vec<usize>,
    /// Whether it is a subcommand.
    pub is_subcommand: bool,
    pub age: Age,
}

/// Table of all commands that rules can name. Commands are identified by number: the server's own come first,
/// in the given order.
pub struct KnownCommands {
    categories: Vec<&'static str>,
    commands: Vec<Known>,
    by_name: HashMap<&'static str, usize>,
    own: usize,
}

/// A process has a single table, so that comparing addresses is enough.
impl PartialEq for KnownCommands {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for KnownCommands {}

impl fmt::Debug for KnownCommands {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "KnownCommands({})", self.commands.len())
    }
}

impl KnownCommands {
    /// Builds the table from the server's own commands: the name of each, its categories, and its age.
    /// `categories` are the names of all categories in the order of Redis.
    pub fn new<C>(
        categories: Vec<&'static str>,
        own: impl Iterator<Item = (&'static str, C, Age)>,
    ) -> Self
    where
        C: Iterator<Item = &'static str>,
    {
        let mut known = KnownCommands {
            categories,
            commands: Vec::new(),
            by_name: HashMap::new(),
            own: 0,
        };
        for (name, categories, age) in own {
            known.add(name, categories, age);
        }
        known.own = known.commands.len();
        for (name, categories) in FOREIGN {
            if !known.by_name.contains_key(name) {
                known.add(name, categories.split(' '), Age::Redis7);
            }
        }
        for (names, age) in [(NEWER, Age::Released), (NEWEST, Age::New)] {
            for name in names.split(' ') {
                if !known.by_name.contains_key(name) {
                    known.add(name, std::iter::empty(), age);
                }
            }
        }
        for index in 0..known.commands.len() {
            if let Some((container, _)) = known.commands[index].name.split_once('|') {
                let container = known.by_name[container];
                known.commands[container].subcommands.push(index);
            }
        }
        known
    }

    fn add<'n>(&mut self, name: &'static str, categories: impl Iterator<Item = &'n str>, age: Age) {
        self.by_name.insert(name, self.commands.len());
        self.commands.push(Known {
            name,
            categories: categories
                .filter_map(|name| self.category(name.as_bytes()))
                .sum(),
            subcommands: Vec::new(),
            is_subcommand: name.contains('|'),
            age,
        });
    }

    /// All commands, indexed by number.
    pub fn all(&self) -> &[Known] {
        &self.commands
    }

    /// Number of commands that this server has.
    pub fn own_count(&self) -> usize {
        self.own
    }

    /// Numbers of all commands that are not subcommands.
    pub fn top_level(&self) -> impl Iterator<Item = usize> {
        (0..self.commands.len()).filter(|&index| !self.commands[index].is_subcommand)
    }

    /// Finds a command's number by its full name, ignoring case.
    pub fn find(&self, name: &[u8]) -> Option<usize> {
        let name = str::from_utf8(name).ok()?.to_ascii_lowercase();
        self.by_name.get(name.as_str()).copied()
    }

    /// Names of all categories, without `@`.
    pub fn categories(&self) -> &[&'static str] {
        &self.categories
    }

    /// Finds the bit of a category by its name, ignoring case. One without commands of this server is the empty set of bits.
    pub fn category(&self, name: &[u8]) -> Option<u32> {
        let is_it = |other: &&str| name.eq_ignore_ascii_case(other.as_bytes());
        let index = self.categories.iter().position(is_it);
        (index.map(|index| 1 << index)).or_else(|| CATEGORIES.iter().any(is_it).then_some(0))
    }

    /// Whether the last release does not know what a valid rule names after its sign: `@category`, `command` or `command|word`.
    pub(super) fn is_new(&self, name: &[u8]) -> bool {
        if let [b'@', category @ ..] = name {
            let is_it = |other: &&str| category.eq_ignore_ascii_case(other.as_bytes());
            return CATEGORIES.iter().any(is_it);
        }
        let without_word = || self.find(name.split(|&byte| byte == b'|').next()?);
        let command = self.find(name).or_else(without_word);
        command.is_some_and(|it| self.commands[it].age == Age::New)
    }
}
