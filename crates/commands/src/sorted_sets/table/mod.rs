//! Command table of the sorted set commands.

mod algebra;
mod blocking;
mod members;
mod ranges;

pub use algebra::ALGEBRA_COMMANDS;
pub use blocking::BLOCKING_COMMANDS;
pub use members::MEMBER_COMMANDS;
pub use ranges::RANGE_COMMANDS;

use coterie_executor::spec::{Categories, CommandSpec};

/// Common properties of the sorted set commands.
const SORTED_SET: CommandSpec = CommandSpec::NEW
    .categories(&[Categories::SORTED_SET])
    .group("sorted-set");
