//! Reads keys of several partitions atomically and without locks, usually in one round of messages (X8).

use super::command::Statement;
use super::coordinator::Abort;
use super::courier::Courier;
use super::message::{Invocation, Message, STAGE, Snapshot};
use crate::reply::{decode, limit};
use crate::scatter::Split;

/// Number of rounds after which the keys change too often, and are better locked.
const ROUNDS_MAX: usize = 3;

/// Returns the reply to a read that can be split; `None` if it needs a transaction.
pub(super) async fn read(courier: &Courier, statement: &Statement) -> Option<Vec<u8>> {
    let node = &courier.node;
    let split = Split::new(node, statement.spec, statement.request.request()).ok()?;
    let (partitions, requests): (Vec<_>, Vec<_>) = split
        .requests
        .iter()
        .map(|part| {
            let (key, read) = (
                part.request().arg(1),
                Invocation::new(statement.database, statement.resp, part.request()),
            );
            (
                courier.partition_of(key).index(),
                Message::Read(read).to(STAGE, key),
            )
        })
        .unzip();
    let mut earlier: Vec<Snapshot> = Vec::new();
    for _ in 0..ROUNDS_MAX {
        let known: Vec<_> = {
            let progress = node.distributed.progress.lock();
            partitions.iter().map(|index| progress[*index]).collect()
        };
        let mut parts: Vec<Snapshot> = Vec::with_capacity(known.len());
        for reply in courier.send(requests.clone()).await.iter() {
            match decode(reply.bytes) {
                Some(part) => parts.push(part),
                None if matches!(Abort::of(reply.bytes), Abort::Lost) => return None,
                None => return Some(reply.bytes.to_vec()),
            }
        }
        let mut progress = node.distributed.progress.lock();
        partitions
            .iter()
            .zip(&parts)
            .for_each(|(index, part)| progress[*index] = part.progress);
        drop(progress);
        if (0..parts.len()).all(|at| parts[at].predates_round(known[at], earlier.get(at))) {
            let limit = limit::of_clients(&node.config.load());
            return Some(split.join(
                parts.into_iter().map(|it| it.reply).collect(),
                statement.resp,
                limit,
            ));
        }
        earlier = parts;
    }
    None
}

impl Snapshot {
    /// Returns whether its keys were the same when the round began, given what was known of the partition by then.
    fn predates_round(&self, (term, version): (u64, u64), earlier: Option<&Snapshot>) -> bool {
        coterie_base::test_hooks::inject_bug!(ReadsOnce, return true);
        let is_same = |it: &Snapshot| {
            it.progress.0 == self.progress.0 && it.fingerprints == self.fingerprints
        };
        term == self.progress.0 && self.changed_at <= version || earlier.is_some_and(is_same)
    }
}
