//! Settings in a redis.conf: each line has a name and its values, with quotes around those that contain spaces.

use std::ops::Range;
use std::path::Path;

use coterie_base::text::{quoted, split_quoted};

use crate::error::{ConfigError, Place, RewriteError, ValueError};
use crate::file::{place, strange_space};
use crate::kind::Kind;
use crate::loading::{Loading, absolute};
use crate::parameter::{self, Assignment, Parameter, lookup, unknown_error};
use crate::rewrite::MARK;
use crate::table::Config;

/// A line with a setting.
struct Line {
    /// Byte range of the line in the file, its line end included.
    span: Range<usize>,
    /// Byte offset of the name in the file.
    start: usize,
    name: String,
    values: Vec<String>,
}

impl Line {
    fn is_include(&self) -> bool {
        self.name.eq_ignore_ascii_case("include")
    }
}

/// Applies the settings in the text of a redis.conf.
pub(crate) fn apply(path: &Path, text: &str, loading: &mut Loading) -> Result<(), ConfigError> {
    let mut lines = lines(path, text)?;
    if lines
        .iter()
        .all(|it| lookup(&it.name).is_none() && !it.is_include())
    {
        // This may be another file, such as a private key, of which the errors should show little.
        lines.truncate(1);
    }
    let apply = |line: &Line| apply_line(line, place(path, text, line.start), loading);
    ConfigError::of_all(lines.iter().map(apply))
}

fn apply_line(line: &Line, place: Place, loading: &mut Loading) -> Result<(), ConfigError> {
    if line.is_include() {
        let include = |pattern: &String| loading.include(pattern, place.clone());
        return ConfigError::of_all(line.values.iter().map(include));
    }
    let Some(entry) = lookup(&line.name) else {
        return Err(match strange_space(&line.name) {
            Some(message) => ConfigError::Syntax { place, message },
            None => unknown_error(place, &line.name, str::to_owned),
        });
    };
    match entry.parameter.kind.joined(&line.values) {
        Ok(text) => loading.add_line(Assignment { entry, text, place }),
        Err(expected) => {
            let message = format!("{} takes {expected}", entry.name());
            Err(ConfigError::Syntax { place, message })
        }
    }
}

fn lines(path: &Path, text: &str) -> Result<Vec<Line>, ConfigError> {
    let mut lines = Vec::new();
    let mut end = 0;
    for line in text.split_inclusive('\n') {
        let span = end..end + line.len();
        end = span.end;
        let start = span.start + (line.len() - line.trim_start().len());
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let wrong = |message: String| ConfigError::Syntax {
            place: place(path, text, start),
            message,
        };
        let Some(words) = split_quoted(line.as_bytes()) else {
            let message = "a quote is not closed, or something follows it directly";
            return Err(wrong(message.to_owned()));
        };
        let words: Result<Vec<String>, _> = words.into_iter().map(String::from_utf8).collect();
        let mut words = words.map_err(|_| wrong(ValueError::NOT_TEXT.to_string()))?;
        let name = words.remove(0);
        if name.contains('=') || matches!(words.as_slice(), [equals, _, ..] if equals == "=") {
            let message = "this file is read as a redis.conf because of its first line: write 'name value', without '='";
            return Err(wrong(message.to_owned()));
        }
        lines.push(Line {
            span,
            start,
            name,
            values: words,
        });
    }
    Ok(lines)
}

/// Returns the lines that set a parameter to this value, under one of its names.
pub(crate) fn written(name: &str, parameter: &Parameter, value: &str) -> String {
    if parameter.kind.is_lines() {
        // A user's rules may contain quotes; then the whole line has to be quoted.
        let needs_quotes = |line: &str| parameter.kind == Kind::Lines && line.contains(['"', '\'']);
        let lines = value.lines().map(|line| match needs_quotes(line) {
            true => format!("{name} {}\n", quoted(line)),
            false => format!("{name} {line}\n"),
        });
        return lines.collect();
    }
    if parameter.kind.is_word() {
        return format!("{name} {}\n", quoted(value));
    }
    // Clears the values of earlier lines.
    let reset = format!("{name} \"\"\n");
    match value {
        "" => reset,
        value if parameter.kind.grows() => format!("{reset}{name} {value}\n"),
        value => format!("{name} {value}\n"),
    }
}

/// Returns the new text of the file with these settings. A changed setting replaces the first line about it, or is
/// added at the end.
pub(crate) fn rewritten(config: &Config, path: &Path, old: &str) -> Result<String, RewriteError> {
    let said = read(path, old)?;
    let changed: Vec<&Parameter> = differing(config, &said).collect();
    let mut new = String::with_capacity(old.len());
    let mut copied = 0;
    let mut replaced: Vec<&Parameter> = Vec::new();
    for line in lines(path, old)? {
        let is_it = |parameter: &&&Parameter| {
            lookup(&line.name).is_some_and(|entry| std::ptr::eq(entry.parameter, **parameter))
        };
        let Some(parameter) = changed.iter().find(is_it) else {
            continue;
        };
        new += &old[copied..line.span.start];
        copied = line.span.end;
        if !replaced
            .iter()
            .any(|other| std::ptr::eq(*other, *parameter))
        {
            replaced.push(parameter);
            new += &written(&line.name, parameter, &value(parameter, config));
        }
    }
    new += &old[copied..];
    // Settings that are still missing, or that an included file sets to another value.
    let said = read(path, &new)?;
    let missing: String = differing(config, &said)
        .map(|parameter| written(parameter.name, parameter, &value(parameter, config)))
        .collect();
    if !missing.is_empty() {
        if !new.is_empty() && !new.ends_with('\n') {
            new.push('\n');
        }
        if !new.contains(MARK) {
            new += &format!("\n{MARK}\n");
        }
        new += &missing;
    }
    match differing(config, &read(path, &new)?).next() {
        Some(parameter) => Err(RewriteError::Structure(parameter.name)),
        None => Ok(new),
    }
}

fn read(path: &Path, text: &str) -> Result<Config, ConfigError> {
    let mut loading = Loading::default();
    apply(path, text, &mut loading)?;
    Ok(loading.finish())
}

fn differing(config: &Config, said: &Config) -> impl Iterator<Item = &'static Parameter> {
    parameter::all().filter(|parameter| value(parameter, config) != value(parameter, said))
}

/// Returns the value to write to the file. Paths are absolute, as a flag may have named a file relative to another
/// directory than `dir`.
fn value(parameter: &Parameter, config: &Config) -> String {
    let value = (parameter.get)(config);
    if parameter.kind == Kind::File && !value.is_empty() {
        return absolute(Path::new(&value)).to_string_lossy().into_owned();
    }
    value
}
