//! A node's metadata at one moment. It is cheap to take, and is encoded later.

use std::collections::BTreeMap;
use std::sync::Arc;

use coterie_cluster::topology::Topology;
use coterie_cluster::transport::endpoint::encode;
use coterie_config::Config;
use coterie_config::acl::{Dialect, User};
use coterie_lua::functions::Libraries;
use xxhash_rust::xxh3::xxh3_64;

use super::Item;
use crate::cluster::ClusterView;
use crate::metadata::indexes::{Lexicon, SearchMetadata};
use crate::node::Node;

pub(super) struct Snapshot {
    pub time_ms: u64,
    pub topology: Arc<Topology>,
    /// Users and roles with their keys.
    users: Vec<(Vec<u8>, Arc<User>)>,
    libraries: Arc<Libraries>,
    search: SearchMetadata,
    config: Arc<Config>,
}

impl Snapshot {
    pub fn of(node: &Node) -> Snapshot {
        let users = node.acl.directory().listed();
        Snapshot {
            time_ms: node.now_ms(),
            topology: match node.cluster() {
                Some(cluster) => cluster.agreed_topology(),
                None => ClusterView::of(node).topology,
            },
            users,
            libraries: node.functions.libraries(),
            search: node.indexes.metadata(),
            config: node.config.load_full(),
        }
    }

    pub fn items(&self) -> BTreeMap<Item, Vec<u8>> {
        let mut items = BTreeMap::new();
        let dialect = match self.config.redis_version.is_before_7_2() {
            true => Dialect::Redis7,
            false => Dialect::Redis8,
        };
        for (name, user) in &self.users {
            items.insert(Item::User(name.clone()), user.restated(dialect).line(name));
        }
        for library in self.libraries.iter() {
            items.insert(Item::Library(library.name.clone()), library.code.to_vec());
        }
        for (name, index) in &self.search.catalog.indexes {
            items.insert(Item::Index(name.clone()), encode(index));
        }
        for (alias, index) in &self.search.catalog.aliases {
            items.insert(Item::Alias(alias.clone()), index.clone());
        }
        add_lexicon(&self.search.lexicon, &mut items);
        for (name, value) in changed_settings(&self.config) {
            items.insert(Item::Setting(name), value.into());
        }
        items.insert(
            Item::Policy(None),
            encode(&(self.topology.default_policy, false)),
        );
        let with_siblings = self.topology.common.sibling_databases();
        for (&database, policy) in &self.topology.policies {
            let value = encode(&(policy, with_siblings.contains(database)));
            items.insert(Item::Policy(Some(database)), value);
        }
        items
    }
}

fn add_lexicon(lexicon: &Lexicon, items: &mut BTreeMap<Item, Vec<u8>>) {
    for (name, groups) in &lexicon.synonyms {
        for (id, words) in groups {
            items.insert(Item::Synonyms(name.clone(), id.clone()), encode(words));
        }
    }
    for (name, words) in &lexicon.dictionaries {
        let mut parts = BTreeMap::<u8, Vec<_>>::new();
        for word in words {
            parts.entry(xxh3_64(word) as u8).or_default().push(word);
        }
        for (hash, words) in parts {
            items.insert(Item::Dictionary(name.clone(), hash), encode(&words));
        }
    }
}

/// Returns the cluster-wide settings that are not at their defaults. The password belongs to the default user.
pub fn changed_settings(config: &Config) -> BTreeMap<String, String> {
    let mut names = config.stated_beyond(&Config::default());
    names.retain(|name| Config::cluster_wide(name.as_bytes()).is_some() && *name != "requirepass");
    let settings = names.iter().flat_map(|name| config.get(name.as_bytes()));
    settings
        .map(|(name, value)| (name.into_owned(), value))
        .collect()
}

#[cfg(test)]
mod tests {
    use coterie_protocol::DatabaseId;

    use super::*;

    /// Whole dictionaries would soon push all other changes out of the history.
    #[test]
    fn a_new_word_changes_a_small_part_of_its_dictionary() {
        let [before, after] = [10_000, 10_001].map(|count| {
            let (mut lexicon, mut items) = (Lexicon::default(), BTreeMap::new());
            let words = (0..count).map(|it| format!("word{it}").into_bytes());
            (lexicon.dictionaries).insert((DatabaseId::DEFAULT, b"words".into()), words.collect());
            add_lexicon(&lexicon, &mut items);
            items
        });
        let changed = after
            .iter()
            .filter(|(item, value)| before.get(item) != Some(value));
        assert!((1..1000).contains(&changed.map(|it| it.1.len()).sum::<usize>()));
    }
}
