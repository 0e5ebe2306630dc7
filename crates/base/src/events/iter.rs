//! Iterators over a set of flags. Those of `bitflags` go through the released `u16`, and would skip the flags beyond it.

use super::EventClasses;

impl EventClasses {
    /// Yields each flag that is set.
    pub const fn iter(&self) -> Iter {
        Iter(self.iter_names())
    }

    /// Yields each flag that is set, with its name.
    pub const fn iter_names(&self) -> IterNames {
        IterNames { remaining: *self }
    }
}

pub struct IterNames {
    remaining: EventClasses,
}

impl IterNames {
    /// Returns the flags that have not been yielded yet.
    pub fn remaining(&self) -> &EventClasses {
        &self.remaining
    }
}

impl Iterator for IterNames {
    type Item = (&'static str, EventClasses);

    fn next(&mut self) -> Option<Self::Item> {
        let mut named = EventClasses::NAMED
            .iter()
            .map(|it| (it.name(), *it.value()));
        let (name, flag) = named.find(|(_, flag)| self.remaining.contains(*flag))?;
        self.remaining -= flag;
        Some((name, flag))
    }
}

pub struct Iter(IterNames);

impl Iterator for Iter {
    type Item = EventClasses;

    fn next(&mut self) -> Option<EventClasses> {
        self.0.next().map(|(_, flag)| flag)
    }
}

impl IntoIterator for EventClasses {
    type Item = Self;
    type IntoIter = Iter;

    fn into_iter(self) -> Iter {
        self.iter()
    }
}
