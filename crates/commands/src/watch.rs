//! `COTERIE.WATCH`: returns the committed changes after a cursor.

use coterie_base::offload::offload;
use coterie_executor::clients::blocked::End;
use coterie_executor::reply::{self, limit};
use coterie_executor::spec::{
    Argument, CommandSpec, Flags, Handler, command, integer, one_of, string,
};
use coterie_executor::waiting::{Absence, UNBLOCKED, ended};
use coterie_executor::{CommandError, Control, Deferred};
use coterie_feeds::changes::Keys;
use coterie_feeds::changes::watch::poll::{Timeout, poll};
use coterie_feeds::changes::watch::{Selection, admit_key};
use coterie_protocol::watch::Page;
use tokio::time::Instant;

use crate::timeout::milliseconds;

/// Largest page that is encoded on the connection's thread.
const INLINE_BYTES: usize = 256 << 10;

const KEYS: &[Argument] = &[string("key").after("KEY"), string("prefix").after("PREFIX")];

/// The family's part of the command table. It declares no key, since any node serves any watch.
pub static COMMANDS: &[CommandSpec] = &[command("coterie.watch", -2, CommandSpec::NEW)
    .handler(Handler::Deferred(watch))
    .summary("Returns the committed changes of a key, a prefix or the database after a cursor.")
    .flags(&[
        Flags::READONLY,
        Flags::NOSCRIPT,
        Flags::BLOCKING,
        Flags::NO_MULTI,
    ])
    .tips(&["nondeterministic_output"])
    .group("generic")
    .complexity("O(N) where N is the number of changes after the cursor.")
    .arguments(&[
        string("cursor"),
        one_of("selection", KEYS).optional(),
        integer("milliseconds").after("BLOCK").optional(),
    ])];

fn watch(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let request = call.request;
    let (mut keys, mut timeout) = (Keys::All, None);
    for index in (2..request.len()).step_by(2) {
        let is = |name: &str| request.arg(index).eq_ignore_ascii_case(name.as_bytes());
        match request.get(index + 1) {
            Some(key) if is("KEY") && keys == Keys::All => keys = Keys::One(key.to_vec()),
            Some(prefix) if is("PREFIX") && keys == Keys::All => {
                keys = Keys::Prefix(prefix.to_vec())
            }
            Some(time) if is("BLOCK") && timeout.is_none() => timeout = Some(block(call, time)?),
            _ => return Err(CommandError::Syntax),
        }
    }
    let (node, origin) = (call.node.clone(), call.session.origin.clone());
    let selection = Selection {
        database: origin.database,
        keys,
        account: origin.user.clone(),
    };
    admit_key(&node, call.session, &selection)?;
    let cursor = request.arg(1).to_vec();
    let (resp, limit) = (origin.resp, limit::of_clients(&node.config.load()));
    let encode = move |page: Page| limit::build(resp, limit, |reply| page.write(reply));
    Ok(Box::pin(async move {
        match poll(&node, &origin.client, selection, &cursor, timeout).await {
            Ok(page) if page.size() <= INLINE_BYTES => encode(page),
            Ok(page) => offload(move || encode(page)).await,
            Err(error) => reply::error(resp, &error.to_line()),
        }
    }))
}

/// Registers the client as blocked, so that `CLIENT UNBLOCK` finds it.
fn block(call: &Control<'_, '_>, time: &[u8]) -> Result<Timeout, CommandError> {
    let time = milliseconds(time)?;
    let absence = Absence::of(call.node, call.session.origin.clone(), call.request.into());
    Ok(Box::pin(async move {
        match ended(&absence, time.and_then(|it| Instant::now().checked_add(it))).await {
            End::Unblocked => Err(CommandError::Bytes(UNBLOCKED.to_vec())),
            _ => Ok(()),
        }
    }))
}
