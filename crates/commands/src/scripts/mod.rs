//! Scripts: `EVAL`, `EVALSHA`, `SCRIPT`.

mod declaration;
mod host;
mod manage;
mod run;
mod table;

pub use declaration::of_function;
pub use host::log;
pub use manage::kill;
pub use run::{checked_count, run_in, with_interpreter};
pub use table::COMMANDS;

use coterie_executor::spec::Positions;
use coterie_protocol::Request;

/// Returns the positions of a script's keys, which follow their number, the second argument.
pub fn keys_of_script(request: Request<'_>) -> Positions {
    Positions::counted(request, 2)
}
