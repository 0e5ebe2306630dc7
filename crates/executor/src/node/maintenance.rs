//! The thread that updates the derived state of module values, such as the graphs of vector sets.

use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use coterie_base::supervision::vital_thread;
use coterie_store::partition::maintenance::Turn;

use crate::node::Node;

/// Pause after a key that a long command holds.
const BUSY_PAUSE: Duration = Duration::from_millis(2);

/// Starts the thread, which sleeps while no value needs it, and ends with the node.
pub fn start(node: &Node) -> io::Result<()> {
    let engine = Arc::downgrade(&node.engine);
    // It keeps the normal priority, since commands may wait for the state that it works on.
    let maintainer = vital_thread("maintenance", move || {
        coterie_base::allocator::arena::join();
        let next = || {
            let engine = engine.upgrade().filter(|it| !it.tiering().is_closed())?;
            Some(engine.store().next_maintenance())
        };
        while let Some(turn) = next() {
            match turn {
                Turn::Idle => thread::park(),
                Turn::Busy => thread::sleep(BUSY_PAUSE),
                Turn::Values(values) => values.iter().for_each(|it| it.maintain()),
            }
        }
    })?;
    node.engine.store().attach_maintainer(maintainer.thread());
    Ok(())
}
