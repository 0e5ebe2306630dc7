//! Defragmentation of a locked partition. It changes no key and no memory account, so each replica does it for itself.

use coterie_base::allocator::defragment::{Defragment, Defragmenter, Progress};

use crate::{Partition, PartitionGuard};

impl Defragment for PartitionGuard<'_> {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        self.subpartitions.defragment(defragmenter)
    }
}

impl Defragment for Partition {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        self.databases.as_mut_slice().defragment(defragmenter)
    }
}
