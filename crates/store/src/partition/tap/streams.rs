//! Finds the commands for a change of a stream or its consumer groups. Where Redis would refuse one, the key is sent whole.

use std::ops::Bound;

use super::{About, digits};
use crate::effect::Effect;
use crate::value::cold::Wait;
use crate::{
    Attribute, ColdPage, GroupState, PendingState, StreamId, StreamMark, StreamView, decode_fields,
};

fn text(id: StreamId) -> Vec<u8> {
    format!("{}-{}", id.ms, id.sequence).into_bytes()
}

/// Returns `None` if a page can't be read. It is usually loaded, because of [`cold_to_tell`].
fn load(page: Option<&ColdPage>) -> Option<()> {
    page.map_or(Some(()), |it| it.load(Wait::Block).ok())
}

/// Returns the page that telling a new value of an attribute reads.
pub(super) fn cold_to_tell<'a>(
    stream: StreamView<'a>,
    name: &[u8],
    value: &[u8],
) -> Option<&'a ColdPage> {
    match Attribute::decode(name)? {
        Attribute::Mark => {
            let after = Bound::Excluded(StreamMark::decode(value)?.last_id);
            stream.cold_across(after, Bound::Unbounded).next()
        }
        Attribute::Group(group) if stream.group(group).is_none() => stream.cold_for_mark(),
        Attribute::Pending(_, id) => stream.cold_with(id),
        _ => None,
    }
}

pub(super) fn propagate(out: &mut About<'_>, stream: Option<StreamView<'_>>, effect: &Effect<'_>) {
    let told = match (*effect, stream) {
        (Effect::ElementSet { element, value, .. }, _) => {
            add(out, stream, StreamId::from_bytes(element), value)
        }
        (Effect::ElementDelete { element, .. }, Some(_)) => {
            out.join("XDEL", &[&text(StreamId::from_bytes(element))]);
            Some(())
        }
        (Effect::StreamTrim { below, .. }, Some(_)) => {
            out.say("XTRIM", &[b"MINID", &text(StreamId::from_bytes(&below))]);
            Some(())
        }
        (Effect::AttributeSet { name, value, .. }, Some(stream)) => set(out, stream, name, value),
        (Effect::AttributeDelete { name, .. }, Some(stream)) => unset(out, stream, name),
        _ => None,
    };
    if told.is_none() {
        out.restate();
    }
}

fn add(
    out: &mut About<'_>,
    stream: Option<StreamView<'_>>,
    id: StreamId,
    fields: &[u8],
) -> Option<()> {
    let last = match out.marked() {
        Some(known) => std::mem::replace(known, id),
        None => stream.map_or(StreamId::MIN, StreamView::last_id),
    };
    (id > last).then(|| xadd(out, id, decode_fields(fields)))
}

fn xadd<'f>(out: &mut About<'_>, id: StreamId, fields: impl Iterator<Item = &'f [u8]>) {
    let (id, fields) = (text(id), Vec::from_iter(fields));
    out.say("XADD", &[&[&id[..]], &fields[..]].concat());
}

/// Adds all entries to a stream that has none at the replicas.
pub(super) fn propagate_entries(out: &mut About<'_>, stream: StreamView<'_>) {
    for (id, fields) in stream.entries(0..stream.len()) {
        xadd(out, id, fields);
    }
    // `XSETID` refuses counters that contradict the entries.
    let mut mark = stream.mark();
    mark.max_deleted_id = mark.max_deleted_id.min(mark.last_id);
    mark.entries_added = mark.entries_added.max(stream.len() as u64);
    xsetid(out, &mark);
}

fn set(out: &mut About<'_>, stream: StreamView<'_>, name: &[u8], value: &[u8]) -> Option<()> {
    // Replicas do not get the receipts of idempotent adds, which a copy of the key lacks as well.
    let Some(attribute) = Attribute::decode(name) else {
        return Some(());
    };
    match attribute {
        Attribute::Mark => {
            let (old, new) = (stream.written_mark(), StreamMark::decode(value)?);
            // Newer servers refuse a last ID below one that they have deleted, which only a lowered mark can lead to.
            if new.last_id < stream.last_id() || new.max_deleted_id < old.max_deleted_id {
                return None;
            }
            // It comes before the entry that it counts, which Redis would then refuse.
            out.mark(stream.last_id());
        }
        Attribute::Group(group) => {
            let state = GroupState::decode(value)?;
            let read = state.entries_read.map_or_else(|| digits(-1), digits);
            let subcommand = match stream.group(group) {
                Some(_) => "SETID",
                // Newer servers would lower the count to what they know of.
                None if out.marked().is_some() => return None,
                None if state.entries_read.is_none() => "CREATE",
                None => {
                    load(stream.cold_for_mark())?;
                    (state.entries_read <= Some(stream.mark().entries_added)).then_some("CREATE")?
                }
            };
            let id = text(state.last_delivered);
            out.group(subcommand, &[group, &id, b"ENTRIESREAD", &read]);
        }
        Attribute::Consumer(group, consumer) => {
            if stream.group(group)?.consumer(consumer).is_none() {
                out.group("CREATECONSUMER", &[group, consumer]);
            }
        }
        Attribute::Pending(group, id) => {
            load(stream.cold_with(id))?;
            stream.group(group).and(stream.fields(id))?;
            let state = PendingState::decode(value)?;
            let (id, time) = (text(id), digits(state.delivery_time()));
            let deliveries = digits(state.deliveries);
            let claim: [&[u8]; 4] = [group, state.consumer, b"0", &id];
            let options: [&[u8]; 6] = [
                b"TIME",
                &time,
                b"RETRYCOUNT",
                &deliveries,
                b"FORCE",
                b"JUSTID",
            ];
            out.say("XCLAIM", &[&claim[..], &options].concat());
        }
    }
    Some(())
}

fn unset(out: &mut About<'_>, stream: StreamView<'_>, name: &[u8]) -> Option<()> {
    let Some(attribute) = Attribute::decode(name) else {
        return Some(());
    };
    match attribute {
        Attribute::Mark => return None,
        Attribute::Group(group) => out.group("DESTROY", &[group]),
        // They went with their group.
        Attribute::Consumer(group, _) | Attribute::Pending(group, _)
            if stream.group(group).is_none() => {}
        Attribute::Consumer(group, consumer) => out.group("DELCONSUMER", &[group, consumer]),
        Attribute::Pending(group, id) => out.say("XACK", &[group, &text(id)]),
    }
    Some(())
}

pub(super) fn propagate_mark(out: &mut About<'_>, stream: StreamView<'_>) {
    if load(stream.cold_for_mark()).is_none() {
        return out.restate();
    }
    let mark = stream.mark();
    if mark.last_id < mark.max_deleted_id || mark.entries_added < stream.len() as u64 {
        return out.restate();
    }
    xsetid(out, &mark);
}

fn xsetid(out: &mut About<'_>, mark: &StreamMark) {
    let (added, deleted) = (digits(mark.entries_added), text(mark.max_deleted_id));
    let last = text(mark.last_id);
    out.say(
        "XSETID",
        &[&last, b"ENTRIESADDED", &added, b"MAXDELETEDID", &deleted],
    );
}
