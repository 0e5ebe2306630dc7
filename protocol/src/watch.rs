//! The events of a watch, in RESP and JSON. `docs/guides/watch.md` lists the fields of each type.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::ser::{Serialize, SerializeMap, Serializer};

use crate::{Frame, ReplyWriter};

/// Stands for a cursor after all that is committed.
pub const NOW: &str = "now";
/// Stands for a cursor before a snapshot of the data.
pub const SNAPSHOT: &str = "snapshot";

macro_rules! names {
    ($about:literal $enum:ident { $($variant:ident = $name:literal,)+ }) => {
        #[doc = $about]
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum $enum {
            $(#[doc = concat!("`", $name, "`")] $variant,)+
        }

        impl $enum {
            /// All that this version knows.
            pub const ALL: &[$enum] = &[$($enum::$variant,)+];

            /// Returns the name that all protocols use.
            pub fn name(self) -> &'static str {
                match self {
                    $($enum::$variant => $name,)+
                }
            }

            /// Returns the one with this name.
            pub fn named(name: &[u8]) -> Option<Self> {
                Self::ALL.iter().copied().find(|it| it.name().as_bytes() == name)
            }
        }
    };
}

names!("The kind of change." EventType {
    Set = "set",
    SetRange = "setrange",
    Sibling = "sibling",
    Delete = "del",
    Expire = "expire",
    Persist = "persist",
    Expired = "expired",
    HashSet = "hset",
    HashDelete = "hdel",
    HashExpired = "hexpired",
    SetAdd = "sadd",
    SetRemove = "srem",
    SetExpired = "sexpired",
    SortedSetAdd = "zadd",
    SortedSetRemove = "zrem",
    SortedSetRemoveRange = "zremrange",
    ListSet = "lset",
    ListRemove = "lrem",
    ListRemoveRange = "lremrange",
    StreamAdd = "xadd",
    StreamDelete = "xdel",
    StreamDeleteRange = "xdelrange",
    StreamSetId = "xsetid",
    GroupSet = "xgroup",
    GroupDelete = "xdelgroup",
    ConsumerSet = "xconsumer",
    ConsumerDelete = "xdelconsumer",
    PendingSet = "xpending",
    PendingDelete = "xack",
    Flush = "flush",
    SwapDatabases = "swapdb",
    Reset = "reset",
    Synced = "synced",
    JsonSet = "jsonset",
    JsonDelete = "jsondel",
    JsonSplice = "jsonsplice",
    Create = "create",
    Patch = "patch",
    VectorAdd = "vadd",
    VectorRemove = "vrem",
    VectorSetAttributes = "vsetattr",
    SeriesAdd = "tsadd",
    SeriesDelete = "tsdel",
    SeriesAlter = "tsalter",
    ArraySet = "arset",
    ArrayDelete = "ardel",
    ArraySeek = "arseek",
});

names!("A part of an event." Field {
    Database = "db",
    OtherDatabase = "other_db",
    Key = "key",
    Group = "group",
    Element = "element",
    Offset = "offset",
    Value = "value",
    Score = "score",
    Fields = "fields",
    LastElement = "last_element",
    LastScore = "last_score",
    ExpiresAt = "expires_at_ms",
    Slot = "slot",
    LastSlot = "last_slot",
    Time = "time_ms",
    Count = "count",
});

/// The content of a field.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Value {
    /// Any bytes. Scores are text too, since JSON has no infinity.
    Bytes(Vec<u8>),
    /// A time, an offset, a slot or a database.
    Number(u64),
    /// Names and values in turn.
    Pairs(Vec<Vec<u8>>),
}

/// A committed change, or a part of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Event {
    kind: EventType,
    /// Sorted.
    fields: Vec<(Field, Value)>,
}

impl Event {
    /// Returns an event without fields.
    pub fn new(kind: EventType) -> Event {
        let fields = Vec::with_capacity(5);
        Event { kind, fields }
    }

    /// Adds or replaces a field.
    #[must_use]
    pub fn with(mut self, field: Field, value: Value) -> Event {
        match self.fields.binary_search_by_key(&field, |it| it.0) {
            Ok(index) => self.fields[index].1 = value,
            Err(index) => self.fields.insert(index, (field, value)),
        }
        self
    }

    /// Adds or replaces a field of bytes.
    #[must_use]
    pub fn with_bytes(self, field: Field, bytes: impl Into<Vec<u8>>) -> Event {
        self.with(field, Value::Bytes(bytes.into()))
    }

    /// Adds or replaces a numeric field, if there is a number.
    #[must_use]
    pub fn with_number(self, field: Field, number: Option<u64>) -> Event {
        match number {
            Some(number) => self.with(field, Value::Number(number)),
            None => self,
        }
    }

    /// Returns the type.
    pub fn kind(&self) -> EventType {
        self.kind
    }

    /// Returns all fields but the type.
    pub fn fields(&self) -> &[(Field, Value)] {
        &self.fields
    }

    /// Returns the same without a copy of their values.
    pub fn into_fields(self) -> Vec<(Field, Value)> {
        self.fields
    }

    fn get(&self, field: Field) -> Option<&Value> {
        self.fields.iter().find(|it| it.0 == field).map(|it| &it.1)
    }

    /// Returns a field of bytes, which is empty if the event lacks it.
    pub fn bytes(&self, field: Field) -> &[u8] {
        match self.get(field) {
            Some(Value::Bytes(bytes)) => bytes,
            _ => &[],
        }
    }

