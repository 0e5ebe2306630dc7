//! Restores the cluster-wide settings that the target has left at their defaults, or all of them.

use std::collections::BTreeMap;

use coterie_config::Config;

use super::destination::Destination;
use super::error::BackupError;
use super::outcome::Outcome;

const KIND: &str = "setting";
/// The setting that decides what becomes of keys that don't fit. Others could only slow down or refuse their restore.
const BEFORE_KEYS: &str = "maxmemory-policy";
/// Settings that would make a standalone server act as a node of the source.
const FOR_CLUSTERS: [&str; 3] = ["cluster-enabled", "redirect", "leader-zone"];

/// Returns the value that resets a setting. There is none for `cluster-enabled`, whose explicit `no` has a meaning of its own.
fn default_of(name: &str) -> Option<String> {
    let (_, value) = Config::default().get(name.as_bytes()).pop()?;
    (name != "cluster-enabled").then_some(value)
}

/// The settings that are still to be restored.
#[derive(Default)]
pub struct Plan {
    settings: BTreeMap<String, String>,
    outcome: Outcome,
}

impl Plan {
    /// Compares the saved settings with those of the target, and says which are left out. Changes nothing.
    pub fn make(
        destination: &Destination,
        saved: &BTreeMap<String, String>,
        replaces: bool,
    ) -> Plan {
        let (mut plan, mut saved) = (Plan::default(), saved.clone());
        for name in destination.settings().keys() {
            match default_of(name) {
                _ if saved.contains_key(name) => {}
                Some(value) => _ = saved.insert(name.clone(), value),
                None => plan
                    .outcome
                    .keep_extra(KIND, name.clone(), "CONFIG SET changes it"),
            }
        }
        for (name, value) in saved {
            match destination.settings().get(&name) {
                Some(own) if *own == value => {}
                Some(own) if !replaces => {
                    let reason = format!(
                        "the target keeps its own {own:?}, and the backup has {value:?}, which --replace-settings restores"
                    );
                    plan.outcome.skip(KIND, name, &reason);
                }
                _ if destination.is_single_server() && FOR_CLUSTERS.contains(&&name[..]) => {
                    plan.outcome.skip(KIND, name, "the target is no cluster");
                }
                _ => _ = plan.settings.insert(name, value),
            }
        }
        plan
    }

    /// Restores what the keys need.
    pub fn begin(&mut self, destination: &mut Destination) -> Result<(), BackupError> {
        let setting = self.settings.remove_entry(BEFORE_KEYS);
        setting.map_or(Ok(()), |it| self.set(destination, it))
    }

    /// Restores the others.
    pub fn finish(mut self, destination: &mut Destination) -> Result<Outcome, BackupError> {
        while let Some(setting) = self.settings.pop_first() {
            self.set(destination, setting)?;
        }
        // A cluster stores its settings itself.
        if !self.outcome.restored.is_empty() && destination.is_single_server() {
            eprintln!(
                "The server forgets the restored settings at its next start, unless you run CONFIG REWRITE or add them to its configuration file."
            );
        }
        Ok(self.outcome)
    }

    fn set(
        &mut self,
        destination: &mut Destination,
        (name, value): (String, String),
    ) -> Result<(), BackupError> {
        let answer =
            destination.attempt(|it| it.call(&["CONFIG", "SET", &name, &value]).map(drop))?;
        self.outcome.note(KIND, name, answer);
        Ok(())
    }
}
