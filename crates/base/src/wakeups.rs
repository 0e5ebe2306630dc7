//! Lets a thread hold back wakeups of other threads.
//!
//! A thread that is woken by the first record or request syncs or sends that one alone. A worker with more requests at
//! hand holds the wakeup back until they are executed, too.

use std::cell::Cell;

thread_local! {
    /// While this thread holds wakeups back: whether it owes one.
    static OWED: Cell<Option<bool>> = const { Cell::new(None) };
    /// Whether a task of this thread is going to make up for all wakeups at its next turn.
    static IS_PROMISED: Cell<bool> = const { Cell::new(false) };
    static IS_WORKER: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work`, whose appends to the log, calls and pub/sub frames to other nodes, and changes of waited keys wake nobody.
/// Returns whether the caller must make up for that.
pub fn without_wakeups<R>(work: impl FnOnce() -> R) -> (R, bool) {
    struct Restore(Option<bool>);
    impl Drop for Restore {
        fn drop(&mut self) {
            OWED.set(self.0);
        }
    }
    let _restore = Restore(OWED.replace(Some(false)));
    (work(), OWED.get() == Some(true))
}

/// Returns whether a wakeup that is due is held back. Then this thread owes it.
#[inline]
pub fn is_held_back() -> bool {
    let is_held = OWED.get().is_some();
    OWED.set(is_held.then_some(true));
    is_held
}

/// Sets whether a task of this thread is going to make up for all wakeups at its next turn. Returns whether one was.
pub fn set_promised(is_promised: bool) -> bool {
    IS_PROMISED.replace(is_promised)
}

/// Returns whether a task has promised that.
pub fn is_promised() -> bool {
    IS_PROMISED.get()
}

/// Declares that every future of this thread is polled when it is woken, so that one may wake the others. A program that
/// embeds a node need not do that.
pub fn become_worker() {
    IS_WORKER.set(true);
}

/// Returns whether this thread has declared that. The tasks of a strand must not rely on others, as they may leave the thread.
pub fn is_worker() -> bool {
    IS_WORKER.get() && !crate::strand::is_inside()
}
