//! Wakes a background thread, cheaply enough for the path of a write.

use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::thread::{self, Thread};
use std::time::Duration;

#[derive(Default)]
pub struct ThreadWaker {
    thread: OnceLock<Thread>,
    is_woken: AtomicBool,
}

impl ThreadWaker {
    pub fn attach(&self, thread: &Thread) {
        self.thread.get_or_init(|| thread.clone()).unpark();
    }

    pub(crate) fn has_thread(&self) -> bool {
        self.thread.get().is_some()
    }

    /// Ends the thread's current or next sleep.
    pub fn wake(&self) {
        if !self.is_woken.load(SeqCst) {
            self.is_woken.store(true, SeqCst);
            self.thread.get().inspect(|thread| thread.unpark());
        }
    }

    /// Sleeps for at most this long. Only the attached thread may call this.
    pub fn sleep(&self, time: Duration) {
        if !self.is_woken.swap(false, SeqCst) {
            thread::park_timeout(time);
            self.is_woken.store(false, SeqCst);
        }
    }
}
