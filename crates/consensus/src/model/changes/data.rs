//! The data of a modelled partition: two databases with one key each, and one deadline for all keys that expire.

pub const KEYS: [usize; 2] = [0, 1];

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Value {
    length: u8,
    pub expires: bool,
}

pub type Data = [Option<Value>; 2];

/// Only the first key expires.
pub const FIRST: Data = [
    Some(Value {
        length: 10,
        expires: true,
    }),
    Some(Value {
        length: 20,
        expires: false,
    }),
];

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Effect {
    /// Depends on the value before it, so it shows if it is lost or repeated.
    Append(usize),
    Persist(usize),
    Delete(usize),
    Clear,
    Swap,
}

pub const WRITES: [Effect; 6] = [
    Effect::Append(0),
    Effect::Append(1),
    Effect::Persist(0),
    Effect::Delete(1),
    Effect::Clear,
    Effect::Swap,
];

impl Effect {
    pub fn key(self) -> Option<usize> {
        match self {
            Effect::Append(key) | Effect::Persist(key) | Effect::Delete(key) => Some(key),
            Effect::Clear | Effect::Swap => None,
        }
    }

    pub fn apply(self, data: &mut Data) {
        match self {
            Effect::Append(key) => data[key].get_or_insert_default().length += 1,
            Effect::Persist(key) => {
                data[key] = data[key].map(|it| Value {
                    expires: false,
                    ..it
                })
            }
            Effect::Delete(key) => data[key] = None,
            Effect::Clear => *data = Data::default(),
            Effect::Swap => data.swap(0, 1),
        }
    }
}

/// Returns the keys that are left before or after the deadline.
pub fn visible(data: Data, is_due: bool) -> Data {
    data.map(|key| key.filter(|value| !(is_due && value.expires)))
}
