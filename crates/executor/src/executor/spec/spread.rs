//! How commands can be executed by several nodes: whether they can be split, and whether they can be repeated.

use coterie_protocol::Request;

use super::CommandSpec;

/// How a command is executed that concerns several partitions of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Parts {
    /// It can't be split, and is refused where there are no distributed transactions.
    Refused,
    /// It is split by partition. The reply has a value for each key, in the order of the keys.
    Values,
    /// It is split by partition. The reply is `OK`.
    Done,
    /// It is split by partition. The reply is the sum of the parts' replies.
    Sum,
    /// It has no keys, and clears every partition.
    Cleared {
        /// Whether all databases are cleared, not only the selected one.
        everything: bool,
    },
}

/// Whether a write is blind and idempotent: its effect does not depend on existing data. Any replica may then
/// coordinate it, and executing it twice is as good as once.
#[derive(Clone, Copy, Debug)]
pub enum Plain {
    /// No: its effect depends on existing data.
    Never,
    /// Yes, whatever the arguments.
    Always,
    /// Yes, if this function returns `true` for the request.
    If(fn(Request<'_>) -> bool),
}

impl CommandSpec {
    /// Returns whether a request is a blind and idempotent write.
    pub fn is_plain(&self, request: Request<'_>) -> bool {
        match self.plain {
            Plain::Never => false,
            Plain::Always => true,
            Plain::If(says_so) => says_so(request),
        }
    }
}
