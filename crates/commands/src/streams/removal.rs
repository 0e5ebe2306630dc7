//! The entries that trimming removes from a stream, with regard to its consumer groups.

use coterie_config::Config;
use coterie_executor::call::offload_policy::OffloadPolicy;
use coterie_executor::cold::pages::Direction;
use coterie_executor::{CommandError, CommandResult};
use coterie_store::{Paged, StreamId, StreamView};

use super::change::Change;
use super::references::{References, is_needed};
use super::trim::{Keep, Trim};
use super::whole::Whole;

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
    /// Chooses the entries. `merges` is set in an eventually consistent database.
    pub fn choose(
        whole: &Whole<'_>,
        trim: &Trim,
        config: &Config,
        merges: bool,
        offload_policy: &OffloadPolicy,
    ) -> Result<Self, CommandError> {
        let removal = Removal::of(
            whole,
            trim,
            whole.count(trim, config)?,
            merges,
            offload_policy,
        )?;
        removal.load(whole)?;
        Ok(removal)
    }

    /// Chooses them, given the number that would go without regard to groups.
    fn of(
        whole: &Whole<'_>,
        trim: &Trim,
        leading: usize,
        merges: bool,
        offload_policy: &OffloadPolicy,
    ) -> Result<Self, CommandError> {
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
            offload_policy.allow_elements(pending.min(leading))?;
            return Ok(Removal {
                leading,
                settles: true,
                ..Removal::default()
            });
        }
        let (mut scattered, at_start) =
            acknowledged(whole, stream, trim.keep, leading, offload_policy)?;
        // A cut would also take what another replica adds below it, which no group has read.
        let leading = if merges { 0 } else { at_start };
        scattered.drain(..leading);
        Ok(Removal {
            leading,
            scattered,
            settles: false,
        })
    }

    /// Loads what [`Removal::make`] and the mark need.
    fn load(&self, whole: &Whole<'_>) -> CommandResult {
        let Some(stream) = whole
            .stream
            .filter(|it| self.count() > 0 && it.cold_blocks().is_some())
        else {
            return Ok(());
        };
        whole.load(self.leading - usize::from(self.settles)..self.leading + 1)?;
        if self.settles
            && let Some(last) = whole.id(self.leading - 1)
        {
            let pending = stream
                .groups()
                .flat_map(|(_, group)| group.pending().range(..=last));
            whole.loader.load_ids(stream, pending.map(|(id, _)| *id))?;
        }
        Ok(())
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

/// Returns the ids of the first `count` entries that no group needs and that `keep` lets go, and how many of them
/// are at the start of the stream.
fn acknowledged(
    whole: &Whole<'_>,
    stream: StreamView<'_>,
    keep: Keep,
    count: usize,
    offload_policy: &OffloadPolicy,
) -> Result<(Vec<StreamId>, usize), CommandError> {
    let read_by_all = stream
        .groups()
        .map(|(_, group)| group.state().last_delivered)
        .min();
    let (mut ids, mut seen, mut at_start) = (Vec::new(), 0, 0);
    let mut goes_on = |id: StreamId| -> Result<bool, CommandError> {
        if ids.len() == count
            || Some(id) > read_by_all
            || matches!(keep, Keep::From(first) if id >= first)
        {
            return Ok(false);
        }
        offload_policy.allow_elements(seen)?;
        if !is_needed(stream, id, None) {
            at_start += usize::from(ids.len() == seen);
            ids.push(id);
        }
        seen += 1;
        Ok(true)
    };
    whole.loader.search(
        stream,
        0..stream.len(),
        Direction::Forward,
        |part, indices| {
            for (id, _) in part.entries(indices) {
                if !goes_on(id)? {
                    return Ok(false);
                }
            }
            Ok(true)
        },
    )?;
    // If an entry has ended the search, this higher id does too.
    whole.added.map(|(id, _)| goes_on(id)).transpose()?;
    Ok((ids, at_start))
}
