//! Loads the cold pages (runs of blocks) of a long list or stream that a handler is about to use. It asks before its first change.

use std::ops::Range;

use coterie_engine::transaction::loads::Missing;
use coterie_protocol::DatabaseId;
use coterie_store::effect::Effect;
use coterie_store::value::cold::{ColdError, Wait};
use coterie_store::{Blocks, ColdPage, Entry, Paged, Part};

use super::delay::LOAD_BYTES_MAX;
use super::{COMMAND_BYTES_MIN, check_size, miss, unreadable};
use crate::node::{Node, usable_memory};
use crate::{Call, CommandError, CommandResult};

/// How often a whole value is in memory while a command copies it: loaded, encoded, logged and applied.
const COPIES: usize = 4;

pub(crate) const TOO_LONG: CommandError = CommandError::line(
    "OOM This command needs the whole value, which is too large for the memory of this machine. Work on ranges, or rename it within its hash tag while 'change-log-size' is off.",
);

const TOO_LARGE: CommandError = CommandError::line(
    "ERR This command needs the whole value in one piece, which would exceed 1 GiB. It can be renamed within its hash tag while 'change-log-size' is off.",
);

/// The reply to a command that uses a partial module value.
pub const INCOMPLETE: CommandError = CommandError::line(
    "ERR The value is incomplete, because its restore or import has not finished. Wait for that, or delete the key.",
);

/// The order in which a command goes through elements.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    Forward,
    Backward,
}

/// Loads pages while a view borrows the transaction. Its errors are a miss, an unreadable page, or too many for memory.
#[derive(Clone, Copy)]
pub struct Loader<'n> {
    pub(crate) node: &'n Node,
    pub(crate) may_block: bool,
}

impl<'c> Call<'c, '_> {
    #[inline]
    pub fn loader(&self) -> Loader<'c> {
        Loader {
            node: self.node,
            may_block: self.transaction.reads_under_locks(),
        }
    }

    /// Loads the pages that some effects on one key change, or need for Redis replicas.
    #[inline]
    pub fn load_pages_for(&self, database: DatabaseId, effects: &[Effect<'_>]) -> CommandResult {
        let key = effects
            .first()
            .filter(|_| self.transaction.may_have_stubs())
            .and_then(Effect::key);
        match key
            .and_then(|key| self.transaction.find(database, key))
            .filter(|it| it.has_cold_pages())
        {
            Some(entry) => self.loader().load(effects.iter().flat_map(|it| {
                let told = self.transaction.cold_to_tell(database, it);
                entry.cold_pages_for(it).into_iter().chain(told)
            })),
            None => Ok(()),
        }
    }
}

/// Returns whether a worker may go through the cold pages with these elements.
pub fn is_short(blocks: &Blocks, indices: Range<usize>) -> bool {
    blocks
        .cold_at(indices)
        .map(ColdPage::bytes)
        .try_fold(LOAD_BYTES_MAX, usize::checked_sub)
        .is_some()
}

/// Returns the memory that commands may take for whole values. It can exceed `maxmemory`, since they would fail otherwise.
fn whole_bytes_max(maxmemory: u64, machine: u64) -> u64 {
    let spare = machine.saturating_sub(maxmemory) / 2;
    spare.max(maxmemory).max(COMMAND_BYTES_MIN as u64)
}

