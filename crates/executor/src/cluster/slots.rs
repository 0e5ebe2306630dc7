//! Counts the slots that clients can use.

use super::{ClusterView, Liveness, Serving};

/// Number of slots, by whether clients can use them through this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Slots {
    /// Slots of which enough replicas answer.
    pub ok: usize,
    /// Slots that can be read but not written, because this node's log accepts nothing; or that can be used only if
    /// suspected replicas are alive.
    pub doubtful: usize,
    /// Slots of which too few replicas answer to read or to write.
    pub failed: usize,
    /// Number of partitions that can't be read.
    pub unreadable: usize,
    /// Number of partitions that can't be written.
    pub unwritable: usize,
}

impl Slots {
    /// Counts the slots of all partitions.
    pub fn count(view: &ClusterView) -> Slots {
        let partitions = view.partitions();
        let mut slots = Slots::default();
        for partition in partitions.iter() {
            let serving = view.serving(partition);
            let state = match state(serving) {
                Liveness::Up => &mut slots.ok,
                Liveness::Suspect => &mut slots.doubtful,
                Liveness::Down => &mut slots.failed,
            };
            *state += partitions.slots(partition).len();
            slots.unreadable += usize::from(!serving.can_read());
            slots.unwritable += usize::from(!serving.can_write());
        }
        slots
    }
}

/// Returns the state of a partition's slots. Slots that can be read have not failed merely because a log is full:
/// clients consider a node useless that reports `fail`, and Redis continues to serve when its disk is full.
fn state(serving: Serving) -> Liveness {
    let replicas = serving.read.max(serving.write);
    match serving.is_refused {
        true => replicas.max(Liveness::Suspect),
        false => replicas,
    }
}
