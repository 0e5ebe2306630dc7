//! `DEBUG COSTS`: the counters that the cost sweep reads around each request, in the format of `INFO`.

use std::sync::atomic::Ordering::Relaxed;

use coterie_base::allocator::peak;
use coterie_executor::Control;
use coterie_protocol::PartitionId;

use super::{Outcome, answer};

pub(super) fn costs(call: &mut Control<'_, '_>) -> Outcome {
    // Locking a partition waits for the changes that a follower has logged but not yet applied.
    for number in 0..call.node.engine.store().layout().count() {
        call.view().look_at_all(PartitionId(number), &mut |_| {});
    }
    let (node, allocated) = (&call.node, peak::take());
    let (store, pool) = (node.engine.store(), node.engine.working_memory());
    let messages = (node.replication()).map_or(0, |it| it.transport.messages_received());
    let counts = [
        ("working_memory_peak", pool.peak() as u64),
        ("working_memory_used", pool.used() as u64),
        ("used_memory_dataset", store.allocated_bytes() as u64),
        ("total_net_repl_input_bytes", node.link_bytes().0),
        ("total_net_repl_input_messages", messages),
        ("evicted_keys", node.statistics.evicted_keys.load(Relaxed)),
        ("lazyfree_pending_objects", node.engine.reclaimed().0),
        ("maintenance_pending_keys", store.unmaintained_keys() as u64),
    ];
    pool.reset_peak();
    let mut text = format!("log_appended:{}\r\n", node.engine.log().appended());
    text.extend(counts.map(|(name, count)| format!("{name}:{count}\r\n")));
    text.extend(allocated.map(|bytes| format!("allocated_peak:{bytes}\r\n")));
    Ok(answer(call.session.origin.resp, |reply| {
        reply.bulk(text.as_bytes())
    }))
}
