//! Narrows the marks of an index of items to the fields that have changed, so that a write costs no more in a large hash.
//!
//! Any change that does not come through here marks its whole key, which is slower but as correct.

use coterie_protocol::DatabaseId;

use crate::effect::Effect;
use crate::keyspace::marks::Part;
use crate::keyspace::subscribers::Subscribers;
use crate::{Kind, Partition};

/// The part of a hash that a change of some fields is expected to leave alone.
#[derive(Default)]
struct Remainder {
    other_fields: usize,
    expire_at: Option<u64>,
}

impl<'e> Effect<'e> {
    /// Returns the key if it changes only the expiry or one field of a hash, and that field.
    #[inline(always)]
    pub(crate) fn item(&self) -> Option<(&'e [u8], Option<&'e [u8]>)> {
        match *self {
            Effect::ElementSet {
                kind, key, element, ..
            }
            | Effect::FieldUntil {
                kind,
                key,
                field: element,
                ..
            }
            | Effect::ElementDelete { kind, key, element } => {
                (kind == Kind::Hash).then_some((key, Some(element)))
            }
            Effect::HashCount { key, field, .. } => Some((key, Some(field))),
            Effect::ExpireAt { key, .. } => Some((key, None)),
            _ => None,
        }
    }
}

impl Partition {
    /// Returns whether a change of this key should go through [`Partition::changing_items`]. It is false in there.
    #[inline(always)]
    pub(crate) fn marks_items(&self, database: DatabaseId, key: &[u8]) -> bool {
        let subscribers = self.keyspace(database).map(|it| &it.subscribers);
        subscribers.is_some_and(|it| it.marks_items && it.heads.is_some_and(|it| it.fit(key)))
    }

    /// Makes a change of one key, which affects only these fields and its expiry unless it adds or removes other fields.
    #[cold]
    pub(crate) fn changing_items<R>(
        &mut self,
        (database, key): (DatabaseId, &[u8]),
        fields: &[&[u8]],
        change: impl FnOnce(&mut Partition) -> R,
    ) -> R {
        let mut distinct = fields.to_vec();
        distinct.sort_unstable();
        distinct.dedup();
        let before = self.remainder(database, key, &distinct);
        self.subscribers(database).marks_items = false;
        let result = change(self);
        let both = before.zip(self.remainder(database, key, &distinct));
        let parts = match both.filter(|it| it.0.other_fields == it.1.other_fields) {
            None => vec![Part::Whole],
            Some((before, after)) => {
                let expiry = (before.expire_at != after.expire_at).then_some(Part::Expiry);
                let fields = fields.iter().map(|&it| Part::Field(it.into()));
                fields.chain(expiry).collect()
            }
        };
        let subscribers = self.subscribers(database);
        subscribers.marks_items = true;
        subscribers.for_each_covering(key, |marks| {
            if marks.subscription.is_for_items {
                parts.iter().for_each(|part| marks.add(key, part.clone()));
            }
        });
        result
    }

    pub(crate) fn subscribers(&mut self, database: DatabaseId) -> &mut Subscribers {
        let keyspace = self.databases[database.index()].as_deref_mut();
        &mut keyspace.expect("a change of one key keeps it").subscribers
    }

    /// Returns `None` for a hash that is on the disk.
    fn remainder(&self, database: DatabaseId, key: &[u8], fields: &[&[u8]]) -> Option<Remainder> {
        let Some(entry) = (self.entry(database, key)).filter(|it| it.kind() == Kind::Hash) else {
            return Some(Remainder::default());
        };
        let hash = (!entry.is_cold()).then(|| entry.hash())??;
        let present = fields.iter().filter(|it| hash.value(it).is_some());
        Some(Remainder {
            other_fields: hash.len() - present.count(),
            expire_at: entry.expire_at(),
        })
    }
}