    /// Returns a numeric field.
    pub fn number(&self, field: Field) -> Option<u64> {
        match self.get(field) {
            Some(Value::Number(number)) => Some(*number),
            _ => None,
        }
    }

    /// Returns the names and values of [`Field::Fields`] in turn.
    pub fn pairs(&self) -> &[Vec<u8>] {
        match self.get(Field::Fields) {
            Some(Value::Pairs(pairs)) => pairs,
            _ => &[],
        }
    }

    /// Estimates its memory, in bytes.
    pub fn size(&self) -> usize {
        let sizes = self.fields.iter().map(|(_, value)| match value {
            Value::Bytes(bytes) => bytes.len(),
            Value::Number(_) => 0,
            Value::Pairs(pairs) => pairs.iter().map(|it| size_of_val(it) + it.len()).sum(),
        });
        size_of::<Event>() + size_of_val(self.fields()) + sizes.sum::<usize>()
    }

    fn write(&self, reply: &mut ReplyWriter<'_>) {
        reply.map(1 + self.fields.len());
        reply.bulk(b"type");
        reply.bulk(self.kind.name().as_bytes());
        for (field, value) in &self.fields {
            reply.bulk(field.name().as_bytes());
            match value {
                Value::Bytes(bytes) => reply.bulk(bytes),
                Value::Number(number) => reply.integer(*number as i64),
                Value::Pairs(pairs) => {
                    reply.array(pairs.len());
                    pairs.iter().for_each(|it| reply.bulk(it));
                }
            }
        }
    }

    /// Skips unknown fields. An unknown type fails, since it is a change that the reader would miss.
    fn from_frame(frame: &Frame) -> Option<Event> {
        let entries: Vec<(&Frame, &Frame)> = match frame {
            Frame::Map { data, .. } => data.iter().collect(),
            _ => (array(frame)?.as_chunks::<2>().0.iter())
                .map(|[name, value]| (name, value))
                .collect(),
        };
        let (_, kind) = entries
            .iter()
            .find(|it| bulk(it.0).is_some_and(|name| name == b"type"))?;
        let mut event = Event::new(EventType::named(bulk(kind)?)?);
        let owned = |frame: &Frame| bulk(frame).map(<[u8]>::to_vec);
        for (name, value) in entries {
            let Some(field) = Field::named(bulk(name)?) else {
                continue;
            };
            let value = match value {
                Frame::Number { data, .. } => Value::Number(*data as u64),
                Frame::Array { data, .. } => {
                    Value::Pairs(data.iter().map(owned).collect::<Option<_>>()?)
                }
                _ => Value::Bytes(owned(value)?),
            };
            event = event.with(field, value);
        }
        Some(event)
    }
}

/// Bytes that are not UTF-8 appear in base64, and their field's name ends in `_base64`.
impl Serialize for Event {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(1 + self.fields.len()))?;
        map.serialize_entry("type", self.kind.name())?;
        let base64 = |bytes: &Vec<u8>| BASE64_STANDARD.encode(bytes);
        for (field, value) in &self.fields {
            let name = field.name();
            let binary = || format!("{name}_base64");
            match value {
                Value::Number(number) => map.serialize_entry(name, number)?,
                Value::Bytes(bytes) => match str::from_utf8(bytes) {
                    Ok(text) => map.serialize_entry(name, text)?,
                    Err(_) => map.serialize_entry(&binary(), &base64(bytes))?,
                },
                Value::Pairs(pairs) => {
                    let texts: Result<Vec<_>, _> =
                        pairs.iter().map(|it| str::from_utf8(it)).collect();
                    match texts {
                        Ok(texts) => map.serialize_entry(name, &texts)?,
                        Err(_) => map.serialize_entry(
                            &binary(),
                            &Vec::from_iter(pairs.iter().map(base64)),
                        )?,
                    }
                }
            }
        }
        map.end()
    }
}

/// The events of whole transactions, and the cursor after them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Page {
    /// Resumes the watch after these events.
    pub cursor: String,
    /// In the order in which they apply.
    pub events: Vec<Event>,
}

impl Page {
    /// Returns a page of these parts.
    pub fn new(cursor: String, events: Vec<Event>) -> Page {
        Page { cursor, events }
    }

    /// Estimates the memory of its events, in bytes.
    pub fn size(&self) -> usize {
        self.events.iter().map(Event::size).sum()
    }

    /// Writes the reply of `COTERIE.WATCH`.
    pub fn write(&self, reply: &mut ReplyWriter<'_>) {
        reply.array(2);
        reply.bulk(self.cursor.as_bytes());
        reply.array(self.events.len());
        self.events.iter().for_each(|event| event.write(reply));
    }

    /// Reads the reply of `COTERIE.WATCH`; `None` for anything else.
    pub fn from_frame(frame: &Frame) -> Option<Page> {
        let [cursor, events] = array(frame)? else {
            return None;
        };
        let events = array(events)?.iter().map(Event::from_frame);
        Some(Page {
            cursor: str::from_utf8(bulk(cursor)?).ok()?.to_owned(),
            events: events.collect::<Option<_>>()?,
        })
    }
}

fn array(frame: &Frame) -> Option<&[Frame]> {
    match frame {
        Frame::Array { data, .. } => Some(data),
        _ => None,
    }
}

fn bulk(frame: &Frame) -> Option<&[u8]> {
    match frame {
        Frame::BlobString { data, .. } => Some(data),
        _ => None,
    }
}
