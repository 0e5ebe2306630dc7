//! Documentation of commands for `COMMAND DOCS`.

/// Documentation of a command.
#[derive(Clone, Copy)]
pub struct Docs {
    /// Summary in one sentence.
    pub summary: &'static str,
    /// First Redis version that has the command. Above 7.0, it takes no part in the form in which rules of users are shown.
    pub since: &'static str,
    /// Group of commands: `string`, `bitmap`, `generic`, `connection`, `server`, …
    pub group: &'static str,
    /// Time complexity.
    pub complexity: &'static str,
    /// Flags such as `deprecated`.
    pub flags: &'static [&'static str],
    /// Version that deprecated the command; empty if none did.
    pub deprecated_since: &'static str,
    /// Replacement for a deprecated command; otherwise empty.
    pub replaced_by: &'static str,
    /// Versions that changed the command, and their changes.
    pub history: &'static [(&'static str, &'static str)],
    /// The arguments.
    pub arguments: &'static [Argument],
}

impl Docs {
    /// Default values.
    pub(super) const NEW: Docs = Docs {
        summary: "",
        since: "1.0.0",
        group: "",
        complexity: "O(1)",
        flags: &[],
        deprecated_since: "",
        replaced_by: "",
        history: &[],
        arguments: &[],
    };
}

/// One argument of a command's syntax.
#[derive(Clone, Copy, Debug)]
pub struct Argument {
    /// Its name.
    pub name: &'static str,
    /// Type: `key`, `string`, `integer`, `double`, `pattern`, `unix-time`, `pure-token`, `oneof` or `block`.
    pub kind: &'static str,
    /// Literal word before the value, or instead of it; may be empty.
    pub token: &'static str,
    /// First Redis version that has the argument, if it is newer than the command; otherwise empty.
    pub since: &'static str,
    /// Index of the key specification, for a `key`.
    pub key_spec_index: Option<usize>,
    /// Version that deprecated the argument; empty if none did.
    pub deprecated_since: &'static str,
    /// Flags: `optional`, `multiple`, `multiple_token`.
    pub flags: &'static [&'static str],
    /// The parts of a `oneof` or `block`.
    pub arguments: &'static [Argument],
}

/// The key of the first key specification.
pub const KEY: Argument = key("key");
/// The keys of the first key specification.
pub const KEYS: Argument = KEY.multiple();

/// Describes a key of the first key specification.
pub const fn key(name: &'static str) -> Argument {
    Argument::new(name, "key").of_key_spec(0)
}

/// Describes a string.
pub const fn string(name: &'static str) -> Argument {
    Argument::new(name, "string")
}

/// Describes an integer.
pub const fn integer(name: &'static str) -> Argument {
    Argument::new(name, "integer")
}

/// Describes a floating-point number.
pub const fn double(name: &'static str) -> Argument {
    Argument::new(name, "double")
}

/// Describes a glob-style pattern.
pub const fn pattern(name: &'static str) -> Argument {
    Argument::new(name, "pattern")
}

/// Describes a Unix time.
pub const fn unix_time(name: &'static str) -> Argument {
    Argument::new(name, "unix-time")
}

/// Describes a literal word.
pub const fn word(name: &'static str, token: &'static str) -> Argument {
    Argument::new(name, "pure-token").after(token)
}

/// Describes a choice of one of these arguments.
pub const fn one_of(name: &'static str, arguments: &'static [Argument]) -> Argument {
    Argument {
        arguments,
        ..Argument::new(name, "oneof")
    }
}

/// Describes arguments that belong together, in this order.
pub const fn block(name: &'static str, arguments: &'static [Argument]) -> Argument {
    Argument {
        arguments,
        ..Argument::new(name, "block")
    }
}

impl Argument {
    /// Describes a value of this type.
    pub const fn new(name: &'static str, kind: &'static str) -> Argument {
        Argument {
            name,
            kind,
            token: "",
            since: "",
            key_spec_index: None,
            deprecated_since: "",
            flags: &[],
            arguments: &[],
        }
    }

    /// Sets the key specification of a key.
    pub const fn of_key_spec(mut self, index: usize) -> Argument {
        self.key_spec_index = Some(index);
        self
    }

    /// Adds a literal word before the argument.
    pub const fn after(self, token: &'static str) -> Argument {
        Argument { token, ..self }
    }

    /// Sets the first Redis version that has the argument.
    pub const fn since(self, since: &'static str) -> Argument {
        Argument { since, ..self }
    }

    /// Sets the Redis version that deprecated the argument.
    pub const fn deprecated_since(mut self, version: &'static str) -> Argument {
        self.deprecated_since = version;
        self
    }

    /// Lets the argument occur once or not at all.
    pub const fn optional(self) -> Argument {
        self.flagged(&["optional"])
    }

    /// Lets the argument occur once or more.
    pub const fn multiple(self) -> Argument {
        self.flagged(&["multiple"])
    }

    /// Lets the argument occur any number of times.
    pub const fn zero_or_more(self) -> Argument {
        self.flagged(&["optional", "multiple"])
    }

    /// Lets the argument occur any number of times, each time after its word.
    pub const fn zero_or_more_with_token(self) -> Argument {
        self.flagged(&["optional", "multiple", "multiple_token"])
    }

    const fn flagged(self, flags: &'static [&'static str]) -> Argument {
        Argument { flags, ..self }
    }
}
