//! State that belongs to one feature, found by its type.

use std::any::Any;
use std::sync::OnceLock;

/// One value of each type, as a list that only grows. A search takes no lock, but is too slow for every request.
#[derive(Default)]
pub struct Extensions(OnceLock<Box<(Box<dyn Any + Send + Sync>, Extensions)>>);

impl Extensions {
    /// Returns the value of a type, which its feature keeps private. The first call creates it.
    pub fn get<T: Any + Default + Send + Sync>(&self) -> &T {
        let (first, rest) =
            &**(self.0).get_or_init(|| Box::new((Box::new(T::default()), Extensions::default())));
        first.downcast_ref().unwrap_or_else(|| rest.get())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering::Relaxed;
    use std::sync::atomic::{AtomicU8, AtomicU16};

    use super::*;

    #[test]
    fn threads_share_one_value_of_each_type() {
        let extensions = Extensions::default();
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| extensions.get::<AtomicU8>().fetch_add(1, Relaxed));
                scope.spawn(|| extensions.get::<AtomicU16>().fetch_add(2, Relaxed));
            }
        });
        assert_eq!(extensions.get::<AtomicU8>().load(Relaxed), 4);
        assert_eq!(extensions.get::<AtomicU16>().load(Relaxed), 8);
    }
}
