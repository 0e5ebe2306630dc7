//! Locks with a global lock order, which prevents deadlocks. Debug builds check it.

#![expect(clippy::disallowed_types, reason = "others get them from here")]

#[cfg(feature = "testing")]
pub mod schedule;

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

/// The lock order: a thread that holds a lock takes only locks with a higher place.
pub mod place {
    /// Serializes changes of the settings.
    pub const SETTINGS: u8 = 0;
    /// Serializes work that only one thread may do at a time, such as serving blocked clients.
    pub const TURN: u8 = 1;
    /// The data of a partition. Several partitions are locked in ascending order.
    pub const PARTITION: u8 = 2;
    /// A table whose entries have locks of their own.
    pub const TABLE: u8 = 3;
    /// An entry of such a table that contains further locks itself.
    pub const ENTRY: u8 = 4;
    /// Leaf locks: no other lock but the next two is taken while one of these is held. Most locks are of this kind.
    pub const LAST: u8 = 5;
    /// The log file. Messages are logged while any other lock is held.
    pub const LOG_FILE: u8 = 6;
    /// The ready tasks of a strand, which are woken under any other lock.
    pub const RUN_QUEUE: u8 = 7;
}

/// A `parking_lot::Mutex` with a place in the lock order.
pub struct Mutex<T, const PLACE: u8 = { place::LAST }>(parking_lot::Mutex<T>);

/// A `parking_lot::RwLock` with a place in the lock order.
pub struct RwLock<T, const PLACE: u8 = { place::LAST }>(parking_lot::RwLock<T>);

/// Access to the locked value. Dropping it releases the lock.
pub struct Guard<G> {
    guard: G,
    held: Held,
}

/// Guard of a [`Mutex`].
pub type MutexGuard<'a, T> = Guard<parking_lot::MutexGuard<'a, T>>;
/// Guard of an [`RwLock`].
pub type ReadGuard<'a, T> = Guard<parking_lot::RwLockReadGuard<'a, T>>;
/// Guard of an [`RwLock`].
pub type WriteGuard<'a, T> = Guard<parking_lot::RwLockWriteGuard<'a, T>>;

impl<T, const PLACE: u8> Mutex<T, PLACE> {
    pub const fn new(value: T) -> Self {
        Mutex(parking_lot::Mutex::new(value))
    }

    #[inline]
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.lock_nth(0)
    }

    /// Locks one of several mutexes with the same place, which must be locked in ascending order of `number`.
    #[inline]
    pub fn lock_nth(&self, number: u16) -> MutexGuard<'_, T> {
        let held = Held::next(PLACE, number);
        #[cfg(feature = "testing")]
        schedule::until_free(&self.0);
        let guard = self.0.lock();
        Guard { guard, held }
    }

    /// Locks the mutex if that is possible without waiting. Allowed in any order, as it can't deadlock.
    #[inline]
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        let guard = self.0.try_lock()?;
        let held = Held::new(PLACE, 0);
        Some(Guard { guard, held })
    }

    /// Like [`Mutex::lock_nth`], but gives up after a time.
    pub fn lock_nth_within(&self, number: u16, time: Duration) -> Option<MutexGuard<'_, T>> {
        let held = Held::next(PLACE, number);
        let guard = self.0.try_lock_for(time)?;
        Some(Guard { guard, held })
    }

    pub fn into_inner(self) -> T {
        self.0.into_inner()
    }
}

impl<T, const PLACE: u8> RwLock<T, PLACE> {
    pub const fn new(value: T) -> Self {
        RwLock(parking_lot::RwLock::new(value))
    }

    #[inline]
    pub fn read(&self) -> ReadGuard<'_, T> {
        let held = Held::next(PLACE, 0);
        let guard = self.0.read();
        Guard { guard, held }
    }

    #[inline]
    pub fn write(&self) -> WriteGuard<'_, T> {
        let held = Held::next(PLACE, 0);
        let guard = self.0.write();
        Guard { guard, held }
    }

    /// Like [`RwLock::read`], but gives up after a time.
    pub fn read_within(&self, time: Duration) -> Option<ReadGuard<'_, T>> {
        let held = Held::next(PLACE, 0);
        let guard = self.0.try_read_for(time)?;
        Some(Guard { guard, held })
    }

    /// Like [`RwLock::write`], but gives up after a time.
    pub fn write_within(&self, time: Duration) -> Option<WriteGuard<'_, T>> {
        let held = Held::next(PLACE, 0);
        let guard = self.0.try_write_for(time)?;
        Some(Guard { guard, held })
    }
}

impl<T: Default, const PLACE: u8> Default for Mutex<T, PLACE> {
    fn default() -> Self {
        Mutex::new(T::default())
    }
}

impl<T: Default, const PLACE: u8> Default for RwLock<T, PLACE> {
    fn default() -> Self {
        RwLock::new(T::default())
    }
}

impl<T: fmt::Debug, const PLACE: u8> fmt::Debug for Mutex<T, PLACE> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<G: Deref> Deref for Guard<G> {
    type Target = G::Target;

    #[inline]
    fn deref(&self) -> &G::Target {
        &self.guard
    }
}

impl<G: DerefMut> DerefMut for Guard<G> {
    #[inline]
    fn deref_mut(&mut self) -> &mut G::Target {
        &mut self.guard
    }
}

