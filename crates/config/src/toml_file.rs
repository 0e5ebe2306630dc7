//! Settings in a TOML file.

use std::ops::Range;
use std::path::Path;

use toml::de::{DeArray, DeTable, DeValue};
use toml_edit::{DocumentMut, Value};

use crate::error::{ConfigError, ValueError};
use crate::file::{Named, place, strange_space};
use crate::kind::{Kind, memory_text, parse_memory};
use crate::parameter::{NamedParameter, lookup, value_error};
use crate::table::Config;

/// Applies the settings in the text of a file.
pub(crate) fn apply(path: &Path, text: &str, config: &mut Config) -> Result<(), ConfigError> {
    let mut named = Named::default();
    ConfigError::of_all(items(path, text)?.into_iter().map(|item| {
        let entry = named.add(&item.name, place(path, text, item.key_span.start))?;
        item.assign(entry, config).map_err(|reason| {
            let place = place(path, text, item.value_span.start);
            value_error(entry, place, reason)
        })
    }))
}

/// One `key = value` of a file.
pub(crate) struct Item<'text> {
    pub name: String,
    pub key_span: Range<usize>,
    pub value_span: Range<usize>,
    value: DeValue<'text>,
}

impl Item<'_> {
    /// Sets the parameter to this item's value.
    pub(crate) fn assign(
        &self,
        entry: NamedParameter,
        config: &mut Config,
    ) -> Result<(), ValueError> {
        entry.assign(config, &value_text(&entry.parameter.kind, &self.value)?)
    }
}

/// Returns the items of a file in their order.
pub(crate) fn items<'text>(path: &Path, text: &'text str) -> Result<Vec<Item<'text>>, ConfigError> {
    let table = DeTable::parse(text)
        .map_err(|error| syntax_error(path, text, error.span(), error.message()))?;
    let mut items: Vec<Item> = table
        .into_inner()
        .into_iter()
        .map(|(key, value)| Item {
            key_span: key.span(),
            name: key.into_inner().into_owned(),
            value_span: value.span(),
            value: value.into_inner(),
        })
        .collect();
    items.sort_by_key(|item| item.key_span.start);
    Ok(items)
}

/// Parses a file for editing. Integers beyond `i64`, which `toml_edit` refuses, become strings of the same meaning.
pub(crate) fn document(path: &Path, text: &str) -> Result<DocumentMut, ConfigError> {
    let mut editable = text.to_owned();
    for item in items(path, text)?.into_iter().rev() {
        if let DeValue::Integer(number) = &item.value
            && let Ok(number) = i128::from_str_radix(number.as_str(), number.radix())
            && i64::try_from(number).is_err()
        {
            editable.replace_range(item.value_span, &format!("\"{number}\""));
        }
    }
    let document = editable.parse::<DocumentMut>();
    document.map_err(|error| syntax_error(path, &editable, error.span(), error.message()))
}

fn syntax_error(path: &Path, text: &str, span: Option<Range<usize>>, message: &str) -> ConfigError {
    let offset = span.map_or(0, |span| span.start);
    ConfigError::Syntax {
        place: place(path, text, offset),
        message: message.to_owned() + &advice(text, offset),
    }
}

/// Returns a hint for the line around this offset, if it is in the syntax of a redis.conf or has a
/// non-ASCII space.
fn advice(text: &str, offset: usize) -> String {
    let before = text.get(..offset).unwrap_or_default();
    let start = before.rfind('\n').map_or(0, |newline| newline + 1);
    let line = text[start..].lines().next().unwrap_or_default().trim();
    if let Some(strange) = strange_space(line) {
        return format!(" ({strange})");
    }
    match line.split_once([' ', '\t']) {
        Some((name, value)) if lookup(name).is_some() && !value.trim_start().starts_with('=') => {
            let name = name.to_ascii_lowercase();
            format!(
                " (this file is read as TOML because of its first line: write {name} = …, with strings in quotes)"
            )
        }
        _ => String::new(),
    }
}

/// Converts a value to the text that the environment or `CONFIG SET` would have.
fn value_text(kind: &Kind, value: &DeValue) -> Result<String, ValueError> {
    match value {
        DeValue::Array(array) if kind.takes_list() => array_text(kind, array),
        DeValue::Array(_) => Err(ValueError::TOML_LIST),
        value => scalar_text(kind, value),
    }
}

fn array_text(kind: &Kind, array: &DeArray) -> Result<String, ValueError> {
    let mut words = Vec::new();
    for element in array {
        words.push(scalar_text(kind, element.get_ref())?);
    }
    Ok(words.join(kind.separator()))
}

fn scalar_text(kind: &Kind, value: &DeValue) -> Result<String, ValueError> {
    match (value, kind) {
        (DeValue::String(text), _) => Ok(text.to_string()),
        (_, kind) if kind.is_text() => Err(ValueError::NOT_A_STRING),
        (DeValue::Integer(number), Kind::Octal) => match (number.radix(), number.as_str()) {
            (8, digits) => Ok(digits.to_owned()),
            (_, "0") => Ok("0".to_owned()),
            _ => Err(ValueError::TOML_MODE),
        },
        (DeValue::Integer(number), _) => i128::from_str_radix(number.as_str(), number.radix())
            .map(|number| number.to_string())
            .map_err(|_| ValueError::NOT_AN_INTEGER),
        (DeValue::Float(number), _) => Ok(number.as_str().to_owned()),
        (DeValue::Boolean(true), _) => Ok("yes".to_owned()),
        (DeValue::Boolean(false), _) => Ok("no".to_owned()),
        (DeValue::Array(_) | DeValue::Table(_) | DeValue::Datetime(_), _) => {
            Err(ValueError::TOML_SHAPE)
        }
    }
}

/// Converts a valid value to TOML, in the most readable form.
pub(crate) fn toml_value(kind: &Kind, text: &str) -> Value {
    let number = |text: &str| text.parse().unwrap_or_else(|_| Value::from(text));
    match kind {
        Kind::Integer { .. }
        | Kind::Clamped { .. }
        | Kind::Multiple { .. }
        | Kind::PowerOfTwo { .. } => number(text),
        Kind::Memory { .. } => match parse_memory(text) {
            Some(0) => Value::from(0),
            Some(bytes) => memory_text(bytes).into(),
            None => text.into(),
        },
        Kind::Bool => (text == "yes").into(),
        Kind::List | Kind::Endpoints => text.split_ascii_whitespace().collect(),
        Kind::Lines | Kind::Renames => text.lines().collect(),
        Kind::Probability => number(text),
        Kind::Percentiles => text.split_ascii_whitespace().map(number).collect(),
        _ => text.into(),
    }
}
