//! The entries that trimming removes from a stream, with regard to its consumer groups.

use super::change::Change;
use super::references::{References, is_needed};
use super::trim::{Keep, Trim};
use super::whole::Whole;
use crate::config::Config;
use crate::executor::CommandError;
use crate::executor::offload::Haste;
use crate::store::{StreamId, StreamView};

/// Entries to remove.
#[derive(Default)]
pub struct Removal {
    /// Number of entries at the start of the stream.
    leading: usize,
    /// Ids of further entries.
    scattered: Vec<StreamId>,
    /// Whether they are no longer pending in any group afterwards.
    settles: bool,
}

impl Removal {
    /// Chooses the entries. `merges` tells whether replicas merge the stream.
    pub fn choose(
        whole: &Whole<'_>,
        trim: &Trim,
        config: &Config,
        merges: bool,
        haste: &Haste,
    ) -> Result<Self, CommandError> {
        let leading = whole.count(trim, config);
        let grouped = whole.stream.filter(|stream| {
            leading > 0 && trim.references != References::Keep && stream.groups().next().is_some()
        });
        let Some(stream) = grouped else {
            return Ok(Removal {
                leading,
                ..Removal::default()
            });
        };
        if trim.references == References::Delete {
            let pending: usize = stream
                .groups()
                .map(|(_, group)| group.pending().len())
                .sum();
            haste.allow_elements(pending.min(leading))?;
            return Ok(Removal {
                leading,
                settles: true,
                ..Removal::default()
            });
        }
        let mut scattered = acknowledged(whole, stream, trim.keep, leading, haste)?;
        // A cut would also take what another replica adds below it, which no group has read.
        let at_start = scattered
            .iter()
            .enumerate()
            .take_while(|(index, id)| !merges && whole.id(*index) == Some(**id));
        let leading = at_start.count();
        scattered.drain(..leading);
        Ok(Removal {
            leading,
            scattered,
            settles: false,
        })
    }

    /// Returns the number of entries.
    pub fn count(&self) -> usize {
        self.leading + self.scattered.len()
    }

    /// Removes the entries. The stream's mark must be in the change already.
    pub fn make(&self, whole: &Whole<'_>, change: &mut Change) {
        if self.leading > 0 {
            whole.trim(self.leading, change);
        }
        self.scattered.iter().for_each(|id| change.delete(*id));
        if self.settles
            && let (Some(stream), Some(first), Some(last)) =
                (whole.stream, whole.id(0), whole.id(self.leading - 1))
        {
            for (name, group) in stream.groups() {
                // As in Redis, an entry that was deleted earlier stays pending.
                let ids = group.pending().range(first..=last).map(|(id, _)| *id);
                ids.filter(|id| stream.fields(*id).is_some())
                    .for_each(|id| change.settle(name, id));
            }
        }
    }
}

/// Returns the ids of the first `count` entries that no group needs and that `keep` lets go.
fn acknowledged(
    whole: &Whole<'_>,
    stream: StreamView<'_>,
    keep: Keep,
    count: usize,
    haste: &Haste,
) -> Result<Vec<StreamId>, CommandError> {
    let read_by_all = stream
        .groups()
        .map(|(_, group)| group.state().last_delivered)
        .min();
    let entries = stream.entries(0..stream.len()).chain(whole.added());
    let mut ids = Vec::new();
    for (index, (id, _)) in entries.enumerate() {
        if ids.len() == count
            || Some(id) > read_by_all
            || matches!(keep, Keep::From(first) if id >= first)
        {
            break;
        }
        haste.allow_elements(index)?;
        if !is_needed(stream, id, None) {
            ids.push(id);
        }
    }
    Ok(ids)
}
