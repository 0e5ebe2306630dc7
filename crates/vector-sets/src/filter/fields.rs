//! Reads some fields of a JSON object, in one pass that ends with the last of them.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserialize, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use smallvec::SmallVec;

use super::Value;

type Values<'a> = SmallVec<Option<Value<'a>>, 4>;

/// Returns the first value of each name, at the name's number.
pub(super) fn read<'a>(json: &'a [u8], names: &BTreeMap<&[u8], usize>) -> Values<'a> {
    let mut values = smallvec::from_elem(None, names.len());
    // An error leaves the remaining fields missing. As in Redis, what follows the last field does not matter.
    let _ = serde_json::Deserializer::from_slice(json).deserialize_map(Object {
        names,
        values: &mut values,
    });
    values
}

struct Object<'r, 'a> {
    names: &'r BTreeMap<&'r [u8], usize>,
    values: &'r mut Values<'a>,
}

impl<'a> Visitor<'a> for Object<'_, 'a> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<(), A::Error> {
        let mut missing = self.names.len();
        while missing > 0
            && let Some(Value::Text(name)) = map.next_key()?
        {
            match self.names.get(&*name).map(|&it| &mut self.values[it]) {
                Some(value @ None) => {
                    *value = Some(map.next_value()?);
                    missing -= 1;
                }
                _ => _ = map.next_value::<IgnoredAny>()?,
            }
        }
        Ok(())
    }
}

impl<'a> Deserialize<'a> for Value<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Field)
    }
}

struct Field;

impl<'a> Visitor<'a> for Field {
    type Value = Value<'a>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("anything but an object")
    }

    fn visit_unit<E>(self) -> Result<Value<'a>, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value<'a>, E> {
        Ok(Value::Number(value.into()))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Value<'a>, E> {
        Ok(Value::Number(number as f64))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Value<'a>, E> {
        Ok(Value::Number(number as f64))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Value<'a>, E> {
        Ok(Value::Number(number))
    }

    fn visit_borrowed_str<E>(self, text: &'a str) -> Result<Value<'a>, E> {
        Ok(Value::Text(text.as_bytes().into()))
    }

    fn visit_str<E>(self, text: &str) -> Result<Value<'a>, E> {
        Ok(Value::Text(text.as_bytes().to_vec().into()))
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut items: A) -> Result<Value<'a>, A::Error> {
        std::iter::from_fn(|| items.next_element().transpose())
            .collect::<Result<_, _>>()
            .map(Value::List)
    }
}
