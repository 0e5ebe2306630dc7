//! Effects as they were released: an exhaustive enum, which has no variants for module values.
//!
//! The crate `coterie` exports these under the released paths. They are here because released methods return them.

use coterie_protocol::{Actor, DatabaseId, Stamp, Version};

use crate::store::effect::{
    self as present, AsEffect, Kind, MalformedEffect, OperationId, OperationKind, StringEncoding,
};
use crate::store::{Half, ListChange, Partition};

macro_rules! effects {
    ($($variant:ident { $($field:ident: $type:ty),+ })+) => {
        /// A state change. The store's own `Effect` documents the variants.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Effect<'a> {
            $($variant { $($field: $type),+ },)+
            Clear,
        }

        impl<'a> Effect<'a> {
            fn present(self) -> present::Effect<'a> {
                match self {
                    $(Effect::$variant { $($field),+ } => present::Effect::$variant { $($field),+ },)+
                    Effect::Clear => present::Effect::Clear,
                }
            }

            /// Returns `None` for an effect of a later version.
            fn of(effect: present::Effect<'a>) -> Option<Self> {
                match effect {
                    $(present::Effect::$variant { $($field),+ } => Some(Effect::$variant { $($field),+ }),)+
                    present::Effect::Clear => Some(Effect::Clear),
                    _ => None,
                }
            }
        }
    };
}

effects! {
    Put { key: &'a [u8], value: &'a [u8], encoding: StringEncoding, expire_at: Option<u64> }
    PutPadded { key: &'a [u8], offset: u64, bytes: &'a [u8] }
    Splice { key: &'a [u8], offset: u64, bytes: &'a [u8] }
    ExpireAt { key: &'a [u8], at: Option<u64> }
    ElementSet { kind: Kind, key: &'a [u8], element: &'a [u8], value: &'a [u8] }
    FieldUntil { key: &'a [u8], field: &'a [u8], value: &'a [u8], at: u64 }
    ElementDelete { kind: Kind, key: &'a [u8], element: &'a [u8] }
    BlockSet { kind: Kind, key: &'a [u8], block: &'a [u8] }
    RangeDelete { kind: Kind, key: &'a [u8], first: &'a [u8], last: &'a [u8] }
    AttributeSet { key: &'a [u8], name: &'a [u8], value: &'a [u8] }
    AttributeDelete { key: &'a [u8], name: &'a [u8] }
    StreamTrim { key: &'a [u8], below: [u8; 16] }
    Count { key: &'a [u8], base: Stamp, total: i64, delta: i64 }
    HashCount { key: &'a [u8], field: &'a [u8], base: Stamp, total: i64, delta: i64 }
    Sketch { key: &'a [u8], base: Stamp, value: &'a [u8] }
    Assertion { key: &'a [u8], kind: Kind }
    Lapsed { key: &'a [u8], at: u64 }
    Anew { key: &'a [u8], settled: Version }
    Operation { key: &'a [u8], id: OperationId, settled: u64, kind: OperationKind, reply: &'a [u8] }
    Delete { key: &'a [u8] }
    Swap { with: DatabaseId }
}

impl AsEffect for Effect<'_> {
    fn as_effect(&self) -> present::Effect<'_> {
        self.present()
    }
}

/// Returns whether effects begin with their database, as the state of keys does.
pub fn is_state(effects: &[u8]) -> bool {
    effects.first() == Some(&super::codec::DATABASE)
}

impl<'a> Effect<'a> {
    /// Returns whether the effect only adds to a counter or a HyperLogLog.
    pub fn is_addition(&self) -> bool {
        matches!(
            self,
            Self::Count { .. } | Self::HashCount { .. } | Self::Sketch { .. }
        )
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        self.present().encode(out);
    }

    pub fn key(&self) -> Option<&'a [u8]> {
        self.present().key()
    }

    pub fn is_write(&self) -> bool {
        self.present().is_write()
    }

    pub fn copied_key(&self) -> Option<(DatabaseId, &'a [u8])> {
        self.present().copied_key()
    }

    pub fn encoded_bytes_max(key: usize, value: usize) -> usize {
        present::Effect::encoded_bytes_max(key, value)
    }
}

fn released(effect: present::Effect<'_>) -> Effect<'_> {
    Effect::of(effect).expect("it is no module effect")
}

/// The released form of [`crate::store::element_effect`].
pub fn element_effect<'a>(
    kind: Kind,
    key: &'a [u8],
    element: (&'a [u8], &'a [u8], Option<u64>),
) -> Effect<'a> {
    released(crate::store::element_effect(kind, key, element))
}

impl ListChange<'_> {
    /// The released form of [`ListChange::to_effect`].
    pub fn effect<'a>(&'a self, key: &'a [u8]) -> Effect<'a> {
        released(self.to_effect(key))
    }
}

impl Partition {
    /// The released form of [`Partition::next_count`].
    pub fn count<'k>(
        &self,
        database: DatabaseId,
        key: &'k [u8],
        actor: Actor,
        delta: i64,
    ) -> Effect<'k> {
        released(self.next_count(database, key, actor, delta))
    }

    /// The released form of [`Partition::next_field_count`].
    pub fn count_field<'k>(
        &self,
        database: DatabaseId,
        key: &'k [u8],
        field: &'k [u8],
        actor: Actor,
        delta: i64,
    ) -> Effect<'k> {
        released(self.next_field_count(database, key, field, actor, delta))
    }

    /// The released form of [`Partition::next_sketch`].
    pub fn sketch<'k>(&self, database: DatabaseId, key: &'k [u8], value: &'k [u8]) -> Effect<'k> {
        released(self.next_sketch(database, key, value))
    }
}

/// Iterator over the effects of a payload. One on a module value counts as malformed.
pub struct Effects<'a>(present::Effects<'a>);

/// The same with their stamps.
pub struct Stamped<'a>(present::Stamped<'a>);

impl<'a> Effects<'a> {
    pub fn new(database: DatabaseId, payload: &'a [u8]) -> Self {
        Effects(present::Effects::new(database, payload))
    }

    pub fn of(self, half: Half) -> Self {
        Effects(self.0.of(half))
    }

    pub fn consumed(&self) -> usize {
        self.0.consumed()
    }
}

impl<'a> Stamped<'a> {
    pub fn new(database: DatabaseId, stamp: Stamp, payload: &'a [u8]) -> Self {
        Stamped(present::Stamped::new(database, stamp, payload))
    }

    pub fn of(self, half: Half) -> Self {
        Stamped(self.0.of(half))
    }

    pub fn consumed(&self) -> usize {
        self.0.consumed()
    }
}

impl<'a> Iterator for Effects<'a> {
    type Item = Result<(DatabaseId, Effect<'a>), MalformedEffect>;

    fn next(&mut self) -> Option<Self::Item> {
        let malformed = MalformedEffect {
            at: self.consumed(),
        };
        let read = self.0.next()?;
        Some(
            read.and_then(|(database, effect)| {
                Ok((database, Effect::of(effect).ok_or(malformed)?))
            }),
        )
    }
}

impl<'a> Iterator for Stamped<'a> {
    type Item = Result<(DatabaseId, Effect<'a>, Stamp), MalformedEffect>;

    fn next(&mut self) -> Option<Self::Item> {
        let malformed = MalformedEffect {
            at: self.consumed(),
        };
        let read = self.0.next()?;
        Some(read.and_then(|(database, effect, stamp)| {
            Ok((database, Effect::of(effect).ok_or(malformed)?, stamp))
        }))
    }
}
