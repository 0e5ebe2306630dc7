//! Tracks the hashes with expiring fields, whose documents change with the time although nothing marks them.

use std::collections::{BTreeSet, HashMap};

use coterie_store::Entry;

use crate::document::Key;

/// The expiry times of fields between which a copy of a hash is right.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Validity {
    /// The latest of the fields that were left out. They are live by a slower clock, or one that is set back.
    omitted: Option<u64>,
    /// The earliest of the other fields.
    next: Option<u64>,
}

impl Validity {
    pub fn of(entry: &Entry, now_ms: u64) -> Validity {
        let (mut omitted, mut next) = (None, entry.next_lapse());
        if next.take_if(|first| *first < now_ms).is_some() {
            entry.for_each_element(|_, _, at| match at {
                Some(time) if time < now_ms => omitted = omitted.max(at),
                _ => next = at.into_iter().chain(next).min(),
            });
        }
        Validity { omitted, next }
    }
}

#[derive(Default)]
pub struct FieldExpiries {
    by_key: HashMap<Key, Validity>,
    by_omitted: BTreeSet<(u64, Key)>,
    by_next: BTreeSet<(u64, Key)>,
}

impl FieldExpiries {
    pub fn set(&mut self, key: &[u8], validity: Validity) {
        let entry = |time: Option<u64>| time.map(|at| (at, Key::from(key)));
        if !self.by_key.is_empty()
            && let Some(before) = self.by_key.remove(key)
        {
            entry(before.omitted).inspect(|it| _ = self.by_omitted.remove(it));
            entry(before.next).inspect(|it| _ = self.by_next.remove(it));
        }
        if validity != Validity::default() {
            self.by_key.insert(key.into(), validity);
            self.by_omitted.extend(entry(validity.omitted));
            self.by_next.extend(entry(validity.next));
        }
    }

    /// Returns the keys that are indexed with a field that has expired by a time.
    pub fn overdue(&self, now_ms: u64) -> impl Iterator<Item = &Key> {
        let found = self.by_next.iter().take_while(move |it| it.0 < now_ms);
        found.map(|it| &it.1)
    }

    /// Returns the keys that are indexed without a field that is live at a time.
    pub(crate) fn premature(&self, now_ms: u64) -> impl Iterator<Item = &Key> {
        let found = self.by_omitted.iter().rev();
        found.take_while(move |it| it.0 >= now_ms).map(|it| &it.1)
    }

    pub fn retain(&mut self, stays: impl Fn(&Key) -> bool) {
        self.by_key.retain(|key, _| stays(key));
        self.by_omitted.retain(|it| stays(&it.1));
        self.by_next.retain(|it| stays(&it.1));
    }
}

coterie_base::defragment_fields!(FieldExpiries: by_omitted, by_next);
