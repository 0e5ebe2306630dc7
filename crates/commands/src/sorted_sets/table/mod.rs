//! Command table of the sorted set commands.

mod algebra;
mod blocking;
mod members;
mod ranges;

pub use algebra::ALGEBRA_COMMANDS;
pub use blocking::BLOCKING_COMMANDS;
pub use members::MEMBER_COMMANDS;
pub use ranges::RANGE_COMMANDS;

use coterie_executor::spec::{Argument, Categories, CommandSpec, KeyFlags, KeySpec, key};

/// Common properties of the sorted set commands.
const SORTED_SET: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::SORTED_SET])
    .group("sorted-set");

/// Common properties of the commands that move members.
const MOVE: CommandSpec = SORTED_SET
    .keys(&[
        KeySpec::first(KeyFlags::TAKES),
        KeySpec::at(KeyFlags::UPDATES, 2),
    ])
    .since("8.12.0")
    .complexity("O(M log N) for M of N members");
const SOURCE: Argument = key("source");
const DESTINATION: Argument = key("destination").of_key_spec(1);
