//! The commands that rules can name: those of this server, and those of Redis and Valkey that it lacks.
//!
//! Rules written for Redis (`-replicaof`, `+@all -module`) are thus accepted, and displayed in the same form as
//! by Redis. Commands that Redis 7.0 lacks are ignored when choosing the form of that version.

use std::collections::HashMap;
use std::fmt;

use super::foreign::{FOREIGN, NEWER};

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
    /// Whether Redis 7.0 has it.
    pub is_redis: bool,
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
    /// Builds the table from the server's own commands: the name of each, its categories, and whether Redis 7.0
    /// has it. `categories` are the names of all categories in the order of Redis.
    pub fn new<C>(
        categories: Vec<&'static str>,
        own: impl Iterator<Item = (&'static str, C, bool)>,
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
        for (name, categories, is_redis) in own {
            known.add(name, categories, is_redis);
        }
        known.own = known.commands.len();
        for (name, categories) in FOREIGN {
            if !known.by_name.contains_key(name) {
                known.add(name, categories.split(' '), true);
            }
        }
        for name in NEWER.split(' ') {
            if !known.by_name.contains_key(name) {
                known.add(name, std::iter::empty(), false);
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

    fn add<'n>(
        &mut self,
        name: &'static str,
        categories: impl Iterator<Item = &'n str>,
        is_redis: bool,
    ) {
        self.by_name.insert(name, self.commands.len());
        self.commands.push(Known {
            name,
            categories: categories
                .filter_map(|name| self.category(name.as_bytes()))
                .sum(),
            subcommands: Vec::new(),
            is_subcommand: name.contains('|'),
            is_redis,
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

    /// Finds the bit of a category by its name, ignoring case.
    pub fn category(&self, name: &[u8]) -> Option<u32> {
        let is_it = |other: &&str| name.eq_ignore_ascii_case(other.as_bytes());
        self.categories
            .iter()
            .position(is_it)
            .map(|index| 1 << index)
    }
}
