//! What a cluster had besides its keys at some time, from the histories that its nodes have recorded.

use std::collections::BTreeMap;

use coterie_executor::metadata::history::{History, Item};
use coterie_executor::metadata::indexes::SearchMetadata;
use coterie_rdb::functions;

use super::chain::Chain;
use super::error::{BackupError, MALFORMED};
use super::generation::{FUNCTIONS, Generation, METADATA};
use super::nodes::{Node, ask};
use super::policies::Policy;
use super::times;
use crate::client::ClientError;

impl Node {
    /// Returns the history of its metadata since a time.
    pub fn metadata_since(&mut self, time_ms: u64) -> Result<History, ClientError> {
        let words = ["METADATA", &time_ms.to_string()];
        ask(&mut self.client, &words, |it| {
            postcard::from_bytes(it.bytes("history")?).ok()
        })
    }
}

#[derive(Default)]
pub struct Metadata {
    pub libraries: Vec<Vec<u8>>,
    pub search: SearchMetadata,
    /// In the format of an `aclfile`.
    pub users: Vec<u8>,
    pub policies: Vec<Policy>,
    /// Those that were not at their defaults; `None` if they are unknown.
    pub settings: Option<BTreeMap<String, String>>,
    /// Whether it may have changed between its record and the time that was asked for.
    pub may_be_outdated: bool,
}

impl Metadata {
    /// Returns that of a generation's end.
    pub fn of(generation: &Generation) -> Result<Metadata, BackupError> {
        // Users from files may differ between nodes, and these are from the node that the backup was given.
        let users = generation.users()?;
        if let Some(recorded) = Metadata::recorded(generation, generation.latest_ms())? {
            return Ok(Metadata {
                users,
                may_be_outdated: false,
                ..recorded
            });
        }
        let malformed = |_| BackupError::damaged(&generation.files.path.join(FUNCTIONS), MALFORMED);
        Ok(Metadata {
            libraries: functions::decode(&generation.functions()?).map_err(malformed)?,
            search: generation.indexes()?,
            users,
            policies: generation.manifest.policies.clone(),
            ..Metadata::default()
        })
    }

    /// Returns that of a time, or warns and returns the last that is known before it.
    pub fn at(chain: &Chain, time_ms: u64) -> Result<Metadata, BackupError> {
        let end_of = |it: &Generation| *it.times().end();
        let after = chain
            .all()
            .find(|it| end_of(it) >= time_ms)
            .unwrap_or(&chain.last);
        let before = chain
            .all()
            .filter(|it| end_of(it) <= time_ms)
            .last()
            .unwrap_or(after);
        let metadata = match Metadata::recorded(after, time_ms)? {
            Some(recorded) => recorded,
            None => Metadata {
                may_be_outdated: end_of(before) != time_ms,
                ..Metadata::of(before)?
            },
        };
        if metadata.may_be_outdated {
            eprintln!(
                "The backup can't tell which indexes, functions, users, policies and settings there were at {}. The \
                 last known ones are restored, so check them: changes since generation {} may be missing.",
                times::show(time_ms),
                before.number()
            );
        }
        Ok(metadata)
    }

    /// Returns that of the node which was furthest ahead at a time; `None` if no history begins by then.
    fn recorded(generation: &Generation, time_ms: u64) -> Result<Option<Metadata>, BackupError> {
        let histories = generation.metadata()?;
        let periods = || {
            histories
                .iter()
                .filter_map(|it| Some((it, it.period_at(time_ms)?)))
        };
        let Some((history, period)) = periods().max_by_key(|(_, it)| it.version) else {
            return Ok(None);
        };
        // Each change has reached a majority, so half of the nodes can't all have missed it.
        let witnesses = periods().filter(|(_, it)| it.until_ms >= time_ms).count();
        let mut metadata = Metadata {
            may_be_outdated: 2 * witnesses < period.members,
            settings: Some(BTreeMap::new()),
            ..Metadata::default()
        };
        for (item, value) in history.items_at(time_ms) {
            let added = metadata.add(item.clone(), value);
            added.map_err(|_| {
                BackupError::damaged(&generation.files.path.join(METADATA), MALFORMED)
            })?;
        }
        Ok(Some(metadata))
    }

    fn add(&mut self, item: Item, value: &[u8]) -> Result<(), Box<dyn std::error::Error>> {
        match item {
            Item::User(_) => self.users.extend([value, b"\n"].concat()),
            Item::Library(_) => self.libraries.push(value.to_vec()),
            Item::Index(name) => {
                let indexes = &mut self.search.catalog_mut().indexes;
                indexes.insert(name, postcard::from_bytes(value)?);
            }
            Item::Alias(name) => _ = (self.search.catalog_mut().aliases).insert(name, value.into()),
            Item::Synonyms(name, id) => {
                let groups = self.search.lexicon_mut().synonyms.entry(name).or_default();
                groups.insert(id, postcard::from_bytes(value)?);
            }
            Item::Dictionary(name, _) => {
                let words = self.search.lexicon_mut().dictionaries.entry(name);
                words
                    .or_default()
                    .extend(postcard::from_bytes::<Vec<Vec<u8>>>(value)?);
            }
            Item::Setting(name) => {
                _ = self
                    .settings
                    .get_or_insert_default()
                    .insert(name, String::from_utf8_lossy(value).into())
            }
            Item::Policy(database) => {
                let (policy, keeps_siblings) = postcard::from_bytes(value)?;
                self.policies
                    .push(Policy::of(database, policy, keeps_siblings));
            }
        }
        Ok(())
    }
}
