//! The sections that end the page, each of which comes from a run of its own.

use std::{fs, path::Path};

use super::{PAGE, Run, figures::rounded, text::provenance};
use crate::{
    cases::search::Options,
    error::{Context, Result},
    report::number,
};

pub(super) const SEARCH: &str = "\n## JSON and search";
pub(super) const TYPES: &str = "\n## Sketches, series, arrays and vector sets";
pub(super) const SCALING: &str = "\n## Scaling";

/// Returns a text from the first of these sections on.
pub(super) fn tail(page: &str) -> &str {
    let starts = [SEARCH, TYPES, SCALING]
        .into_iter()
        .filter_map(|it| page.find(it));
    starts.min().map_or("", |start| &page[start..])
}

pub fn read(root: &Path) -> Result<String> {
    let path = root.join(PAGE);
    fs::read_to_string(&path).context(format!("reading {path:?}"))
}

/// Replaces or adds a section.
pub(super) fn write(root: &Path, run: &Run, heading: &str, paragraphs: &[&str]) -> Result<()> {
    let (text, provenance, page) = (paragraphs.join("\n"), provenance(run), read(root)?);
    let (before, old) = page
        .split_once(&format!("{heading}\n"))
        .unwrap_or((&page, ""));
    let page = format!("{before}{heading}\n\n{text}\n{provenance}{}", tail(old));
    let path = root.join(PAGE);
    fs::write(&path, page).context(format!("writing {path:?}"))?;
    println!("wrote {}", path.display());
    Ok(())
}

/// Returns the headings of Coterie's columns.
pub(super) fn columns(options: &Options) -> &'static [&'static str] {
    match options.search_one_node {
        true => &["One node"],
        false => &["One node", "Three nodes", "Through a follower"],
    }
}

pub(super) fn relative(ours: f64, theirs: f64) -> String {
    format!("{} ({})", rounded(ours), number(ours / theirs, 2))
}
