//! Changes of function libraries: `FUNCTION LOAD`, `DELETE`, `FLUSH`, `RESTORE`; and `KILL`.
//!
//! A change is saved to the disk before it is acknowledged, and made on all nodes of a cluster. Clients of Redis
//! Cluster send it to every master: the first one makes it everywhere, and the others have nothing left to do.

use std::sync::Arc;

use coterie_executor::admission::region::check_primary;
use coterie_executor::cluster::is_one_of_masters;
use coterie_executor::node::Node;
use coterie_executor::reply::{OK, encoded};
use coterie_executor::{CommandError, Control, Deferred};
use coterie_lua::functions::{Change, Conflict, Libraries, Library};

use super::library::{LOADED_WITHIN, compile, libraries_of};
use super::{agreed, spread};
use crate::agreement::Proposer;
use crate::help::wrong_subcommand;

/// `FUNCTION LOAD`
pub fn load(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let request = call.request;
    let last = request.len() - 1;
    let mut replace = false;
    for word in request.iter().take(last).skip(2) {
        if !word.eq_ignore_ascii_case(b"replace") {
            let text = "ERR Unknown option given: ";
            return Err(CommandError::quoting(text, word, ""));
        }
        replace = true;
    }
    let code = request.arg(last);
    let library = Arc::new(compile(code, LOADED_WITHIN)?);
    let reply = encoded(call.session.origin.resp, |it| it.bulk(&library.name));
    change(call, reply, move |node, libraries| {
        match libraries.get(&library.name) {
            Some(there) if is_one_of_masters(node) && there.code == library.code => Ok(()),
            _ => libraries
                .add(library.clone(), replace)
                .map_err(CommandError::err),
        }
    })
}

/// `FUNCTION DELETE`
pub fn delete(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let name = call.request.arg(2).to_vec();
    let is_done = is_one_of_masters(call.node) && call.node.functions.is_gone(&name);
    let was_there = call.node.functions.libraries().get(&name).is_some();
    change(call, OK.into(), move |node, libraries| {
        match libraries.remove(&name) {
            // Another master may have deleted it since the command arrived.
            Err(Conflict::NoLibrary) if is_done || was_there && is_one_of_masters(node) => Ok(()),
            removed => removed.map_err(CommandError::err),
        }
    })
}

/// `FUNCTION FLUSH`
pub fn flush(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    match call.request.len() {
        2 => {}
        3 => {
            let word = call.request.arg(2);
            if !word.eq_ignore_ascii_case(b"sync") && !word.eq_ignore_ascii_case(b"async") {
                return Err(CommandError::line(
                    "ERR FUNCTION FLUSH only supports SYNC|ASYNC option",
                ));
            }
        }
        _ => return Err(wrong_subcommand("FUNCTION", call.request.arg(1))),
    }
    change(call, OK.into(), |_, libraries| {
        libraries.clear();
        Ok(())
    })
}

/// Changes the libraries of all nodes, and then sends `reply`.
pub fn change(
    call: &mut Control<'_, '_>,
    reply: Vec<u8>,
    change: impl Fn(&Node, &mut Libraries) -> Result<(), CommandError> + Send + 'static,
) -> Result<Deferred, CommandError> {
    let node = call.node;
    let change = move |node: &Node, all: &mut Libraries| {
        check_primary(node).and_then(|()| change(node, all))
    };
    if let Some(_alone) = node.agreed.lone_change() {
        let changes = (node.functions).change(node.now_ms(), |all| change(node, all))?;
        node.note_metadata();
        return Ok(kept_everywhere(call, changes, reply));
    }
    let draft = move |node: &Node| {
        let changes = (node.functions).draft(node.now_ms(), |all| change(node, all))?;
        Ok((agreed::entries(changes), ()))
    };
    let proposer = Proposer::of(call);
    Ok(call.defer_encoded(async move { proposer.agree(draft).await.map(|()| reply) }))
}

/// What happens to existing libraries when others are restored.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Policy {
    Flush,
    Append,
    Replace,
}

/// `FUNCTION RESTORE`
pub fn restore(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let request = call.request;
    let policy = match (request.len(), request.get(3)) {
        (4, Some(word)) if word.eq_ignore_ascii_case(b"flush") => Policy::Flush,
        (4, Some(word)) if word.eq_ignore_ascii_case(b"replace") => Policy::Replace,
        (4, Some(word)) if word.eq_ignore_ascii_case(b"append") => Policy::Append,
        (4, _) => {
            return Err(CommandError::line(
                "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
            ));
        }
        (3, _) => Policy::Append,
        _ => return Err(wrong_subcommand("FUNCTION", request.arg(1))),
    };
    let restored = libraries_of(request.arg(2))?;
    let restored: Vec<Arc<Library>> = restored.into_iter().map(Arc::new).collect();
    change(call, OK.into(), move |_, libraries| {
        if policy == Policy::Flush {
            libraries.clear();
        }
        let mut restored = restored.iter().cloned();
        restored
            .try_for_each(|library| libraries.add(library, policy == Policy::Replace))
            .map_err(|conflict| CommandError::Line(conflict_line(&conflict).into()))
    })
}

/// Returns the error for a conflict in `RESTORE`, which names libraries without quotes.
fn conflict_line(conflict: &Conflict) -> String {
    format!("ERR {}", conflict.to_string().replace('\'', ""))
}

/// Replies once the libraries are saved and the other nodes were told.
fn kept_everywhere(call: &mut Control<'_, '_>, changes: Vec<Change>, reply: Vec<u8>) -> Deferred {
    let node = call.node.clone();
    call.defer_encoded(async move {
        let told = spread::tell_all(node.clone(), changes);
        let (kept, ()) = tokio::join!(spread::keep(node), told);
        kept.map(|()| reply).map_err(|text| {
            CommandError::err(format_args!(
                "the libraries were changed, but could not be saved: {text}"
            ))
        })
    })
}
