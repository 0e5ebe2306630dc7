//! Finds where the histories of a backup must end so that each distributed transaction is restored whole or not at all (X9).
//!
//! Leaders are cut at different moments, and their clocks differ. A commit whose prepare is beyond the cut is therefore
//! left out with all that follows it in its partition, and so is the end of an intent whose decision is beyond the cut.
//! Causes precede their effects in real time, so no history goes back further than the moment of the earliest cut.

use std::collections::{BTreeMap, BTreeSet};

use coterie_protocol::DatabaseId;
use coterie_store::ConsistencyMode;
use coterie_store::effect::Effects;
use coterie_store::linearizable::intents::Intent;
use coterie_store::linearizable::intents::phase::{Evidence, Phase, committed};
use serde::{Deserialize, Serialize};

use super::{Change, Item};
use crate::records::Payload;

/// What a change says of the distributed transaction with this id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TransactionRecord {
    /// A participant has voted for it.
    Prepared(u64),
    /// Its home has committed it.
    Decided(u64),
    /// A participant has applied or dropped its changes, or the home has forgotten it.
    Ended(u64),
    /// Its home has voted for it, and needs the votes of this many other participants.
    HomePrepared(u64, usize),
    /// A participant has applied its changes before the decision.
    Applied(u64),
}

impl TransactionRecord {
    /// Finds it among the effects of a change.
    pub(crate) fn among(effects: &[u8]) -> Option<Self> {
        let (id, logged) = Effects::new(DatabaseId::DEFAULT, effects)
            .of(ConsistencyMode::Linearizable)
            .map_while(Result::ok)
            .find_map(|(_, effect)| Intent::logged_by(&effect))?;
        Some(logged.map_or(Self::Ended(id), |it| Self::with(id, &it.phase)))
    }

    /// Returns the one that gives a transaction a phase.
    pub(crate) fn with(id: u64, phase: &Phase) -> Self {
        match phase {
            Phase::Active { .. } | Phase::Prepared { .. } => Self::Prepared(id),
            Phase::HomePrepared { participants } => Self::HomePrepared(id, participants.len()),
            Phase::Applied { .. } | Phase::HomeApplied { .. } => Self::Applied(id),
            Phase::Decided { .. } => Self::Decided(id),
        }
    }

    pub(crate) fn of(item: &Item<'_>) -> Option<Self> {
        match item.decoded()? {
            Payload::Effects(effects) => Self::among(effects),
            Payload::Followed(shipped, _) => Self::among(shipped.effects),
            _ => None,
        }
    }

    /// Returns the records that must be restored if this one is.
    fn cause(self) -> Option<Self> {
        match self {
            Self::Prepared(_) | Self::HomePrepared(..) => None,
            Self::Applied(id) | Self::Decided(id) => Some(Self::Prepared(id)),
            Self::Ended(id) => Some(Self::Decided(id)),
        }
    }

    /// Returns the form in which it is the [cause](Self::cause) of others.
    fn as_cause(self) -> Self {
        match self {
            Self::HomePrepared(id, _) => Self::Prepared(id),
            other => other,
        }
    }

    fn evidence(self) -> Option<(u64, Evidence)> {
        match self {
            Self::Prepared(id) => Some((id, Evidence::Vote)),
            Self::HomePrepared(id, others) => Some((id, Evidence::HomeVote { others })),
            Self::Applied(id) | Self::Decided(id) => Some((id, Evidence::Commit)),
            Self::Ended(_) => None,
        }
    }
}

impl Change<'_> {
    /// Returns what it says of a distributed transaction, as far as a cut before it depends on that.
    pub fn transaction_record(&self) -> Option<TransactionRecord> {
        match TransactionRecord::of(&Item::split(self.item)?.0)? {
            TransactionRecord::Applied(_) => None,
            record => Some(record.as_cause()),
        }
    }
}

/// The distributed transactions in the history of a partition.
#[derive(Default)]
pub struct Trace {
    pub(crate) records: Vec<TransactionRecord>,
    /// How many of them the base may include, and how many precede the time to restore.
    pub(crate) in_base: usize,
    pub(crate) kept: usize,
    /// The intents that the base holds.
    pub(crate) base: Vec<TransactionRecord>,
}

impl Trace {
    /// Returns what its restored part says of each transaction. The base and the history may have the same record.
    fn evidence(&self) -> BTreeSet<(u64, Evidence)> {
        let restored = self.base.iter().chain(&self.records[..self.kept]);
        restored.filter_map(|it| it.evidence()).collect()
    }
}

