//! `COTERIE.BACKUP SNAPSHOT` and `BASE`: the base of a partition's history, in parts or whole.

use std::io;
use std::sync::Arc;

use coterie_base::offload::detach;
use coterie_disk::wal::checkpoint::CheckpointError;
use coterie_engine::CheckpointClaim;
use coterie_engine::backup::{BasePart, SNAPSHOT_FAILED};
use coterie_executor::admission::region::check_complete;
use coterie_executor::node::Node;
use coterie_executor::session::backup::{BaseParts, Reading};
use coterie_executor::{CommandError, Control};
use coterie_protocol::PartitionId;
use tokio::sync::mpsc;

use super::{Field, Outcome, offload, partition, reading, reply};
use crate::acl;

/// Size of a part. One is being fetched, one waits, and one is being filled.
const PART_BYTES: usize = 384 << 10;

const IN_USE: &str = "TRYAGAIN Another backup is copying a partition";
const TOO_LARGE: &str = "the partition is too large for memory. Use a newer coterie-ctl, and permit COTERIE.BACKUP SNAPSHOT";

pub fn snapshot(call: &mut Control<'_, '_>) -> Outcome {
    acl::admit_copy(call)?;
    check_complete(call.node)?;
    let id = partition(call)?;
    let (node, reading) = (call.node.clone(), reading(call));
    let mut parts = match reading.take_base(id) {
        Some(parts) => parts,
        None => begin(node.clone(), id, claim(&node)?),
    };
    reply(call, async move {
        let part = parts
            .recv()
            .await
            .ok_or_else(|| CommandError::line("ERR The snapshot was interrupted"))?;
        let part = part.map_err(failed)?;
        if !part.is_last {
            reading.keep_base(id, parts);
        }
        let mut fields = vec![
            ("first", Field::Number(part.is_first.into())),
            ("more", Field::Number((!part.is_last).into())),
        ];
        fields.extend(offer(&node, &reading, part));
        Ok(fields)
    })
}

/// Walks a partition on another thread, as fast as its parts are received.
fn begin(node: Arc<Node>, id: PartitionId, turn: CheckpointClaim) -> BaseParts {
    let (sender, parts) = mpsc::channel(1);
    detach(move || {
        let send = |part| {
            sender
                .blocking_send(part)
                .map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))
        };
        // This fails only if nobody receives any more.
        let _ = send(
            node.engine
                .base_in_parts(id, turn, PART_BYTES, &mut |it| send(Ok(it))),
        );
    });
    parts
}

pub fn base(call: &mut Control<'_, '_>) -> Outcome {
    acl::admit_copy(call)?;
    check_complete(call.node)?;
    let id = partition(call)?;
    let (node, reading) = (call.node.clone(), reading(call));
    let config = node.config.load();
    let limit = match config.disk_tier && config.maxmemory > 0 {
        true => (config.maxmemory / 8) as usize,
        false => usize::MAX,
    };
    drop(config);
    let answer = offload(move || {
        let refuse = &mut |_| Err(io::Error::other(TOO_LARGE));
        let whole = node.engine.base_in_parts(id, claim(&node)?, limit, refuse);
        Ok(offer(&node, &reading, whole.map_err(failed)?))
    });
    reply(call, answer)
}

fn claim(node: &Node) -> Result<CheckpointClaim, CommandError> {
    let turn = node.engine.checkpoints().claim_for_backup();
    turn.ok_or_else(|| CommandError::line(IN_USE))
}

fn offer(node: &Node, reading: &Reading, part: BasePart) -> Vec<(&'static str, Field)> {
    let (base, mut fields) = (part.base, Vec::new());
    if part.is_last {
        fields.push(("from", Field::Number(base.from.to_u64())));
        fields.push(("time", Field::Number(base.latest_ms.max(node.now_ms()))));
    }
    fields.push(("bytes", Field::Number(reading.offer(base.items))));
    fields
}

fn failed(error: CheckpointError) -> CommandError {
    CommandError::err(match error {
        // No file of a checkpoint is involved.
        CheckpointError::Io { source, .. } => format!("{SNAPSHOT_FAILED}{source}"),
        error => format!("{SNAPSHOT_FAILED}{error}"),
    })
}
