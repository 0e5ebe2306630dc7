//! The rules of the commit protocol, without I/O: the states of an intent, their transitions, and the outcome that they imply.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// Partitions, each named by one of its keys.
type Participants = Vec<Vec<u8>>;

/// How far a transaction has come in a partition. Other partitions are named by one of their keys. This is a stored format.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Phase {
    /// It is not logged, and may be aborted at any time.
    Active {
        /// What its next message must quote (X2).
        token: u64,
        /// When the first of its keys expires, in Unix milliseconds.
        valid_until: u64,
    },
    /// A participant has voted for it, and learns the outcome from the home.
    Prepared { home: Vec<u8> },
    /// The home has committed it, and has synced that. These participants may not know yet.
    Decided { participants: Participants },
    /// The home has voted for it. It is committed once these participants have too (X11).
    HomePrepared { participants: Participants },
    /// A participant has applied its changes. It remembers its vote until the home has decided (X12).
    Applied { home: Vec<u8> },
    /// The home has applied its changes, and has yet to decide.
    HomeApplied { participants: Participants },
}

/// What a coordinator or a recovery tells a partition.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Instruction {
    /// All have voted for it.
    Apply,
    /// The home is to record the outcome that the votes have shown.
    Conclude { commits: bool },
    /// Nobody will need the intent any more.
    Finish { commits: bool },
}

/// The result of an instruction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Transition {
    /// The staged changes are applied, and the intent stays without them or its locks.
    Commit(Phase),
    End {
        commits: bool,
    },
}

/// What a partition says when it is asked about a transaction. Older versions encode the first two as a `bool`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Answer {
    /// It has no vote, and will get none.
    Absent,
    Decided,
    /// It has voted for it. The outcome also depends on the votes of these others.
    Voted(Participants),
}

/// What one partition contributes to the outcome of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Evidence {
    None,
    Vote,
    HomeVote { others: usize },
    Commit,
}

impl Phase {
    /// Returns what an instruction does to a logged intent; `None` if it comes too late.
    pub fn after(&self, instruction: Instruction) -> Option<Transition> {
        use Instruction::{Apply, Conclude, Finish};
        let next = match (self.clone(), instruction) {
            (Phase::Prepared { home }, Apply) => Phase::Applied { home },
            (Phase::HomePrepared { participants }, Apply) => Phase::HomeApplied { participants },
            (Phase::HomePrepared { .. }, Conclude { commits: false }) => {
                return Some(Transition::End { commits: false });
            }
            (
                Phase::HomePrepared { participants } | Phase::HomeApplied { participants },
                Conclude { .. },
            ) => Phase::Decided { participants },
            (_, Finish { commits }) => return Some(Transition::End { commits }),
            _ => return None,
        };
        Some(Transition::Commit(next))
    }

    /// Returns whether its changes are applied, but may not be synced.
    pub fn is_applied(&self) -> bool {
        matches!(self, Phase::Applied { .. } | Phase::HomeApplied { .. })
    }

    pub fn evidence(&self) -> Evidence {
        match self {
            Phase::Active { .. } => Evidence::None,
            Phase::Prepared { .. } => Evidence::Vote,
            Phase::HomePrepared { participants } => Evidence::HomeVote {
                others: participants.len(),
            },
            _ => Evidence::Commit,
        }
    }

    /// Returns the nearest of the first three phases, unless it is one of them. Stored formats began with only those.
    pub(super) fn nearest_basic(&self, anchor: &[u8]) -> Option<Phase> {
        match self {
            Phase::Active { .. } | Phase::Prepared { .. } | Phase::Decided { .. } => None,
            Phase::HomePrepared { .. } => Some(Phase::Prepared {
                home: anchor.to_vec(),
            }),
            Phase::Applied { .. } => Some(Phase::Decided {
                participants: Vec::new(),
            }),
            Phase::HomeApplied { participants } => Some(Phase::Decided {
                participants: participants.clone(),
            }),
        }
    }
}

impl Answer {
    /// Returns the answer of a partition that has fenced the transaction (X5).
    pub fn of(phase: Option<&Phase>) -> Answer {
        match phase {
            None | Some(Phase::Active { .. }) => Answer::Absent,
            Some(Phase::Decided { .. }) => Answer::Decided,
            Some(Phase::HomePrepared { participants }) => Answer::Voted(participants.clone()),
            Some(_) => Answer::Voted(Vec::new()),
        }
    }