impl Loader<'_> {
    /// Loads all pages of a key, for a command that copies it.
    pub fn load_whole(self, entry: &Entry) -> CommandResult {
        if entry.is_partial() {
            return Err(INCOMPLETE);
        }
        if entry
            .module()
            .is_some_and(|it| it.encoded_bytes_max() > coterie_rdb::BYTES_MAX)
        {
            return Err(TOO_LARGE);
        }
        self.load_whole_with(entry, 0)
    }

    /// The same for a command that also needs this much memory for each element.
    pub fn load_whole_with(self, entry: &Entry, element_bytes: usize) -> CommandResult {
        if entry.cold_page_bytes() <= LOAD_BYTES_MAX {
            return self.load(entry.cold_pages());
        }
        if !self.may_block {
            return Err(miss(Missing::default()));
        }
        let limit = whole_bytes_max(self.node.config.load().maxmemory, usable_memory());
        let missing = Vec::from_iter(entry.cold_pages().filter(|it| !it.is_loaded()));
        let mut left: usize = missing.iter().map(|it| it.bytes()).sum();
        let source = self.node.engine.store().page_source();
        for batch in missing.chunks(ColdPage::BATCH) {
            let _loaded = ColdPage::preload_chunks(batch);
            for &page in batch {
                // Other commands may be doing the same.
                let loaded = source.map_or(0, |it| it.loaded_bytes());
                if (COPIES * (loaded + left) + element_bytes * entry.element_count()) as u64 > limit
                {
                    return Err(TOO_LONG);
                }
                self.load([page])?;
                left -= page.bytes();
            }
        }
        Ok(())
    }

    /// Loads pages for the rest of the command.
    #[inline]
    pub fn load<'s>(self, pages: impl IntoIterator<Item = &'s ColdPage>) -> CommandResult {
        let pages = Vec::from_iter(pages.into_iter().filter(|it| !it.is_loaded()));
        if pages.is_empty() {
            Ok(())
        } else {
            self.load_missing(pages)
        }
    }

    /// Loads one of a series of pages whose total size is not known beforehand.
    #[inline]
    pub(crate) fn load_another(self, page: Option<&ColdPage>) -> CommandResult {
        if page.is_some_and(|it| !it.is_loaded()) {
            self.check_loaded()?;
        }
        self.load(page)
    }

    /// Fails a long command if the loaded pages fill the memory.
    pub(crate) fn check_loaded(self) -> CommandResult {
        let source = self
            .node
            .engine
            .store()
            .page_source()
            .filter(|_| self.may_block);
        check_size(self.node, source.map_or(0, |it| it.loaded_bytes()))
    }

    #[cold]
    fn load_missing(self, mut pages: Vec<&ColdPage>) -> CommandResult {
        // The copies of a key have pages of their own at the same addresses.
        pages.sort_unstable_by_key(|it| (it.address(), std::ptr::from_ref(*it)));
        pages.dedup_by_key(|it| std::ptr::from_ref(*it));
        check_size(self.node, pages.iter().map(|it| it.bytes()).sum())?;
        let mut missing = Missing::default();
        let wait = if self.may_block {
            Wait::Block
        } else {
            Wait::No
        };
        for batch in pages.chunks(ColdPage::BATCH) {
            let _loaded = self.may_block.then(|| ColdPage::preload_chunks(batch));
            for page in batch {
                match page.load(wait) {
                    Err(ColdError::NotLoaded(address)) => {
                        missing.addresses.push(address);
                        missing.bytes += page.bytes();
                    }
                    loaded => loaded.map_err(|error| unreadable(page.key(), error))?,
                }
            }
        }
        let engine = &self.node.engine;
        if engine.tiering().has_loaded_too_much(engine.store()) {
            engine.tiering().spiller_waker().wake();
        }
        if missing.addresses.is_empty() {
            Ok(())
        } else {
            Err(miss(missing))
        }
    }

    /// Loads the elements at these indices.
    #[inline]
    pub fn load_at<'v>(self, view: impl Paged<'v>, indices: Range<usize>) -> CommandResult {
        view.cold_blocks()
            .map_or(Ok(()), |it| self.load(it.cold_at(indices)))
    }

    /// The same for a consumer, whose next page is read ahead.
    #[inline]
    pub fn load_next<'v>(
        self,
        view: impl Paged<'v>,
        indices: Range<usize>,
        direction: Direction,
    ) -> CommandResult {
        view.cold_blocks().map_or(Ok(()), |it| {
            self.load_with_read_ahead(it, indices, direction)
        })
    }

    #[inline(never)]
    fn load_with_read_ahead(
        self,
        blocks: &Blocks,
        indices: Range<usize>,
        direction: Direction,
    ) -> CommandResult {
        let pages = Vec::from_iter(blocks.cold_at(indices));
        self.load(pages.iter().copied())?;
        let (farthest, step) = match direction {
            Direction::Forward => (pages.last(), 1),
            Direction::Backward => (pages.first(), -1),
        };
        if let Some(farthest) = farthest {
            // A right guess shows that the reader is sequential.
            let depth: isize = if farthest.is_read_ahead() { 2 } else { 1 };
            for next in (1..=depth).filter_map(|it| blocks.cold_beside(farthest, it * step)) {
                self.node.engine.tiering().read_ahead(next);
            }
        }
        Ok(())
    }

    /// Like [`Loader::search`], for a command that is going to visit all these elements.
    #[inline]
    pub fn read<'v, V: Paged<'v>>(
        self,
        view: V,
        indices: Range<usize>,
        direction: Direction,
        visit: impl FnMut(V::View<'_>, Range<usize>) -> Result<bool, CommandError>,
    ) -> CommandResult {
        match view.cold_blocks() {
            Some(blocks) if is_short(blocks, indices.clone()) => {
                self.load_with_read_ahead(blocks, indices.clone(), direction)?
            }
            Some(_) if !self.may_block => return Err(miss(Missing::default())),
            _ => {}
        }
        self.search(view, indices, direction, visit)
    }

    /// Visits the elements at these indices in parts, as long as `visit` returns `true`. It gets a view and indices within
    /// that. A long search keeps only one cold page in memory at a time.
    #[inline]
    pub fn search<'v, V: Paged<'v>>(
        self,
        view: V,
        indices: Range<usize>,
        direction: Direction,
        mut visit: impl FnMut(V::View<'_>, Range<usize>) -> Result<bool, CommandError>,
    ) -> CommandResult {
        match view.cold_blocks() {
            None => visit(view.whole(), indices).map(drop),
            Some(blocks) => self.search_pages(blocks, indices, direction, &mut |part, within| {
                visit(V::part(part), within)
            }),
        }
    }

    fn search_pages(
        self,
        blocks: &Blocks,
        indices: Range<usize>,
        direction: Direction,
        visit: &mut VisitPart<'_>,
    ) -> CommandResult {
        let mut cold_bytes = 0;
        for (number, within) in blocks.spans(indices, direction == Direction::Backward) {
            let cold = blocks.cold_page(number);
            if !self.may_block {
                cold_bytes += cold.map_or(0, ColdPage::bytes);
                if cold_bytes > LOAD_BYTES_MAX {
                    return Err(miss(Missing::default()));
                }
                self.load(cold)?;
            }
            let page = (blocks.read_page(number, Wait::Block))
                .map_err(|error| unreadable(cold.map(ColdPage::key).unwrap_or_default(), error))?;
            if !visit(&Part::of(page), within)? {
                break;
            }
        }
        Ok(())
    }
}

type VisitPart<'f> = dyn FnMut(&Part, Range<usize>) -> Result<bool, CommandError> + 'f;
