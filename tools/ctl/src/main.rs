//! Operates and inspects Coterie nodes.

mod client;
mod cluster;
mod local;
mod wal;

use std::io;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Operates and inspects Coterie nodes.
#[derive(Parser)]
#[command(name = "coterie-ctl", version, max_term_width = 100)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Shows the health, nodes and partitions of a cluster
    #[command(subcommand)]
    Cluster(cluster::Command),
    /// Drains, removes and replaces nodes of a cluster
    #[command(subcommand)]
    Node(cluster::node::Command),
    /// Runs a cluster of several processes on this machine, until Ctrl-C
    Local(local::Arguments),
    /// Checks the log and checkpoints of a node, prints the log, and repairs it
    #[command(subcommand)]
    Wal(wal::Command),
}

/// Error of a command.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Log(#[from] coterie::wal::OpenError),
    #[error(transparent)]
    Checkpoint(#[from] coterie::wal::checkpoint::CheckpointError),
    #[error(transparent)]
    Repair(#[from] coterie::wal::RepairError),
    #[error(transparent)]
    Client(#[from] client::ClientError),
    #[error(transparent)]
    Local(#[from] local::LocalError),
    #[error("writing the output: {0}")]
    Output(#[from] io::Error),
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let mut output = io::BufWriter::new(io::stdout().lock());
    let result = match arguments.command {
        Command::Cluster(command) => cluster::run(command, &mut output),
        Command::Node(command) => cluster::node::run(command, &mut output),
        Command::Local(arguments) => local::run(&arguments, &mut output),
        Command::Wal(command) => wal::run(command, &mut output),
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
            ExitCode::FAILURE
        }
    }
}
