//! Reads the pages of the manual.

use std::fs;
use std::path::{Path, PathBuf};

use crate::repository;

pub fn text(page: &Path) -> String {
    fs::read_to_string(page).unwrap_or_else(|error| panic!("{}: {error}", page.display()))
}

/// All pages of the repository.
pub fn pages() -> Vec<PathBuf> {
    let mut pages = vec![
        repository().join("README.md"),
        repository().join("ARCHITECTURE.md"),
    ];
    for directory in ["docs", "docs/internals"] {
        for entry in fs::read_dir(repository().join(directory)).expect("the folder") {
            let path = entry.expect("an entry").path();
            if path.extension().is_some_and(|extension| extension == "md") {
                pages.push(path);
            }
        }
    }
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
