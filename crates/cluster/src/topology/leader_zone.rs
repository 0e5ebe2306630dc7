//! The zone whose nodes should lead. It is stored among the cluster-wide settings.

use super::{Entries, Topic, Topology};

/// Name of the entry.
pub const NAME: &[u8] = b"leader-zone";

/// Returns the entries of an amendment that sets the zone.
pub fn entries(zone: &str) -> Entries {
    Entries::from([((Topic::Setting, NAME.into()), zone.into())])
}

impl Topology {
    pub fn leader_zone(&self) -> Option<&str> {
        let zone = self.common.get(Topic::Setting, NAME)?;
        str::from_utf8(zone).ok().filter(|it| !it.is_empty())
    }

    /// Returns the change that sets the zone.
    #[cfg(feature = "testing")]
    pub fn leader_zone_change(&self, zone: &str) -> super::Change {
        super::Change::Amend(super::Amendment {
            id: self.common.revision,
            base: self.common.revision,
            entries: entries(zone),
        })
    }
}
