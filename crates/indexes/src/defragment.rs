//! Lets defragmentation walk over the indexes between their queries.

use std::sync::{Arc, Weak};

use coterie_base::allocator::defragment::{Defragment, Defragmenter, Paused, Progress};
use coterie_executor::node::Node;

use crate::Search;
use crate::live::LiveIndex;

/// An index that is locked or pinned for so many steps in a row is left to the next pass.
const BUSY_STEPS_MAX: u32 = 200;

struct IndexWalk {
    index: Weak<LiveIndex>,
    busy_steps: u32,
}

/// Returns a walk over each index, which locks it for one step at a time.
pub fn to_defragment(node: &Node) -> impl Iterator<Item = Box<dyn Defragment + Send>> {
    Search::of(node).all().into_iter().map(|index| {
        let index = Arc::downgrade(&index);
        Box::new(IndexWalk {
            index,
            busy_steps: 0,
        }) as Box<dyn Defragment + Send>
    })
}

impl Defragment for IndexWalk {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        let index = self.index.upgrade();
        let Some(index) = index.filter(|_| self.busy_steps < BUSY_STEPS_MAX) else {
            return Ok(());
        };
        let Some(mut contents) = index.try_contents_mut().filter(|it| !it.is_pinned()) else {
            self.busy_steps += 1;
            return Err(Paused);
        };
        self.busy_steps = 0;
        contents.defragment(defragmenter)
    }
}
