//! Offloads blocking work to another thread.
//!
//! The work is boxed, because each type of closure would get its own copy of Tokio's task code.

use std::any::Any;
use std::future::{pending, ready};

use futures_util::TryFutureExt;
use futures_util::future::Either;
use tokio::task::{JoinError, JoinHandle};

use crate::test_hooks::has_threads;

type Output = Box<dyn Any + Send>;

/// Does work on another thread, or in a simulation on this one. A panic comes back to the caller.
pub async fn offload<R: Send + 'static>(work: impl FnOnce() -> R + Send + 'static) -> R {
    match try_offload(work).await {
        Ok(result) => result,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is being shut down, and drops this task next.
        Err(_) => pending().await,
    }
}

/// As [`offload`], for a caller that reports a panic as an error. The work begins at once, without being awaited.
pub fn try_offload<R: Send + 'static>(
    work: impl FnOnce() -> R + Send + 'static,
) -> impl Future<Output = Result<R, JoinError>> + Send + Unpin + 'static {
    if !has_threads() {
        return Either::Left(ready(Ok(work())));
    }
    let done = spawn(Box::new(move || Box::new(work())));
    Either::Right(done.map_ok(|output| *output.downcast().expect("the type that `work` returns")))
}

/// Starts work on another thread even in a simulation, because it waits for its caller.
pub fn detach(work: impl FnOnce() + Send + 'static) {
    drop(spawn(Box::new(move || {
        work();
        Box::new(())
    })));
}

#[expect(clippy::disallowed_methods, reason = "others get it from here")]
fn spawn(work: Box<dyn FnOnce() -> Output + Send>) -> JoinHandle<Output> {
    tokio::task::spawn_blocking(work)
}

#[cfg(test)]
mod tests {
    use std::panic::AssertUnwindSafe;
    use std::thread;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_result_or_a_panic_comes_back_from_another_thread() {
        assert_ne!(
            offload(|| thread::current().id()).await,
            thread::current().id()
        );
        let fail = || panic!("a panic that this test wants");
        assert!(try_offload::<()>(fail).await.unwrap_err().is_panic());
        let caught = AssertUnwindSafe(offload::<()>(fail)).catch_unwind().await;
        assert!(caught.unwrap_err().is::<&str>());
    }
}
