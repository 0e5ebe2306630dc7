//! Reads the pages of the manual.

use std::fs;
use std::path::{Path, PathBuf};

use crate::repository;

pub fn text(page: &Path) -> String {
    fs::read_to_string(page).unwrap_or_else(|error| panic!("{}: {error}", page.display()))
}

/// All files below a directory of the repository.
pub fn files(directory: impl AsRef<Path>) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(repository().join(directory)).expect("the folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(files(path));
        } else {
            found.push(path);
        }
    }
    found
}

/// All files in the folders with source code.
pub fn sources() -> impl Iterator<Item = PathBuf> {
    let folders =
        ".ci client crates examples fuzz/src packaging protocol scenarios src tests tools";
    folders.split(' ').flat_map(files)
}

/// All pages of the repository: the manual, and those beside the source.
pub fn pages() -> Vec<PathBuf> {
    let others = "README ARCHITECTURE CHANGELOG CONTRIBUTING SECURITY fuzz/README".split(' ');
    let others = others.map(|name| repository().join(name).with_extension("md"));
    let mut pages = Vec::from_iter(sources().chain(files("docs")).chain(others));
    pages.retain(|path| path.extension().is_some_and(|extension| extension == "md"));
    assert!(pages.len() > 10);
    pages
}

/// The lines of a page's blocks of this language.
pub fn blocks(page: &str, language: &str) -> Vec<String> {
    let mut inside = false;
    let mut lines = Vec::new();
    for line in page.lines() {
        if let Some(after) = line.trim_start().strip_prefix("```") {
            inside = !inside && after == language;
        } else if inside {
            lines.push(line.to_owned());
        }
    }
    lines
}
