//! Chooses the values to which a recorded reply refers instead of repeating them: see [`coterie_store::linearizable::replies`].

use std::collections::BTreeSet;

use coterie_protocol::{DatabaseId, Request};
use coterie_store::effect::Effect;
use coterie_store::linearizable::replies::{
    REBUILT_BYTES_MAX, REPLY_BYTES_MAX, Selection, Source, long_strings,
};

use super::Transaction;
use super::record::Undo;

/// Number of bytes that a source must save. Fewer cost less to log than to look up on each replica.
const SAVING_MIN: usize = 256;
/// Replicas copy a whole source, so the reply must have at least one in this many of its bytes.
const USED_SHARE: usize = 4;
/// Limit of the keys that are considered, and of the fields of each.
const NAMES_MAX: usize = 32;

/// A key that the request has read.
struct Read {
    database: DatabaseId,
    key: Box<[u8]>,
    /// The fields of a hash that its commands have named.
    fields: BTreeSet<Box<[u8]>>,
}

#[derive(Default)]
pub(super) struct Sources {
    reads: Vec<Read>,
    /// The number of sources in the record, and the size of their strings.
    count: u64,
    bytes: usize,
    /// The size that the reply is known to have at least.
    reply_bytes: usize,
}

impl Sources {
    fn position(&self, database: DatabaseId, key: &[u8]) -> Option<usize> {
        self.reads
            .iter()
            .position(|it| it.database == database && *it.key == *key)
    }
}

impl Transaction<'_> {
    /// Begins a request whose reply is recorded.
    #[inline]
    pub fn begin_reply(&mut self) {
        self.records_reply = true;
    }

    /// Returns the room in the log that a reply of this size needs, beyond the margin that each record has.
    #[inline]
    pub fn reply_room(&self, bytes: usize) -> usize {
        match self.records_reply && bytes > REPLY_BYTES_MAX {
            true => bytes,
            false => 0,
        }
    }

    /// Notes that the reply has this many bytes so far, so that sources of that size are worth their cost.
    #[inline]
    pub fn expect_reply_bytes(&mut self, bytes: usize) {
        if let Some(sources) = &mut self.sources {
            sources.reply_bytes = sources.reply_bytes.max(bytes);
        }
    }

    /// Announces a command that may return part of a key's value, in a request that is recorded under the key `anchor`.
    pub fn expect_in_reply(
        &mut self,
        anchor: &[u8],
        (database, key): (DatabaseId, &[u8]),
        command: Request<'_>,
    ) {
        // Partitions are applied apart from each other, and followers would have to read cold values from their disks.
        if self.is_eventually_consistent()
            || self.guard(key) != self.guard(anchor)
            || self.may_have_stubs()
        {
            return;
        }
        let entry = self.guards[self.guard(key)].find(database, key, self.moment.now_ms);
        let Some(entry) = entry.filter(|it| it.allocated_bytes() > SAVING_MIN) else {
            return;
        };
        let sources = self.sources.get_or_insert_default();
        let index = sources
            .position(database, key)
            .unwrap_or(sources.reads.len());
        if index == sources.reads.len() && index < NAMES_MAX {
            sources.reads.push(Read {
                database,
                key: key.into(),
                fields: BTreeSet::new(),
            });
        }
        if let Some((read, hash)) = sources.reads.get_mut(index).zip(entry.hash()) {
            let named = command.iter().skip(2).take(NAMES_MAX - read.fields.len());
            let is_long = |field: &&[u8]| hash.value(field).is_some_and(|it| it.len() > SAVING_MIN);
            read.fields.extend(named.filter(is_long).map(Box::from));
        }
    }

    /// Logs a source for the data that some effects are about to remove or deliver, if the request has read their key.
    #[cold]
    pub(super) fn note_affected(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        effects: &[Effect<'_>],
    ) {
        let is_read = self
            .sources
            .as_ref()
            .is_some_and(|it| it.position(database, key).is_some());
        // A source would keep a temporary key in the record.
        if is_read
            && !(effects.iter().any(Effect::replaces_key) && self.has_changed(database, key))
            && let Some(entry) = self.find(database, key)
        {
            let selections = Selection::affected_by(effects, entry);
            self.add_source(database, key, &selections, |_| true);
        }
    }

    fn has_changed(&self, within: DatabaseId, name: &[u8]) -> bool {
        let mut changes = self.undo.iter().flatten().rev();
        changes.any(|it| matches!(it, Undo::Key { database, key, .. } if *database == within && key[..] == *name))
    }

    /// Logs a source if enough of its strings are used. Returns `None` if not.
    fn add_source(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        selections: &[Selection<'_>],
        is_used: impl Fn(&[u8]) -> bool,
    ) -> Option<()> {
        let (mut bytes, mut used) = (0, 0);
        Selection::read(
            selections,
            self.find(database, key)?,
            self.moment.now_ms,
            |string| {
                bytes += string.len();
                used += if is_used(string) { string.len() } else { 0 };
            },
        )?;
        let sources = self.sources.as_mut()?;
        let limit = (sources.reply_bytes).clamp(REPLY_BYTES_MAX, REBUILT_BYTES_MAX);
        if used < SAVING_MIN.max(bytes / USED_SHARE) || sources.bytes + bytes > limit {
            return None;
        }
        let selections = &Source::encode(selections);
        if used < SAVING_MIN + key.len() + selections.len() {
            return None;
        }
        let source = Source {
            key,
            index: sources.count,
            selections,
        };
        sources.count += 1;
        sources.bytes += bytes;
        self.note_operation(database, &source.effect());
        Some(())
    }

    /// Returns a shorter form of a reply, if there is one. The next effect must record it under the key `anchor`.
    pub fn encode_reply(&mut self, anchor: &[u8], reply: &[u8]) -> Option<Vec<u8>> {
        self.expect_reply_bytes(reply.len());
        let sources = self.sources.as_mut();
        let reads =
            std::mem::take(&mut sources.filter(|_| reply.len() <= REBUILT_BYTES_MAX)?.reads);
        let mut delta = self.delta(anchor, reply);
        if delta.as_deref().unwrap_or(reply).len() > SAVING_MIN.max(reply.len() / USED_SHARE) {
            self.add_remaining(&reads, reply);
            delta = self.delta(anchor, reply);
        }
        delta
    }

    /// Logs sources for the strings of a reply that are still in their keys.
    fn add_remaining(&mut self, reads: &[Read], reply: &[u8]) {
        let strings = BTreeSet::from_iter(long_strings(reply).map(|it| &reply[it]));
        for read in reads.iter().filter(|_| !strings.is_empty()) {
            let fields = Vec::from_iter(read.fields.iter().map(|it| Selection::Field(it)));
            let mut add = |selections: &[Selection<'_>]| {
                self.add_source(read.database, &read.key, selections, |it| {
                    strings.contains(it)
                })
            };
            if add(&fields).is_none() {
                add(&[Selection::Whole]);
            }
        }
    }

    fn delta(&self, anchor: &[u8], reply: &[u8]) -> Option<Vec<u8>> {
        // Without a source, the dictionary may be that of a transaction that was rolled back.
        self.sources.as_ref().filter(|it| it.count > 0)?;
        self.guards[self.guard(anchor)].encode_reply(reply)
    }

    /// Ends a request. The others in its write group have sources of their own.
    #[inline]
    pub fn end_reply(&mut self) {
        (self.sources, self.records_reply) = (None, false);
    }
}
