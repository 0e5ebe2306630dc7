//! Decodes values of every type.

use std::borrow::Cow;

use coterie_protocol::text::parse_f64;
use coterie_store::Score;
use coterie_store::effect::Kind;
use hashbrown::HashSet;

use crate::listpack::{Item, Listpack};
use crate::older::{intset, ziplist, zipmap};
use crate::reader::{DecodeError, Read, Reader};
use crate::{Dialect, FIELD_EXPIRY_MAX, Pairs, Value, bitmap, kinds, stream, template};

/// First type number that Valkey and Redis use for different types.
const FIRST_OWN: u8 = 22;
/// Expiry that Valkey writes for fields without one.
const FOR_EVER: i64 = -1;
/// Number of elements that most collections stay within. Up to it, comparing all pairs is faster than hashing.
const FEW: usize = 12;
/// List node that is a single value.
const PLAIN: u64 = 1;
/// List node that is a listpack.
const PACKED: u64 = 2;

/// Decodes a value, see [`crate::decode`]. It may take up to `budget` bytes in the log.
pub fn decode(bytes: &[u8], dialect: Dialect, budget: usize) -> Read<Value> {
    let mut reader = Reader::new(bytes, budget);
    let kind = reader.byte()?;
    decode_as(&mut reader, kind, dialect)
}

/// Decodes a value whose type has been read.
pub fn decode_as(reader: &mut Reader<'_>, kind: u8, dialect: Dialect) -> Read<Value> {
    // A Coterie replica gets its sets in that dialect too.
    if dialect == Dialect::Valkey && kind >= FIRST_OWN && kind != kinds::SET_UNTIL {
        return valkey(reader, kind);
    }
    match kind {
        kinds::STRING => {
            let value = reader.string()?;
            reader.charge_element(value.len())?;
            Ok(Value::String(value.into_owned()))
        }
        kinds::BITMAP => bitmap::decode(reader).map(Value::String),
        kinds::LIST | kinds::LIST_ZIPLIST | kinds::LIST_QUICKLIST | kinds::LIST_QUICKLIST_2 => {
            list(reader, kind)
        }
        kinds::SET | kinds::SET_INTSET | kinds::SET_LISTPACK => set(reader, kind),
        kinds::SORTED_SET
        | kinds::SORTED_SET_2
        | kinds::SORTED_SET_ZIPLIST
        | kinds::SORTED_SET_LISTPACK => sorted_set(reader, kind),
        kinds::HASH | kinds::HASH_ZIPMAP | kinds::HASH_ZIPLIST | kinds::HASH_LISTPACK => {
            hash(reader, kind)
        }
        kinds::HASH_UNTIL_EARLY | kinds::HASH_UNTIL | kinds::SET_UNTIL => expiring(reader, kind),
        kinds::HASH_LISTPACK_UNTIL_EARLY
        | kinds::HASH_LISTPACK_UNTIL
        | kinds::SET_LISTPACK_UNTIL => packed_expiring(reader, kind),
        kinds::HASH_TEMPLATE | kinds::HASH_TEMPLATE_LISTPACK => template_hash(reader, kind),
        kinds::STREAM_LISTPACKS => stream::decode(reader, 1),
        kinds::STREAM_LISTPACKS_2 => stream::decode(reader, 2),
        kinds::STREAM_LISTPACKS_3 => stream::decode(reader, 3),
        kinds::STREAM_LISTPACKS_4 => stream::decode(reader, 4),
        kinds::STREAM_LISTPACKS_5 => stream::decode(reader, 5),
        kinds::MODULE_EARLY | kinds::MODULE | kinds::MODULE_METADATA => Err(DecodeError::Module),
        _ => Err(DecodeError::UnknownType(kind, dialect)),
    }
}

/// Decodes a value of a type that only Valkey has.
fn valkey(reader: &mut Reader<'_>, kind: u8) -> Read<Value> {
    if kind != kinds::VALKEY_HASH_UNTIL {
        return Err(DecodeError::UnknownType(kind, Dialect::Valkey));
    }
    let mut elements = Elements::default();
    for _ in 0..reader.count()? {
        let (field, value) = (reader.string()?, reader.string()?);
        let until = match i64::from_le_bytes(reader.array()?) {
            FOR_EVER => None,
            at => Some(FIELD_EXPIRY_MAX.min(at.max(0) as u64)),
        };
        elements.add_until(reader, &field, &value, until)?;
    }
    elements.finish(Kind::Hash)
}

