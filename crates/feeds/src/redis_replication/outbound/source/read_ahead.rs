//! Writes the next pieces of a snapshot to a temporary file, while the old values that it holds have no room in memory.
//!
//! A snapshot is of one moment, so it can't begin such a value again, and its receiver may be slow.

use std::collections::VecDeque;
use std::fmt::Display;
use std::sync::Weak;
use std::time::Duration;

use coterie_base::offload::try_offload;
use coterie_engine::Engine;
use coterie_engine::spool::Spool;
use coterie_executor::node::Node;
use coterie_store::partition::reader::snapshots_exceed_share;
use coterie_store::partition::tap::Broken;

use super::walk::Walk;
use super::{Answer, SourceError};

const CHECK_EVERY: Duration = Duration::from_millis(50);

type Piece = Result<Answer, SourceError>;

/// The pieces that were made before they were asked for.
#[derive(Default)]
pub(super) struct ReadAhead {
    /// Without their bytes.
    pieces: VecDeque<Piece>,
    spool: Option<Spool>,
}

impl ReadAhead {
    /// Returns whether the snapshot can go on. Blocks.
    pub fn push(&mut self, engine: &Engine, piece: Piece) -> bool {
        let piece = piece.and_then(|mut answer| {
            let spool = match &mut self.spool {
                Some(spool) => spool,
                none => none.insert(Spool::new(engine).map_err(failed)?),
            };
            spool
                .push(engine, &std::mem::take(&mut answer.bytes))
                .map_err(failed)?;
            Ok(answer)
        });
        let is_intact = piece.is_ok();
        if !is_intact {
            *self = ReadAhead::default();
        }
        self.pieces.push_back(piece);
        is_intact
    }

    /// Blocks.
    pub fn pop(&mut self) -> Option<Piece> {
        Some(self.pieces.pop_front()?.and_then(|mut answer| {
            let spool = self.spool.as_mut().expect("it has the bytes of each piece");
            if !spool.read_next(&mut answer.bytes).map_err(failed)? {
                self.spool = None;
            }
            Ok(answer)
        }))
    }
}

fn failed(error: impl Display) -> Broken {
    tracing::warn!(%error, "an RDB snapshot has room neither in max-working-memory nor in a temporary file");
    Broken::Closed
}

/// Runs until the walk has ended.
pub(super) async fn run(node: Weak<Node>, walk: Weak<Walk>) {
    while let Some((node, walk)) = node.upgrade().zip(walk.upgrade()) {
        if !snapshots_exceed_share(node.engine.working_memory()) {
            drop((node, walk));
            tokio::time::sleep(CHECK_EVERY).await;
        } else if !matches!(try_offload(move || walk.read_ahead(&node)).await, Ok(true)) {
            return;
        }
    }
}
