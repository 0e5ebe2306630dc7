//! Settings in a YAML file: one mapping from names to scalars or lists of scalars.

use std::borrow::Cow;
use std::ops::Range;
use std::path::Path;

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, Span, StrInput};

use crate::error::{ConfigError, Place, RewriteError, ValueError};
use crate::file::Named;
use crate::kind::Kind;
use crate::parameter::{self, NamedParameter, value_error};
use crate::rewrite::MARK;
use crate::table::Config;

/// Applies the settings in the text of a file.
pub(crate) fn apply(path: &Path, text: &str, config: &mut Config) -> Result<(), ConfigError> {
    ConfigError::of_all(items(path, text)?.iter().map(|item| {
        let invalid = |reason| value_error(item.entry, place(path, item.start), reason);
        item.assign(config).map_err(invalid)
    }))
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
        let words: Vec<_> = self.scalars.iter().map(|it| it.text_as(kind)).collect();
        self.entry.assign(config, &words.join(kind.separator()))
    }
}

impl Scalar {
    /// Returns the text that `CONFIG SET` would have. The setting decides the type, so a password `0123` stays as written.
    fn text_as(&self, kind: &Kind) -> Cow<'_, str> {
        Cow::Borrowed(match self.text.as_str() {
            text if !self.is_plain => text,
            "~" | "null" | "Null" | "NULL" => "",
            text if kind.is_text() => text,
            "true" | "True" | "TRUE" => "yes",
            "false" | "False" | "FALSE" => "no",
            text if *kind == Kind::Octal => text.strip_prefix("0o").unwrap_or(text),
            text => return integer(text).map_or(text.into(), |it| it.to_string().into()),
        })
    }
}

/// Reads an integer of YAML's core schema.
fn integer(text: &str) -> Option<i128> {
    let (digits, radix) = match text.split_at_checked(2) {
        Some(("0x", digits)) => (digits, 16),
        Some(("0o", digits)) => (digits, 8),
        _ => return text.parse().ok(),
    };
    i128::from_str_radix(digits, radix)
        .ok()
        .filter(|_| !digits.starts_with(['+', '-']))
}

/// Returns a text in which the surrogate pairs of JSON, which the parser refuses, are single escapes. What follows a string
/// keeps its position.
fn without_surrogates(text: &str) -> Cow<'_, str> {
    let mut text = Cow::Borrowed(text);
    // Each round repairs one string, and reads the text again.
    for _ in parameter::all() {
        let error = Parser::new_from_str(&text).find_map(Result::err);
        let start = error.map(|it| byte_offset(&text, it.marker().index()));
        let Some((start, string)) = start.and_then(|it| Some((it, joined_pairs(&text[it..])?)))
        else {
            break;
        };
        text.to_mut()
            .replace_range(start..start + string.len(), &string);
    }
    text
}

/// Returns the string in double quotes that a text begins with, if it has surrogate pairs. Spaces before it keep its length.
fn joined_pairs(text: &str) -> Option<String> {
    let unit = |escape: &str| u16::from_str_radix(escape.strip_prefix("\\u")?, 16).ok();
    let (mut rest, mut string, mut pairs) = (text.strip_prefix('"')?, String::from('"'), 0);
    while !rest.starts_with('"') {
        let units = rest
            .get(..6)
            .and_then(unit)
            .zip(rest.get(6..12).and_then(unit));
        let character = units.and_then(|it| char::decode_utf16([it.0, it.1]).next()?.ok());
        let taken = match character.filter(|it| it.len_utf16() == 2) {
            Some(character) => {
                string += &format!("\\U{:08x}", u32::from(character));
                pairs += 1;
                12
            }
            None => {
                let end = byte_offset(rest, if rest.starts_with('\\') { 2 } else { 1 });
                string += rest.get(..end).filter(|it| !it.is_empty())?;
                end
            }
        };
        rest = &rest[taken..];
    }
    (pairs > 0).then(|| format!("{}{string}\"", "  ".repeat(pairs)))
}

fn byte_offset(text: &str, characters: usize) -> usize {
    let mut offsets = text.char_indices().map(|it| it.0);
    offsets.nth(characters).unwrap_or(text.len())
}

/// Returns the items of a file in their order.
fn items(path: &Path, text: &str) -> Result<Vec<Item>, ConfigError> {
    let text = without_surrogates(text);
    let mut reader = Reader {
        path,
        parser: Parser::new_from_str(&text),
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
pub(crate) fn rewritten(config: &Config, path: &Path, old: &str) -> Result<String, RewriteError> {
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
    let is_present = |name| items.iter().any(|it| it.entry.parameter.name == name);
    let (mut lines, stated) = (Vec::new(), config.stated_beyond(&defaults));
    for parameter in parameter::all().filter(|it| !is_present(it.name)) {
        let value = (parameter.get)(config);
        if stated.contains(&parameter.name) {
            lines.push(line(parameter.name, &parameter.kind, &value));
            last_written = parameter.name;
        }
    }
    if !lines.is_empty() {
        add(
            &mut new,
            &lines,
            items.last().map_or(0, |it| it.start.col()),
        );
    }
    let mut said = defaults;
    apply(path, &new, &mut said).map_err(|_| RewriteError::Structure(last_written))?;
    match config.changed(&said).first() {
        Some(name) => Err(RewriteError::Structure(name)),
        None => Ok(new),
    }
}

/// Adds settings to the last document of a text, whose names have this indentation.
fn add(text: &mut String, lines: &[String], indent: usize) {
    let readable = without_surrogates(text).into_owned();
    let (mut brace, mut end) = (None, text.len());
    for (event, span) in Parser::new_from_str(&readable).map_while(Result::ok) {
        let at = || byte_offset(text, span.start.index());
        match event {
            Event::DocumentStart(_) => (brace, end) = (None, text.len()),
            Event::MappingStart(..) => brace = Some(at()).filter(|it| text[*it..].starts_with('{')),
            Event::DocumentEnd if text[at()..].starts_with("...") => end = at(),
            _ => {}
        }
    }
    if let Some(brace) = brace {
        return text.insert_str(brace + 1, &format!("{}, ", lines.join(", ")));
    }
    let newline = if text.contains("\r\n") { "\r\n" } else { "\n" };
    let mut added = String::new();
    if end > 0 && !text[..end].ends_with('\n') {
        added += newline;
    }
    if !text.contains(MARK) {
        added.extend([MARK, newline]);
    }
    for line in lines {
        added.extend([&" ".repeat(indent), line, newline]);
    }
    text.insert_str(end, &added);
}

/// Returns the bytes from an item's name to the end of its value, without the line ending of a block scalar.
fn bytes_of(item: &Item, text: &str) -> Range<usize> {
    let start = byte_offset(text, item.start.index());
    let whole = &text[start..byte_offset(text, item.end).max(start)];
    // The parser counts a comment after a closing quote or bracket as part of the value.
    let mut prefixes = whole
        .match_indices('#')
        .map(|(at, _)| whole[..at].trim_end());
    let is_complete = |prefix: &&str| {
        prefix.ends_with(['"', '\'', ']'])
            && !whole[prefix.len()..].contains('\n')
            && Parser::new_from_str(&without_surrogates(prefix)).all(|event| event.is_ok())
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
