//! `FT.CURSOR`: the rows of aggregations that clients read in pages. A cursor stays on its node, and ends with its index.

use std::collections::HashMap;
use std::sync::Arc;

use coterie_base::lock::Mutex;
use coterie_base::offload::offload;
use coterie_base::working_memory::{Consumer, Reservation};
use coterie_executor::node::Node;
use coterie_executor::reply::limit;
use coterie_executor::session::Origin;
use coterie_executor::{CommandError, CommandResult, Control, Deferred};
use coterie_protocol::text::parse_u64;
use coterie_protocol::{Request, RespVersion};
use coterie_search::{CursorOptions, Query, Results};

use crate::access::{Permissions, READ};
use crate::cluster::Inquiry;
use crate::live::LiveIndex;
use crate::pages::{Page, Unread};
use crate::question::Answers;
use crate::{Search, build_reply, find, refusal, reservation};

pub(crate) const CURSORS_MAX: usize = 128;
/// How long a cursor is kept without a read, in milliseconds. `MAXIDLE` can only shorten that.
const IDLE_MS_MAX: u64 = 300_000;

/// Counts the rows or keys that stay in a cursor. Those hold working memory for minutes, so they must leave half of it to commands.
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

/// The protocol and the largest size of a reply.
type Form = (RespVersion, usize);

/// That which a client has yet to read.
enum Rest {
    Rows(Results),
    Keys(Unread, Reservation),
}

struct Cursor {
    id: u64,
    rest: Rest,
    _quota: Reservation,
    page_rows: usize,
    idle_ms: u64,
    read_ms: u64,
    /// Whether its client has been told its id. If not, it must not stay behind after an error.
    is_known: bool,
}

/// The cursors of one index, except for those that are being read.
#[derive(Default)]
pub struct Cursors(Mutex<HashMap<u64, Cursor>>);

impl Cursors {
    pub(crate) fn len(&self) -> usize {
        self.0.lock().len()
    }

    pub fn drop_idle(&self, now_ms: u64) {
        let mut all = self.0.lock();
        let idle = Vec::from_iter(all.extract_if(|_, it| it.is_idle(now_ms)));
        // Freeing many rows takes long.
        drop(all);
        drop(idle);
    }

    fn check_room(&self, count: usize) -> CommandResult {
        match self.len() + count <= CURSORS_MAX {
            true => Ok(()),
            false => Err(CommandError::err(format_args!(
                "INDEX_CURSOR_LIMIT of {CURSORS_MAX} has been reached for an index"
            ))),
        }
    }

    fn take(&self, id: u64, now_ms: u64) -> Option<Cursor> {
        let cursor = self.0.lock().remove(&id);
        cursor.filter(|it| !it.is_idle(now_ms))
    }

    fn take_to_read(
        &self,
        id: u64,
        page_rows: Option<usize>,
        now_ms: u64,
    ) -> Result<Cursor, CommandError> {
        let missing = || CommandError::err(format_args!("Cursor not found, id: {id}"));
        let mut cursor = self.take(id, now_ms).ok_or_else(missing)?;
        cursor.page_rows = page_rows.unwrap_or(cursor.page_rows);
        Ok(cursor)
    }

    fn has_keys(&self, id: u64) -> bool {
        (self.0.lock().get(&id)).is_some_and(|it| matches!(it.rest, Rest::Keys(..)))
    }
}

/// Returns the first page, and keeps the others. A hybrid query gets a cursor for each of its searches instead.
pub(crate) fn open(
    node: &Node,
    index: &LiveIndex,
    mut results: Results,
    options: CursorOptions,
    (resp, limit): Form,
) -> Result<Vec<u8>, CommandError> {
    // The rows that are written at once need no room.
    let cursor = |results: Results, written: usize| {
        let bytes = results.sizes().skip(written).sum();
        Cursor::new(node, Rest::Rows(results), bytes, options)
    };
    let by_vector = results.split_hybrid().map_err(refusal)?;
    (index.cursors).check_room(1 + usize::from(by_vector.is_some()))?;
    let Some(by_vector) = by_vector else {
        return cursor(results, options.count)?.reply(node, index, Ok(None), (resp, limit));
    };
    let cursors = [
        ("SEARCH", cursor(results, 0)?),
        ("VSIM", cursor(by_vector, 0)?),
    ];
    Ok(limit::build(resp, limit, |reply| {
        reply.map(cursors.len());
        for (name, cursor) in cursors {
            reply.simple(name);
            reply.integer(cursor.id as i64);
            cursor.keep(node, index);
        }
    }))
}

/// The same for an aggregation of which only the keys have been asked for.
pub(crate) async fn open_with_keys(
    (node, origin): (&Arc<Node>, &Origin),
    inquiry: &Inquiry,
    query: &Query,
    answers: Answers,
) -> Result<Vec<u8>, CommandError> {
    inquiry.index.usage.count_query(query);
    query.check_protocol(origin.resp).map_err(refusal)?;
    inquiry.index.cursors.check_room(1)?;
    let keys = answers.whole()?.names;
    let (unread, mut memory) = (
        Unread::new(keys, inquiry.words.request(), query),
        reservation(node),
    );
    let (bytes, options) = (
        unread.bytes(),
        query.cursor().expect("only a cursor has pages"),
    );
    memory.try_grow(bytes).map_err(refusal)?;
    let cursor = Cursor::new(node, Rest::Keys(unread, memory), bytes, options)?;
    cursor.load_and_reply(node, origin, &inquiry.index).await
}

