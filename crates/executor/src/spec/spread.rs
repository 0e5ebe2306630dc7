//! How commands can be executed by several nodes: whether they can be split, repeated, or executed on copies.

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

/// Whether a command's result depends on nothing but its arguments and the values of its keys, so that the coordinator of
/// a script may execute it on copies of them.
#[derive(Clone, Copy, Debug)]
pub enum Portable {
    /// No: it may use the leader's clock or versions.
    Never,
    /// Yes, whatever the arguments.
    Always,
    /// Yes, if the request has only the arguments that are required.
    WithoutOptions,
}

impl CommandSpec {
    /// Returns whether a request may be executed on copies of its keys.
    pub(crate) fn is_portable(&self, request: Request<'_>) -> bool {
        match self.portable {
            Portable::Never => false,
            Portable::Always => true,
            Portable::WithoutOptions => request.len() == self.arity.unsigned_abs() as usize,
        }
    }

    /// Returns whether a request is a blind and idempotent write.
    pub fn is_plain(&self, request: Request<'_>) -> bool {
        match self.plain {
            Plain::Never => false,
            Plain::Always => true,
            Plain::If(says_so) => says_so(request),
        }
    }
}
