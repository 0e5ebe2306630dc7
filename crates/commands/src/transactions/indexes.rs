//! Changes of indexes in a transaction. They wait for the disk or the cluster, so they can't be made under its locks.
//!
//! A change precedes the commands with keys if a later command may use its index, and otherwise follows them.

use coterie_executor::CommandError;
use coterie_executor::session::multi::Queue;
use coterie_executor::spec::{CommandSpec, Flags, Handler};

/// An early change would remain although a watched key or a condition aborts the transaction.
const WATCHED: CommandError = CommandError::line(
    "EXECABORT After WATCH or with conditions, a transaction can't change an index and then run a query or a script",
);
const BETWEEN: CommandError = CommandError::line(
    "EXECABORT A transaction can change indexes before or after its queries and scripts, but not between them",
);

pub fn is_change(spec: &CommandSpec) -> bool {
    spec.uses_search_metadata()
        && matches!(spec.handler, Handler::Agreed(_))
        && !spec.flags.contains(Flags::READONLY)
}

pub fn may_use(spec: &CommandSpec) -> bool {
    matches!(spec.handler, Handler::Script(_)) || spec.uses_search_metadata() && !is_change(spec)
}

/// Returns the place of the last change that has to precede the commands with keys.
pub fn last_early_change(queue: &Queue, may_abort: bool) -> Result<Option<usize>, CommandError> {
    let last_use = queue.commands.iter().rposition(|it| may_use(it.spec()));
    let mut earlier = queue.commands[..last_use.unwrap_or(0)].iter();
    let Some(place) = earlier.rposition(|it| is_change(it.spec())) else {
        return Ok(None);
    };
    // Only commands without keys keep their place before it.
    let is_overtaken =
        |spec: &CommandSpec| may_use(spec) && !matches!(spec.handler, Handler::Control(_));
    if may_abort {
        Err(WATCHED)
    } else if queue.commands[..place]
        .iter()
        .any(|it| is_overtaken(it.spec()))
    {
        Err(BETWEEN)
    } else {
        Ok(Some(place))
    }
}
