//! `SLOWLOG`: the commands that took longer than `slowlog-log-slower-than`.

pub mod command_log;
mod table;

use coterie_executor::telemetry::slowlog::SlowLog;
use coterie_executor::{CommandError, CommandResult, Control};
use coterie_protocol::ReplyWriter;
use coterie_protocol::text::parse_i64;

use crate::help;

pub use table::COMMANDS;

/// Number of entries returned if none is given.
const DEFAULT_COUNT: usize = 10;

fn get(call: &mut Control<'_, '_>) -> CommandResult {
    if call.request.len() > 3 {
        return Err(help::wrong_subcommand("SLOWLOG", call.request.arg(1)));
    }
    let count = call.request.get(2).map_or(Ok(DEFAULT_COUNT), parse_count)?;
    write_newest(&call.node.slow_log, count, call.reply);
    Ok(())
}

/// Reads a number of entries; -1 stands for all.
fn parse_count(word: &[u8]) -> Result<usize, CommandError> {
    let count = parse_i64(word).filter(|count| *count >= -1);
    let count = count.ok_or(CommandError::line(
        "ERR count should be greater than or equal to -1",
    ))?;
    Ok(usize::try_from(count).unwrap_or(usize::MAX))
}

fn write_newest(log: &SlowLog, count: usize, reply: &mut ReplyWriter<'_>) {
    let entries = log.newest(count);
    reply.array(entries.len());
    for entry in entries {
        reply.array(6);
        reply.integer(entry.id as i64);
        reply.integer(entry.at as i64);
        reply.integer(entry.microseconds as i64);
        reply.array(entry.arguments.len());
        for argument in &entry.arguments {
            reply.bulk(argument);
        }
        reply.bulk(entry.address.as_bytes());
        reply.bulk(&entry.name);
    }
}

fn len(call: &mut Control<'_, '_>) -> CommandResult {
    call.reply.integer(call.node.slow_log.len() as i64);
    Ok(())
}

fn reset(call: &mut Control<'_, '_>) -> CommandResult {
    call.node.slow_log.clear();
    call.reply.ok();
    Ok(())
}

fn help(call: &mut Control<'_, '_>) -> CommandResult {
    help::help(
        call.reply,
        "SLOWLOG",
        &[
            "GET [<count>]",
            "    List the newest <count> slow commands (10 if not given, -1 for all): id, Unix time,",
            "    microseconds, arguments, address and name of the client.",
            "LEN",
            "    Count the slow commands that are kept.",
            "RESET",
            "    Forget them.",
        ],
    );
    Ok(())
}
