//! Tells a former leader which of its last changes the later terms have kept (R24).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coterie_base::lock::Mutex;
use coterie_base::offload::offload;
use coterie_cluster::transport::endpoint::{Endpoint, Endpoints};
use coterie_consensus::{Position, Term};
use coterie_disk::wal::LogOffset;
use coterie_protocol::PartitionId;
use coterie_protocol::internal::Capability;
use tokio::sync::Semaphore;

use super::Leader;
use super::group::FIRST;
use crate::Replication;

/// Asks the leader of a partition for the end of the last change that it has of an earlier term.
const TERM_END: Endpoint<(PartitionId, u64), u64> = Endpoint {
    since: Some(Capability::LogEnds),
    ..Endpoint::new("end of a term")
};

const ANSWERED_WITHIN: Duration = Duration::from_millis(500);

/// The final state of a leader's change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    Committed,
    /// No leader will ever have it.
    Discarded,
}

/// The answers that this node has got.
pub(crate) struct TermEnds {
    /// The last one for each partition. A group has one for all.
    known: Mutex<BTreeMap<PartitionId, (Term, LogOffset)>>,
    /// An answer costs a pass over some of the log, and serves all clients, so one asks at a time.
    turn: Semaphore,
}

impl Default for TermEnds {
    fn default() -> Self {
        TermEnds {
            known: Mutex::default(),
            turn: Semaphore::new(1),
        }
    }
}

/// Has a node answer former leaders.
pub fn register(endpoints: &Endpoints, replication: &Arc<Replication>) {
    endpoints.serve(&TERM_END, replication, |it, _, (id, term)| async move {
        let end = it.read_term_end(id, Term::from_bits(term)).await?;
        Some(end.to_u64())
    });
}

impl Replication {
    /// Returns what has become of a change that this node made or read as the leader of a term; `None` while that is open.
    pub async fn fate(&self, (id, term, end): (PartitionId, Term, LogOffset)) -> Option<Fate> {
        let (leaders, commit) = (&self.linearizable.leaders, self.commit_of(id, end));
        let is_acknowledged = commit.conditions().iter().all(|it| self.waiters.is_met(it));
        if is_acknowledged && leaders.is_settled(id, term, end)
            || leaders.was_settled(id, term, end)
        {
            return Some(Fate::Committed);
        }
        Some(match end <= self.term_end(id, term).await? {
            true => Fate::Committed,
            false => Fate::Discarded,
        })
    }

    async fn term_end(&self, id: PartitionId, term: Term) -> Option<LogOffset> {
        let id = if term.is_grouped() { FIRST } else { id };
        if self.linearizable.leaders.term(id) <= term {
            return None;
        }
        let ends = &self.linearizable.term_ends;
        let _turn = ends.turn.acquire().await.ok()?;
        let known = ends.known.lock().get(&id).copied();
        if let Some((_, end)) = known.filter(|(ended, _)| *ended == term) {
            return Some(end);
        }
        let end = match self.leader(id) {
            Leader::Own(_) => self.read_term_end(id, term).await?,
            Leader::Peer(peer) => {
                let (transport, question) = (&self.transport, (id, term.to_bits()));
                let within = ANSWERED_WITHIN + transport.request_tolerance();
                let answer = TERM_END.ask(transport, peer.id, &question, within).await;
                LogOffset::from_u64(answer.ok()?)
            }
            Leader::Nobody => return None,
        };
        ends.known.lock().insert(id, (term, end));
        Some(end)
    }

    /// Returns the end of a term in the history of a partition or its group. That is final once a later term has started on a
    /// majority (R4), which only its leader knows.
    async fn read_term_end(&self, id: PartitionId, term: Term) -> Option<LogOffset> {
        // A record need not change the partition that its request was routed by.
        let all = self.engine.store().ids();
        let ids = Vec::from_iter(all.filter(|it| *it == id || term.is_grouped()));
        let leaders = &self.linearizable.leaders;
        let leads_later = |id: &PartitionId| leaders.term(*id) > term && leaders.is_ready(*id);
        if !ids.iter().all(leads_later) {
            return None;
        }
        let (engine, limit) = (self.engine.clone(), Position::new(term, LogOffset::MAX));
        offload(move || {
            let mut history = engine.history(ids.iter().map(|id| (*id, limit))).ok()?;
            history.find_bases(engine.log().appended());
            let ends = ids.iter().map(|id| {
                let (last, reached) = history.base(*id).zip(history.position(*id))?;
                (last.term == term && reached > limit).then_some(last.end)
            });
            ends.collect::<Option<Vec<_>>>()?.into_iter().max()
        })
        .await
    }
}
