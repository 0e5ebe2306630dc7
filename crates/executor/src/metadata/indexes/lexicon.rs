//! The synonyms of indexes and the dictionaries for spelling, which are stored with the catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coterie_protocol::DatabaseId;
use serde::{Deserialize, Serialize};

use super::{Catalog, IndexName};

pub type Words = BTreeSet<Vec<u8>>;
/// Groups of synonyms by their ids.
pub type Groups = BTreeMap<Vec<u8>, Words>;

/// All synonyms and dictionaries. This is a stored format. No group and no dictionary is empty.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Lexicon {
    /// By the names of their indexes.
    pub synonyms: BTreeMap<IndexName, Groups>,
    pub dictionaries: BTreeMap<IndexName, Words>,
}

impl Lexicon {
    pub fn is_empty(&self) -> bool {
        self.synonyms.is_empty() && self.dictionaries.is_empty()
    }

    /// Returns the commands that make it from an earlier one, each with its database. No command removes a synonym.
    pub fn commands_since<'l>(&'l self, earlier: &'l Lexicon) -> Vec<(DatabaseId, Vec<&'l [u8]>)> {
        let mut commands = Vec::new();
        let mut push = |database, head: &[&'l [u8]], words: &'l Words, but: Option<&Words>| {
            let others = words
                .iter()
                .filter(|it| but.is_none_or(|but| !but.contains(*it)));
            let mut others = others.map(Vec::as_slice).peekable();
            let Some(&first) = others.peek() else { return };
            // The command would take this word for its option.
            let option =
                (head[0] == b"FT.SYNUPDATE" && first == b"skipinitialscan").then_some(first);
            commands.push((
                database,
                Vec::from_iter(head.iter().copied().chain(option).chain(others)),
            ));
        };
        for (name, words) in &earlier.dictionaries {
            push(
                name.0,
                &[b"FT.DICTDEL", &name.1],
                words,
                self.dictionaries.get(name),
            );
        }
        for (name, words) in &self.dictionaries {
            push(
                name.0,
                &[b"FT.DICTADD", &name.1],
                words,
                earlier.dictionaries.get(name),
            );
        }
        for (name, groups) in &self.synonyms {
            for (id, words) in groups {
                let known = earlier.synonyms.get(name).and_then(|it| it.get(id));
                push(name.0, &[b"FT.SYNUPDATE", &name.1, id], words, known);
            }
        }
        commands
    }
}

/// The catalog and the lexicon, which change together. A clone is cheap.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct SearchMetadata {
    pub catalog: Arc<Catalog>,
    pub lexicon: Arc<Lexicon>,
}

impl SearchMetadata {
    pub fn new(catalog: Catalog, lexicon: Lexicon) -> SearchMetadata {
        SearchMetadata {
            catalog: catalog.into(),
            lexicon: lexicon.into(),
        }
    }

    pub fn catalog_mut(&mut self) -> &mut Catalog {
        Arc::make_mut(&mut self.catalog)
    }

    pub fn lexicon_mut(&mut self) -> &mut Lexicon {
        Arc::make_mut(&mut self.lexicon)
    }

    /// Returns whether a database has an index or a dictionary, or any database if none is given.
    pub fn has_any(&self, database: Option<DatabaseId>) -> bool {
        let mut dictionaries = self.lexicon.dictionaries.keys();
        self.catalog.has_any(database)
            || dictionaries.any(|name| database.is_none_or(|it| it == name.0))
    }

    /// Removes the synonyms of indexes that the catalog lacks.
    pub fn drop_unused_synonyms(&mut self) {
        let is_used = |name: &IndexName| self.catalog.indexes.contains_key(name);
        if !self.lexicon.synonyms.keys().all(is_used) {
            Arc::make_mut(&mut self.lexicon)
                .synonyms
                .retain(|name, _| is_used(name));
        }
    }

    /// An empty lexicon takes no bytes, so that earlier versions read the rest.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = self.catalog.encode();
        if !self.lexicon.is_empty() {
            bytes.extend(postcard::to_vec(&*self.lexicon).expect("all its lengths are known"));
        }
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Option<SearchMetadata> {
        let (catalog, rest) = postcard::take_from_bytes(bytes).ok()?;
        let lexicon = match rest {
            [] => Lexicon::default(),
            rest => postcard::from_bytes(rest).ok()?,
        };
        Some(SearchMetadata::new(catalog, lexicon))
    }
}
