//! `FT.CURSOR`: the rows of aggregations that clients read in pages. A cursor stays on its node, and ends with its index.

use std::collections::HashMap;

use coterie_base::working_memory::{Consumer, Reservation};
use coterie_protocol::RespVersion;
use coterie_protocol::text::parse_u64;
use coterie_search::{CursorOptions, Results};

use super::access::{Permissions, READ};
use super::{Search, build_reply, find, refusal};
use crate::executor::{CommandError, CommandResult, Control, reply_limit};
use crate::lock::Mutex;
use crate::node::Node;

pub(super) const CURSORS_MAX: usize = 128;
/// How long a cursor is kept without a read, in milliseconds. `MAXIDLE` can only shorten that.
const IDLE_MS_MAX: u64 = 300_000;

/// Counts rows that stay in a cursor. Those hold working memory for minutes, so they must leave half of it to commands.
fn reserve_quota(node: &Node, bytes: usize) -> Result<Reservation, CommandError> {
    let (quota, limit) = (
        &Search::of(node).cursor_quota,
        node.engine.working_memory().limit() / 2,
    );
    quota.set_limit(limit);
    let mut reservation = quota.reservation(Consumer::Query);
    match reservation.try_grow(bytes) {
        Ok(()) => Ok(reservation),
        Err(_) => Err(CommandError::Line(format!(
            "OOM This command needs {bytes} bytes, and the cursors of this node would take more than {limit}, which is half of \
             max-working-memory. Load fewer fields, or close other cursors"
        ).into())),
    }
}

struct Cursor {
    results: Results,
    _quota: Reservation,
    page_rows: usize,
    idle_ms: u64,
    read_ms: u64,
}

/// The cursors of one index.
#[derive(Default)]
pub struct Cursors(Mutex<HashMap<u64, Cursor>>);

impl Cursors {
    pub(super) fn len(&self) -> usize {
        self.0.lock().len()
    }

    pub fn drop_idle(&self, now_ms: u64) {
        let mut all = self.0.lock();
        let idle = Vec::from_iter(all.extract_if(|_, it| it.is_idle(now_ms)));
        // Freeing many rows takes long.
        drop(all);
        drop(idle);
    }

    /// Returns the first page, and keeps the others. A hybrid query gets a cursor for each of its searches instead.
    pub fn open(
        &self,
        node: &Node,
        mut results: Results,
        options: CursorOptions,
        (resp, limit): (RespVersion, usize),
    ) -> Result<Vec<u8>, CommandError> {
        let by_vector = results.split_hybrid().map_err(refusal)?;
        if self.len() + usize::from(by_vector.is_some()) >= CURSORS_MAX {
            return Err(CommandError::err(format_args!(
                "INDEX_CURSOR_LIMIT of {CURSORS_MAX} has been reached for an index"
            )));
        }
        // JavaScript and Lua keep integers of this size exactly.
        let new_id = || rand::random_range(1..1u64 << 48);
        let Some(by_vector) = by_vector else {
            let (id, mut cursor) = (
                new_id(),
                Cursor::new(node, results, options, options.count)?,
            );
            return Ok(build_reply(node, (resp, limit), |reply| {
                // An error names no cursor, so none may stay behind.
                if cursor.results.write_page(cursor.page_rows, id, reply) && !reply.has_overflowed()
                {
                    self.0.lock().insert(id, cursor);
                }
            }));
        };
        let cursors = [
            ("SEARCH", Cursor::new(node, results, options, 0)?),
            ("VSIM", Cursor::new(node, by_vector, options, 0)?),
        ];
        Ok(reply_limit::build(resp, limit, |reply| {
            reply.map(cursors.len());
            for (name, cursor) in cursors {
                let id = new_id();
                self.0.lock().insert(id, cursor);
                reply.simple(name);
                reply.integer(id as i64);
            }
        }))
    }

    fn take(&self, id: u64, now_ms: u64) -> Option<Cursor> {
        let cursor = self.0.lock().remove(&id);
        cursor.filter(|it| !it.is_idle(now_ms))
    }
}

impl Cursor {
    /// Makes a cursor, whose first `sent` rows are written at once and so need no room.
    fn new(
        node: &Node,
        results: Results,
        options: CursorOptions,
        sent: usize,
    ) -> Result<Cursor, CommandError> {
        let asked = options.max_idle.filter(|it| *it > 0);
        let quota = reserve_quota(node, results.sizes().skip(sent).sum())?;
        Ok(Cursor {
            results,
            _quota: quota,
            page_rows: options.count,
            idle_ms: asked.map_or(IDLE_MS_MAX, |it| it.min(IDLE_MS_MAX)),
            read_ms: node.now_ms(),
        })
    }

    fn is_idle(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.read_ms) > self.idle_ms
    }
}

fn id(call: &Control<'_, '_>) -> Result<u64, CommandError> {
    parse_u64(call.request.arg(3)).ok_or(CommandError::line("ERR Bad cursor ID"))
}

/// `FT.CURSOR READ index cursor [COUNT count]`
pub fn read(call: &mut Control<'_, '_>) -> CommandResult {
    let index = find(call.node, call.session.origin.database, call.request.arg(2))?;
    Permissions::of(call).admit(call.node, &index.definition, READ)?;
    let (id, request) = (id(call)?, call.request);
    let count = match request.len() {
        4 => 0,
        6 if request.arg(4).eq_ignore_ascii_case(b"count") => {
            parse_u64(request.arg(5)).ok_or(CommandError::NotInteger)?
        }
        _ => return Err(CommandError::Syntax),
    };
    let missing = || CommandError::err(format_args!("Cursor not found, id: {id}"));
    let mut cursor = index.cursors.take(id, call.now_ms).ok_or_else(missing)?;
    if count > 0 {
        cursor.page_rows = usize::try_from(count).unwrap_or(usize::MAX);
    }
    cursor.read_ms = call.now_ms;
    let limit = reply_limit::of_clients(&call.node.config.load());
    let page = build_reply(call.node, (call.reply.version(), limit), |reply| {
        if cursor.results.write_page(cursor.page_rows, id, reply) {
            index.cursors.0.lock().insert(id, cursor);
            // The indexer may have stopped looking for idle cursors while this one was out.
            index.work.notify_one();
        }
    });
    call.reply.raw(&page);
    Ok(())
}

/// `FT.CURSOR DEL index cursor`
pub fn delete(call: &mut Control<'_, '_>) -> CommandResult {
    let index = find(call.node, call.session.origin.database, call.request.arg(2))?;
    Permissions::of(call).admit(call.node, &index.definition, READ)?;
    let cursor = index.cursors.take(id(call)?, call.now_ms);
    cursor.ok_or(CommandError::line("ERR Cursor does not exist"))?;
    call.reply.ok();
    Ok(())
}
