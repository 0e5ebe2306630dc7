//! Replies of `HELP` subcommands, and the error that refers to them.

use coterie_executor::CommandError;
use coterie_protocol::ReplyWriter;

/// Writes the help text of a container. `lines` holds each subcommand with its arguments, followed by its description
/// on lines of their own, indented by four spaces.
pub fn help(reply: &mut ReplyWriter<'_>, container: &str, lines: &[&str]) {
    reply.array(lines.len() + 3);
    reply.simple(format!(
        "{container} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"
    ));
    for line in lines {
        reply.simple(line);
    }
    reply.simple("HELP");
    reply.simple("    Show this list.");
}

/// Returns the error for a subcommand with invalid arguments.
pub fn wrong_subcommand(container: &str, word: &[u8]) -> CommandError {
    CommandError::quoting(
        "ERR unknown subcommand or wrong number of arguments for '",
        &word[..word.len().min(128)],
        &format!("'. Try {container} HELP."),
    )
}