impl Cursor {
    fn new(
        node: &Node,
        rest: Rest,
        bytes: usize,
        options: CursorOptions,
    ) -> Result<Cursor, CommandError> {
        let asked = options.max_idle.filter(|it| *it > 0);
        Ok(Cursor {
            // JavaScript and Lua keep integers of this size exactly.
            id: rand::random_range(1..1 << 48),
            rest,
            _quota: reserve_quota(node, bytes)?,
            page_rows: options.count,
            idle_ms: asked.map_or(IDLE_MS_MAX, |it| it.min(IDLE_MS_MAX)),
            read_ms: node.now_ms(),
            is_known: false,
        })
    }

    fn is_idle(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.read_ms) > self.idle_ms
    }

    fn unread(&mut self) -> Option<&mut Unread> {
        match &mut self.rest {
            Rest::Rows(_) => None,
            Rest::Keys(unread, _) => Some(unread),
        }
    }

    async fn load_and_reply(
        mut self,
        node: &Arc<Node>,
        origin: &Origin,
        index: &Arc<LiveIndex>,
    ) -> Result<Vec<u8>, CommandError> {
        let count = self.page_rows;
        let page = match self.unread() {
            Some(unread) => (unread.load((node, origin), index, count).await).map(Some),
            None => Ok(None),
        };
        let form = (origin.resp, limit::of_clients(&node.config.load()));
        if !matches!(page, Ok(Some(Page { is_large: true, .. }))) {
            return self.reply(node, index, page, form);
        }
        let (node, index) = (node.clone(), index.clone());
        offload(move || self.reply(&node, &index, page, form)).await
    }

    /// Writes the next page, which has been loaded unless it holds rows. After an error, the same page can be read again.
    fn reply(
        mut self,
        node: &Node,
        index: &LiveIndex,
        page: Result<Option<Page>, CommandError>,
        form: Form,
    ) -> Result<Vec<u8>, CommandError> {
        let (id, count, mut stays) = (self.id, self.page_rows, self.is_known);
        let reply = page.map(|page| {
            build_reply(node, form, |reply| {
                let remains = match (&mut self.rest, page) {
                    (Rest::Rows(results), _) => results.write_page(count, id, reply),
                    (Rest::Keys(unread, memory), page) => {
                        let page = page.expect("keys are loaded first");
                        let remains = unread.write(page, count, id, reply);
                        memory.resize(unread.bytes());
                        remains
                    }
                };
                if !reply.has_overflowed() {
                    stays = remains;
                }
            })
        });
        if stays {
            self.keep(node, index);
        }
        reply
    }

    fn keep(mut self, node: &Node, index: &LiveIndex) {
        (self.read_ms, self.is_known) = (node.now_ms(), true);
        index.cursors.0.lock().insert(self.id, self);
        // The indexer drops idle cursors, and looks for them only while it knows of any.
        index.work.notify_one();
    }
}

fn id(call: &Control<'_, '_>) -> Result<u64, CommandError> {
    parse_u64(call.request.arg(3)).ok_or(CommandError::line("ERR Bad cursor ID"))
}

fn page_rows(request: Request<'_>) -> Result<Option<usize>, CommandError> {
    match request.len() {
        4 => Ok(None),
        6 if request.arg(4).eq_ignore_ascii_case(b"count") => {
            let count = parse_u64(request.arg(5)).ok_or(CommandError::NotInteger)?;
            Ok((count > 0).then(|| usize::try_from(count).unwrap_or(usize::MAX)))
        }
        _ => Err(CommandError::Syntax),
    }
}

/// `FT.CURSOR READ index cursor [COUNT count]`
pub fn read(call: &mut Control<'_, '_>) -> Result<Option<Deferred>, CommandError> {
    let index = find(call.node, call.session.origin.database, call.request.arg(2))?;
    Permissions::of(call).admit(call.node, &index.definition, READ)?;
    let (id, page_rows) = (id(call)?, page_rows(call.request)?);
    let node = call.node;
    let has_keys = index.cursors.has_keys(id);
    if has_keys && (call.transaction.as_ref()).is_some_and(|it| !it.covers_everything()) {
        // A script then starts over with all locks.
        return Err(CommandError::NotLocked);
    }
    if has_keys && call.transaction.is_none() {
        let (node, origin) = (node.clone(), call.session.origin.clone());
        // The cursor stays in its place until then, since a transaction may read it again, or be aborted.
        return Ok(Some(call.defer_encoded(async move {
            let cursor = index.cursors.take_to_read(id, page_rows, node.now_ms())?;
            cursor.load_and_reply(&node, &origin, &index).await
        })));
    }
    let mut cursor = index.cursors.take_to_read(id, page_rows, call.now_ms)?;
    let form = (call.reply.version(), limit::of_clients(&node.config.load()));
    let count = cursor.page_rows;
    let page = cursor
        .unread()
        .map(|it| it.load_under_locks(call, &index, count))
        .transpose();
    call.reply.raw(&cursor.reply(node, &index, page, form)?);
    Ok(None)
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
