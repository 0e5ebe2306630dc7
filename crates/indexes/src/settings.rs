//! `FT.CONFIG`: the settings of search under their former names.

use coterie_executor::session::Session;
use coterie_executor::{CommandError, CommandResult, Control, Deferred, execute_one};
use coterie_protocol::text::glob::{self, Case};
use coterie_protocol::{OwnedRequest, RespVersion};

const NAMES: &[(&str, &str)] = &[
    ("DEFAULT_DIALECT", "search-default-dialect"),
    ("MAXSEARCHRESULTS", "search-max-search-results"),
    ("MINPREFIX", "search-min-prefix"),
    ("ON_TIMEOUT", "search-on-timeout"),
    ("TIMEOUT", "search-timeout"),
];

/// `FT.CONFIG GET pattern`
pub fn get(call: &mut Control<'_, '_>) -> CommandResult {
    let (config, pattern) = (call.node.config.load(), call.request.arg(2));
    let mut pairs = Vec::new();
    for (old, new) in NAMES {
        if glob::matches(pattern, old.as_bytes(), Case::Insensitive) {
            pairs.extend(config.get(new.as_bytes()).into_iter().map(|it| (old, it.1)));
        }
    }
    let is_map = call.reply.version() == RespVersion::Resp3;
    match is_map {
        true => call.reply.map(pairs.len()),
        false => call.reply.array(pairs.len()),
    }
    for (name, value) in pairs {
        if !is_map {
            call.reply.array(2);
        }
        call.reply.bulk(name.as_bytes());
        call.reply.bulk(value.as_ref());
    }
    Ok(())
}

/// `FT.CONFIG SET name value`
pub fn set(call: &mut Control<'_, '_>) -> Result<Option<Deferred>, CommandError> {
    let is_named = |it: &&(&str, &str)| call.request.arg(2).eq_ignore_ascii_case(it.0.as_bytes());
    let (_, name) =
        (NAMES.iter().find(is_named)).ok_or(CommandError::line("ERR Invalid option"))?;
    let request =
        OwnedRequest::new(&[b"CONFIG", &b"SET"[..], name.as_bytes(), call.request.arg(3)]);
    let (node, mut session) = (
        call.node.clone(),
        Session::of(call.session.origin.internal()),
    );
    Ok(Some(Box::pin(async move {
        execute_one(&node, &mut session, &request).await.bytes
    })))
}
