//! Values in reports, and their format in `INFO`.

use std::borrow::Cow;
use std::fmt::{self, Display, Write};

/// Value of a field.
#[derive(Clone, PartialEq, Debug)]
pub enum Value {
    /// Integer.
    Integer(i64),
    /// A number with this many decimal places.
    Decimal(f64, usize),
    /// Text.
    Text(String),
    /// Named values of one item, such as a command or a database.
    Record(Vec<(Cow<'static, str>, Value)>),
}

impl Value {
    /// Creates a count. Numbers beyond `i64` become `i64::MAX`.
    pub fn count(count: impl TryInto<i64>) -> Self {
        Value::Integer(count.try_into().unwrap_or(i64::MAX))
    }

    /// Creates a Boolean, shown as `1` or `0`.
    pub fn flag(on: bool) -> Self {
        Value::Integer(on.into())
    }

    /// Creates a text.
    pub fn text(text: impl Into<String>) -> Self {
        Value::Text(text.into())
    }

    /// Creates a number of bytes in human-readable form.
    pub(crate) fn human(bytes: u64) -> Self {
        Value::Text(human_bytes(bytes))
    }
}

impl Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Integer(number) => number.fmt(f),
            Value::Decimal(number, places) => write!(f, "{number:.places$}"),
            // A line break would end the field.
            Value::Text(text) => f.write_str(&text.replace(['\r', '\n'], " ")),
            Value::Record(values) => {
                for (index, (name, value)) in values.iter().enumerate() {
                    let comma = if index == 0 { "" } else { "," };
                    write!(f, "{comma}{name}={value}")?;
                }
                Ok(())
            }
        }
    }
}

/// A named value.
#[derive(Clone, PartialEq, Debug)]
pub struct Field {
    /// Name, or the part of it before the label.
    pub name: &'static str,
    /// Item that the field describes, such as a command or a database; empty for the whole server.
    pub label: Cow<'static, str>,
    /// Present value.
    pub value: Value,
}

impl Field {
    /// Creates a field of the whole server.
    pub fn new(name: &'static str, value: Value) -> Self {
        Field::of(name, "", value)
    }

    /// Creates a field of one item.
    pub fn of(name: &'static str, label: impl Into<Cow<'static, str>>, value: Value) -> Self {
        Field {
            name,
            label: label.into(),
            value,
        }
    }
}

/// Fields with a common title.
#[derive(Clone, PartialEq, Debug)]
pub struct Section {
    /// Title of the section in `INFO`.
    pub title: &'static str,
    /// Fields in the order in which they are shown.
    pub fields: Vec<Field>,
}

/// Returns sections in the format of `INFO`.
pub fn render(sections: &[Section]) -> String {
    let mut text = String::new();
    for section in sections {
        if !text.is_empty() {
            text.push_str("\r\n");
        }
        // Writing to a string can't fail.
        let _ = write!(text, "# {}\r\n", section.title);
        for Field { name, label, value } in &section.fields {
            text.extend([*name, &**label, ":"]);
            let _ = write!(text, "{value}\r\n");
        }
    }
    text
}

/// Formats a number of bytes with a unit and two decimals, as Redis does: `1.50K`.
pub fn human_bytes(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["K", "M", "G", "T", "P"];
    if bytes < 1024 {
        return format!("{bytes}B");
    }
    let power = (bytes.ilog2() / 10).min(UNITS.len() as u32);
    let amount = bytes as f64 / (1u64 << (10 * power)) as f64;
    format!("{amount:.2}{}", UNITS[power as usize - 1])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_for_people() {
        for (bytes, text) in [
            (0, "0B"),
            (1023, "1023B"),
            (1024, "1.00K"),
            (1_139_152, "1.09M"),
            (25_325_268_992, "23.59G"),
            (u64::MAX, "16384.00P"),
        ] {
            assert_eq!(human_bytes(bytes), text);
        }
    }

    #[test]
    fn sections_are_lines() {
        let record = Value::Record(vec![
            ("keys".into(), Value::count(3u64)),
            ("share".into(), Value::Decimal(0.5, 2)),
        ]);
        let sections = [
            Section {
                title: "A",
                fields: vec![Field::new("text", Value::text("two\r\nlines"))],
            },
            Section {
                title: "B",
                fields: vec![Field::of("db", "0", record)],
            },
        ];
        assert_eq!(
            render(&sections),
            "# A\r\ntext:two  lines\r\n\r\n# B\r\ndb0:keys=3,share=0.50\r\n"
        );
        assert_eq!(render(&[]), "");
    }
}
