//! Settings in a YAML file: one mapping from names to scalars or lists of scalars.

use std::ops::Range;
use std::path::Path;

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, Span, StrInput};

use super::error::{ConfigError, Place, RewriteError, ValueError};
use super::file::Named;
use super::kind::Kind;
use super::parameter::{self, NamedParameter, value_error};
use super::rewrite::MARK;
use super::table::Config;

/// Applies the settings in the text of a file.
pub(super) fn apply(path: &Path, text: &str, config: &mut Config) -> Result<(), ConfigError> {
    for item in items(path, text)? {
        let invalid = |reason| value_error(item.entry, place(path, item.start), reason, "");
        item.assign(config).map_err(invalid)?;
    }
    Ok(())
}

/// One `name: value` of a file.
struct Item {
    entry: NamedParameter,
    /// Position of the name.
    start: Marker,
    /// Number of characters in the file up to the end of the value.
    end: usize,
    scalars: Vec<Scalar>,
    is_list: bool,
}

struct Scalar {
    text: String,
    is_plain: bool,
}

impl Item {
    fn assign(&self, config: &mut Config) -> Result<(), ValueError> {
        let kind = &self.entry.parameter.kind;
        if self.is_list && !kind.takes_list() {
            return Err(ValueError::TOML_LIST);
        }
        let words: Vec<&str> = self.scalars.iter().map(|it| it.text_as(kind)).collect();
        self.entry.assign(config, &words.join(kind.separator()))
    }
}

impl Scalar {
    /// Returns the text that `CONFIG SET` would have. The setting decides the type, so a password `0123` stays as written.
    fn text_as(&self, kind: &Kind) -> &str {
        match self.text.as_str() {
            text if !self.is_plain => text,
            "~" | "null" | "Null" | "NULL" => "",
            text if kind.is_text() => text,
            "true" | "True" | "TRUE" => "yes",
            "false" | "False" | "FALSE" => "no",
            text if *kind == Kind::Octal => text.strip_prefix("0o").unwrap_or(text),
            text => text,
        }
    }
}

/// Returns the items of a file in their order.
fn items(path: &Path, text: &str) -> Result<Vec<Item>, ConfigError> {
    let mut reader = Reader {
        path,
        parser: Parser::new_from_str(text),
    };
    let (mut items, mut named, mut is_in_mapping) = (Vec::new(), Named::default(), false);
    loop {
        let (event, span) = reader.next()?;
        match event {
            Event::StreamEnd => return Ok(items),
            Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd => {}
            Event::MappingStart(..) if !is_in_mapping => is_in_mapping = true,
            Event::MappingEnd => is_in_mapping = false,
            Event::Scalar(name, ..) if is_in_mapping => {
                let entry = named.add(&name, place(path, span.start))?;
                items.push(reader.item(entry, span)?);
            }
            // An empty document.
            Event::Scalar(text, ..) if matches!(&*text, "" | "~") => {}
            _ => return Err(reader.error(span.start, "expected a setting, written as name: value")),
        }
    }
}

struct Reader<'a> {
    path: &'a Path,
    parser: Parser<'a, StrInput<'a>>,
}

impl<'a> Reader<'a> {
    fn next(&mut self) -> Result<(Event<'a>, Span), ConfigError> {
        let next = self
            .parser
            .next()
            .unwrap_or(Ok((Event::StreamEnd, Span::default())));
        next.map_err(|error| self.error(*error.marker(), error.info()))
    }

    /// Reads the value that follows a name.
    fn item(&mut self, entry: NamedParameter, name: Span) -> Result<Item, ConfigError> {
        let mut item = Item {
            entry,
            start: name.start,
            end: name.end.index() + ":".len(),
            scalars: Vec::new(),
            is_list: false,
        };
        loop {
            let (event, span) = self.next()?;
            // The end of an indented list has the position of the next name.
            if !span.is_empty() {
                item.end = span.end.index();
            }
            match event {
                // An unquoted password that begins with `&` or `!` would otherwise be read as an empty one.
                Event::Scalar(text, style, 0, None) => item.scalars.push(Scalar {
                    text: text.into_owned(),
                    is_plain: style == ScalarStyle::Plain,
                }),
                Event::SequenceStart(0, None) if !item.is_list => item.is_list = true,
                Event::SequenceEnd => return Ok(item),
                _ => {
                    let message = "a value can't be nested or have an anchor or a tag: put text with special characters in quotes";
                    return Err(self.error(name.start, message));
                }
            }
            if !item.is_list {
                return Ok(item);
            }
        }
    }

