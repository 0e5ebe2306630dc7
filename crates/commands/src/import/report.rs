//! Counts what Redis' files have, and what can't be taken over.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use coterie_executor::metadata::indexes::SearchMetadata;
use coterie_feeds::redis_replication::definitions::is_of_search;
use coterie_feeds::redis_replication::losses;
use coterie_rdb::export::INDEXES;
use coterie_rdb::file::Item;

/// Most kinds of things that are named, since a file could have any number.
const KINDS_MAX: usize = 100;
/// Most bytes of a name that are shown.
const SHOWN_BYTES_MAX: usize = 100;

/// The outcome of reading Redis' files.
#[derive(Default, Debug)]
pub struct Report {
    /// Number of keys in RDB files that had expired.
    pub expired: u64,
    /// Number of commands that were replayed.
    pub commands: u64,
    /// For each kind of thing that can't be taken over, their number and one of them.
    pub left_out: BTreeMap<String, (u64, String)>,
    /// Modules whose own state the files have. Many save some even if they are not used.
    pub modules: BTreeSet<String>,
    /// The file whose end is cut off, and the offset up to which it was loaded.
    pub cut_off: Option<(PathBuf, u64)>,
    /// The indexes in a file of Coterie, until they are created.
    pub search: Option<SearchMetadata>,
}

impl Report {
    /// Notes what can't be taken over of an item, and any indexes.
    pub fn note(&mut self, item: &Item<'_>) {
        if let Item::Foreign {
            database,
            name,
            kind,
        } = item
        {
            let example = || format!("\"{}\" in database {database}", shown(name));
            self.leave_out(format!("keys of type {kind}"), 1, example);
        } else if let Item::Aux { name, value } = item
            && **name == *INDEXES.as_bytes()
        {
            self.search = SearchMetadata::decode(value);
            if self.search.is_none() {
                self.leave_out("indexes".to_owned(), 1, || {
                    "those of a later version".to_owned()
                });
            }
        } else if let Some(name) = losses::name_in(item)
            && self.modules.len() < KINDS_MAX
        {
            self.modules.insert(name.to_owned());
        }
    }

    pub(super) fn leave_out(&mut self, kind: String, count: u64, example: impl FnOnce() -> String) {
        let has_room = self.left_out.len() < KINDS_MAX || self.left_out.contains_key(&kind);
        let kind = if has_room { kind } else { "others".to_owned() };
        let entry = self.left_out.entry(kind).or_insert_with(|| (0, example()));
        entry.0 += count;
    }

    /// Adds what another thread has found in an RDB file.
    pub fn add(&mut self, other: Report) {
        self.expired += other.expired;
        self.modules.extend(other.modules);
        self.search = self.search.take().or(other.search);
        for (kind, (count, example)) in other.left_out {
            self.leave_out(kind, count, || example);
        }
    }

    /// Returns a line for each kind of thing that can't be taken over.
    pub fn unsupported(&self) -> String {
        let kinds = self.left_out.iter();
        let lines = kinds.map(|(kind, (count, one))| format!("  {kind}: {count}, such as {one}"));
        Vec::from_iter(lines).join("\n")
    }

    /// Returns whether the files may have encoded definitions of indexes.
    pub(super) fn has_indexes(&self) -> bool {
        self.modules.iter().any(|it| is_of_search(it))
    }

    /// Returns sentences about all that was not taken over.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if !self.left_out.is_empty() {
            warnings.push(format!("Skipped:\n{}", self.unsupported()));
        }
        let modules = self.modules.iter().map(String::as_str);
        warnings.extend(
            modules
                .clone()
                .filter_map(losses::explanation)
                .map(String::from),
        );
        let modules = modules.filter(|it| losses::explanation(it).is_none());
        let (search, others): (Vec<_>, Vec<_>) = modules.partition(|it| is_of_search(it));
        if !search.is_empty() {
            warnings.push(format!(
                "Index definitions ({}) can't be read from files. Repeat FT.CREATE for any indexes, or copy them from a \
                 running server with coterie-ctl import --indexes-from.",
                search.join(", ")
            ));
        }
        if !others.is_empty() {
            warnings.push(format!(
                "Module state is not imported: {}.",
                others.join(", ")
            ));
        }
        if let Some((path, offset)) = &self.cut_off {
            let path = path.display();
            warnings.push(format!(
                "{path} is truncated within a command or transaction, and was loaded up to byte {offset}."
            ));
        }
        warnings
    }
}

/// Returns the beginning of any bytes as text that is safe to print.
pub(super) fn shown(bytes: &[u8]) -> String {
    let bytes = &bytes[..bytes.len().min(SHOWN_BYTES_MAX)];
    bytes.escape_ascii().to_string()
}
