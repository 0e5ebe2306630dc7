//! Gives a JSON write of a Redis source the effect that it had there, with or without `json-auto-create-deep-paths`.
//!
//! Redis replicates such a write only if it has found something to write to. So one that finds nothing without the setting has
//! had it, and the setting matters only where a write has an effect either way.

use coterie_executor::{Call, CommandResult, table};
use coterie_feeds::redis_replication::dialect::AutoCreate;
use coterie_json::commands::{self, Error, Handler, Outcome};
use coterie_protocol::{ReplyWriter, RespVersion};

use super::run_on;

/// The number of arguments before the source's command.
const HEAD: usize = 2;

pub fn write(call: &mut Call<'_, '_>) -> CommandResult {
    let original = call.request.skip(HEAD);
    let keys = table::find(original)?.spec.keys.positions(original);
    run_on(call, keys.map(|it| HEAD + it), as_at_source)
}

fn as_at_source<'a>(call: &mut commands::Call<'a, '_, '_>) -> Outcome<'a> {
    let setting = AutoCreate::parse(call.request.arg(1)).ok_or(Error::Syntax)?;
    let request = call.request.skip(HEAD);
    let handler: Handler = match &request.name().to_ascii_lowercase()[..] {
        b"json.arrappend" => commands::arrappend,
        b"json.arrinsert" => commands::arrinsert,
        b"json.merge" => commands::merge,
        b"json.mset" => commands::mset,
        b"json.numincrby" => commands::numincrby,
        b"json.set" => commands::set,
        b"json.strappend" => commands::strappend,
        _ => return Err(Error::Syntax),
    };
    call.reply.ok();
    // Returns the outcome, and whether Redis would have replicated the write.
    let attempt = |creates_paths| {
        let mut reply = Vec::new();
        let outcome = handler(&mut commands::Call {
            request,
            documents: call.documents,
            reply: &mut ReplyWriter::new(&mut reply, RespVersion::Resp2),
            budget: call.budget,
            creates_paths,
        });
        let is_replicated =
            (outcome.as_ref()).is_ok_and(|it| !it.is_empty() || reply == b"+OK\r\n");
        (outcome, is_replicated)
    };
    let (first, is_replicated) = attempt(setting == AutoCreate::On);
    match setting {
        _ if matches!(first, Err(Error::Exhausted(_))) => first,
        AutoCreate::On | AutoCreate::Absent => first,
        _ if !is_replicated => attempt(true).0,
        AutoCreate::Off => first,
        AutoCreate::Unknown => match attempt(true).0 {
            deep if deep == first || matches!(deep, Err(Error::Exhausted(_))) => deep,
            _ => Err(Error::Ambiguous),
        },
    }
}