/// Visits the elements of a listpack.
fn listpack(bytes: &[u8], mut visit: impl FnMut(Item<'_>) -> Read<()>) -> Read<()> {
    let mut pack = Listpack::new(bytes)?;
    while let Some(item) = pack.next()? {
        visit(item)?;
    }
    Ok(())
}

fn list(reader: &mut Reader<'_>, kind: u8) -> Read<Value> {
    let nodes = match kind {
        kinds::LIST_ZIPLIST => 1,
        _ => reader.count()?,
    };
    let mut values = Vec::with_capacity(FEW);
    let mut add = |reader: &mut Reader<'_>, value: Cow<'_, [u8]>| {
        reader.charge_element(value.len())?;
        values.push(value.into_owned());
        Ok(())
    };
    for _ in 0..nodes {
        let is_plain = match kind {
            kinds::LIST => true,
            kinds::LIST_QUICKLIST_2 => match reader.number()? {
                PLAIN => true,
                PACKED => false,
                _ => return Err(DecodeError::Malformed),
            },
            _ => false,
        };
        let node = reader.string()?;
        if is_plain {
            add(reader, node)?;
        } else if kind == kinds::LIST_QUICKLIST_2 {
            listpack(&node, |item| add(reader, item.text()))?;
        } else {
            ziplist(&node, |item| add(reader, item.text()))?;
        }
    }
    if values.is_empty() {
        return Err(DecodeError::Empty);
    }
    Ok(Value::List(values))
}

/// Elements read so far.
struct Elements {
    all: crate::Elements,
    /// An element whose value has not been read yet.
    half: Option<Vec<u8>>,
}

impl Default for Elements {
    fn default() -> Self {
        Elements {
            all: Vec::with_capacity(FEW),
            half: None,
        }
    }
}

impl Elements {
    fn add(&mut self, reader: &mut Reader<'_>, element: &[u8], value: &[u8]) -> Read<()> {
        self.add_until(reader, element, value, None)
    }

    fn add_until(
        &mut self,
        reader: &mut Reader<'_>,
        element: &[u8],
        value: &[u8],
        until: Option<u64>,
    ) -> Read<()> {
        reader.charge_element(element.len() + value.len())?;
        self.all.push((element.to_vec(), value.to_vec(), until));
        Ok(())
    }

    /// Takes elements and values in turn; `value_of` converts the value.
    fn alternate(
        &mut self,
        reader: &mut Reader<'_>,
        item: Item<'_>,
        value_of: impl FnOnce(Item<'_>) -> Read<Vec<u8>>,
    ) -> Read<()> {
        match self.half.take() {
            None => {
                reader.charge_element(item.text().len())?;
                self.half = Some(item.text().into_owned());
            }
            Some(element) => {
                let value = value_of(item)?;
                reader.charge(value.len())?;
                self.all.push((element, value, None));
            }
        }
        Ok(())
    }

    /// Returns the whole value. Fails if it is empty, an element occurs twice, or the last value is missing.
    fn finish(self, kind: Kind) -> Read<Value> {
        let elements = self.all;
        if !is_unique(&elements) || self.half.is_some() {
            return Err(DecodeError::Malformed);
        }
        if elements.is_empty() {
            return Err(DecodeError::Empty);
        }
        let attributes = Pairs::new();
        Ok(Value::Elements {
            kind,
            elements,
            attributes,
        })
    }
}

fn is_unique(elements: &crate::Elements) -> bool {
    let names = || elements.iter().map(|(element, ..)| &**element);
    if elements.len() <= FEW {
        let is_first = |(index, name)| !names().take(index).any(|earlier| earlier == name);
        return names().enumerate().all(is_first);
    }
    let mut seen = HashSet::with_capacity(elements.len());
    names().all(|name| seen.insert(name))
}

fn set(reader: &mut Reader<'_>, kind: u8) -> Read<Value> {
    let mut elements = Elements::default();
    if kind == kinds::SET_INTSET {
        let bytes = reader.string()?;
        intset(&bytes, |member| elements.add(reader, &member, b""))?;
    } else if kind == kinds::SET_LISTPACK {
        let bytes = reader.string()?;
        listpack(&bytes, |member| elements.add(reader, &member.text(), b""))?;
    } else {
        for _ in 0..reader.count()? {
            let member = reader.string()?;
            elements.add(reader, &member, b"")?;
        }
    }
    elements.finish(Kind::Set)
}

fn hash(reader: &mut Reader<'_>, kind: u8) -> Read<Value> {
    let mut elements = Elements::default();
    if kind == kinds::HASH {
        for _ in 0..reader.count()? {
            let (field, value) = (reader.string()?, reader.string()?);
            elements.add(reader, &field, &value)?;
        }
        return elements.finish(Kind::Hash);
    }
    let bytes = reader.string()?;
    let mut add =
        |item: Item<'_>| elements.alternate(reader, item, |value| Ok(value.text().into_owned()));
    match kind {
        kinds::HASH_ZIPMAP => zipmap(&bytes, |field, value| {
            add(Item::Text(field))?;
            add(Item::Text(value))
        })?,
        kinds::HASH_ZIPLIST => ziplist(&bytes, add)?,
        _ => listpack(&bytes, add)?,
    }
    elements.finish(Kind::Hash)
}

/// Decodes a hash that has all its field names before their values.
fn template_hash(reader: &mut Reader<'_>, kind: u8) -> Read<Value> {
    let (names, mut elements) = (template::names(reader)?, Elements::default());
    let mut add = |reader: &mut Reader<'_>, name, value: Cow<'_, [u8]>| {
        reader.charge(value.len())?;
        elements.all.push((name, value.into_owned(), None));
        Ok(())
    };
    if kind == kinds::HASH_TEMPLATE {
        for name in names {
            let value = reader.string()?;
            add(reader, name, value)?;
        }
    } else {
        let bytes = reader.string()?;
        let mut values = Listpack::new(&bytes)?;
        values.number()?; // The template's ID.
        for name in names {
            add(reader, name, values.item()?.text())?;
        }
        if values.next()?.is_some() {
            return Err(DecodeError::Malformed);
        }
    }
    elements.finish(Kind::Hash)
}

/// Decodes a hash or set with expiring elements. Each is preceded by its expiry minus the earliest one, plus one; 0 if it
/// does not expire.
fn expiring(reader: &mut Reader<'_>, kind: u8) -> Read<Value> {
    let is_set = kind == kinds::SET_UNTIL;
    let earliest = match kind {
        kinds::HASH_UNTIL | kinds::SET_UNTIL => u64::from_le_bytes(reader.array()?),
        // Earlier versions write the expiry itself.
        _ => 1,
    };
    let mut elements = Elements::default();
    for _ in 0..reader.count()? {
        let until = match reader.number()? {
            0 => None,
            distance => Some(time(earliest.checked_add(distance - 1))?),
        };
        let name = reader.string()?;
        let value = if is_set {
            Cow::default()
        } else {
            reader.string()?
        };
        elements.add_until(reader, &name, &value, until)?;
    }
    elements.finish(if is_set { Kind::Set } else { Kind::Hash })
}

/// Decodes a listpack of members, or of fields with their values. Each is followed by its expiry; 0 if it does not expire.
fn packed_expiring(reader: &mut Reader<'_>, kind: u8) -> Read<Value> {
    let is_set = kind == kinds::SET_LISTPACK_UNTIL;
    if kind != kinds::HASH_LISTPACK_UNTIL_EARLY {
        reader.array::<8>()?; // The earliest time.
    }
    let bytes = reader.string()?;
    let mut pack = Listpack::new(&bytes)?;
    let mut elements = Elements::default();
    while let Some(name) = pack.next()? {
        let name = name.text();
        let value = if is_set {
            Cow::default()
        } else {
            pack.item()?.text()
        };
        let until = match pack.number()? {
            0 => None,
            at => Some(time(u64::try_from(at).ok())?),
        };
        elements.add_until(reader, &name, &value, until)?;
    }
    elements.finish(if is_set { Kind::Set } else { Kind::Hash })
}

/// Checks that a time fits a signed integer, so that commands can calculate with it.
fn time(at: Option<u64>) -> Read<u64> {
    let at = at.filter(|at| i64::try_from(*at).is_ok());
    at.ok_or(DecodeError::Malformed)
}

fn sorted_set(reader: &mut Reader<'_>, kind: u8) -> Read<Value> {
    let mut elements = Elements::default();
    if kind == kinds::SORTED_SET || kind == kinds::SORTED_SET_2 {
        for _ in 0..reader.count()? {
            let member = reader.string()?;
            let score = match kind {
                kinds::SORTED_SET_2 => f64::from_le_bytes(reader.array()?),
                _ => score_text(reader)?,
            };
            elements.add(reader, &member, &encode_score(score)?)?;
        }
        return elements.finish(Kind::SortedSet);
    }
    let bytes = reader.string()?;
    let add = |item: Item<'_>| {
        elements.alternate(reader, item, |score| match score {
            Item::Number(score) => encode_score(score as f64),
            Item::Text(text) => encode_score(parse_f64(text).ok_or(DecodeError::Malformed)?),
        })
    };
    match kind {
        kinds::SORTED_SET_ZIPLIST => ziplist(&bytes, add)?,
        _ => listpack(&bytes, add)?,
    }
    elements.finish(Kind::SortedSet)
}

fn encode_score(score: f64) -> Read<Vec<u8>> {
    if score.is_nan() {
        return Err(DecodeError::Malformed);
    }
    Ok(Score::encode(score).to_vec())
}

/// Reads a score as the first versions wrote it: text preceded by its length, with special lengths for infinities and
/// NaN.
fn score_text(reader: &mut Reader<'_>) -> Read<f64> {
    match reader.byte()? {
        255 => Ok(f64::NEG_INFINITY),
        254 => Ok(f64::INFINITY),
        253 => Err(DecodeError::Malformed),
        length => parse_f64(reader.take(length.into())?).ok_or(DecodeError::Malformed),
    }
}
