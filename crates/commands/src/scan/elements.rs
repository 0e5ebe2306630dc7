//! `HSCAN`, `SSCAN`, `ZSCAN`: return the elements of a collection, a few with each call.

use coterie_executor::call::offload_policy::OffloadPolicy;
use coterie_executor::clients::reply_memory::ReplyMemory;
use coterie_executor::node::Node;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::text::glob::{self, Case};
use coterie_protocol::{ReplyWriter, Request};
use coterie_store::{Kind, POSITION_BITS};

use super::ScanOptions;

/// Bits of a cursor that are used. Even a cursor that no call has returned is a valid position.
const CURSOR_MASK: u64 = (1 << POSITION_BITS) - 1;

/// Parses the cursor of such a command.
pub fn element_cursor(call: &Call<'_, '_>) -> Result<u64, CommandError> {
    let text = super::walk::checked_cursor(call.node, call.request.arg(2))?;
    Ok(super::parse_cursor(text)? & CURSOR_MASK)
}

/// Replies with the elements that `walk` visits. `walk` receives the minimum number of elements to visit and a function
/// to call with each element and its value, and returns the next cursor. `None` stands for a missing collection.
pub fn elements<W>(
    request: Request<'_>,
    kind: Kind,
    (node, offload_policy): (&Node, &OffloadPolicy),
    reply: &mut ReplyWriter<'_>,
    walk: Option<W>,
) -> CommandResult
where
    W: FnOnce(usize, &mut dyn FnMut(&[&[u8]])) -> Option<u64>,
{
    let Some(walk) = walk else {
        // For a missing key, Redis ignores the options.
        reply.array(2);
        reply.bulk(b"0");
        reply.array(0);
        return Ok(());
    };
    let options = ScanOptions::parse(request, 3, Some(kind))?;
    offload_policy.allow_elements(options.count)?;
    let mut found = Vec::new();
    let mut memory = ReplyMemory::new(node.engine.working_memory());
    let mut writer = reply.part(&mut found).within(&mut memory);
    let (mut length, mut bytes) = (0, 0);
    let next = walk(options.count, &mut |parts| {
        let name = parts.first().copied().unwrap_or_default();
        if options
            .pattern
            .is_none_or(|pattern| glob::matches(pattern, name, Case::Sensitive))
        {
            let parts = if options.names_only {
                &parts[..1]
            } else {
                parts
            };
            bytes += parts.iter().map(|part| part.len()).sum::<usize>();
            if offload_policy.allow_bytes(bytes).is_ok() {
                parts.iter().for_each(|part| writer.bulk(part));
            }
            length += parts.len();
        }
    });
    offload_policy.allow_bytes(bytes)?;
    reply.array(2);
    reply.bulk_display(next.unwrap_or(0));
    reply.array(length);
    reply.append(&writer);
    memory
        .take_refusal()
        .map_or(Ok(()), |refusal| Err(refusal.into()))
}
