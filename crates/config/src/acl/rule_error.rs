//! Errors in rules, with the messages of Redis.

use super::databases::{Databases, ListError};

/// Why a rule is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RuleError {
    /// The command or category does not exist.
    #[error("Unknown command or category name in ACL")]
    Unknown,
    /// The text is not a rule.
    #[error("Syntax error")]
    Syntax,
    /// A key pattern was added although every key is allowed.
    #[error(
        "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. \
         Try 'resetkeys' to start with an empty list of patterns"
    )]
    AllKeys,
    /// A channel pattern was added although every channel is allowed.
    #[error(
        "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. \
         Try 'resetchannels' to start with an empty list of channels"
    )]
    AllChannels,
    /// The password to remove does not exist.
    #[error("The password you are trying to remove from the user does not exist")]
    NoSuchPassword,
    /// The password's hash is malformed.
    #[error(
        "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters"
    )]
    Hash,
    /// `+container|subcommand|argument` is not supported.
    #[error("Allowing first-arg of a subcommand is not supported")]
    FirstArgument,
    /// `role=` names a role that does not exist.
    #[error("The specified ACL role does not exist")]
    NoSuchRole,
}

impl RuleError {
    /// Returns the message for this error in a rule, which is Valkey's for the number of a database.
    pub fn explain(self, rule: &[u8]) -> String {
        let rule = rule.to_ascii_lowercase();
        let words = rule.split(|byte| b"( )".contains(byte));
        let mut lists = words.filter_map(|it| it.strip_prefix(b"db="));
        if self == RuleError::Syntax
            && lists.any(|it| Databases::parse(it) == Err(ListError::OutOfRange))
        {
            return "The provided database ID is out of range".to_owned();
        }
        self.to_string()
    }
}
