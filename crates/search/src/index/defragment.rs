//! Moves the documents and vectors of an index out of sparse slabs.

use coterie_base::allocator::defragment::{Defragment, Defragmenter, Progress};

use super::{Index, Record};

impl Defragment for Index {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        let parts = [
            move_tables,
            move_summaries,
            move_lengths,
            move_vectors,
            move_vector_tables,
        ];
        defragmenter.each(parts, |part, it| part(self, it))
    }
}

fn move_tables(index: &mut Index, defragmenter: &mut Defragmenter) -> Progress {
    defragmenter.parts(&mut [
        &mut index.records,
        &mut index.dictionary,
        &mut index.points,
        &mut index.columns,
        &mut index.expiries,
    ])
}

fn move_summaries(index: &mut Index, defragmenter: &mut Defragmenter) -> Progress {
    index.summaries.move_pages(defragmenter)
}

fn move_lengths(index: &mut Index, defragmenter: &mut Defragmenter) -> Progress {
    index.lengths.move_pages(defragmenter)
}

fn move_vectors(index: &mut Index, defragmenter: &mut Defragmenter) -> Progress {
    defragmenter.each(index.vectors.values_mut(), |field, it| {
        it.each(field.node_range(), |node, it| {
            // Plain bytes have no level in the path.
            field.vector_allocation_mut(node).defragment(it)?;
            field.link_allocations_mut(node).defragment(it)
        })
    })
}

fn move_vector_tables(index: &mut Index, defragmenter: &mut Defragmenter) -> Progress {
    defragmenter.each(
        index.vectors.values_mut(),
        coterie_vector::Index::move_tables,
    )
}

coterie_base::defragment_fields!(Record: key, terms);
