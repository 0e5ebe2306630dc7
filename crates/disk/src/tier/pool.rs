//! Threads for reads that block, and for the decompression of large values.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use coterie_base::test_hooks::has_threads;
use tokio::runtime::{Builder, Runtime};

/// A value up to this size is read, checked and decompressed in a time that a worker can spare.
pub(super) const INLINE_BYTES_MAX: usize = 128 << 10;
/// Time after which an idle thread would end.
const FOR_GOOD: Duration = Duration::from_secs(u32::MAX as u64);

/// Threads start on demand, and stay. A buffer exists only while a thread reads into it, so their number bounds the bytes in flight.
///
/// The callers' own pools would not do: they are far larger, can be full of commands that wait for these reads, and
/// don't exist on background threads.
pub(super) struct Pools {
    small: Pool,
    large: Pool,
}

impl Pools {
    pub fn new() -> io::Result<Pools> {
        Ok(Pools {
            small: Pool::new(32)?,
            large: Pool::new(4)?,
        })
    }

    /// Returns the runtime whose `spawn_blocking` is for values of this size.
    pub(crate) fn for_size(&self, bytes: usize) -> &Runtime {
        let pool = if bytes <= INLINE_BYTES_MAX {
            &self.small
        } else {
            &self.large
        };
        pool.0
            .as_ref()
            .expect("a pool has its runtime until it is dropped")
    }
}

struct Pool(Option<Runtime>);

impl Pool {
    fn new(threads: usize) -> io::Result<Pool> {
        let runtime = Builder::new_current_thread()
            .max_blocking_threads(threads)
            .thread_keep_alive(FOR_GOOD)
            .thread_name("tier-read")
            .build()?;
        // Tokio panics if it can't start a thread, unless the pool has one that will do the work.
        if has_threads() {
            let start = AssertUnwindSafe(|| drop(runtime.spawn_blocking(|| {})));
            catch_unwind(start)
                .map_err(|_| io::Error::other("can't start a thread for the disk tier"))?;
        }
        Ok(Pool(Some(runtime)))
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        // The last owner may be a task, or one of these threads, and neither may wait.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