    /// Returns whether the participants have all voted (X11); `None` if that depends on one that has not answered.
    ///
    /// A participant also lacks its vote once it has finished. The result is therefore only a proposal to the home.
    pub fn are_unanimous(answers: &[Option<Answer>]) -> Option<bool> {
        match answers.contains(&Some(Answer::Absent)) {
            true => Some(false),
            false => answers.iter().all(Option::is_some).then_some(true),
        }
    }
}

/// Returns the transactions that are committed in a state of all partitions that no longer changes, as in a backup.
pub fn committed(all: impl IntoIterator<Item = (u64, Evidence)>) -> BTreeSet<u64> {
    let (mut committed, mut needed) = (BTreeSet::new(), BTreeMap::new());
    let mut votes = BTreeMap::<u64, usize>::new();
    for (id, evidence) in all {
        match evidence {
            Evidence::None => {}
            Evidence::Vote => *votes.entry(id).or_default() += 1,
            Evidence::HomeVote { others } => _ = needed.insert(id, others),
            Evidence::Commit => _ = committed.insert(id),
        }
    }
    needed.retain(|id, others| votes.get(id).unwrap_or(&0) == others);
    committed.extend(needed.into_keys());
    committed
}

#[cfg(test)]
mod tests {
    use coterie_protocol::DatabaseId;

    use super::*;
    use crate::linearizable::intents::{Changes, Intent, Intents, KeySet, Owner};

    fn intent(phase: Phase) -> Intent {
        Intent {
            owner: Owner::default(),
            database: DatabaseId::DEFAULT,
            anchor: b"a".to_vec(),
            phase,
            locks: KeySet::default(),
            changes: Changes::new(),
            events: Vec::new(),
            is_in_doubt: false,
        }
    }

    #[test]
    fn older_versions_read_the_phases_and_answers_that_they_know() {
        let (home, others) = (|| b"h".to_vec(), || vec![b"o".to_vec()]);
        let phases: [(Phase, &[u8], &[u8]); _] = [
            (Phase::Prepared { home: home() }, b"\x01\x01h", b""),
            (
                Phase::Decided {
                    participants: others(),
                },
                b"\x02\x01\x01o",
                b"",
            ),
            (
                Phase::HomePrepared {
                    participants: others(),
                },
                b"\x01\x01a",
                b"\x03\x01\x01o",
            ),
            (Phase::Applied { home: home() }, b"\x02\x00", b"\x04\x01h"),
            (
                Phase::HomeApplied {
                    participants: others(),
                },
                b"\x02\x01\x01o",
                b"\x05\x01\x01o",
            ),
        ];
        let head = postcard::to_vec(&(Owner::default(), DatabaseId::DEFAULT, &b"a"[..])).unwrap();
        for (phase, known, trailer) in phases {
            let state = intent(phase.clone()).encode();
            // The zeros are the locks, changes and events.
            assert_eq!(state, [&head[..], known, &[0; 4], trailer].concat());
            assert_eq!(Intent::decode(&state).unwrap().phase, phase);
        }
        assert_eq!(
            postcard::to_vec(&(Answer::Absent, Answer::Decided)),
            postcard::to_vec(&(false, true))
        );
    }

    #[test]
    fn a_checkpoint_keeps_the_phase_and_only_applying_needs_no_sync() {
        let (home, others) = (b"home".to_vec(), || vec![b"other".to_vec()]);
        let participants = others();
        for (phase, is_synced) in [
            (Phase::HomePrepared { participants }, true),
            (Phase::Applied { home }, false),
            (
                Phase::HomeApplied {
                    participants: others(),
                },
                false,
            ),
        ] {
            let (intent, mut intents) = (intent(phase), Intents::default());
            let (state, mut record, mut saved) = (intent.encode(), Vec::new(), Vec::new());
            intent.effect(&state).encode(&mut record);
            assert_eq!(Intent::is_among(&record), is_synced);
            intents.note(&intent.effect(&state));
            intents.encode_all(&mut saved);
            assert!(saved.ends_with(&state));
            assert_eq!(intents.logged_phase(0), Some(&intent.phase));
        }
    }
}
