//! Common parts of the commands that report: their options, exit codes, JSON, and text that is safe to print.

use std::io::{self, Write};
use std::process::ExitCode;

use clap::Args;
pub use coterie_cluster::doctor::text::{escaped, size};
use serde_json::Value;

use crate::client::Target;

/// Exit code when part of the data can't be read or written.
pub const FAILING: u8 = 2;
/// Exit code when something needs attention, or a report is incomplete.
pub const IMPAIRED: u8 = 3;

/// Options of a command that reports on a cluster.
#[derive(Args)]
pub struct Question {
    #[command(flatten)]
    pub target: Target,
    /// Print the result as one JSON object
    #[arg(long)]
    pub json: bool,
}

/// Writes a report as one line of JSON.
pub fn write_json(output: &mut dyn Write, report: &Value) -> io::Result<()> {
    writeln!(output, "{report}")
}

/// Returns the exit code of a report that may lack a part.
pub fn exit_code(is_complete: bool) -> ExitCode {
    match is_complete {
        true => ExitCode::SUCCESS,
        false => IMPAIRED.into(),
    }
}
