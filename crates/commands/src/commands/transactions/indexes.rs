//! Changes of indexes in a transaction. They wait for the disk or the cluster, so they can't be made under its locks.
//!
//! A change precedes the commands with keys if a later command may use its index, and otherwise follows them.

use crate::executor::CommandError;
use crate::executor::session::multi::Queue;
use crate::executor::spec::{Categories, CommandSpec, Handler};

/// An early change would remain although a watched key aborts the transaction.
pub const WATCHED: CommandError = CommandError::line(
    "EXECABORT After WATCH, a transaction can't change an index and then run a query or a script",
);

pub fn is_change(spec: &CommandSpec) -> bool {
    spec.categories.contains(Categories::SEARCH) && matches!(spec.handler, Handler::Agreed(_))
}

pub fn may_use(spec: &CommandSpec) -> bool {
    matches!(spec.handler, Handler::Script(_))
        || spec.categories.contains(Categories::SEARCH) && !is_change(spec)
}

/// Returns the place of the last change that has to precede the commands with keys.
pub fn last_early_change(queue: &Queue) -> Option<usize> {
    let last_use = queue.commands.iter().rposition(|it| may_use(it.spec()))?;
    (queue.commands[..last_use].iter()).rposition(|it| is_change(it.spec()))
}
