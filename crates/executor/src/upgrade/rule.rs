//! Decides when an upgrade may be finalized. No I/O.

use coterie_base::cluster_version::ClusterVersion;
use coterie_base::version::DATA_FORMAT;
use coterie_protocol::NodeId;
use serde::{Deserialize, Serialize};

/// The state of one member, or of all together. Versions are data formats, since this build may not know them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Progress {
    /// The version of the oldest program.
    pub running: u32,
    /// The oldest version to which a member can still go back.
    pub prepared: u32,
    /// The oldest version that has created a directory.
    pub created: u32,
    /// Versions before 0.1.16 tell here whether a file or a variable holds their upgrade. All upgrades are held now.
    pub(super) holds: [bool; 2],
}

impl Progress {
    /// Stands in for a cluster that has not answered, or runs a version that tells nothing.
    pub const UNKNOWN: Progress = Progress {
        running: 0,
        prepared: 0,
        created: 0,
        holds: [true; 2],
    };

    /// Returns what follows from a cluster version alone.
    pub fn at(version: ClusterVersion) -> Progress {
        let format = version.format();
        Progress {
            running: format,
            prepared: format,
            created: format,
            holds: [true; 2],
        }
    }

    pub(super) fn merge(self, other: Progress) -> Progress {
        Progress {
            running: self.running.min(other.running),
            prepared: self.prepared.min(other.prepared),
            created: self.created.min(other.created),
            ..self
        }
    }

    fn is_prepared(self) -> bool {
        self.prepared >= DATA_FORMAT
    }
}

/// The linked cluster in another region, as far as it is known.
#[derive(Clone, Copy)]
pub(super) enum Linked {
    None,
    Standby(Progress),
    Primary(Progress),
}

/// Why an upgrade is not finalized.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Obstacle {
    #[error("Node {0} runs an older version. Upgrade or remove it")]
    Older(NodeId),
    #[error("Node {0} does not answer. Start or remove it")]
    Silent(NodeId),
    #[error("Node {0} can't write to its data directory: {1}")]
    Unwritable(NodeId, String),
    #[error("This node runs without its cluster")]
    Detached,
    #[error("The upgrade is held. Run coterie-ctl upgrade finalize once you will not roll it back")]
    Held,
    #[error(
        "Not all nodes of the standby region are known to run this version. Upgrade and start them, or unlink it"
    )]
    Standby,
    #[error("The standby region has not finalized the upgrade yet")]
    UnpreparedStandby,
    #[error("This cluster follows its primary region, so finalize the upgrade there")]
    Primary,
}

/// Checks that the members, all of which run this version, may give up going back. That takes an operator's order.
pub(super) fn may_prepare(own: Progress, linked: Linked, is_ordered: bool) -> Result<(), Obstacle> {
    match linked {
        _ if own.is_prepared() => Ok(()),
        Linked::Primary(_) => may_commit(linked),
        Linked::Standby(standby) if standby.running < DATA_FORMAT => Err(Obstacle::Standby),
        _ if is_ordered => Ok(()),
        _ => Err(Obstacle::Held),
    }
}

/// Checks that the prepared members may write in the new format: no node that gets their writes can go back.
pub(super) fn may_commit(linked: Linked) -> Result<(), Obstacle> {
    match linked {
        Linked::Standby(it) if !it.is_prepared() => Err(Obstacle::UnpreparedStandby),
        Linked::Primary(it) if !it.is_prepared() => Err(Obstacle::Primary),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a side before the upgrade, after it, and prepared.
    fn stages() -> [Progress; 3] {
        let old = Progress::at(ClusterVersion::OLDEST_WRITTEN);
        let held = Progress {
            running: DATA_FORMAT,
            ..old
        };
        let prepared = Progress {
            prepared: DATA_FORMAT,
            ..held
        };
        [old, held, prepared]
    }

    #[test]
    fn an_upgrade_is_held_until_the_operator_finalizes() {
        let [old, held, prepared] = stages();
        for own in [held, prepared.merge(held)] {
            for linked in [
                Linked::None,
                Linked::Standby(held),
                Linked::Standby(prepared),
            ] {
                assert_eq!(may_prepare(own, linked, false), Err(Obstacle::Held));
                assert_eq!(may_prepare(own, linked, true), Ok(()));
            }
            assert_eq!(
                may_prepare(own, Linked::Standby(old), true),
                Err(Obstacle::Standby)
            );
        }
    }

    #[test]
    fn the_primary_prepares_first_and_commits_after_the_standby_has_prepared() {
        let [_, held, prepared] = stages();
        assert_eq!(
            may_prepare(held, Linked::Primary(held), true),
            Err(Obstacle::Primary)
        );
        assert_eq!(may_prepare(prepared, Linked::Standby(held), false), Ok(()));
        assert_eq!(
            may_commit(Linked::Standby(held)),
            Err(Obstacle::UnpreparedStandby)
        );
        assert_eq!(may_prepare(held, Linked::Primary(prepared), false), Ok(()));
        assert_eq!(may_commit(Linked::Standby(prepared)), Ok(()));
    }
}
