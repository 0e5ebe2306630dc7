//! Hands work that locks partitions to a thread of its own, where a script may hold it up without harm.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::refusal::Refusal;

/// Highest number of tasks on the thread, those included that nobody waits for any more.
const TASKS_MAX: usize = 8;

/// The way to that thread.
pub struct DataThread {
    runtime: Handle,
    places: Arc<Semaphore>,
}

impl DataThread {
    /// Runs work in this runtime.
    pub fn new(runtime: Handle) -> Self {
        let places = Arc::new(Semaphore::new(TASKS_MAX));
        DataThread { runtime, places }
    }

    /// Returns the result of `work`, unless that takes longer than `limit`.
    pub async fn run<T: Send + 'static>(
        &self,
        limit: Duration,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Refusal> {
        let done = async {
            let place = self.places.clone().acquire_owned().await.ok()?;
            let task = self.runtime.spawn(async move {
                let _place = place;
                work.await
            });
            task.await.ok()
        };
        let result = timeout(limit, done).await.ok().flatten();
        result.ok_or(Refusal::Late)
    }
}
