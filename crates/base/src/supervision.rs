//! Background work that has to run as long as the process: tasks are restarted after a panic, and a panic of a vital
//! thread ends the process.

use std::future::poll_fn;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread::JoinHandle;
use std::time::Duration;

use futures_util::future::BoxFuture;

/// Pause before a task that panicked is restarted.
const PAUSE: Duration = Duration::from_millis(500);

/// Runs a task and restarts it whenever it panics, until it returns normally.
///
/// The futures are boxed, because each type would get its own copy of this and of Tokio's task code.
pub fn supervised<'a, F: Future<Output = ()> + Send + 'a>(
    name: &'static str,
    mut begin: impl FnMut() -> F + Send + 'a,
) -> BoxFuture<'a, ()> {
    supervise(name, Box::new(move || Box::pin(begin())))
}

fn supervise<'a>(
    name: &'static str,
    mut begin: Box<dyn FnMut() -> BoxFuture<'a, ()> + Send + 'a>,
) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        while has_panicked(begin()).await {
            tracing::error!(task = name, "a background task panicked; restarting it");
            tokio::time::sleep(PAUSE).await;
        }
    })
}

async fn has_panicked(mut work: BoxFuture<'_, ()>) -> bool {
    // State shared with others is behind locks that a panic releases, as for the tasks of connections.
    poll_fn(|context| {
        let polled = catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(context)));
        polled.map_or(std::task::Poll::Ready(true), |polled| {
            polled.map(|()| false)
        })
    })
    .await
}

/// Starts a thread that the process depends on: if it panics, the process aborts immediately, as after a power loss.
pub fn vital_thread(
    name: &'static str,
    work: impl FnOnce() + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    std::thread::Builder::new()
        .name(name.to_owned())
        .spawn(move || {
            if catch_unwind(AssertUnwindSafe(work)).is_err() {
                tracing::error!(
                    thread = name,
                    "a thread that the server depends on panicked; stopping"
                );
                std::process::abort();
            }
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_task_that_panics_begins_again_and_one_that_returns_does_not() {
        let mut begun = 0;
        let counted = supervised("a test", || {
            begun += 1;
            let turn = begun;
            async move {
                tokio::task::yield_now().await;
                assert!(turn == 3, "a panic that this test wants");
            }
        });
        counted.await;
        assert_eq!(begun, 3);
    }
}
