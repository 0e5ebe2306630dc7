//! The command line of `coterie-torture`.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use coterie_torture::options::Options;
use coterie_torture::run::{check, kept_options, run};

/// Runs Coterie under load and faults, and checks what its clients were told
///
/// Needs root, for namespaces and loop devices of its own. Exit codes: 0 if all promises were kept, 1 after a
/// violation, 2 if it could not run.
#[derive(Parser)]
#[command(version)]
enum Command {
    /// Starts a cluster and inflicts one fault after the other
    Run(Box<Options>),
    /// Judges the history that a run has kept, and prints the requests on keys with a violation
    Check {
        /// The directory of the run
        directory: PathBuf,
    },
    /// Runs again with the seed and the options that a run has kept: the same faults, though not the same timing
    Replay {
        /// The directory of the run
        directory: PathBuf,
        /// Another server than the one of that run
        #[arg(long, value_name = "FILE")]
        server: Option<PathBuf>,
    },
}

fn main() -> ExitCode {
    let verdict = match Command::parse() {
        Command::Run(options) => run(*options),
        Command::Check { directory } => check(&directory),
        Command::Replay { directory, server } => {
            kept_options(&directory).and_then(|mut options| {
                options.server = server.unwrap_or(options.server);
                run(options)
            })
        }
    };
    match verdict {
        Ok(is_kept) => ExitCode::from(u8::from(!is_kept)),
        Err(error) => {
            eprintln!("coterie-torture: {error}");
            ExitCode::from(2)
        }
    }
}
