//! Arguments that need protection: channels, for which a user needs permission, and secrets, which are hidden from
//! others.

use std::ops::Range;

use coterie_protocol::Request;

use super::{CommandSpec, Flags};

/// Arguments that are channels for which the user needs permission.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Channels {
    /// Unspecified. Every argument of a pub/sub command is checked, as strictly as a pattern; those of other commands
    /// are not.
    Unsaid,
    /// None: every user may name them.
    None,
    /// The first one.
    First,
    /// All arguments.
    All,
    /// All arguments, and they are patterns.
    Patterns,
}

/// Arguments that are secrets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Secrets {
    /// Unspecified. Every argument is a secret if the command manages the server or may come before a login; otherwise
    /// none is.
    Unsaid,
    /// None.
    None,
    /// All arguments from this one on.
    From(usize),
    /// A number of arguments after each occurrence of a word.
    Behind {
        /// The word, which may be in any case.
        word: &'static str,
        /// Index of the first argument that may be the word.
        from: usize,
        /// Number of secrets after the word.
        count: usize,
    },
    /// All arguments, which are a user's name and rules. The audit log hides only the passwords among them.
    UserRules,
    /// Values of secret settings. The pairs of name and value begin at this argument.
    Settings(usize),
}

impl CommandSpec {
    /// Returns the index of the first argument after the command's name, or after both names of a subcommand.
    pub fn first_argument(&self) -> usize {
        if self.is_subcommand() { 2 } else { 1 }
    }

    /// Returns the arguments that are channels for which the user needs permission, and whether they are patterns.
    pub fn channels_of(&self, request: Request<'_>) -> (Range<usize>, bool) {
        let (first, end) = (self.first_argument(), request.len());
        match self.channels {
            Channels::Unsaid if self.flags.contains(Flags::PUBSUB) => (first..end, true),
            Channels::Unsaid | Channels::None => (0..0, false),
            Channels::First => (first..end.min(first + 1), false),
            Channels::All => (first..end, false),
            Channels::Patterns => (first..end, true),
        }
    }

    /// Returns which arguments are secrets. If the description does not specify that, the result is on the safe side.
    pub fn secret_arguments(&self) -> Secrets {
        let may_carry_some = self.flags.intersects(Flags::ADMIN | Flags::NO_AUTH);
        match self.secrets {
            Secrets::Unsaid if may_carry_some => Secrets::From(self.first_argument()),
            Secrets::Unsaid => Secrets::None,
            said => said,
        }
    }
}
