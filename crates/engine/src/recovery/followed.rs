//! Replays a leader's changes at the leader's time, so that they find the same keys expired as when they arrived.

use coterie_protocol::{DatabaseId, Incarnation, Stamp, Version};
use coterie_store::effect::{Effect, Stamped, Timing};
use coterie_store::{AccessClock, ConsistencyMode};

use super::{Change, Loader, Loading};
use crate::records::Problem;
use crate::records::sections::Section;

/// The versions of a change. A replica's own are ahead if it has had uncommitted changes, or has led with a fast clock.
#[derive(Clone, Copy)]
pub(crate) struct Versions {
    pub own: Version,
    pub leader: Version,
}

impl Loader<'_> {
    /// Replays the effects of a record whose version is ahead of the leader's.
    pub(crate) fn replay_ahead(
        &mut self,
        record: &Section<'_>,
        leader: Version,
        effects: &[u8],
    ) -> Result<(), Problem> {
        let (own, access) = (record.version, self.access);
        let versions = Versions { own, leader };
        self.loading(record.partition).map_or(Ok(()), |loading| {
            loading.replay_followed(versions, (record.database, effects), |_| true, &access)
        })
    }
}

impl Loading<'_> {
    /// Replays the selected effects of a leader's change.
    pub(crate) fn replay_followed(
        &mut self,
        versions: Versions,
        (database, effects): (DatabaseId, &[u8]),
        is_selected: fn(&Effect<'_>) -> bool,
        access: &AccessClock,
    ) -> Result<(), Problem> {
        self.begin_change(versions, Timing::of(effects));
        let own = versions.own;
        let stamp = Stamp::new(own, Incarnation::default());
        for effect in Stamped::new(database, stamp, effects).of(ConsistencyMode::Linearizable) {
            let (database, effect, stamp) = effect?;
            let change = (database, &effect, stamp, false);
            match effect.key() {
                Some(key) if is_selected(&effect) => self.replay(change, key, own, access),
                Some(_) => {}
                None => self.replay_everywhere(change, access),
            }
        }
        Ok(())
    }

    /// Removes what a logged expiry names, but leaves the key's version: the next change may have the same one. The stamp is
    /// the leader's, so it gives the time, but can't be compared with this replica's versions.
    pub(crate) fn replay_expiry(
        &mut self,
        (database, _, stamp, stamped): Change<'_, '_>,
        key: &[u8],
        own: Version,
    ) {
        self.partition.show(ConsistencyMode::Linearizable);
        if !stamped && own > self.start && self.partition.version_of(database, key) < Some(own) {
            self.partition.remove_expired(database, key, stamp.version);
            drop(self.partition.take_garbage());
        }
    }
}
