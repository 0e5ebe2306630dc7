//! Finds the last position that a replica has in common with its leader, for many partitions at once.
//!
//! Each side in turn names its last position that is not beyond the other's, until both name the same. That takes one round
//! trip for a replica that is only behind, and usually two for one that has diverged.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use coterie_base::offload::offload;
use coterie_cluster::transport::{CallId, Inbound, Link, Service};
use coterie_consensus::{Position, Term};
use coterie_disk::wal::LogOffset;
use coterie_engine::Engine;
use coterie_protocol::PartitionId;

use super::replay::Replay;
use super::wire::{self, Divergences, Question};
use crate::Replication;
use crate::streams::outflow::Ended;

/// Each round after the second passes a term that only one side has.
const ROUNDS_MAX: usize = 6;

/// Returns the replay for those of some partitions, with their terms, that need no full resynchronization.
pub async fn negotiate(
    replication: Arc<Replication>,
    link: Arc<Link>,
    terms: BTreeMap<PartitionId, Term>,
) -> Result<Box<Replay>, Ended> {
    let unlimited =
        |(id, term): (&PartitionId, &Term)| (*id, (*term, Position::new(*term, LogOffset::MAX)));
    let (mut question, mut agreed): (Question, _) =
        (terms.iter().map(unlimited).collect(), Divergences::new());
    for _ in 0..ROUNDS_MAX {
        let answer = link
            .call(Service::Consensus, &wire::question(&question))
            .await?;
        let engine = replication.engine.clone();
        let (common, open) = offload(move || compare(&engine, &question, &answer)).await?;
        agreed.extend(common);
        question = open;
        if question.is_empty() {
            break;
        }
    }
    let limit_ms = replication.clock.now_ms() + replication.max_drift_ms.load(Ordering::Relaxed);
    offload(move || {
        agreed.retain(|id, replica| replication.engine.reach_time_of(*id, replica, limit_ms));
        Ok(Box::new(Replay::new(replication, &terms, agreed)?))
    })
    .await
}

/// Returns the partitions of an answer whose bases are in this node's history, and the next question about others. Blocks.
fn compare(
    engine: &Engine,
    asked: &Question,
    answer: &[u8],
) -> Result<(Divergences, Question), Ended> {
    let mut told = wire::read_answer(answer, engine.store().layout().count())?;
    // Before the first term, equal positions don't mean equal data.
    told.retain(|id, it| asked.contains_key(id) && it.base.term > Term::ZERO);
    let mut history = engine.history(told.iter().map(|(id, it)| (*id, it.base)))?;
    history.find_bases(engine.log().appended());
    let mut open = Question::new();
    told.retain(|id, divergence| {
        let own = history.base(*id);
        let earlier = own.filter(|own| *own < divergence.base);
        open.extend(earlier.map(|limit| (*id, (asked[id].0, limit))));
        own == Some(divergence.base)
    });
    Ok((told, open))
}

/// Answers a leader's question.
pub fn answer(engine: Arc<Engine>, from: Arc<Inbound>, call: CallId, body: &[u8]) {
    let Ok(question) = wire::read_question(body, engine.store().layout().count()) else {
        tracing::warn!(peer = %from.node(), "malformed resynchronization request");
        return from.close();
    };
    tokio::spawn(async move {
        let answer = offload(move || wire::answer(&engine.divergences(&question))).await;
        from.reply(call, &answer);
    });
}
