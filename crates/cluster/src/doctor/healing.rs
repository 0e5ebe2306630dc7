//! The doctor's checks of automatic healing.

use super::cluster::{Heard, REGAIN_QUORUM};
use super::finding::Finding;
use super::finding::Severity::{Note, Warning};
use super::text::{escaped, short};
use crate::topology::healing::Cause;

pub fn examine(heard: &Heard<'_>) -> Option<Finding> {
    let mut infos = heard.iter().map(|(_, facts)| &facts.cluster);
    if infos.clone().any(|it| it.text("coterie_auto_heal") == "0") {
        return Some(Note.of(
            "healing-paused",
            "Healing is paused, so lost nodes are not replaced automatically.".to_owned(),
            "To allow it again, run: coterie-ctl cluster heal resume",
        ));
    }
    let (id, code) = infos.find_map(|it| it.text("coterie_healing_blocked").split_once(' '))?;
    let cause = Cause::ALL.into_iter().find(|it| it.code() == code)?;
    let id = escaped(short(id).as_bytes());
    let advice = match cause {
        Cause::Busy => "It is next. If that takes long, coterie-ctl cluster partitions shows what the migration waits for.".to_owned(),
        Cause::NoQuorum => REGAIN_QUORUM.to_owned(),
        Cause::WeakPolicy => format!("Start it with its data. To give up what only it has, run: coterie-ctl node remove {id}"),
        Cause::NoNode => "Start the nodes that are down, with their data or empty, or add a node with --join.".to_owned(),
        Cause::Zones => format!("Add a node in its zone. To accept fewer zones, run: coterie-ctl node remove {id}"),
        Cause::NoRoom => "Add a node with --join, or raise the memory limit of the others.".to_owned(),
    };
    let problem = format!("Node {id} is not replaced automatically, because {cause}.");
    Some(Warning.of("healing-blocked", problem, advice))
}
