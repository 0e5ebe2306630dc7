//! `completions`: prints the script with which a shell completes commands and options.

use std::io::Write;
use std::process::ExitCode;

use clap::{Args, Command};
use clap_complete::Shell;

use crate::Error;

/// Options of `completions`.
#[derive(Args)]
pub struct Arguments {
    /// Shell that will load the script
    shell: Shell,
}

/// Prints the script for a command line.
pub fn run(
    arguments: &Arguments,
    mut command: Command,
    output: &mut dyn Write,
) -> Result<ExitCode, Error> {
    // With a hyphen in the program's name, clap_complete's script for bash completes nothing after a subcommand. So
    // only the lines that register that script get the real name.
    let name = match arguments.shell {
        Shell::Bash => "coterie_ctl",
        _ => "coterie-ctl",
    };
    let mut script = Vec::new();
    clap_complete::generate(arguments.shell, &mut command, name, &mut script);
    let script = String::from_utf8_lossy(&script).replace(" coterie_ctl\n", " coterie-ctl\n");
    output.write_all(script.as_bytes())?;
    Ok(ExitCode::SUCCESS)
}
