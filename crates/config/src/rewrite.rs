//! `CONFIG REWRITE`: writes the running settings to the file they were loaded from, and keeps its comments and order.

use std::fs::File;
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;

use coterie_disk::wal::SystemFiles;
use coterie_disk::wal::durable::{self, Readers};
use toml_edit::{Decor, DocumentMut, Item, Key, Value};

use crate::error::RewriteError;
use crate::file::{self, Form};
use crate::parameter::{self, lookup};
use crate::table::Config;
use crate::toml_file::{self, toml_value};
use crate::{redis_conf, yaml_file};

/// Comment before the settings that are added at the end of the file.
pub(crate) const MARK: &str = "# Written by CONFIG REWRITE";

/// Replaces the file by one that holds the settings of `config`.
pub(crate) fn rewrite(config: &Config) -> Result<(), RewriteError> {
    let path = config.file().ok_or(RewriteError::NoFile)?;
    // A symbolic link stays one: its target is replaced.
    let path = match path.canonicalize() {
        Ok(path) => path,
        Err(error) if error.kind() == ErrorKind::NotFound => path.to_owned(),
        Err(error) => return Err(error.into()),
    };
    let old = match File::open(&path).and_then(file::read_bytes) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(error.into()),
    };
    let old = file::decode(&path, &old)?;
    let new = match Form::of(&path, &old) {
        Form::Yaml => yaml_file::rewritten(config, &path, &old)?,
        Form::Toml => rewritten(config, &path, &old)?,
        Form::RedisConf => redis_conf::rewritten(config, &path, &old)?,
    };
    if new != old {
        replace(&path, new.as_bytes())?;
    }
    Ok(())
}

/// Returns the new text of a TOML file: values that differ are replaced in place, settings that the file does not have
/// and that differ from their defaults are added at the end. Comments and layout stay, but mixed line endings don't.
pub(crate) fn rewritten(config: &Config, path: &Path, old: &str) -> Result<String, RewriteError> {
    let stated = config.stated_beyond(&Config::default());
    let mut document = toml_file::document(path, old)?;
    let unedited = document.to_string();
    let mut present = Vec::new();
    for item in toml_file::items(path, old)? {
        let Some(entry) = lookup(&item.name).filter(|entry| entry.name() == item.name) else {
            continue;
        };
        present.push(entry.parameter.name);
        let mut said = Config::default();
        let unchanged =
            item.assign(entry, &mut said).is_ok() && entry.get(&said) == entry.get(config);
        if !unchanged {
            let value = document.get_mut(&item.name).and_then(Item::as_value_mut);
            let value = value.ok_or(RewriteError::Structure(entry.name()))?;
            let comments = value.decor().clone();
            *value = toml_value(&entry.parameter.kind, &entry.get(config));
            *value.decor_mut() = comments;
        }
    }
    for parameter in parameter::all() {
        let value = (parameter.get)(config);
        if !present.contains(&parameter.name) && stated.contains(&parameter.name) {
            let value = toml_value(&parameter.kind, &value);
            append(&mut document, parameter.name, value)?;
        }
    }
    let new = document.to_string();
    check(config, path, &new)?;
    if new == unedited {
        return Ok(old.to_owned());
    }
    // toml_edit ends lines with LF. A file keeps its CRLF, unless that would change a string of several lines.
    let crlf = new.replace("\r\n", "\n").replace('\n', "\r\n");
    let keeps_crlf = old.contains("\r\n") && check(config, path, &crlf).is_ok();
    Ok(if keeps_crlf { crlf } else { new })
}

/// Adds a setting at the end of a file, below its last comments and [`MARK`].
fn append(
    document: &mut DocumentMut,
    name: &'static str,
    value: Value,
) -> Result<(), RewriteError> {
    if document.iter().any(|(_, item)| !item.is_value()) {
        return Err(RewriteError::Structure(name));
    }
    let text = document.to_string();
    let mut above = document.trailing().as_str().unwrap_or_default().to_owned();
    if !above.is_empty() && !above.ends_with('\n') {
        above.push('\n');
    }
    if !text.contains(MARK) {
        above += &format!("{}{MARK}\n", if text.is_empty() { "" } else { "\n" });
    }
    document.set_trailing("");
    let key = Key::new(name).with_leaf_decor(Decor::new(above, " "));
    document.insert_formatted(&key, Item::Value(value));
    Ok(())
}

/// Checks that a text reads back as these settings.
fn check(config: &Config, path: &Path, text: &str) -> Result<(), RewriteError> {
    let mut said = Config::default();
    for item in toml_file::items(path, text)? {
        if let Some(entry) = lookup(&item.name).filter(|entry| entry.name() == item.name)
            && item.assign(entry, &mut said).is_err()
        {
            return Err(RewriteError::Structure(entry.name()));
        }
    }
    match config.changed(&said).first() {
        Some(name) => Err(RewriteError::Structure(name)),
        None => Ok(()),
    }
}

/// Replaces a file atomically: a reader, or a start after a crash, sees the old text or the new one.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let (Some(directory), Some(name)) = (path.parent(), path.file_name()) else {
        return Err(io::Error::new(
            ErrorKind::InvalidInput,
            "the path has no file name",
        ));
    };
    let mut temporary = name.to_owned();
    temporary.push(format!(".{}.tmp", std::process::id()));
    let temporary = directory.join(temporary);
    let write = || write_synced(path, &temporary, bytes);
    durable::replace_with(&SystemFiles, path, &temporary, write)
}

/// Writes a new file with the permissions of the one it will replace.
fn write_synced(path: &Path, temporary: &Path, bytes: &[u8]) -> io::Result<()> {
    // The file may contain a password, so only its owner may read it until it has the old file's mode.
    let mut file = durable::create(temporary, Readers::Owner)?;
    match std::fs::metadata(path) {
        Ok(metadata) => file.set_permissions(metadata.permissions())?,
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    file.write_all(bytes)?;
    file.sync_all()
}