    fn error(&self, marker: Marker, message: &str) -> ConfigError {
        ConfigError::Syntax {
            place: place(self.path, marker),
            message: message.to_owned(),
        }
    }
}

fn place(path: &Path, marker: Marker) -> Place {
    Place::File {
        path: path.to_owned(),
        line: marker.line(),
        column: marker.col() + 1,
    }
}

/// Returns the text of a file with these settings. Changed values are replaced in place, and new ones added at the end.
pub(super) fn rewritten(config: &Config, path: &Path, old: &str) -> Result<String, RewriteError> {
    let newline = if old.contains("\r\n") { "\r\n" } else { "\n" };
    let (items, defaults) = (items(path, old)?, Config::default());
    let (mut new, mut last_written) = (old.to_owned(), "");
    for item in items.iter().rev() {
        let (entry, mut said) = (item.entry, defaults.clone());
        if item.assign(&mut said).is_err() || entry.get(&said) != entry.get(config) {
            let line = line(entry.name(), &entry.parameter.kind, &entry.get(config));
            new.replace_range(bytes_of(item, &new), &line);
            last_written = entry.name();
        }
    }
    let indent = " ".repeat(items.first().map_or(0, |it| it.start.col()));
    for parameter in parameter::all() {
        let value = (parameter.get)(config);
        let is_present = items
            .iter()
            .any(|it| it.entry.parameter.name == parameter.name);
        if is_present || value == (parameter.get)(&defaults) {
            continue;
        }
        if !new.is_empty() && !new.ends_with('\n') {
            new += newline;
        }
        if !new.contains(MARK) {
            new.extend([MARK, newline]);
        }
        new.extend([
            &indent,
            &line(parameter.name, &parameter.kind, &value),
            newline,
        ]);
        last_written = parameter.name;
    }
    let mut said = defaults;
    apply(path, &new, &mut said).map_err(|_| RewriteError::Structure(last_written))?;
    match config.changed(&said).first() {
        Some(name) => Err(RewriteError::Structure(name)),
        None => Ok(new),
    }
}

/// Returns the bytes from an item's name to the end of its value, without the line ending of a block scalar.
fn bytes_of(item: &Item, text: &str) -> Range<usize> {
    let offset = |characters| {
        text.char_indices()
            .nth(characters)
            .map_or(text.len(), |it| it.0)
    };
    let start = offset(item.start.index());
    let whole = &text[start..offset(item.end).max(start)];
    // The parser counts a comment after a closing quote or bracket as part of the value.
    let mut prefixes = whole
        .match_indices('#')
        .map(|(at, _)| whole[..at].trim_end());
    let is_complete = |prefix: &&str| {
        prefix.ends_with(['"', '\'', ']'])
            && !whole[prefix.len()..].contains('\n')
            && Parser::new_from_str(prefix).all(|event| event.is_ok())
    };
    start..start + prefixes.find(is_complete).unwrap_or(whole.trim_end()).len()
}

/// Writes a setting. The strings and arrays of JSON are valid YAML.
fn line(name: &str, kind: &Kind, text: &str) -> String {
    let value: serde_json::Value = match (kind, text.parse::<i64>()) {
        (Kind::Bool, _) => (text == "yes").into(),
        (Kind::List | Kind::Endpoints, _) => text.split_ascii_whitespace().collect(),
        (Kind::Lines | Kind::Renames, _) => text.lines().collect(),
        (Kind::Integer { .. } | Kind::Clamped { .. } | Kind::Memory { .. }, Ok(number)) => {
            number.into()
        }
        _ => text.into(),
    };
    format!("{name}: {value}")
}