impl<T> MutexGuard<'_, T> {
    /// Releases the lock while `work` runs.
    pub fn unlocked<U>(this: &mut Self, work: impl FnOnce() -> U) -> U {
        #[cfg(feature = "testing")]
        let work = {
            let mutex = parking_lot::MutexGuard::mutex(&this.guard);
            move || (work(), schedule::until_free(mutex)).0
        };
        this.held.pause();
        let done = parking_lot::MutexGuard::unlocked(&mut this.guard, work);
        this.held.resume();
        done
    }
}

impl<'a, T> WriteGuard<'a, T> {
    /// Lets other readers in, but no writer.
    pub fn downgrade(this: Self) -> ReadGuard<'a, T> {
        Guard {
            guard: parking_lot::RwLockWriteGuard::downgrade(this.guard),
            held: this.held,
        }
    }
}

/// A `parking_lot::Condvar` that works with [`MutexGuard`].
#[derive(Default)]
pub struct Condvar(parking_lot::Condvar);

impl Condvar {
    pub fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        #[cfg(feature = "testing")]
        if schedule::is_running() {
            return schedule::wait(self, guard);
        }
        self.0.wait(&mut guard.guard);
    }

    pub fn wait_for<T>(&self, guard: &mut MutexGuard<'_, T>, time: Duration) {
        #[cfg(feature = "testing")]
        if schedule::is_running() {
            return schedule::wait(self, guard);
        }
        self.0.wait_for(&mut guard.guard, time);
    }

    pub fn wait_while_for<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        condition: impl FnMut(&mut T) -> bool,
        time: Duration,
    ) {
        self.0.wait_while_for(&mut guard.guard, condition, time);
    }

    pub fn notify_one(&self) {
        #[cfg(feature = "testing")]
        schedule::notify(self, 1);
        self.0.notify_one();
    }

    pub fn notify_all(&self) {
        #[cfg(feature = "testing")]
        schedule::notify(self, usize::MAX);
        self.0.notify_all();
    }
}

#[cfg(debug_assertions)]
use checked::Held;
#[cfg(not(debug_assertions))]
use unchecked::Held;

/// Checks the lock order by tracking the locks that each thread holds.
#[cfg(debug_assertions)]
mod checked {
    use std::cell::RefCell;

    thread_local! {
        static ALL: RefCell<Vec<(u8, u16)>> = const { RefCell::new(Vec::new()) };
    }

    /// A lock that this thread holds: its place and its number there.
    pub struct Held(u8, u16);

    impl Held {
        /// Checks the order and adds a lock that the thread is about to wait for.
        pub fn next(place: u8, number: u16) -> Held {
            let last = ALL.with_borrow(|all| all.iter().max().copied());
            // The threads of a schedule share the list.
            #[cfg(feature = "testing")]
            let last = last.filter(|_| !super::schedule::is_running());
            assert!(
                last.is_none_or(|last| last < (place, number)),
                "lock order violated: place {place}, number {number} is locked while {last:?} is held: see lock::place"
            );
            Held::new(place, number)
        }

        pub fn new(place: u8, number: u16) -> Held {
            let held = Held(place, number);
            held.resume();
            held
        }

        pub fn pause(&self) {
            // When a thread ends, guards may be dropped after the thread-local list.
            let _ = ALL.try_with(|all| {
                let mut all = all.borrow_mut();
                let at = all.iter().rposition(|held| *held == (self.0, self.1));
                at.map(|at| all.swap_remove(at))
            });
        }

        pub fn resume(&self) {
            ALL.with_borrow_mut(|all| all.push((self.0, self.1)));
        }
    }

    impl Drop for Held {
        fn drop(&mut self) {
            self.pause();
        }
    }
}

#[cfg(not(debug_assertions))]
mod unchecked {
    /// Does nothing in release builds.
    pub struct Held;

    impl Held {
        #[inline]
        pub fn next(_: u8, _: u16) -> Held {
            Held
        }

        #[inline]
        pub fn new(_: u8, _: u16) -> Held {
            Held
        }

        #[inline]
        pub fn pause(&self) {}

        #[inline]
        pub fn resume(&self) {}
    }
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;

    fn is_refused<T>(take: impl FnOnce() -> T) -> bool {
        catch_unwind(AssertUnwindSafe(|| drop(take()))).is_err()
    }

    #[test]
    fn locks_are_taken_in_one_order() {
        let turn = Mutex::<_, { place::TURN }>::new(());
        let table = RwLock::<_, { place::TABLE }>::new(());
        let (last, other) = (<Mutex<_>>::new(0), <Mutex<_>>::new(0));
        let _turn = turn.lock();
        {
            let _table = table.read();
            let _last = last.lock();
            assert!(is_refused(|| other.lock()));
            assert!(is_refused(|| table.write()));
        }
        let mut held = last.lock();
        assert!(is_refused(|| table.read()));
        assert!(turn.try_lock().is_none());
        Guard::unlocked(&mut held, || drop(table.write()));
        assert!(is_refused(|| table.read()));
        drop(held);
        drop(table.read());
    }

    #[test]
    fn partitions_are_locked_in_ascending_order() {
        let partitions = [(); 3].map(Mutex::<_, { place::PARTITION }>::new);
        let first = partitions[1].lock_nth(1);
        let _second = partitions[2].lock_nth(2);
        assert!(is_refused(|| partitions[0].lock_nth(0)));
        drop(first);
        assert!(is_refused(|| partitions[1].lock_nth(1)));
    }
}
