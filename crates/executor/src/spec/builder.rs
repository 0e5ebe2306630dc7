//! How the command tables are written. All of it is evaluated at compile time.
//!
//! A table begins with a base, which holds what its commands have in common. An entry says only what it adds:
//!
//! ```text
//! const SET: CommandSpec = CommandSpec::NEW.categories(&[Categories::SET]).group("set");
//!
//! command("scard", 2, SET)
//!     .handler(Handler::Data(members::scard))
//!     .summary("Returns the number of members.")
//!     .flags(&[Flags::READONLY, Flags::FAST])
//!     .keys(&[KeySpec::first(KeyFlags::RO)])
//!     .arguments(&[KEY])
//! ```
//!
//! Flags and categories are added to those of the base. Every other method replaces what the base says.

use coterie_config::Config;
use coterie_protocol::{OwnedRequest, Request};

use super::{
    Argument, Audit, Awaited, Categories, Channels, CommandSpec, Databases, Declares, Flags,
    Handler, KeySpec, Keys, Locks, Metadata, Parts, Plain, Portable, Precedes, Secrets,
};

/// Begins the description of a command, with the properties of `base`.
pub const fn command(name: &'static str, arity: i32, base: CommandSpec) -> CommandSpec {
    CommandSpec {
        name,
        arity,
        ..base
    }
}

/// Begins the description of a command that has only subcommands. It takes only the group and the version from `base`.
pub const fn container(name: &'static str, base: CommandSpec) -> CommandSpec {
    command(name, -2, CommandSpec::NEW)
        .group(base.docs.group)
        .since(base.docs.since)
        .complexity("That of the subcommand")
}

impl CommandSpec {
    /// Sets how the command is executed.
    pub const fn handler(mut self, handler: Handler) -> Self {
        self.handler = handler;
        self
    }

    /// Adds flags.
    pub const fn flags(mut self, mut flags: &[Flags]) -> Self {
        while let [first, others @ ..] = flags {
            self.flags = self.flags.union(*first);
            flags = others;
        }
        self
    }

    /// Adds ACL categories.
    pub const fn categories(mut self, mut categories: &[Categories]) -> Self {
        while let [first, others @ ..] = categories {
            self.categories = self.categories.union(*first);
            categories = others;
        }
        self
    }

    /// Sets the partitions that it locks.
    pub const fn locks(mut self, locks: Locks) -> Self {
        self.locks = locks;
        self
    }

    /// Sets its key specifications, and the positions that follow from them. If the keys are not one range at a fixed place,
    /// this fails to compile, and the command needs [`Self::key_specs()`] and [`Self::positions`].
    pub const fn keys(self, specs: &'static [KeySpec]) -> Self {
        self.key_specs(specs).positions(Keys::spanning(specs))
    }

    /// Sets only its key specifications.
    pub const fn key_specs(mut self, key_specs: &'static [KeySpec]) -> Self {
        self.key_specs = key_specs;
        self
    }

    /// Sets only the positions of its keys. Keys that a function finds are movable.
    pub const fn positions(mut self, keys: Keys) -> Self {
        self.keys = keys;
        match keys {
            Keys::Found(_) => self.flags(&[Flags::MOVABLEKEYS]),
            Keys::None | Keys::Range { .. } => self,
        }
    }

    /// Sets the databases that it uses.
    pub const fn databases(mut self, databases: Databases) -> Self {
        self.databases = databases;
        self
    }

    /// Declares that it returns the values of all databases.
    pub const fn returning_all_values(mut self) -> Self {
        self.returns_all_values = true;
        self
    }

    /// Declares that it only describes the server.
    pub const fn describing_server(mut self) -> Self {
        self.describes_server = true;
        self
    }

    /// Declares that this read changes what other clients see, or runs a user's code.
    pub const fn with_side_effects(mut self) -> Self {
        self.has_side_effects = true;
        self
    }

    /// Sets the metadata that it reads or changes.
    pub const fn about(mut self, metadata: Metadata) -> Self {
        self.metadata = Some(metadata);
        self
    }

