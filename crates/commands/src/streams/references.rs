//! Deleting entries with regard to the consumer groups that still need them: `XDELEX`, `XACKDEL`, and the options
//! `KEEPREF`, `DELREF` and `ACKED`, which trimming has too.

use std::collections::BTreeSet;
use std::ops::Range;

use coterie_base::events::EventClasses;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::Request;
use coterie_protocol::text::parse_i64;
use coterie_store::{StreamId, StreamView};

use super::change::Change;
use super::id::id;
use super::stream;

const NOT_FOUND: i64 = -1;
const DELETED: i64 = 1;
const STILL_NEEDED: i64 = 2;

/// How a deletion treats the groups of a stream.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub enum References {
    /// `KEEPREF`: a deleted entry stays pending.
    #[default]
    Keep,
    /// `DELREF`: a deleted entry is no longer pending in any group.
    Delete,
    /// `ACKED`: an entry is deleted only if every group has read and acknowledged it.
    Respect,
}

impl References {
    /// Returns the treatment that an option name stands for.
    pub fn of(word: &[u8]) -> Option<Self> {
        let is = |name: &[u8]| word.eq_ignore_ascii_case(name);
        match () {
            () if is(b"keepref") => Some(References::Keep),
            () if is(b"delref") => Some(References::Delete),
            () if is(b"acked") => Some(References::Respect),
            () => None,
        }
    }
}

/// Whether a group has yet to read or acknowledge an entry. `settled` is a group that acknowledges it now.
pub fn is_needed(stream: StreamView<'_>, id: StreamId, settled: Option<&[u8]>) -> bool {
    stream.groups().any(|(name, group)| {
        group.state().last_delivered < id
            || settled != Some(name) && group.pending().contains_key(&id)
    })
}

/// Parses the options from this position on. Returns the treatment of groups and the positions of the ids.
fn options(
    request: Request<'_>,
    mut at: usize,
) -> Result<(References, Range<usize>), CommandError> {
    let (mut references, mut ids) = (None, None);
    while let Some(word) = request.get(at) {
        at += 1;
        if let (None, Some(given)) = (references, References::of(word)) {
            references = Some(given);
        } else if word.eq_ignore_ascii_case(b"ids") && at < request.len() {
            let count = parse_i64(request.arg(at)).filter(|count| *count > 0);
            let count = count.ok_or(CommandError::line(
                "ERR Number of IDs must be a positive integer",
            ))?;
            let first = at + 1;
            if count as u64 > (request.len() - first) as u64 {
                return Err(CommandError::line(
                    "ERR The `numids` parameter must match the number of arguments",
                ));
            }
            at = first + count as usize;
            ids = Some(first..at);
        } else {
            return Err(CommandError::Syntax);
        }
    }
    let ids = ids.ok_or(CommandError::line("ERR IDS option is required"))?;
    Ok((references.unwrap_or_default(), ids))
}

/// `XDELEX`: deletes entries, and tells for each id what happened.
pub fn xdelex(call: &mut Call<'_, '_>) -> CommandResult {
    delete(call, None)
}

/// `XACKDEL`: acknowledges entries for a group and deletes them, and tells for each id what happened.
pub fn xackdel(call: &mut Call<'_, '_>) -> CommandResult {
    delete(call, Some(call.request.arg(2)))
}

fn delete(call: &mut Call<'_, '_>, group: Option<&[u8]>) -> CommandResult {
    let request = call.request;
    let key = request.arg(1);
    let is_eventually_consistent = call.transaction.is_eventually_consistent();
    let loader = call.loader();
    let found = stream(call.transaction, call.database, key)?;
    let (references, ids) = options(request, 2 + usize::from(group.is_some()))?;
    call.reply.array(ids.len());
    let Some(stream) = found.filter(|stream| group.is_none_or(|name| stream.group(name).is_some()))
    else {
        ids.for_each(|_| call.reply.integer(NOT_FOUND));
        return Ok(());
    };
    loader.load_ids(
        stream,
        ids.clone().filter_map(|at| id(request.arg(at)).ok()),
    )?;
    let mut deletion = Deletion {
        stream,
        references,
        group,
        named: BTreeSet::new(),
        settled: Change::new(call.node),
        gone: BTreeSet::new(),
    };
    for at in ids {
        call.reply.integer(deletion.decide(id(request.arg(at))?));
    }
    let Deletion {
        settled: mut change,
        named,
        gone,
        ..
    } = deletion;
    if let Some(last) = gone.last() {
        let mut mark = loader.mark(stream)?;
        mark.max_deleted_id = mark.max_deleted_id.max(*last);
        change.mark(&mark);
    }
    // As with `XDEL`, missing entries are deleted too unless there is a condition: another replica may have them.
    let deletes_all =
        is_eventually_consistent && group.is_none() && references != References::Respect;
    let deleted = if deletes_all { &named } else { &gone };
    deleted.iter().for_each(|id| change.delete(*id));
    change.make(call, key)?;
    if !gone.is_empty() {
        call.notify(EventClasses::STREAM, "xdel", key);
    }
    Ok(())
}

/// The decisions of one `XDELEX` or `XACKDEL`.
struct Deletion<'a> {
    stream: StreamView<'a>,
    references: References,
    /// The group that acknowledges the entries.
    group: Option<&'a [u8]>,
    named: BTreeSet<StreamId>,
    /// Removals from the pending entries of groups.
    settled: Change,
    gone: BTreeSet<StreamId>,
}

impl Deletion<'_> {
    /// Decides what becomes of an entry, and returns the reply for it.
    fn decide(&mut self, id: StreamId) -> i64 {
        let stream = self.stream;
        let is_first = self.named.insert(id);
        if let Some(name) = self.group {
            let is_pending = stream
                .group(name)
                .is_some_and(|group| group.pending().contains_key(&id));
            if !is_first || !is_pending {
                return NOT_FOUND;
            }
            self.settled.settle(name, id);
        }
        if self.references == References::Respect && is_needed(stream, id, self.group) {
            return STILL_NEEDED;
        }
        if self.references == References::Delete && is_first {
            let others = stream.groups().filter(|(name, _)| self.group != Some(name));
            for (name, _) in others.filter(|(_, group)| group.pending().contains_key(&id)) {
                self.settled.settle(name, id);
            }
        }
        let deletes = stream.fields(id).is_some() && self.gone.insert(id);
        if deletes || self.group.is_some() {
            DELETED
        } else {
            NOT_FOUND
        }
    }
}
