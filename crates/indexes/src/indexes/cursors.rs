//! `FT.CURSOR`: the rows of aggregations that clients read in pages. A cursor stays on its node, and ends with its index.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use coterie_protocol::text::parse_u64;
use coterie_protocol::{ReplyWriter, RespVersion};
use coterie_search::{CursorOptions, Results};

use super::access::{Permissions, READ};
use super::{Search, find};
use crate::executor::{CommandError, CommandResult, Control, reply_limit};
use crate::lock::Mutex;
use crate::node::Node;

pub(super) const CURSORS_MAX: usize = 128;
/// How long a cursor is kept without a read, in milliseconds. `MAXIDLE` can only shorten that.
const IDLE_MS_MAX: u64 = 300_000;
/// Cursors may take a tenth of `maxmemory`.
const MEMORY_PART: u64 = 10;

/// A cursor's part of the memory of all cursors, which is given back when it ends.
struct Room {
    total: Arc<AtomicUsize>,
    bytes: usize,
}

impl Room {
    /// Reserves the memory for rows of these sizes. Without a limit, cursors could evict all keys.
    fn reserve(node: &Node, sizes: impl Iterator<Item = usize>) -> Result<Room, CommandError> {
        let config = node.config.load();
        let limit = match config.maxmemory {
            0 => reply_limit::of_server(&config),
            bytes => usize::try_from(bytes / MEMORY_PART).unwrap_or(usize::MAX),
        };
        let mut room = Room {
            total: Search::of(node).cursor_bytes.clone(),
            bytes: 0,
        };
        for bytes in sizes {
            room.bytes += bytes;
            if room.total.fetch_add(bytes, Relaxed) + bytes > limit {
                return Err(CommandError::err(format_args!(
                    "The cursors of this node would take more than {limit} bytes. Load fewer fields, or close other cursors"
                )));
            }
        }
        Ok(room)
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Relaxed);
    }
}

struct Cursor {
    results: Results,
    _room: Room,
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
        let by_vector = results.split_hybrid();
        if self.len() + usize::from(by_vector.is_some()) >= CURSORS_MAX {
            return Err(CommandError::err(format_args!(
                "INDEX_CURSOR_LIMIT of {CURSORS_MAX} has been reached for an index"
            )));
        }
        // JavaScript and Lua keep integers of this size exactly.
        let new_id = || rand::random_range(1..1u64 << 48);
        let Some(by_vector) = by_vector else {
            let cursor = Cursor::new(node, results, options, options.count)?;
            return Ok(reply_limit::build(resp, limit, |reply| {
                self.write_page(new_id(), cursor, reply)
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

    fn write_page(&self, id: u64, mut cursor: Cursor, reply: &mut ReplyWriter<'_>) {
        if cursor.results.write_page(cursor.page_rows, id, reply) {
            self.0.lock().insert(id, cursor);
        }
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
        let room = Room::reserve(node, results.sizes().skip(sent))?;
        Ok(Cursor {
            results,
            _room: room,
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
    index.cursors.write_page(id, cursor, call.reply);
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
