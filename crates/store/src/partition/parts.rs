//! Moves some keys into a partition of their own, and back.

use coterie_protocol::Version;

use super::Partition;
use super::linearizable::Linearizable;

impl Partition {
    /// Moves these keys of all databases into a new partition, which goes on from this one's version. Of a linearizable replica,
    /// only the new part can be changed afterwards if it `writes`, or else only the old one.
    pub(crate) fn split_off(&mut self, keys: &[&[u8]], writes: bool) -> Partition {
        debug_assert!(!self.is_eventually_consistent() && self.is_led() && !self.is_tapped());
        let hashed: Vec<_> = keys.iter().map(|key| (*key, self.hash(key))).collect();
        let mut part = Partition {
            clock: self.clock,
            time: self.time,
            working_memory: self.working_memory.clone(),
            creations: self.creations.split_off(hashed.iter().map(|it| it.1)),
            cold: self.cold.split_off(),
            observers: self.observers.split_off(keys),
            linearizable: self.linearizable.as_ref().map(Linearizable::read_only),
            large_replies: self.large_replies.clone(),
            ..Partition::new(self.id, self.seed)
        };
        part.observers.walks = self.observers.walks.split_off();
        if writes {
            std::mem::swap(&mut self.linearizable, &mut part.linearizable);
        }
        for database in self.databases() {
            let taken = self.change(database, |keyspace, _| {
                // An index must wait for these keys, even for those that have yet to be created.
                keys.iter()
                    .for_each(|key| keyspace.subscribers.mark(key, &|_| true));
                let entries = hashed.iter().map(|(key, hash)| keyspace.remove(key, *hash));
                entries.flatten().collect::<Vec<_>>()
            });
            if let Some(entries) = taken.filter(|entries| !entries.is_empty()) {
                part.put_entries(database, entries);
            }
        }
        part
    }

    /// Swaps with the other part which of the two may log changes.
    pub(crate) fn swap_writer(&mut self, other: &mut Partition) {
        let (writer, reader) = match self.is_read_only() {
            true => (other, self),
            false => (self, other),
        };
        reader.linearizable = writer.linearizable.take();
        writer.linearizable = reader.linearizable.as_ref().map(Linearizable::read_only);
    }

    /// Renumbers its changes from one version on, so that the first of them gets a later one.
    pub(crate) fn renumber(&mut self, from: Version, to: Version) {
        let later = |version: Version| match version >= from {
            true => Version(version.0 + (to.0 - from.0)),
            false => version,
        };
        for database in self.databases() {
            if let Some(keyspace) = self.take_keyspace(database) {
                let mut entries = Vec::from_iter(keyspace.into_entries());
                entries.iter_mut().for_each(|it| it.renumber(later));
                self.put_entries(database, entries);
            }
        }
        (self.observers.pending()).for_each(|(_, version)| *version = later(*version));
        self.clock.observe(later(self.version()));
    }

    /// Takes back a part, with all that has happened in it. Its keys must not have been created here since.
    pub(crate) fn join(&mut self, mut part: Partition) {
        for database in part.databases() {
            if let Some(keyspace) = part.take_keyspace(database) {
                self.put_entries(database, keyspace.into_entries().collect());
            }
        }
        self.creations.join(&part.creations);
        if self.is_read_only() {
            self.linearizable = part.linearizable.take();
        }
        self.clock.observe(part.version());
        self.time.join(part.time);
        self.cold.join(&part.cold);
        self.swaps += part.swaps;
        if part.has_unlogged() {
            // Active expiry comes to log them.
            self.due_at = 0;
        }
        let (own, other) = (&mut self.observers, &mut part.observers);
        own.counts = (own.counts.0 + other.counts.0, own.counts.1 + other.counts.1);
        own.unlogged.all.append(&mut other.unlogged.all);
        own.departed.append(&mut other.departed);
        own.walks.join(&mut other.walks);
        self.garbage.append(&mut part.garbage);
    }
}
