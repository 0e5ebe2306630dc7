//! The definitions and aliases of secondary indexes, as the cluster's metadata has them.

use std::collections::BTreeMap;

use coterie_protocol::DatabaseId;
use serde::{Deserialize, Serialize};

/// A name in a database. Each database has its own indexes and aliases.
pub type IndexName = (DatabaseId, Vec<u8>);

/// All indexes and aliases. This is a stored format.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Catalog {
    pub indexes: BTreeMap<IndexName, StoredIndex>,
    /// The name of the index that each alias stands for.
    pub aliases: BTreeMap<IndexName, Vec<u8>>,
}

/// The definition of an index, which only the commands look into.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StoredIndex {
    /// A random number that changes with the definition. Nodes compare it before they share a query.
    pub id: u64,
    /// The arguments of `FT.CREATE`, beginning with the name.
    pub arguments: Vec<Vec<u8>>,
}

impl StoredIndex {
    pub fn new(arguments: Vec<Vec<u8>>) -> Self {
        let id = rand::random();
        StoredIndex { id, arguments }
    }
}

impl Catalog {
    /// Returns the index with a name or an alias.
    pub fn find(&self, database: DatabaseId, name: &[u8]) -> Option<(&IndexName, &StoredIndex)> {
        let name = (database, name.to_vec());
        let aliased =
            || (self.indexes).get_key_value(&(database, self.aliases.get(&name)?.clone()));
        self.indexes.get_key_value(&name).or_else(aliased)
    }

    /// Returns whether a database has an index, or any database if none is given.
    pub fn has_any(&self, database: Option<DatabaseId>) -> bool {
        let mut names = self.indexes.keys();
        names.any(|name| database.is_none_or(|it| it == name.0))
    }

    /// Keeps only some indexes, and their aliases.
    pub fn retain(&mut self, keeps: impl Fn(DatabaseId, &[u8]) -> bool) {
        self.indexes.retain(|name, _| keeps(name.0, &name.1));
        self.aliases.retain(|alias, index| keeps(alias.0, index));
    }

    /// Returns the commands that recreate it, each with its database.
    pub fn commands(&self) -> impl Iterator<Item = (DatabaseId, Vec<&[u8]>)> {
        let indexes = self.indexes.iter().map(|((database, _), index)| {
            let arguments = index.arguments.iter().map(Vec::as_slice);
            let name: &[u8] = b"FT.CREATE";
            (*database, std::iter::once(name).chain(arguments).collect())
        });
        let aliases = self.aliases.iter().map(|((database, alias), index)| {
            (*database, vec![&b"FT.ALIASADD"[..], &alias[..], &index[..]])
        });
        indexes.chain(aliases)
    }

    pub fn encode(&self) -> Vec<u8> {
        // Only a sequence of unknown length could fail.
        postcard::to_vec(self).unwrap_or_default()
    }
}
