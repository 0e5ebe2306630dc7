//! Changes of keys in eventually consistent databases: adds to each effect what replicas need to merge it.

use std::sync::Arc;

use coterie_protocol::{DatabaseId, Incarnation, Stamp};
use coterie_store::Entry;
use coterie_store::effect::{Effect, Kind, StringEncoding};
use coterie_store::value::module;

use super::Transaction;

impl Transaction<'_> {
    /// Applies effects to a key of an eventually consistent database, one after another.
    pub(super) fn merge_all(
        &mut self,
        index: usize,
        database: DatabaseId,
        effects: &[Effect<'_>],
        incarnation: Incarnation,
    ) {
        let mut rest = effects;
        while let Some((effect, after)) = rest.split_first() {
            let key = effect.key().unwrap_or_default();
            if let Effect::Put { .. } | Effect::ModulePut { .. } | Effect::Delete { .. } = effect {
                // The lookup removes a key that has expired.
                self.guards[index].get(database, key, self.moment.now_ms, None);
            } else {
                self.begin_anew(index, database, key, makes_elements(effect), incarnation);
            }
            match *effect {
                Effect::Put { .. } | Effect::Delete { .. } => {
                    self.overwrite(index, database, effect, incarnation);
                }
                Effect::Count { .. } | Effect::Sketch { .. }
                    if self.is_written_whole(database, key) =>
                {
                    self.put_result(index, database, effect, incarnation);
                }
                Effect::Splice { .. } | Effect::PutPadded { .. } => {
                    let edits = after.iter();
                    let edits = edits.take_while(|next| matches!(next, Effect::Splice { .. }));
                    let (edits, others) = rest.split_at(1 + edits.count());
                    self.put_edited(index, database, key, edits, incarnation);
                    rest = others;
                    continue;
                }
                Effect::ModuleEdit { .. } => {
                    let edits = rest
                        .iter()
                        .take_while(|it| matches!(it, Effect::ModuleEdit { .. }));
                    let (edits, others) = rest.split_at(edits.count());
                    self.put_edited_module(index, database, edits, incarnation);
                    rest = others;
                    continue;
                }
                Effect::Count { key, delta, .. } => {
                    let count = self.guards[index].next_count(database, key, incarnation, delta);
                    self.merge(index, database, &count, incarnation);
                }
                Effect::Sketch { key, value, .. } => {
                    let sketch = self.guards[index].next_sketch(database, key, value);
                    self.merge(index, database, &sketch, incarnation);
                }
                Effect::HashCount {
                    key, field, delta, ..
                } => {
                    if self.guards[index].is_field_lapsed(database, key, field) {
                        let (kind, element) = (Kind::Hash, field);
                        let delete = Effect::ElementDelete { kind, key, element };
                        self.merge(index, database, &delete, incarnation);
                    }
                    let count = self.guards[index].next_field_count(
                        database,
                        key,
                        field,
                        incarnation,
                        delta,
                    );
                    self.merge(index, database, &count, incarnation);
                }
                _ => self.merge(index, database, effect, incarnation),
            }
            rest = after;
        }
    }

    /// If the next write to a key starts from nothing, because the key has expired or was forgotten, logs that for the other
    /// replicas.
    pub(super) fn begin_anew(
        &mut self,
        index: usize,
        database: DatabaseId,
        key: &[u8],
        makes_elements: bool,
        incarnation: Incarnation,
    ) {
        let (guard, now_ms) = (&mut self.guards[index], self.moment.now_ms);
        if guard.get(database, key, now_ms, None).is_some() {
            return;
        }
        let forgotten = || makes_elements.then(|| guard.begins_anew(database, key))?;
        // A `Delete` instead would remove what other nodes create at the same time.
        if let Some(settled) = guard.lapsed(database, key, now_ms).or_else(forgotten) {
            self.merge(index, database, &Effect::Anew { key, settled }, incarnation);
        }
    }

    pub(super) fn merge(
        &mut self,
        index: usize,
        database: DatabaseId,
        effect: &Effect<'_>,
        incarnation: Incarnation,
    ) {
        let version = self.record(database, effect);
        self.save_undo_image(index, database, effect, version);
        let stamp = Stamp::new(version, incarnation);
        self.guards[index].merge(database, effect, stamp, &self.moment.access);
    }

    /// Applies edits in place as a `Put` of the whole value, since edits can't be merged.
    fn put_edited(
        &mut self,
        index: usize,
        database: DatabaseId,
        key: &[u8],
        edits: &[Effect<'_>],
        incarnation: Incarnation,
    ) {
        let now_ms = self.moment.now_ms;
        let old = self.guards[index].get(database, key, now_ms, None);
        let old = old.filter(|_| !matches!(edits.first(), Some(Effect::PutPadded { .. })));
        let expire_at = old.and_then(Entry::expire_at);
        let mut value = old.map_or_else(Vec::new, |entry| entry.value().to_vec());
        for (start, bytes) in edits.iter().filter_map(edit) {
            let end = start + bytes.len();
            if value.len() < end {
                value.resize(end, 0);
            }
            value[start..end].copy_from_slice(bytes);
        }
        let put = Effect::Put {
            key,
            value: &value,
            encoding: StringEncoding::Raw,
            expire_at,
        };
        self.overwrite(index, database, &put, incarnation);
    }

    /// The same for edits of a module value.
    fn put_edited_module(
        &mut self,
        index: usize,
        database: DatabaseId,
        edits: &[Effect<'_>],
        incarnation: Incarnation,
    ) {
        let key = edits.first().and_then(Effect::key).unwrap_or_default();
        let Some(edited) = self.edited_module(database, edits) else {
            return debug_assert!(false, "a command has made an edit that does not fit");
        };
        let put = Effect::ModulePut {
            tag: edited.data_type().tag(),
            key,
            value: &edited.encoded(),
            expire_at: self.find(database, key).and_then(Entry::expire_at),
        };
        self.merge(index, database, &put, incarnation);
    }

    /// Returns the module value that results from effects; `None` unless they edit one.
    fn edited_module(
        &self,
        database: DatabaseId,
        effects: &[Effect<'_>],
    ) -> Option<Arc<dyn module::Value>> {
        let Effect::ModuleEdit { key, .. } = effects.first()? else {
            return None;
        };
        let mut value = self.find(database, key)?.module()?.clone();
        for effect in effects {
            if let Effect::ModuleEdit { edit, .. } = effect {
                module::edit(&mut value, edit).ok()?;
            }
        }
        Some(value)
    }

    /// Returns the length of the value that these effects edit in place; 0 if they edit nothing. In an eventually consistent
    /// database, the log needs this much room for them.
    pub fn edited_bytes(&self, database: DatabaseId, effects: &[Effect<'_>]) -> usize {
        if let Some(value) = self.edited_module(database, effects) {
            return value.encoded_bytes_max();
        }
        let ends = effects.iter().filter_map(edit);
        let Some(end) = ends.map(|(start, bytes)| start + bytes.len()).max() else {
            return 0;
        };
        let key = effects.first().and_then(Effect::key).unwrap_or_default();
        let old = self.find(database, key);
        end.max(old.map_or(0, |entry| entry.value().len()))
    }
}

/// Returns the offset at which an effect edits a string in place, and the new bytes there.
fn edit<'e>(effect: &Effect<'e>) -> Option<(usize, &'e [u8])> {
    match *effect {
        Effect::Splice { offset, bytes, .. } | Effect::PutPadded { offset, bytes, .. } => {
            Some((offset as usize, bytes))
        }
        _ => None,
    }
}

/// Returns whether an effect creates a collection if the key is missing. Other counters and sketches have a base, which
/// tells that there was nothing.
fn makes_elements(effect: &Effect<'_>) -> bool {
    matches!(
        effect,
        Effect::ElementSet { .. }
            | Effect::FieldUntil { .. }
            | Effect::HashCount { .. }
            | Effect::AttributeSet { .. }
    )
}
