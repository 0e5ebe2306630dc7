//! Shows labels to an index as the tags of one field. A tag is a hash, so it needs no escaping; a hit is checked when it is loaded.

use std::sync::Arc;

use coterie_search::{Command, Definition, HashFields, Query, Settings};
use coterie_series::Series;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

const FIELD: &str = "labels";
/// More series than an index has slots for.
const ALL: usize = u32::MAX as usize;

pub fn definition() -> Definition {
    let words = ["of labels", "SCHEMA", FIELD, "TAG"].map(str::as_bytes);
    Definition::parse(&words)
        .expect("a valid definition")
        .on_labels()
}

fn tag(name: &[u8], value: &[u8]) -> String {
    format!("t{:x}", xxh3_64_with_seed(value, xxh3_64(name)))
}

/// Returns the search for all series that have one of some values in each of some labels, of which there may be none.
pub fn search<'q>(
    definition: &Arc<Definition>,
    required: impl Iterator<Item = (&'q [u8], &'q [Vec<u8>])>,
) -> Result<Query, coterie_search::Error> {
    let text = String::from_iter(required.map(|(name, values)| {
        // No label has the first tag, which keeps an empty list valid.
        let tags = String::from_iter(values.iter().map(|it| format!("|{}", tag(name, it))));
        format!("@{FIELD}:{{none{tags}}} ")
    }));
    let limit = ALL.to_string();
    let text = if text.is_empty() { "*" } else { text.as_str() };
    let words = [text, "NOCONTENT", "LIMIT", "0", &limit].map(str::as_bytes);
    let settings = Settings {
        dialect: 2,
        max_results: ALL,
        ..Settings::default()
    };
    Query::parse(Command::Search, &words, definition, &settings)
}

pub struct Tags<'s>(pub &'s Series);

impl HashFields for Tags<'_> {
    fn get(&self, field: &[u8], found: &mut dyn FnMut(&[u8])) {
        if field == FIELD.as_bytes() {
            found(
                Vec::from_iter(self.0.labels().map(|(name, value)| tag(name, value)))
                    .join(",")
                    .as_bytes(),
            );
        }
    }

    fn for_each(&self, visit: &mut dyn FnMut(&[u8], &[u8])) {
        self.get(FIELD.as_bytes(), &mut |tags| visit(FIELD.as_bytes(), tags));
    }
}
