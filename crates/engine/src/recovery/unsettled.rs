//! Finds the records whose replies refer to values, and may still be asked for at the end of the log.
//!
//! Rebuilding all others too would take far longer than their small records suggest.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use coterie_disk::wal::Recovery;
use coterie_protocol::{DatabaseId, Incarnation, Version};
use coterie_store::effect::{Effect, Effects};
use coterie_store::linearizable::replies::Source;

use crate::records::Payload;
use crate::records::payloads::decode_changes;
use crate::records::sections::{self, Section};

pub(crate) struct Unsettled<'a> {
    log: &'a Recovery,
    /// A version that a record of another partition has too only costs a needless reply.
    versions: OnceLock<BTreeSet<Version>>,
}

impl<'a> Unsettled<'a> {
    pub fn of(log: &'a Recovery) -> Self {
        Unsettled {
            log,
            versions: OnceLock::new(),
        }
    }

    /// Returns whether the record with this version is among them. The first call reads the whole log.
    pub fn contains(&self, version: Version) -> bool {
        let versions = self.versions.get_or_init(|| {
            let mut requests = Requests::default();
            for record in self.log.records() {
                // The replay reports malformed records.
                sections::of(&record)
                    .map_while(Result::ok)
                    .for_each(|it| requests.note_section(&it));
            }
            requests
                .0
                .into_iter()
                .map(|(.., version)| version)
                .collect()
        });
        versions.contains(&version)
    }
}

/// The origin and number of each such request so far, and the version of its record.
#[derive(Default)]
struct Requests(BTreeSet<(Incarnation, u64, Version)>);

impl Requests {
    fn note_section(&mut self, section: &Section<'_>) {
        match section.decoded() {
            Ok(Payload::Effects(effects)) => self.note(section.version, effects),
            Ok(Payload::Followed(shipped, _)) => self.note(section.version, shipped.effects),
            Ok(Payload::Joined(_, changes)) => {
                for change in decode_changes(changes).unwrap_or_default() {
                    self.note(change.version, &change.effects);
                }
            }
            _ => {}
        }
    }

    fn note(&mut self, version: Version, effects: &[u8]) {
        let mut has_source = false;
        for (_, effect) in Effects::new(DatabaseId::DEFAULT, effects).map_while(Result::ok) {
            if Source::of(&effect).is_some() {
                has_source = true;
            } else if let Effect::Operation { id, settled, .. } = effect {
                let range = (id.origin, 0, Version::ZERO)..(id.origin, settled, Version::ZERO);
                while let Some(&request) = self.0.range(range.clone()).next() {
                    self.0.remove(&request);
                }
                if has_source {
                    self.0.insert((id.origin, id.number, version));
                }
            }
        }
    }
}
