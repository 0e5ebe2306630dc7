//! Tells whether a client that waits for a stream would get a reply, without executing its request.

use coterie_protocol::Request;
use coterie_store::{Entry, StreamId, StreamView};

use super::id::id;
use super::read::Reading;

/// Returns whether a blocked `XREAD` or `XREADGROUP` would be answered if it had its turn for a key with this entry.
pub(crate) fn has_reply(
    request: Request<'_>,
    key: &[u8],
    entry: Option<&Entry>,
    now_ms: u64,
) -> bool {
    // It was accepted when it began to wait.
    let Ok(reading) = Reading::parse(request, true) else {
        return true;
    };
    let stream = entry.and_then(Entry::stream);
    let Some((group, _)) = reading.group else {
        let named = (0..reading.keys.len()).filter(|index| reading.key(request, *index) == key);
        // With `+`, any entry will do.
        let mut ids = named.map(|index| id(reading.id(request, index)).unwrap_or(StreamId::MIN));
        let after = ids.find(|after| *after != StreamId::MAX);
        return stream
            .zip(after)
            .is_some_and(|(stream, after)| has_entry_after(stream, after));
    };
    // Without its stream or its group, it gets an error.
    let Some((stream, group)) = stream.and_then(|it| Some((it, it.group(group)?))) else {
        return true;
    };
    let is_idle_until = |until_ms| {
        let mut pending = group.pending().iter();
        // The request itself finds out whether an entry on disk exists.
        let may_exist = |id| {
            stream.cold_with(id).is_some_and(|it| !it.is_loaded()) || stream.fields(id).is_some()
        };
        pending.any(|(id, it)| it.delivered_ms <= until_ms && may_exist(*id))
    };
    let until_ms = reading
        .min_idle_ms
        .and_then(|idle| now_ms.checked_sub(idle));
    has_entry_after(stream, group.state().last_delivered) || until_ms.is_some_and(is_idle_until)
}

fn has_entry_after(stream: StreamView<'_>, id: StreamId) -> bool {
    stream.top_id() > id
}
