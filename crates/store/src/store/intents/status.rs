//! The rules of the commit protocol, without I/O: the states of an intent, their transitions, and the outcome that they imply.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Changes, Intent, KeySet, Mark, Phase, operation};
use crate::store::effect::Effect;

/// Partitions, each named by one of its keys.
type Participants = Vec<Vec<u8>>;

/// How far a transaction has come in a partition. This is a stored format.
///
/// It extends [`Phase`], which is released and can get no variants. Logged phases have the same encoding in both.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Status {
    /// It is not logged, and may be aborted at any time.
    Active,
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
    Commit(Status),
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

impl Status {
    /// Returns what an instruction does to a logged intent; `None` if it comes too late.
    pub fn after(&self, instruction: Instruction) -> Option<Transition> {
        use Instruction::{Apply, Conclude, Finish};
        let next = match (self.clone(), instruction) {
            (Status::Prepared { home }, Apply) => Status::Applied { home },
            (Status::HomePrepared { participants }, Apply) => Status::HomeApplied { participants },
            (Status::HomePrepared { .. }, Conclude { commits: false }) => {
                return Some(Transition::End { commits: false });
            }
            (
                Status::HomePrepared { participants } | Status::HomeApplied { participants },
                Conclude { .. },
            ) => Status::Decided { participants },
            (_, Finish { commits }) => return Some(Transition::End { commits }),
            _ => return None,
        };
        Some(Transition::Commit(next))
    }

    /// Returns whether its changes are applied, but may not be synced.
    pub fn is_applied(&self) -> bool {
        matches!(self, Status::Applied { .. } | Status::HomeApplied { .. })
    }

    pub fn evidence(&self) -> Evidence {
        match self {
            Status::Active => Evidence::None,
            Status::Prepared { .. } => Evidence::Vote,
            Status::HomePrepared { participants } => Evidence::HomeVote {
                others: participants.len(),
            },
            _ => Evidence::Commit,
        }
    }

    /// Returns an intent as it is logged with this status.
    pub fn impose(&self, mut intent: Intent) -> Intent {
        intent.phase = match self.clone() {
            Status::Active => return intent,
            Status::Prepared { home } => Phase::Prepared { home },
            Status::HomePrepared { .. } => Phase::Prepared {
                home: intent.anchor.clone(),
            },
            Status::Applied { .. } => Phase::Committed {
                participants: Vec::new(),
            },
            Status::Decided { participants } | Status::HomeApplied { participants } => {
                Phase::Committed { participants }
            }
        };
        if let Phase::Committed { .. } = intent.phase {
            (intent.locks, intent.changes) = (KeySet::default(), Changes::new());
            intent.events.clear();
        }
        intent
    }

    /// Encodes an intent that has this status. The status follows it unless the phase says as much.
    pub fn encode(&self, intent: &Intent) -> Vec<u8> {
        let state = intent.encode();
        match self {
            Status::Active | Status::Prepared { .. } | Status::Decided { .. } => state,
            _ => postcard::serialize_with_flavor(self, state).expect("plain data can be encoded"),
        }
    }

    pub fn decode(state: &[u8]) -> Option<(Intent, Status)> {
        let (intent, rest) = postcard::take_from_bytes::<Intent>(state).ok()?;
        let status = match intent.phase.clone() {
            _ if !rest.is_empty() => postcard::from_bytes(rest).ok()?,
            Phase::Active { .. } => Status::Active,
            Phase::Prepared { home } => Status::Prepared { home },
            Phase::Committed { participants } => Status::Decided { participants },
        };
        Some((intent, status))
    }

    /// Returns the effect that stores an intent with this status, given its [encoding](Self::encode).
    pub fn effect<'a>(&self, intent: &'a Intent, state: &'a [u8]) -> Effect<'a> {
        let mark = match self.is_applied() {
            true => Mark::Unsynced,
            false => Mark::Plain,
        };
        operation(intent.owner.id, &intent.anchor, state, mark)
    }

    /// If an effect is about an intent, returns the id of its owner, and its new state unless it has ended.
    #[inline]
    pub fn logged_by(effect: &Effect<'_>) -> Option<(u64, Option<(Intent, Status)>)> {
        let Effect::Operation { reply, .. } = effect else {
            return None;
        };
        Some((Intent::owner_in(effect)?, Status::decode(reply)))
    }
}

impl Answer {
    /// Returns the answer of a partition that has fenced the transaction (X5).
    pub fn of(status: Option<&Status>) -> Answer {
        match status {
            None | Some(Status::Active) => Answer::Absent,
            Some(Status::Decided { .. }) => Answer::Decided,
            Some(Status::HomePrepared { participants }) => Answer::Voted(participants.clone()),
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
    use crate::store::intents::{Intents, Owner};

    fn intent(status: &Status) -> Intent {
        status.impose(Intent {
            owner: Owner::default(),
            database: DatabaseId::DEFAULT,
            anchor: b"own".to_vec(),
            phase: Phase::Active {
                token: 1,
                valid_until: 2,
            },
            locks: KeySet::default(),
            changes: Changes::new(),
            events: Vec::new(),
            is_in_doubt: false,
        })
    }

    #[test]
    fn older_versions_read_the_statuses_and_answers_that_they_know() {
        let (home, participants) = (b"home".to_vec(), vec![b"other".to_vec()]);
        for status in [Status::Prepared { home }, Status::Decided { participants }] {
            let intent = intent(&status);
            assert_eq!(status.encode(&intent), intent.encode());
            assert_eq!(postcard::to_vec(&status), postcard::to_vec(&intent.phase));
        }
        assert_eq!(
            postcard::to_vec(&(Answer::Absent, Answer::Decided)),
            postcard::to_vec(&(false, true))
        );
    }

    #[test]
    fn a_checkpoint_keeps_the_status_and_only_applying_needs_no_sync() {
        let (home, others) = (b"home".to_vec(), || vec![b"other".to_vec()]);
        let participants = others();
        for (status, is_synced) in [
            (Status::HomePrepared { participants }, true),
            (Status::Applied { home }, false),
            (
                Status::HomeApplied {
                    participants: others(),
                },
                false,
            ),
        ] {
            let (intent, mut intents) = (intent(&status), Intents::default());
            let (state, mut record, mut saved) = (status.encode(&intent), Vec::new(), Vec::new());
            status.effect(&intent, &state).encode(&mut record);
            assert_eq!(Intent::is_among(&record), is_synced);
            intents.note(&status.effect(&intent, &state));
            intents.encode_all(&mut saved);
            assert!(saved.ends_with(&state));
            assert_eq!(intents.status(0), Some(&status));
        }
    }
}
