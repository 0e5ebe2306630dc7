//! Operates and inspects Coterie nodes.

mod backup;
mod client;
mod clients;
mod cluster;
mod compare;
mod completions;
mod config;
mod data;
mod doctor;
mod export;
mod habits;
mod import;
mod keys;
mod local;
mod output;
mod region;
mod source_login;
mod tls;
mod upgrade;
mod wal;

use std::io;
use std::process::ExitCode;

// It only selects features.
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory, Parser, Subcommand};
use coterie_features as _;

const EXIT_CODES: &str = "\
Exit codes:
  0  success
  1  the command failed, or wal check found damage
  2  part of the data can't be read or written; also an invalid command line
  3  something needs attention, or a report is incomplete
  4  get: the key does not exist
  5  set, del: the outcome is unknown";

/// Operates and inspects Coterie nodes.
#[derive(Parser)]
#[command(name = "coterie-ctl", version = version(), max_term_width = 100, after_help = EXIT_CODES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    #[command(flatten)]
    Data(data::Command),
    /// Shows the health, nodes and partitions of a cluster, and recovers it from a lost majority
    #[command(subcommand)]
    Cluster(cluster::Command),
    /// Restarts, drains, removes and replaces nodes of a cluster
    #[command(subcommand)]
    Node(cluster::node::Command),
    /// Shows where settings and users come from, and hands them back to the files
    #[command(subcommand)]
    Config(config::Command),
    /// Sets up a standby cluster in another region, and switches or fails over to it
    #[command(subcommand)]
    Region(region::Command),
    /// Shows whether an upgrade can be rolled back, and finalizes it
    #[command(subcommand)]
    Upgrade(upgrade::Command),
    /// Diagnoses the problems of a cluster and suggests fixes
    ///
    /// Exit codes:
    ///   0  nothing is wrong
    ///   1  the node at the address could not be queried
    ///   2  requests fail
    ///   3  something needs attention
    #[command(verbatim_doc_comment)]
    Doctor(output::Question),
    /// Finds the largest and the most used keys of a cluster
    #[command(subcommand)]
    Keys(keys::Command),
    /// Lists the clients of all nodes, the busiest first
    Clients(clients::Arguments),
    /// Backs up a running cluster into a directory or to S3; lists and verifies such a backup
    Backup(backup::Backup),
    /// Restores a backup into an empty cluster of any size, or some of its keys into one that is in use
    Restore(backup::Restore),
    /// Loads an RDB or append-only file of Redis or Valkey into an empty cluster
    Import(import::Arguments),
    /// Compares the keys of two servers or clusters, of Redis or Coterie
    ///
    /// Exit codes:
    ///   0  no difference was found
    ///   1  a side could not be queried
    ///   2  the sides differ
    ///   3  only data that was changing differs, or a replicating side is still behind
    #[command(verbatim_doc_comment)]
    Compare(Box<compare::Arguments>),
    /// Writes all keys and functions to an RDB file that Redis and Valkey load
    Export(export::Arguments),
    /// Runs a cluster of several processes on this machine, until Ctrl-C
    Local(local::Arguments),
    /// Checks, prints and repairs the write-ahead log (WAL) of a node
    #[command(subcommand)]
    Wal(wal::Command),
    /// Prints a script with which a shell completes these commands and their options
    Completions(completions::Arguments),
}

