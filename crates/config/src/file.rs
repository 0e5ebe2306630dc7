//! Reads a file of settings, and detects whether it is TOML, YAML or a redis.conf.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use coterie_base::text;

use crate::error::{ConfigError, Place};
use crate::loading::Loading;
use crate::parameter::{NamedParameter, lookup, unknown_error};
use crate::{redis_conf, toml_file, yaml_file};

/// The largest file that is read, in bytes.
const SIZE_LIMIT: u64 = 1 << 20;

/// Format of a file of settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// TOML: `name = value`.
    Toml,
    /// A redis.conf: `name value`.
    RedisConf,
    /// YAML: `name: value`.
    Yaml,
}

impl Form {
    /// Detects the format from the first setting. A file without settings counts as TOML, unless its name says YAML.
    pub(crate) fn of(path: &Path, text: &str) -> Form {
        let is_yaml = path
            .extension()
            .is_some_and(|it| it == "yaml" || it == "yml");
        let mut lines = text.lines().map(str::trim);
        let Some(line) = lines.find(|line| !line.is_empty() && !line.starts_with('#')) else {
            return if is_yaml { Form::Yaml } else { Form::Toml };
        };
        let (name, rest) = line.split_at(line.find([' ', '\t', '=']).unwrap_or(line.len()));
        let rest = rest.trim_start();
        if line.starts_with('[') || rest.starts_with('=') {
            Form::Toml
        } else if name.ends_with(':')
            || rest.starts_with(": ")
            // In a redis.conf, the colon would be the value.
            || rest == ":" && is_yaml
            || name.starts_with(['{', '%'])
            || name == "---"
        {
            Form::Yaml
        } else {
            Form::RedisConf
        }
    }
}

/// The settings that a TOML or YAML file has named so far.
#[derive(Default)]
pub(crate) struct Named(Vec<NamedParameter>);

impl Named {
    /// Returns the setting of this exact name, which the file must not have named before.
    pub(crate) fn add(&mut self, name: &str, place: Place) -> Result<NamedParameter, ConfigError> {
        let Some(entry) = lookup(name).filter(|entry| entry.name() == name) else {
            return Err(unknown_error(place, name, str::to_owned));
        };
        let same = |other: &&NamedParameter| std::ptr::eq(other.parameter, entry.parameter);
        if let Some(first) = self.0.iter().find(same) {
            return Err(ConfigError::Twice {
                place,
                first: first.name(),
                second: entry.name(),
            });
        }
        self.0.push(entry);
        Ok(entry)
    }
}

/// Reads a file and applies its settings.
pub(crate) fn load(path: &Path, loading: &mut Loading) -> Result<(), ConfigError> {
    let bytes = File::open(path).and_then(read_bytes);
    let bytes = bytes.map_err(|source| ConfigError::Read {
        path: path.to_owned(),
        source,
    })?;
    apply(path, &bytes, loading)
}

/// Reads the bytes of a file, at most one more than the limit: enough to tell that it is too large.
pub(crate) fn read_bytes(file: impl Read) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(SIZE_LIMIT + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Applies the settings in the bytes of a file; `path` is for error messages.
pub(crate) fn apply(path: &Path, bytes: &[u8], loading: &mut Loading) -> Result<(), ConfigError> {
    let text = decode(path, bytes)?;
    match Form::of(path, &text) {
        Form::Yaml => yaml_file::apply(path, &text, &mut loading.config),
        Form::Toml => toml_file::apply(path, &text, &mut loading.config),
        Form::RedisConf => redis_conf::apply(path, &text, loading),
    }
}

/// Decodes the text of a file, and checks its size and encoding.
pub(crate) fn decode(path: &Path, bytes: &[u8]) -> Result<String, ConfigError> {
    if bytes.len() as u64 > SIZE_LIMIT {
        return Err(ConfigError::TooLarge {
            path: path.to_owned(),
            limit: SIZE_LIMIT,
        });
    }
    let plain = text::plain(bytes).map_err(|error| ConfigError::Syntax {
        place: place(path, "", 0),
        message: error.to_string(),
    })?;
    String::from_utf8(plain.into_owned()).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let valid = String::from_utf8_lossy(valid);
        ConfigError::Syntax {
            place: place(path, &valid, valid.len()),
            message: "this character is not UTF-8. Save the file as UTF-8".to_owned(),
        }
    })
}

/// Returns an error message for a line with a non-ASCII space, as in texts copied from web pages;
/// `None` if there is none.
pub(crate) fn strange_space(line: &str) -> Option<String> {
    let is_strange =
        |character: &char| character.is_whitespace() && !character.is_ascii_whitespace();
    let found = line.chars().find(is_strange)?;
    Some(format!(
        "what looks like a space here is the character U+{:04X}: replace it with a space",
        u32::from(found)
    ))
}

/// Returns the line and column of a byte offset.
pub(crate) fn place(path: &Path, text: &str, offset: usize) -> Place {
    let before = text.get(..offset).unwrap_or(text);
    let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
    Place::File {
        path: path.to_owned(),
        line: before.matches('\n').count() + 1,
        column: before[line_start..].chars().count() + 1,
    }
}
