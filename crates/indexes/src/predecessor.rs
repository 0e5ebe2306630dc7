//! Keeps the index of an earlier definition up to date while that of `FT.ALTER` is built, so that queries need not wait.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_executor::node::Node;

use crate::drain::fits_in_maxmemory;
use crate::live::LiveIndex;
use crate::local::Task;
use crate::question::Question;

/// Number of documents up to which queries wait for an added text field, instead of missing its words for a moment.
const AWAITED_DOCUMENTS: usize = 10_000;

impl LiveIndex {
    /// Takes the place of another index, and keeps that or its predecessor if it can answer meanwhile. Returns whether it
    /// keeps that index itself.
    pub fn succeed(&self, node: &Node, replaced: &Arc<LiveIndex>) -> bool {
        let earlier = (replaced.predecessor.load_full()).unwrap_or_else(|| replaced.clone());
        let adds_text = self.definition.text_fields() > earlier.definition.text_fields();
        let is_useful = self.definition.extends(&earlier.definition)
            && earlier.is_built()
            && (!adds_text || earlier.sizes.documents.load(Relaxed) > AWAITED_DOCUMENTS)
            && fits_in_maxmemory(node, earlier.sizes.live_bytes() as u64);
        if !is_useful {
            return false;
        }
        let is_inherited = replaced.predecessor.swap(None).is_some();
        self.predecessor.store(Some(if is_inherited {
            earlier
        } else {
            replaced.clone()
        }));
        self.work.notify_one();
        !is_inherited
    }

    /// Ends its predecessor once it is built, or before the two would evict keys or refuse writes.
    pub(crate) fn review_predecessor(&self, node: &Node) {
        if self.predecessor.load().is_some() && (self.is_built() || !fits_in_maxmemory(node, 0)) {
            self.end_predecessor();
        }
    }

    /// Ends an index that the catalog no longer has.
    pub fn end(&self) {
        self.end_predecessor();
        self.subscription.cancel();
    }

    fn end_predecessor(&self) {
        if let Some(earlier) = self.predecessor.swap(None) {
            earlier.subscription.cancel();
        }
    }
}

impl Task {
    /// Returns the same task for the predecessor of its index, if that can answer it. It fails if the predecessor ends meanwhile.
    pub(crate) fn for_predecessor(&self) -> Option<Task> {
        let index = (self.index.predecessor.load_full()).filter(|_| !self.index.is_built())?;
        let fits = matches!(&*self.question, Question::Rows(query) | Question::Matching(query) if query.fits(&index.definition));
        fits.then(|| Task {
            index,
            ..self.clone()
        })
    }
}