    /// Allows it on a node whose users may have been deleted.
    pub const fn with_stale_users(mut self) -> Self {
        self.allowed.with_stale_users = true;
        self
    }

    /// Allows it at the `sentinel-port`.
    pub const fn at_sentinel_port(mut self) -> Self {
        self.allowed.at_sentinel_port = true;
        self
    }

    /// Allows it for the console of another node.
    pub const fn for_other_consoles(mut self) -> Self {
        self.allowed.from_other_consoles = true;
        self
    }

    /// Gives it an event in the audit log.
    pub const fn audited(mut self, category: Audit) -> Self {
        self.audit = Some(category);
        self
    }

    /// Keeps its denials out of `ACL LOG`, unless the settings fulfil a condition.
    pub const fn logging_denials_if(mut self, condition: fn(&Config) -> bool) -> Self {
        self.logs_denials = condition;
        self
    }

    /// Sets the function that returns what its reply waits for.
    pub const fn awaits(mut self, awaits: fn(Request<'_>) -> Awaited) -> Self {
        self.awaits = awaits;
        self
    }

    /// Sets the function that returns the request which answers a blocked one at its timeout. The command must have one key.
    pub const fn at_timeout(mut self, request: fn(Request<'_>) -> OwnedRequest) -> Self {
        self.at_timeout = Some(request);
        self
    }

    /// Sets whether it has to precede the later commands with keys of its transaction.
    pub const fn precedes(mut self, precedes: Precedes) -> Self {
        self.precedes = precedes;
        self
    }

    /// Sets which arguments are channels.
    pub const fn channels(mut self, channels: Channels) -> Self {
        self.channels = channels;
        self
    }

    /// Sets which arguments are secrets.
    pub const fn secrets(mut self, secrets: Secrets) -> Self {
        self.secrets = secrets;
        self
    }

    /// Sets how it is executed on several partitions.
    pub const fn parts(mut self, parts: Parts) -> Self {
        self.parts = parts;
        self
    }

    /// Sets whether its writes are blind and idempotent.
    pub const fn plain(mut self, plain: Plain) -> Self {
        self.plain = plain;
        self
    }

    /// Sets whether it may be executed on copies of its keys.
    pub const fn portable(mut self, portable: Portable) -> Self {
        self.portable = portable;
        self
    }

    /// Sets the function that returns what its script declares.
    pub const fn declares(mut self, declares: Declares) -> Self {
        self.declares = Some(declares);
        self
    }

    /// Sets the hints for clients and proxies.
    pub const fn tips(mut self, tips: &'static [&'static str]) -> Self {
        self.tips = tips;
        self
    }

    /// Sets its subcommands.
    pub const fn subcommands(mut self, subcommands: &'static [CommandSpec]) -> Self {
        self.subcommands = subcommands;
        self
    }

    /// Sets its summary.
    pub const fn summary(mut self, summary: &'static str) -> Self {
        self.docs.summary = summary;
        self
    }

    /// Sets its group.
    pub const fn group(mut self, group: &'static str) -> Self {
        self.docs.group = group;
        self
    }

    /// Sets the first Redis version that has it.
    pub const fn since(mut self, since: &'static str) -> Self {
        self.docs.since = since;
        self
    }

    /// Sets its time complexity.
    pub const fn complexity(mut self, complexity: &'static str) -> Self {
        self.docs.complexity = complexity;
        self
    }

    /// Sets the versions that changed it, and their changes.
    pub const fn history(mut self, history: &'static [(&'static str, &'static str)]) -> Self {
        self.docs.history = history;
        self
    }

    /// Sets its syntax.
    pub const fn arguments(mut self, arguments: &'static [Argument]) -> Self {
        self.docs.arguments = arguments;
        self
    }

    /// Documents it as deprecated.
    pub const fn deprecated(mut self, since: &'static str, replaced_by: &'static str) -> Self {
        self.docs.flags = &["deprecated"];
        self.docs.deprecated_since = since;
        self.docs.replaced_by = replaced_by;
        self
    }

    /// Documents it as a system command, which is not meant for users.
    pub const fn for_system(mut self) -> Self {
        self.docs.flags = &["syscmd"];
        self
    }
}
