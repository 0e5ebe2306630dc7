//! Stages the snapshots of all masters in one file while an earlier whole copy is here, and loads that file.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::offload::offload;
use coterie_cluster::transport::endpoint::encode;
use coterie_executor::node::Node;
use coterie_protocol::OwnedRequest;
use serde::{Deserialize, Serialize};

use super::apply::Applier;
use super::indexes;
use super::stream::Change;
use super::trouble::Trouble;
use crate::staged_copy::{StagedCopy, StagingError, Writer, check_memory};

/// Commands that store a part of a copy. Each can be repeated.
pub(super) struct Step {
    pub changes: Vec<Change>,
    /// The name of the index or dictionary that they define. If they fail, only that is lost.
    pub definition: Option<String>,
}

/// The record of a step. This is a stored format.
#[derive(Serialize, Deserialize)]
struct Record<'a> {
    #[serde(borrow)]
    changes: Vec<(u64, Vec<Word<'a>>)>,
    definition: Option<String>,
}

#[derive(Deserialize)]
struct Word<'a>(&'a [u8]);

impl Serialize for Word<'_> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

impl Step {
    pub async fn apply(self, applier: &Applier<'_>) -> Result<(), Trouble> {
        let stored = applier.store(self.changes).await;
        match self.definition {
            Some(what) => indexes::note_refusal(applier, &what, stored),
            None => stored,
        }
    }

    fn encode(self) -> Vec<u8> {
        let changes = self.changes.iter();
        encode(&Record {
            changes: changes
                .map(|(database, it)| (*database, it.request().iter().map(Word).collect()))
                .collect(),
            definition: self.definition,
        })
    }

    fn decode(record: &[u8]) -> Result<Step, StagingError> {
        let record: Record<'_> = postcard::from_bytes(record).map_err(|_| StagingError::Damaged)?;
        let changes = record.changes.into_iter().map(|(database, words)| {
            let words = Vec::from_iter(words.into_iter().map(|it| it.0));
            (database, OwnedRequest::new(&words))
        });
        Ok(Step {
            changes: changes.collect(),
            definition: record.definition,
        })
    }
}

pub(super) fn file(node: &Node) -> StagedCopy {
    StagedCopy::of(node, "replica-copy")
}

/// The file of one round while the snapshots arrive.
pub(super) struct Staging {
    writer: Writer,
    least_bytes: AtomicU64,
}

impl Staging {
    pub async fn begin(node: &Node) -> Result<Self, Trouble> {
        Ok(Staging {
            writer: file(node).create().await?,
            least_bytes: AtomicU64::new(0),
        })
    }

    /// Adds a step whose keys take at least this much memory.
    pub async fn push(&self, node: &Node, step: Step, least_bytes: u64) -> Result<(), Trouble> {
        check_memory(
            node,
            self.least_bytes.fetch_add(least_bytes, Relaxed) + least_bytes,
        )?;
        Ok(self
            .writer
            .push(offload(move || step.encode()).await)
            .await?)
    }

    pub async fn finish(&self) -> Result<(), Trouble> {
        Ok(self.writer.finish().await?)
    }
}

/// Replaces all data by that of the file.
pub(super) async fn load(applier: &Applier<'_>) -> Result<(), Trouble> {
    let unreadable = |error: StagingError| match error {
        StagingError::File(_) => Trouble::Broken(error.to_string()),
        _ => error.into(),
    };
    let reader = file(applier.node).open().await.map_err(unreadable)?;
    let mut reader = reader.ok_or(StagingError::Damaged)?;
    applier.clear().await?;
    while let Some(record) = reader.next_record().await.map_err(unreadable)? {
        if applier.is_halted() {
            return Err(Trouble::Halted);
        }
        let step = offload(move || Step::decode(&record)).await?;
        step.apply(applier).await?;
    }
    Ok(())
}

impl From<StagingError> for Trouble {
    fn from(error: StagingError) -> Self {
        Trouble::Stop(error.to_string())
    }
}
