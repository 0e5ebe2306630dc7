//! Tokio's `watch`. In unit tests, it wakes receivers in the order in which they began to wait.

use std::sync::Arc;

use tokio::sync::watch::error::RecvError;
use tokio::sync::{Notify, watch};

pub fn channel<T>(value: T) -> (Sender<T>, Receiver<T>) {
    let sender = Sender::new(value);
    let receiver = sender.subscribe();
    (sender, receiver)
}

#[derive(Clone, Default)]
pub struct Sender<T> {
    value: watch::Sender<T>,
    /// It is dropped after the value, so that receivers find the channel closed.
    bell: Bell,
}

#[derive(Clone, Default)]
struct Bell(Arc<Notify>);

impl Drop for Bell {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}

impl<T> Sender<T> {
    pub fn new(value: T) -> Self {
        Sender {
            value: watch::Sender::new(value),
            bell: Bell::default(),
        }
    }

    pub fn subscribe(&self) -> Receiver<T> {
        Receiver {
            value: self.value.subscribe(),
            bell: self.bell.0.clone(),
        }
    }

    pub fn borrow(&self) -> watch::Ref<'_, T> {
        self.value.borrow()
    }

    pub fn same_channel(&self, other: &Self) -> bool {
        self.value.same_channel(&other.value)
    }

    pub fn receiver_count(&self) -> usize {
        self.value.receiver_count()
    }

    pub fn send_modify(&self, modify: impl FnOnce(&mut T)) {
        self.value.send_modify(modify);
        self.bell.0.notify_waiters();
    }

    pub fn send_replace(&self, value: T) {
        self.send_modify(|it| *it = value);
    }

    pub fn send_if_modified(&self, modify: impl FnOnce(&mut T) -> bool) {
        if self.value.send_if_modified(modify) {
            self.bell.0.notify_waiters();
        }
    }
}

#[derive(Clone, Debug)]
pub struct Receiver<T> {
    value: watch::Receiver<T>,
    bell: Arc<Notify>,
}

impl<T> Receiver<T> {
    pub fn borrow(&self) -> watch::Ref<'_, T> {
        self.value.borrow()
    }

    pub fn has_changed(&self) -> Result<bool, RecvError> {
        self.value.has_changed()
    }

    pub fn mark_unchanged(&mut self) {
        self.value.mark_unchanged();
    }

    pub async fn changed(&mut self) -> Result<(), RecvError> {
        if !super::is_unit_test() {
            return self.value.changed().await;
        }
        loop {
            let rung = self.bell.notified();
            if !matches!(self.value.has_changed(), Ok(false)) {
                return self.value.changed().await;
            }
            rung.await;
        }
    }

    pub async fn wait_for(&mut self, mut is_it: impl FnMut(&T) -> bool) -> Result<(), RecvError> {
        while !is_it(&self.value.borrow_and_update()) {
            self.changed().await?;
        }
        Ok(())
    }
}
