//! The values in rows and expressions: their conversions, order and text.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use coterie_protocol::ReplyWriter;
use coterie_protocol::text::parse_f64;

#[derive(Clone, Debug)]
pub(crate) enum Value {
    Null,
    Number(f64),
    Text(Arc<[u8]>),
    List(Arc<[Value]>),
    /// Names and values in turn.
    Map(Arc<[Value]>),
}

impl Value {
    pub fn text(bytes: impl AsRef<[u8]>) -> Value {
        Value::Text(bytes.as_ref().into())
    }

    pub fn truth(holds: bool) -> Value {
        Value::Number(f64::from(u8::from(holds)))
    }

    pub(crate) fn is_true(&self) -> bool {
        match self {
            Value::Null => false,
            Value::Number(number) => *number != 0.0,
            Value::Text(text) => !text.is_empty(),
            Value::List(items) | Value::Map(items) => !items.is_empty(),
        }
    }

    /// Converts to a number. As in Redis, an empty text is 0.
    pub(crate) fn to_number(&self) -> Option<f64> {
        match self {
            Value::Number(number) => Some(*number),
            Value::Text(text) if text.is_empty() => Some(0.0),
            Value::Text(text) => parse_f64(text.trim_ascii_start()),
            _ => None,
        }
    }

    pub fn to_text(&self) -> Option<Cow<'_, [u8]>> {
        match self {
            Value::Number(number) => Some(Cow::Owned(format_number(*number).into_bytes())),
            Value::Text(text) => Some(Cow::Borrowed(text)),
            _ => None,
        }
    }

    /// Returns the items of a list, or else the value alone.
    pub fn items(&self) -> &[Value] {
        match self {
            Value::List(items) => items,
            other => std::slice::from_ref(other),
        }
    }

    /// Returns the bytes that the value holds beyond its own size.
    pub fn memory(&self) -> usize {
        match self {
            Value::Null | Value::Number(_) => 0,
            Value::Text(text) => 16 + text.len(),
            Value::List(items) | Value::Map(items) => items
                .iter()
                .map(|item| size_of::<Value>() + item.memory())
                .sum(),
        }
    }

    pub fn write(&self, reply: &mut ReplyWriter<'_>) {
        match self {
            Value::Null => reply.null(),
            Value::Number(number) => reply.bulk(format_number(*number).as_bytes()),
            Value::Text(text) => reply.bulk(text),
            Value::List(items) => {
                reply.array(items.len());
                items.iter().for_each(|item| item.write(reply));
            }
            Value::Map(items) => {
                reply.map(items.len() / 2);
                items.iter().for_each(|item| item.write(reply));
            }
        }
    }

    fn kind(&self) -> u8 {
        match self {
            Value::Null => 0,
            Value::Number(_) => 1,
            Value::Text(_) => 2,
            Value::List(_) => 3,
            Value::Map(_) => 4,
        }
    }
}

/// Returns the bytes of some columns, with all that they hold.
pub(crate) fn memory_of(columns: &[Option<Value>]) -> usize {
    size_of_val(columns) + columns.iter().flatten().map(Value::memory).sum::<usize>()
}

/// Maps a number to an integer with the same order, in which both zeros are equal.
pub(crate) fn ordered_bits(number: f64) -> u64 {
    let bits = (number + 0.0).to_bits();
    if bits >> 63 == 0 {
        bits | 1 << 63
    } else {
        !bits
    }
}

/// The order is total, as sorting needs, so it converts nothing.
impl Ord for Value {
    fn cmp(&self, other: &Value) -> Ordering {
        match (self, other) {
            (Value::Number(one), Value::Number(other)) => {
                ordered_bits(*one).cmp(&ordered_bits(*other))
            }
            (Value::Text(one), Value::Text(other)) => one.cmp(other),
            (Value::List(one), Value::List(other)) | (Value::Map(one), Value::Map(other)) => {
                one.cmp(other)
            }
            _ => self.kind().cmp(&other.kind()),
        }
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Value) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Value) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Value {}

impl Hash for Value {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Value::Null => {}
            Value::Number(number) => ordered_bits(*number).hash(state),
            Value::Text(text) => text.hash(state),
            Value::List(items) | Value::Map(items) => items.hash(state),
        }
    }
}

/// Compares sort keys. Missing and null values come last in both directions.
pub(crate) fn compare_keys(
    one: Option<&Value>,
    other: Option<&Value>,
    descending: bool,
) -> Ordering {
    let present = |value: &&Value| !matches!(value, Value::Null);
    match (one.filter(present), other.filter(present)) {
        (Some(one), Some(other)) if descending => other.cmp(one),
        (Some(one), Some(other)) => one.cmp(other),
        (one, other) => one.is_none().cmp(&other.is_none()),
    }
}

/// Writes whole numbers in full, and others with twelve digits, as C's `%.12g` does.
pub(crate) fn format_number(number: f64) -> String {
    if !number.is_finite() {
        return number.to_string().to_ascii_lowercase();
    }
    if number.fract() == 0.0 && number.abs() < i64::MAX as f64 {
        return (number as i64).to_string();
    }
    let trimmed = |digits: &str| match digits.contains('.') {
        true => digits
            .trim_end_matches('0')
            .trim_end_matches('.')
            .to_owned(),
        false => digits.to_owned(),
    };
    let scientific = format!("{number:.11e}");
    let (digits, exponent) = scientific
        .split_once('e')
        .expect("the format has an exponent");
    let exponent: i32 = exponent.parse().expect("an exponent is an integer");
    if (-4..12).contains(&exponent) {
        trimmed(&format!("{number:.*}", (11 - exponent) as usize))
    } else {
        format!("{}e{exponent:+03}", trimmed(digits))
    }
}
