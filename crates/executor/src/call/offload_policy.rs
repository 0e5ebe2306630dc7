//! Whether a command may take its time on the thread where it is.

use bytes::Bytes;
use coterie_base::test_hooks::has_threads;
use coterie_store::Weighed;
use tokio::runtime::Handle;

use crate::{CommandError, CommandResult};

/// A worker goes through this many elements, or bytes, in about a millisecond.
pub(crate) const ELEMENTS_MAX: usize = 16 * 1024;

pub(crate) const BYTES_MAX: usize = 1 << 20;

/// Whether a request may take its time on the thread where it is.
#[derive(Default)]
pub enum OffloadPolicy {
    /// It may: its caller can't move it.
    #[default]
    Never,
    /// Other clients share the thread.
    Shared,
    /// It has a thread of its own. Its arguments may lie in these bytes, which a value can keep.
    Offloaded(Bytes),
}

impl OffloadPolicy {
    /// Returns [`OffloadPolicy::Shared`] if there are threads to move to: not in a simulation, nor outside a tokio runtime.
    pub fn offloading() -> OffloadPolicy {
        match has_threads() && Handle::try_current().is_ok() {
            true => OffloadPolicy::Shared,
            false => OffloadPolicy::Never,
        }
    }

    /// Asks to go through this many elements, before anything is changed.
    #[inline]
    pub fn allow_elements(&self, count: usize) -> CommandResult {
        self.allow(count <= ELEMENTS_MAX)
    }

    /// Asks to go through this many bytes, before anything is changed.
    #[inline]
    pub fn allow_bytes(&self, count: usize) -> CommandResult {
        self.allow(count <= BYTES_MAX)
    }

    /// Asks to copy this many elements of a collection, before anything is changed.
    #[inline]
    pub fn allow_part(&self, of: impl Weighed, count: usize) -> CommandResult {
        self.allow_elements(count)?;
        self.allow_bytes(count.saturating_mul(of.element_bytes()))
    }

    /// Runs a search through `count` elements. Most end near their start, so a long one is offloaded only after trying a part.
    /// `search` gets the number of elements to try, and returns whether it has found enough.
    pub fn search(
        &self,
        count: usize,
        element_bytes: usize,
        search: impl FnOnce(usize) -> Result<bool, CommandError>,
    ) -> CommandResult {
        let mut tried = count;
        while self.allow_elements(tried).is_err()
            || self
                .allow_bytes(tried.saturating_mul(element_bytes))
                .is_err()
        {
            tried /= 8;
        }
        self.allow(search(tried)? || tried == count)
    }

    /// Asks to read files, before anything is changed.
    pub fn allow_files(&self) -> CommandResult {
        self.allow(false)
    }

    #[inline]
    fn allow(&self, is_short: bool) -> CommandResult {
        match self {
            OffloadPolicy::Shared if !is_short => Err(CommandError::TakesLong),
            _ => Ok(()),
        }
    }

    /// Returns an argument without copying it, if it is long and nearly all of its request.
    #[inline]
    pub fn shared(&self, argument: &[u8]) -> Option<Bytes> {
        let OffloadPolicy::Offloaded(request) = self else {
            return None;
        };
        let is_most = argument.len() > BYTES_MAX.max(request.len() - request.len() / 64);
        (is_most && request.as_ptr_range().contains(&argument.as_ptr()))
            .then(|| request.slice_ref(argument))
    }
}
