//! The databases that keep siblings. They are stored among the cluster-wide settings, since the encoding of a policy is fixed.

use coterie_protocol::DatabaseId;

use super::{Common, Entries, Topic};
use coterie_base::databases::Databases;

/// Name of the entry.
pub const NAME: &[u8] = b"conflicts";

impl Common {
    /// Returns the databases that keep siblings.
    pub fn sibling_databases(&self) -> Databases {
        let decoded = self.get(Topic::Setting, NAME).and_then(Databases::decode);
        decoded.unwrap_or_default().0
    }

    /// Returns the entries of an amendment that says whether a database keeps siblings.
    pub fn with_siblings(&self, database: DatabaseId, keeps: bool) -> Entries {
        let (before, mut value) = (self.sibling_databases(), Vec::new());
        let others = before.iter().filter(|other| *other != database);
        Databases::from_iter(others.chain(keeps.then_some(database))).encode(&mut value);
        Entries::from([((Topic::Setting, NAME.into()), value)])
    }
}
