//! Quorum reads in eventually consistent databases: compares a read with other replicas, and repairs what differs.

use std::sync::Arc;

use coterie_cluster::topology;
use coterie_protocol::OwnedRequest;
use coterie_replication::{Barrier, ReadKey, Replication};
use tokio::time::Instant;

use crate::clients::outstanding::Read;
use crate::execute_one;
use crate::forward::eventual::{RETRY_AFTER, TRIES_MAX, resend};
use crate::node::Node;
use crate::reply::{Edit, READ_FAILED, error};
use crate::session::{Origin, Session};

/// Compares reads with other replicas. Reads of stale data are executed again on the merged state. That state has to
/// reach a quorum before they are answered, so that later reads never see older data.
pub(crate) async fn verify(
    node: &Arc<Node>,
    replication: &Arc<Replication>,
    origin: &Origin,
    mut reads: Vec<Read>,
    deadline: Instant,
    edits: &mut Vec<Edit>,
) {
    let keys: Vec<ReadKey> = reads
        .iter_mut()
        .flat_map(|read| std::mem::take(&mut read.keys))
        .collect();
    let Ok(differing) = replication.verify(&keys, deadline).await else {
        for read in reads {
            let reply = read_again(node, origin, &read.request, deadline).await;
            edits.push((read.reply, reply));
        }
        return;
    };
    if differing.is_empty() {
        return;
    }
    let mut written = Barrier::default();
    let mut repeated = Vec::new();
    for read in reads {
        let is_concerned = |key: &&ReadKey| key.partition == read.subject.partition;
        if !differing.iter().any(|&number| is_concerned(&&keys[number])) {
            continue;
        }
        // All keys of the partition: by now the others may have changed, too.
        let concerned: Vec<&ReadKey> = keys.iter().filter(is_concerned).collect();
        let Some(quorum) = concerned.first().map(|key| key.quorum) else {
            continue;
        };
        let mut session = Session::for_part(origin.clone());
        session.origin.consistency.read = Some(topology::Quorum::Count(1));
        let reply = Box::pin(execute_one(node, &mut session, &read.request)).await;
        let names = Vec::from_iter(
            concerned
                .iter()
                .map(|key| (key.database, key.key.as_slice())),
        );
        match replication
            .engine
            .append_loaded(read.subject.partition, &names)
            .await
        {
            Ok(Some(offset)) => written.add(quorum, offset),
            Ok(None) => {}
            Err(_) => {
                edits.push((read.reply, error(origin.resp, READ_FAILED)));
                continue;
            }
        }
        repeated.push((read.reply, reply.bytes));
    }
    let reached = replication.waiters.wait(&written, deadline).await.is_ok();
    for (range, reply) in repeated {
        let reply = if reached {
            reply
        } else {
            error(origin.resp, READ_FAILED)
        };
        edits.push((range, reply));
    }
}

/// Retries a read whose comparison failed: its partition may have moved meanwhile, so that other replicas are asked.
async fn read_again(
    node: &Arc<Node>,
    origin: &Origin,
    request: &OwnedRequest,
    deadline: Instant,
) -> Vec<u8> {
    if origin.tries >= TRIES_MAX || Instant::now() >= deadline {
        return error(origin.resp, READ_FAILED);
    }
    tokio::time::sleep(RETRY_AFTER).await;
    resend(node, origin, request, deadline).await.bytes
}