/// The latest ends of all histories that split no distributed transaction.
pub struct ConsistentCut {
    /// By partition, the number of transaction records that are restored.
    pub(crate) kept: Vec<usize>,
    pub(crate) committed: BTreeSet<u64>,
    is_exact: bool,
    leaves_out_any: bool,
}

impl ConsistentCut {
    /// Finds it from the traces of all partitions, and the records that were logged just `beyond` their histories.
    pub fn find(mut traces: Vec<Trace>, beyond: &[TransactionRecord]) -> Self {
        let (mut left_out, mut is_exact) = (beyond.to_vec(), true);
        let mut dependents = BTreeMap::<_, Vec<_>>::new();
        for (partition, trace) in traces.iter().enumerate() {
            let (kept, later) = trace.records.split_at(trace.kept);
            left_out.extend(later);
            for (index, record) in kept.iter().enumerate() {
                if let Some(cause) = record.cause() {
                    dependents
                        .entry(cause)
                        .or_default()
                        .push((partition, index));
                }
            }
        }
        let leaves_out_any = left_out
            .iter()
            .any(|it| !matches!(it, TransactionRecord::Ended(_)));
        while let Some(record) = left_out.pop() {
            for (partition, index) in dependents.remove(&record.as_cause()).unwrap_or_default() {
                let trace = &mut traces[partition];
                if index < trace.in_base {
                    is_exact = false;
                } else if index < trace.kept {
                    left_out.extend(&trace.records[index..trace.kept]);
                    trace.kept = index;
                }
            }
        }
        ConsistentCut {
            kept: traces.iter().map(|it| it.kept).collect(),
            committed: committed(traces.iter().flat_map(Trace::evidence)),
            is_exact,
            leaves_out_any,
        }
    }

    /// Returns whether a prepare or a decision is left out. A base may have the rest of its transaction without a trace.
    pub fn leaves_out_any(&self) -> bool {
        self.leaves_out_any
    }

    /// Returns `false` if a base includes changes that should have been left out.
    pub fn is_exact(&self) -> bool {
        self.is_exact
    }
}

#[cfg(test)]
mod tests {
    use super::TransactionRecord::{Applied, Decided, Ended, HomePrepared, Prepared};
    use super::*;

    fn trace(records: &[TransactionRecord], kept: usize) -> Trace {
        Trace {
            records: records.to_vec(),
            kept,
            ..Trace::default()
        }
    }

    #[test]
    fn a_missing_prepare_takes_back_all_that_depends_on_it() {
        let traces = vec![
            trace(&[Decided(1), Decided(2), Decided(3)], 3),
            trace(&[Prepared(1), Prepared(3), Ended(3), Ended(1)], 4),
        ];
        let cut = ConsistentCut::find(traces, &[Prepared(2)]);
        assert!(cut.is_exact());
        assert_eq!((cut.kept, cut.committed), (vec![1, 2], [1].into()));
    }

    #[test]
    fn an_abort_does_not_depend_on_a_late_prepare() {
        let traces = vec![trace(&[Prepared(1), Ended(1)], 2), trace(&[Prepared(1)], 0)];
        assert_eq!(ConsistentCut::find(traces, &[]).kept, [2, 0]);
    }

    #[test]
    fn a_transaction_is_restored_if_all_its_prepares_are() {
        let home = trace(&[HomePrepared(1, 2), HomePrepared(2, 2)], 2);
        let twice = Trace {
            base: vec![Prepared(1), Prepared(2)],
            ..trace(&[Prepared(2)], 1)
        };
        let traces = vec![home, twice, trace(&[Prepared(1), Prepared(2)], 1)];
        assert_eq!(ConsistentCut::find(traces, &[]).committed, [1].into());
    }

    #[test]
    fn applied_changes_need_the_prepare_of_the_home() {
        let traces = vec![trace(&[], 0), trace(&[Prepared(1), Applied(1)], 2)];
        let cut = ConsistentCut::find(traces, &[HomePrepared(1, 1)]);
        assert_eq!((cut.kept, cut.committed), (vec![0, 1], [].into()));
    }

    #[test]
    fn a_base_is_not_taken_back() {
        let home = Trace {
            in_base: 1,
            ..trace(&[Decided(1)], 1)
        };
        let cut = ConsistentCut::find(vec![home, trace(&[Prepared(1)], 0)], &[]);
        assert!(!cut.is_exact() && cut.kept == [1, 0]);
    }
}
