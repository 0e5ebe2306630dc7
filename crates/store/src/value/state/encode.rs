//! Encodes the state of a key as stamped effects.

use coterie_protocol::{DatabaseId, Stamp};

use super::known::Known;
use super::{Context, KeyState};
use crate::effect::{Effect, Kind, encode_database, encode_stamp};
use crate::value::collection::{EncodedSoFar, Slice};
use crate::value::entry::Entry;
use crate::value::module;
use crate::value::register::Content;

impl KeyState {
    /// Appends the stamped effects that reproduce this state when they are merged elsewhere.
    pub fn encode(&self, database: DatabaseId, key: &[u8], context: Context, out: &mut Vec<u8>) {
        let start = out.len();
        encode_database(database, out);
        let before = out.len();
        self.encode_effects(key, context, out);
        if out.len() == before {
            out.truncate(start);
        }
    }

    fn encode_effects(&self, key: &[u8], context: Context, out: &mut Vec<u8>) {
        self.known(context)
            .encode_head(key, self.module().map(|it| &**it), out);
        if let Some(collection) = &self.collection {
            collection.encode_state(key, out);
        }
    }
}

/// Appends the next slice of the stamped effects that reproduce a key with a collection. The first slice starts
/// with those that concern the whole key. Returns whether there are more; appends nothing if the key has no
/// collection.
pub(crate) fn encode_slice(
    (database, entry): (DatabaseId, &Entry),
    so_far: &mut Option<EncodedSoFar>,
    (slice, context): (Slice, Context),
    out: &mut Vec<u8>,
) -> bool {
    let key = entry.key();
    let start = out.len();
    encode_database(database, out);
    let before = out.len();
    if so_far.is_none()
        && let Some(known) = Known::of_collection(entry, context)
    {
        known.encode_head(key, None, out);
    }
    // The key may have become a string since the first slice, but its tombstones of elements are still needed.
    let shadow = entry
        .metadata()
        .and_then(|metadata| metadata.shadow.as_deref());
    let collection = entry.collection().or(shadow);
    let so_far = so_far.get_or_insert_default();
    let has_more =
        collection.is_some_and(|collection| collection.encode_slice(key, so_far, slice, out));
    if out.len() == before {
        out.truncate(start);
    }
    has_more
}

impl Known<'_> {
    /// Appends the effects for everything but the elements of a collection.
    fn encode_head(&self, key: &[u8], module: Option<&dyn module::Value>, out: &mut Vec<u8>) {
        let mark = self.mark;
        let mut add = |stamp, effect: Effect<'_>| {
            encode_stamp(stamp, out);
            effect.encode(out);
        };
        if mark > Stamp::ZERO && !self.register.has_value() {
            add(mark, Effect::Delete { key });
        }
        let written = self.register.stamp();
        if let Some((stamp, Kind::String)) = self.kind
            && stamp != written
        {
            add(
                stamp,
                Effect::Assertion {
                    key,
                    kind: Kind::String,
                },
            );
        }
        match &self.register.last {
            Some((stamp, Content::Text(value, encoding))) => {
                let expire_at = self.expiry.filter(|(at, _)| at == stamp).and_then(|e| e.1);
                let encoded = module.map(|it| (it.data_type().tag(), it.encoded()));
                let put = match &encoded {
                    Some((tag, value)) => Effect::ModulePut {
                        tag: *tag,
                        key,
                        value,
                        expire_at,
                    },
                    None => Effect::Put {
                        key,
                        value,
                        encoding: *encoding,
                        expire_at,
                    },
                };
                add(*stamp, put);
            }
            Some((stamp, Content::Dropped { at })) => add(*stamp, Effect::Lapsed { key, at: *at }),
            _ => {}
        }
        for part in &self.register.parts {
            add(part.stamp, count(key, part.base, part.total));
        }
        for sketch in &self.register.sketches {
            let (base, value) = (sketch.base, &sketch.value[..]);
            add(sketch.stamp, Effect::Sketch { key, base, value });
        }
        if let Some((stamp, at)) = self.expiry.filter(|(stamp, _)| *stamp != written) {
            add(stamp, Effect::ExpireAt { key, at });
        }
        if let Some((stamp, kind)) = self.kind.filter(|(_, kind)| *kind != Kind::String) {
            add(stamp, Effect::Assertion { key, kind });
        }
    }
}

fn count(key: &[u8], base: Stamp, total: i64) -> Effect<'_> {
    Effect::Count {
        key,
        base,
        total,
        delta: 0,
    }
}
