//! Saves the writes of a former primary that its standby lacked at the promotion (S5).

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use coterie_base::offload::offload;
use coterie_executor::cluster::ClusterView;
use coterie_executor::feeds::region::{Fork, Region};
use coterie_executor::node::Node;
use coterie_protocol::watch::{Event, EventType};

use super::differences::Differences;
use super::file::{EventFile, FOLDER};
use super::{counted, decode, subscribe};
use crate::changes::watch::for_each_event;
use crate::changes::{Batch, ChangesError, Cursor, Item, Start, history_id};
use crate::regions::apply::{ApplyError, Claimant, seal_as};
use crate::regions::control::storage::latest;
use crate::regions::control::{ControlError, Refusal, Step, change};

/// Why the writes are not saved yet.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SaveError {
    #[error("can't write to {place}: {cause}")]
    File { place: String, cause: String },
    #[error(transparent)]
    Seal(#[from] ApplyError),
    #[error(transparent)]
    Changes(#[from] ChangesError),
    #[error("{0}")]
    Agreement(String),
}

impl From<ControlError> for SaveError {
    fn from(error: ControlError) -> Self {
        SaveError::Agreement(error.to_string())
    }
}

/// Returns once the standby of an epoch has no unsaved writes of its own, so that its data may be overwritten.
pub(crate) async fn save(node: &Arc<Node>, epoch: u64) -> Result<(), SaveError> {
    let region = node.region.state().unwrap_or_default();
    let Some(fork) = unsaved(&region, epoch)? else {
        return Ok(());
    };
    seal_as(node, epoch, Claimant::Link).await?;
    let unsent = Unsent::read(node, decode(&fork.applied)?).await?;
    // If an earlier attempt has counted after all, this one may have read overwritten data.
    if unsaved(&*latest(node).await?, epoch)?.is_some() {
        let name = format!(
            "generation-{}-{}.jsonl",
            region.generation.saturating_sub(1),
            fork.promoted_ms
        );
        let text = offload(move || unsent.finish(&name)).await?;
        tracing::info!("failback: {text}");
        change(node, Step::Saved { epoch, text }).await?;
    }
    Ok(())
}

fn unsaved(region: &Region, epoch: u64) -> Result<Option<&Fork>, ControlError> {
    if region.epoch != epoch {
        return Err(Refusal::Superseded.into());
    }
    let rewind = region.rewind.as_ref().filter(|it| it.saved.is_none());
    Ok(rewind.map(|it| &it.fork))
}

/// One attempt at saving.
struct Unsent {
    node: Arc<Node>,
    directory: PathBuf,
    /// Created by the first event.
    file: Option<EventFile>,
    changes: usize,
    has_snapshots: bool,
    /// Number of keys in those whose values can't be read.
    damaged: usize,
    /// Tells the operator in advance which copies this side makes necessary.
    differences: Differences,
}

impl Unsent {
    async fn read(node: &Arc<Node>, applied: Cursor) -> Result<Unsent, SaveError> {
        let start = match applied.history() == history_id(node) {
            true => Start::After(applied),
            false => Start::Snapshot,
        };
        let mut feed = subscribe(node, start).await?;
        let mut unsent = Unsent {
            node: node.clone(),
            directory: node.config.load().dir.clone(),
            file: None,
            changes: 0,
            has_snapshots: false,
            damaged: 0,
            differences: Differences::new(node.engine.store().ids()),
        };
        loop {
            let batch = feed.next().await?;
            let is_last = batch.heartbeat_ms.is_some() && !feed.cursor().is_copying();
            unsent = offload(move || unsent.add(&batch)).await?;
            if is_last {
                return Ok(unsent);
            }
        }
    }

    /// Blocks.
    fn add(mut self, batch: &Batch) -> Result<Unsent, SaveError> {
        self.differences.add_batch(batch)?;
        let (layout, mut written) = (self.node.engine.store().layout(), Ok(()));
        for item in batch.items() {
            let item = item?;
            let is_snapshot = matches!(item, Item::Snapshot { .. });
            for_each_event(&item, layout, &mut |event| {
                self.damaged += usize::from(is_snapshot && event.kind() == EventType::Delete);
                if written.is_ok() {
                    written = self.write(&event);
                }
            })?;
        }
        written.map_err(|error| self.failure(&error))?;
        Ok(self)
    }

    fn write(&mut self, event: &Event) -> io::Result<()> {
        match event.kind() {
            // No client wrote these, and a long outage causes many.
            EventType::Expired | EventType::HashExpired | EventType::SetExpired => return Ok(()),
            EventType::Reset => self.has_snapshots = true,
            _ => self.changes += 1,
        }
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(EventFile::create(
                &self.directory,
                self.node.engine.log().headroom()?,
            )?),
        };
        file.write(event)
    }

    /// Makes the file durable, and returns the sentences for the operator. Blocks.
    fn finish(mut self, name: &str) -> Result<String, SaveError> {
        let path = self.file.take().map(|it| it.finish(name)).transpose();
        let first = match path.map_err(|error| self.failure(&error))? {
            None => "There were no unsent writes.".to_owned(),
            Some(path) if self.has_snapshots => format!(
                "Saved the unsent changes to {}. It has all keys of the partitions whose history is missing.",
                self.place(&path)
            ),
            Some(path) => format!(
                "Saved {} to {}.",
                counted(self.changes, "unsent change"),
                self.place(&path)
            ),
        };
        let damage = (self.damaged > 0).then(|| {
            format!(
                "The file has a 'del' in place of {}.",
                counted(self.damaged, "damaged value")
            )
        });
        Ok(damage
            .into_iter()
            .chain(self.differences.explanations())
            .fold(first, |text, next| text + " " + &next))
    }

    fn failure(&self, error: &io::Error) -> SaveError {
        SaveError::File {
            place: self.place(&self.directory.join(FOLDER)),
            cause: error.to_string(),
        }
    }

    fn place(&self, path: &Path) -> String {
        let view = ClusterView::of(&self.node);
        match view.topology.members.get(&view.own) {
            Some(own) if self.node.others().is_some() => {
                format!("{} on {}", path.display(), own.address)
            }
            _ => path.display().to_string(),
        }
    }
}
