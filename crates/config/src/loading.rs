//! Applies settings in the order of their sources.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use coterie_protocol::text::glob::{self, Case};

use crate::error::{ConfigError, Place};
use crate::file;
use crate::kind::Kind;
use crate::parameter::{Assignment, Parameter};
use crate::table::Config;

/// How deep files may include each other.
const DEPTH_LIMIT: usize = 16;

/// Settings while their sources are being read.
#[derive(Default)]
pub(crate) struct Loading {
    pub config: Config,
    /// Settings to which each line adds a value, and that a redis.conf or a flag has already started.
    growing: Vec<&'static Parameter>,
    /// Settings that name a file in a redis.conf: relative paths start in `dir`, wherever that is set.
    in_dir: Vec<&'static Parameter>,
    depth: usize,
}

impl Loading {
    /// Sets a value and replaces any from earlier sources.
    pub(crate) fn set(&mut self, assignment: &Assignment) -> Result<(), ConfigError> {
        let parameter = assignment.entry.parameter;
        forget(&mut self.growing, parameter);
        forget(&mut self.in_dir, parameter);
        assignment.apply(&mut self.config)
    }

    /// Sets a value as redis-server does, which reads flags like further lines of its file.
    pub(crate) fn add(&mut self, mut assignment: Assignment) -> Result<(), ConfigError> {
        let parameter = assignment.entry.parameter;
        if parameter.kind.grows() {
            let has_begun = self
                .growing
                .iter()
                .any(|other| std::ptr::eq(*other, parameter));
            if !has_begun {
                self.growing.push(parameter);
            } else if !assignment.text.is_empty() {
                let before = (parameter.get)(&self.config) + parameter.kind.separator();
                assignment.text.insert_str(0, &before);
            }
        }
        forget(&mut self.in_dir, parameter);
        assignment.apply(&mut self.config)
    }

    /// Sets the value in a line of a redis.conf.
    pub(crate) fn add_line(&mut self, assignment: Assignment) -> Result<(), ConfigError> {
        let parameter = assignment.entry.parameter;
        self.add(assignment)?;
        if parameter.kind == Kind::File {
            self.in_dir.push(parameter);
        }
        Ok(())
    }

    /// Returns the settings after all sources were read.
    pub(crate) fn finish(mut self) -> Config {
        let dir = absolute(&self.config.dir);
        for parameter in self.in_dir {
            let said = (parameter.get)(&self.config);
            if !said.is_empty() {
                let path = dir.join(said);
                // Can't fail, as any path is valid.
                let _ = (parameter.set)(&mut self.config, &path.to_string_lossy());
            }
        }
        self.config
    }

    /// Reads the files that match this path or pattern, for an `include`. A pattern may match none.
    pub(crate) fn include(&mut self, pattern: &str, place: Place) -> Result<(), ConfigError> {
        if self.depth == DEPTH_LIMIT {
            let message =
                format!("too many files include each other; does {pattern} include itself?");
            return Err(ConfigError::Syntax { place, message });
        }
        self.depth += 1;
        let paths = matching(Path::new(pattern));
        let loaded = ConfigError::of_all(paths.iter().map(|path| file::load(path, self)));
        self.depth -= 1;
        loaded
    }
}

fn forget(parameters: &mut Vec<&'static Parameter>, parameter: &Parameter) {
    parameters.retain(|other| !std::ptr::eq(*other, parameter));
}

/// Returns an absolute path, which stays valid when the working directory changes.
pub(crate) fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// Returns the files that match a pattern, in order; the path itself if it is no pattern.
fn matching(pattern: &Path) -> Vec<PathBuf> {
    let is_pattern = |name: &OsStr| glob::has_wildcard(name.as_encoded_bytes());
    if !is_pattern(pattern.as_os_str()) {
        return vec![pattern.to_owned()];
    }
    let mut found = vec![PathBuf::new()];
    for part in pattern.iter() {
        if is_pattern(part) {
            found = found.iter().flat_map(|path| children(path, part)).collect();
        } else {
            found.iter_mut().for_each(|path| path.push(part));
        }
    }
    found.retain(|path| path.exists());
    found
}

/// Returns the entries of a directory that match, in order. Hidden files match only a pattern that starts with a dot.
fn children(directory: &Path, pattern: &OsStr) -> Vec<PathBuf> {
    let pattern = pattern.as_encoded_bytes();
    let searched = if directory.as_os_str().is_empty() {
        Path::new(".")
    } else {
        directory
    };
    let names = std::fs::read_dir(searched).into_iter().flatten().flatten();
    let mut names: Vec<_> = names
        .map(|entry| entry.file_name())
        .filter(|name| {
            let name = name.as_encoded_bytes();
            let is_hidden = name.starts_with(b".") && !pattern.starts_with(b".");
            !is_hidden && glob::matches(pattern, name, Case::Sensitive)
        })
        .collect();
    names.sort();
    names.into_iter().map(|name| directory.join(name)).collect()
}
