//! The calls by which nodes elect and announce leaders (`Service::Consensus`), in postcard's encoding. No I/O.

use coterie_consensus::{Position, Standing, Term};
use coterie_disk::wal::LogOffset;
use coterie_protocol::{Epoch, PartitionId};
use serde::{Deserialize, Serialize};

/// A partition that needs a leader.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Vacancy {
    /// The partition.
    pub partition: PartitionId,
    /// Leaders up to this term have stepped down, so voters need not wait for their leases (R9).
    pub released: Term,
}

impl Vacancy {
    /// Returns the vacancy of a partition whose leader has failed, and so has released nothing.
    pub(crate) fn after_failure(partition: PartitionId) -> Vacancy {
        Vacancy {
            partition,
            released: Term::ZERO,
        }
    }
}

/// A candidate's bid for a partition.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Candidacy {
    /// The partition.
    pub vacancy: Vacancy,
    /// The term in which the candidate would lead it.
    pub term: Term,
}

/// A term that has begun.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Leadership {
    /// The partition.
    pub partition: PartitionId,
    /// The term in which the sender leads it.
    pub term: Term,
    /// The latest epoch whose replicas have committed the start record, or 0 if the term does not suit that epoch's topology.
    pub agreed: Epoch,
}

/// Databases of a partition that must take no more writes.
#[derive(Debug, Serialize, Deserialize)]
pub struct Closing {
    /// The partition.
    pub partition: PartitionId,
    /// The term in which the sender leads it.
    pub term: Term,
    /// The databases as an encoded set.
    pub databases: Vec<u8>,
}

/// A call about leaders.
#[derive(Debug, Serialize, Deserialize)]
pub enum Ask {
    /// The pre-vote: "Would you vote for me, and how up to date are you?" Changes nothing.
    Standing {
        /// Epoch of the asker's replica sets.
        epoch: Epoch,
        /// The partitions.
        partitions: Vec<Vacancy>,
    },
    /// "Vote for me in these terms." Without any: "Sync your log, an election will follow."
    Vote {
        /// Epoch of the asker's replica sets.
        epoch: Epoch,
        /// The partitions, each with the new term.
        candidacies: Vec<Candidacy>,
    },
    /// "Campaign for these partitions": the receiver is more up to date than the candidate, or their leader hands them over.
    Lead {
        /// The partitions.
        partitions: Vec<Vacancy>,
    },
    /// "I lead these partitions."
    Leading {
        /// The partitions, each with its term.
        leaderships: Vec<Leadership>,
    },
    /// "Take no more writes of these databases in these partitions: they are to become linearizable." Answered when all replicas
    /// have what the node has written of them.
    Close {
        /// Epoch of the asker's replica sets.
        epoch: Epoch,
        /// The partitions, each with its databases.
        closings: Vec<Closing>,
    },
    /// "My replicas of these partitions are out of sync."
    OutOfSync {
        /// Partitions, each with the latest term that the sender has voted in.
        replicas: Vec<(PartitionId, Term)>,
    },
}

/// A replica's answer to a pre-vote or vote for one partition; `None` if it refuses.
pub type VoteReply = Option<Claim>;

/// A voter's report on its replica: its previous vote, and its [`Standing`], by which the most up-to-date one is chosen.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Claim {
    voted_term: Term,
    term: Term,
    end: u64,
    snapshot_transfer: Option<Term>,
    may_have_lost_log: bool,
}

impl Claim {
    /// Returns the claim of a replica.
    pub fn new(voted_term: Term, standing: Standing) -> Claim {
        Claim {
            voted_term,
            term: standing.position.term,
            end: standing.position.end.to_u64(),
            snapshot_transfer: standing.snapshot_transfer,
            may_have_lost_log: standing.may_have_lost_log,
        }
    }

    /// Returns the highest term that the replica had voted in when it was asked, perhaps apart from the asker's.
    /// With a vote, earlier versions send the new term instead.
    pub fn voted_term(&self) -> Term {
        self.voted_term
    }

    /// Returns the standing of the replica.
    pub fn standing(&self) -> Standing {
        let end = LogOffset::from_u64(self.end);
        Standing {
            position: Position::new(self.term, end),
            snapshot_transfer: self.snapshot_transfer,
            may_have_lost_log: self.may_have_lost_log,
        }
    }
}

/// An answer to [`Ask`].
#[derive(Debug, Serialize, Deserialize)]
pub enum Answer {
    /// To `Standing` and `Vote`: for each partition.
    Standings(Vec<VoteReply>),
    /// To `Close`: whether they are closed.
    Closed(bool),
    /// To the others.
    Done,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn calls_have_the_bytes_that_released_nodes_read() {
        let (partition, epoch) = (PartitionId(1), Epoch(2));
        let (released, term) = (Term::from_bits(3), Term::from_bits(128));
        let vacancy = Vacancy {
            partition,
            released,
        };
        let partitions = vec![vacancy];
        let candidacies = vec![Candidacy { vacancy, term }];
        let leaderships = vec![Leadership {
            partition,
            term,
            agreed: epoch,
        }];
        let closings = vec![Closing {
            partition,
            term,
            databases: vec![9],
        }];
        let replicas = vec![(partition, term)];
        let calls: [(Ask, &[u8]); _] = [
            (
                Ask::Standing {
                    epoch,
                    partitions: partitions.clone(),
                },
                &[0, 2, 1, 1, 3],
            ),
            (Ask::Vote { epoch, candidacies }, &[1, 2, 1, 1, 3, 128, 1]),
            (Ask::Lead { partitions }, &[2, 1, 1, 3]),
            (Ask::Leading { leaderships }, &[3, 1, 1, 128, 1, 2]),
            (Ask::Close { epoch, closings }, &[4, 2, 1, 1, 128, 1, 1, 9]),
            (Ask::OutOfSync { replicas }, &[5, 1, 1, 128, 1]),
        ];
        for (ask, bytes) in calls {
            assert_eq!(postcard::to_vec(&ask).unwrap(), bytes, "{ask:?}");
        }
    }

    proptest! {
        #[test]
        fn fuzz_election_calls(body in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = (postcard::from_bytes::<Ask>(&body), postcard::from_bytes::<Answer>(&body));
        }
    }
}
