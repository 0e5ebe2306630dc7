//! `SCRIPT`: manages the scripts that are stored by their digest.

use coterie_executor::reply::{OK, encoded};
use coterie_executor::{CommandError, CommandResult, Control, Deferred, forward};
use coterie_lua::{Digest, digest_of};
use coterie_protocol::OwnedRequest;

use super::run::compile;
use crate::help;

/// `SCRIPT LOAD`: stores a script on every node of a cluster.
pub fn load(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let text = call.request.arg(2);
    let name = digest_of(text);
    if !call.node.scripts.may_load(name, text) {
        return Err(CommandError::line(
            "OOM The loaded scripts would exceed a quarter of the working memory. Use SCRIPT FLUSH, or raise max-working-memory",
        ));
    }
    compile(text, name)?;
    call.node.scripts.add(name, text, true);
    let out = encoded(call.session.origin.resp, |it| it.bulk(name.as_bytes()));
    everywhere(call, out)
}

/// `SCRIPT FLUSH`: removes the scripts from every node of a cluster.
pub fn flush(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let is_mode =
        |word: &[u8]| word.eq_ignore_ascii_case(b"sync") || word.eq_ignore_ascii_case(b"async");
    if !(call.request.len() == 2 || call.request.len() == 3 && is_mode(call.request.arg(2))) {
        return Err(CommandError::line(
            "ERR SCRIPT FLUSH only support SYNC|ASYNC option",
        ));
    }
    call.node.scripts.clear();
    everywhere(call, OK.into())
}

/// Has the other nodes execute the same command, and replies after that.
fn everywhere(call: &mut Control<'_, '_>, reply: Vec<u8>) -> Result<Deferred, CommandError> {
    let request = OwnedRequest::from(call.request);
    let done = forward::on_other_nodes(call.node, call.session, &request);
    Ok(Box::pin(async move {
        // A disconnected node gets the text when it needs it, because forwarded scripts are sent with their text.
        done.await;
        reply
    }))
}

/// `SCRIPT EXISTS`
pub fn exists(call: &mut Control<'_, '_>) -> CommandResult {
    call.reply.array(call.request.len() - 2);
    for name in call.request.iter().skip(2) {
        let is_known =
            Digest::parse(name).is_some_and(|name| call.node.scripts.get(name).is_some());
        call.reply.integer(is_known.into());
    }
    Ok(())
}

/// `SCRIPT SHOW`
pub fn show(call: &mut Control<'_, '_>) -> CommandResult {
    let text = Digest::parse(call.request.arg(2)).and_then(|name| call.node.scripts.get(name));
    let text = text.ok_or(CommandError::line("NOSCRIPT No matching script."))?;
    call.reply.bulk(&text);
    Ok(())
}

/// `SCRIPT KILL`, `FUNCTION KILL`: stops scripts on every node of a cluster, since a client's script may run on any.
pub fn kill(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let is_killed = call.node.scripts.kill();
    let others = forward::on_other_nodes(call.node, call.session, &call.request.into());
    Ok(call.defer_ok(async move {
        match is_killed || others.await.iter().any(|it| it.starts_with(b"+")) {
            true => Ok(()),
            false => Err(CommandError::line(
                "NOTBUSY No scripts in execution right now.",
            )),
        }
    }))
}

/// `SCRIPT DEBUG`
pub fn debug(call: &mut Control<'_, '_>) -> CommandResult {
    if call.request.arg(2).eq_ignore_ascii_case(b"no") {
        call.reply.ok();
        return Ok(());
    }
    Err(CommandError::line("ERR script debugging is not supported"))
}

/// `SCRIPT HELP`
pub fn help(call: &mut Control<'_, '_>) -> CommandResult {
    help::help(
        call.reply,
        "SCRIPT",
        &[
            "EXISTS <name> [<name> ...]",
            "    Tell which scripts are known.",
            "FLUSH [ASYNC|SYNC]",
            "    Forget all scripts.",
            "KILL",
            "    Stop a script that runs for long.",
            "LOAD <script>",
            "    Keep a script, to be called by its name.",
            "SHOW <name>",
            "    Tell the text of a script.",
        ],
    );
    Ok(())
}
