//! Loads the documents of a query with many hits while it matches, so that it never lists them all.

use coterie_base::test_hooks::Limit;
use coterie_executor::node::Node;
use coterie_search::{Error, Matches, Scope, Source};

use crate::load::{Loader, Matched, State};
use crate::local::{Data, Examined, Found, Task};
use crate::pace::{Interrupt, Pace};
use crate::question::{Answer, Question};
use crate::snapshot::Snapshot;

/// The hits that are listed at a time. A query with no more than that ends its snapshot before it loads.
const CHUNK_HITS: Limit = Limit::new(1024).in_unit_tests(2);

impl Task {
    /// Items are listed whole, so that each cold hash is read once for all of them.
    pub(crate) fn may_stream(&self) -> bool {
        matches!(&*self.question, Question::Rows(query) if query.needs_contents())
            && self.index.definition.source() != Source::Item
    }

    /// Returns `None` if the snapshot's memory was refused.
    pub fn stream(
        &self,
        (node, data): (&Node, &mut Data<'_, '_>),
        snapshot: Snapshot<'_>,
        state: State,
        pace: &Pace,
        omits: bool,
    ) -> Result<Option<Examined>, Interrupt> {
        let mut loader = Loader::new(node, self, &state, pace, omits);
        let query = loader.query;
        self.in_scope(node, state.now_ms, &|| pace.is_over(), |scope| {
            let (mut rows, mut has_loaded, mut ended) = (query.rows(scope), false, None);
            let mut load = |chunk: &Matches| {
                snapshot.release();
                has_loaded = true;
                let checked = self.check_ties(chunk);
                ended = match checked.and_then(|()| loader.load_keys(&chunk.hits, data, &mut rows))
                {
                    Ok(true) => return Ok(()),
                    failed => Some(failed.map(|_| Examined::Stale)),
                };
                // Any error stops the matching, and `ended` has the reason.
                Err(Error::Timeout)
            };
            // Loading must not review the snapshot, which can wait while a partition is locked.
            let stop = &|| pace.is_over() || !snapshot.review();
            let matching = Scope { stop, ..*scope };
            let found =
                (snapshot.index).find_in_chunks(query, &matching, CHUNK_HITS.get(), &mut load);
            if let Some(ended) = ended {
                return snapshot.end(ended, pace);
            }
            let Some(matches) = snapshot.end(found.map_err(|it| pace.explain(it)), pace)? else {
                return Ok(None);
            };
            self.check_ties(&matches)?;
            if !has_loaded {
                let state = state.clone();
                return Ok(Some(Examined::Matched(Matched { matches, state })));
            }
            if !loader.load_keys(&matches.hits, data, &mut rows)? {
                return Ok(Some(Examined::Stale));
            }
            let answer = Answer::Rows(rows.finish(&matches).map_err(|it| pace.explain(it))?);
            let found = Found::new(answer, loader.seen.clone());
            Ok(Some(Examined::Answered(found)))
        })
    }
}