/// Error of a command.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Log(#[from] coterie_disk::wal::OpenError),
    #[error(transparent)]
    Checkpoint(#[from] coterie_disk::wal::checkpoint::CheckpointError),
    #[error(transparent)]
    Repair(#[from] coterie_disk::wal::RepairError),
    #[error(transparent)]
    Client(#[from] client::ClientError),
    #[error(transparent)]
    Data(#[from] data::DataError),
    #[error(transparent)]
    Backup(#[from] backup::BackupError),
    #[error(transparent)]
    Import(#[from] import::Failure),
    #[error(transparent)]
    Compare(#[from] compare::CompareError),
    #[error(transparent)]
    Keys(#[from] keys::Uncounted),
    #[error(transparent)]
    Recover(#[from] cluster::recover::RecoverError),
    #[error(transparent)]
    Restart(#[from] cluster::restart::RestartError),
    #[error(transparent)]
    Export(#[from] export::ExportError),
    #[error(transparent)]
    Local(#[from] local::LocalError),
    #[error("value files: {0}")]
    Values(io::Error),
    #[error("writing the output: {0}")]
    Output(#[from] io::Error),
}

fn version() -> &'static str {
    coterie_base::version::set_commit(coterie_commit::COMMIT);
    coterie_base::version::description().leak()
}

/// Hides what may be a password in an argument that a typo has left over, or in an address.
fn without_values(mut error: clap::Error) -> clap::Error {
    let kind = match error.kind() {
        ErrorKind::UnknownArgument => ContextKind::InvalidArg,
        ErrorKind::ValueValidation => ContextKind::InvalidValue,
        _ => return error,
    };
    let argument = error.get(kind).map(ToString::to_string).unwrap_or_default();
    let shown = match argument.rsplit_once('@') {
        Some((_, address)) if kind == ContextKind::InvalidValue => format!("…@{address}"),
        _ if kind == ContextKind::InvalidValue => return error,
        _ => match argument.find(|it: char| !it.is_ascii_alphanumeric() && it != '-') {
            None if argument.starts_with('-') => return error,
            Some(end) if argument.starts_with('-') => format!("{}…", &argument[..end]),
            _ => "…".to_owned(),
        },
    };
    error.insert(kind, ContextValue::String(shown));
    // This tip repeats the argument.
    error.remove(ContextKind::Suggested);
    error
}

fn parse() -> Result<Arguments, clap::Error> {
    let (mut root, mut words) = (Arguments::command(), std::env::args_os());
    let (program, address) = (words.next(), std::env::var("COTERIE_CTL_ADDRESS").ok());
    let words = habits::rewrite(&root, words.collect(), address);
    let words = words.map_err(|error| root.error(ErrorKind::InvalidValue, error))?;
    Arguments::try_parse_from(program.into_iter().chain(words))
}

fn main() -> ExitCode {
    coterie_commands::module_values::register_types();
    let arguments = parse().unwrap_or_else(|error| without_values(error).exit());
    let mut output = io::BufWriter::new(io::stdout().lock());
    let result = match arguments.command {
        Command::Data(command) => data::run(command, &mut output),
        Command::Cluster(command) => cluster::run(command, &mut output),
        Command::Node(command) => cluster::node::run(command, &mut output),
        Command::Config(command) => config::run(command, &mut output),
        Command::Region(command) => region::run(command, &mut output),
        Command::Upgrade(command) => upgrade::run(&command, &mut output),
        Command::Doctor(question) => doctor::run(&question, &mut output),
        Command::Keys(command) => keys::run(command, &mut output),
        Command::Clients(arguments) => clients::run(&arguments, &mut output),
        Command::Backup(arguments) => backup::backup(&arguments, &mut output),
        Command::Restore(arguments) => backup::restore(&arguments, &mut output),
        Command::Import(arguments) => import::run(&arguments, &mut output),
        Command::Compare(arguments) => compare::run(&arguments, &mut output),
        Command::Export(arguments) => export::run(&arguments, &mut output),
        Command::Local(arguments) => local::run(&arguments, &mut output),
        Command::Wal(command) => wal::run(command, &mut output),
        Command::Completions(shell) => completions::run(&shell, Arguments::command(), &mut output),
    };
    let result = result.and_then(|code| {
        io::Write::flush(&mut output)?;
        Ok(code)
    });
    match result {
        Ok(code) => code,
        // The reader of the output has closed the pipe, as in `… | head`.
        Err(Error::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(error) => {
            // Print the output so far. The error below matters more than one of the output.
            let _ = io::Write::flush(&mut output);
            eprintln!("coterie-ctl: {error}");
            match error {
                Error::Data(data::DataError::Unknown(_)) => data::UNKNOWN.into(),
                _ => ExitCode::FAILURE,
            }
        }
    }
}
