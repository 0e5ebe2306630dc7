//! A recovery plan on a survivor's disk. It has no effect while it is only prepared; once it is committed, the next
//! start installs it.

use std::path::Path;
use std::sync::LazyLock;
use std::{fs, io};

use coterie_base::lock::Mutex;
use coterie_protocol::{ClusterId, NodeId};

use super::salvage::Salvage;
use super::{files, standing};
use crate::topology::RecoveryPlan;
use crate::transport::endpoint::encode;

const PREPARED: &str = "recovery-prepared";
const COMMITTED: &str = "recovery-committed";
const HEAD: &[u8; 8] = b"COTTOPV\x01";

/// Keeps a second recovery from replacing a plan between its check and its commit.
static CHANGING: LazyLock<Mutex<()>> = LazyLock::new(Mutex::default);

impl RecoveryPlan {
    /// Saves the plan, in the place of any that was not committed.
    pub fn prepare(&self, directory: &Path) -> io::Result<()> {
        let _changing = CHANGING.lock();
        if Self::committed(directory)?.is_some() {
            return Err(io::Error::other("a recovery is in progress already"));
        }
        files::save(&directory.join(PREPARED), HEAD, &encode(self))
    }

    /// Commits the plan that leads to this successor. Returns false if the node has no such plan. Idempotent.
    pub fn commit(directory: &Path, successor: ClusterId) -> io::Result<bool> {
        let _changing = CHANGING.lock();
        if let Some(plan) = Self::committed(directory)? {
            return Ok(plan.topology.cluster == successor);
        }
        let prepared = standing::load::<Self>(&directory.join(PREPARED), HEAD)?;
        let Some(plan) = prepared.filter(|plan| plan.topology.cluster == successor) else {
            return Ok(false);
        };
        files::save(&directory.join(COMMITTED), HEAD, &encode(&plan))?;
        Ok(true)
    }

    /// Returns the plan that is committed and not yet installed.
    pub fn committed(directory: &Path) -> io::Result<Option<Self>> {
        standing::load(&directory.join(COMMITTED), HEAD)
    }

    /// Replaces the files of the consensus, which must not be running. The committed plan is deleted last, so the next
    /// start repeats an installation that was interrupted.
    pub fn install(&self, directory: &Path, own: NodeId) -> io::Result<()> {
        Salvage::starting_from(&self.topology, own).write(directory)?;
        standing::save_known(directory, &self.topology)?;
        // An interrupted installation may have deleted it. If it stays, it has no effect.
        let _ = fs::remove_file(directory.join(PREPARED));
        fs::remove_file(directory.join(COMMITTED))?;
        files::sync_directory(&directory.join(COMMITTED))
    }
}
