//! Decides whether a node with an empty directory creates a cluster, joins one, or waits. Plain state, no I/O.
//!
//! A cluster is created only if all of its `size` nodes are empty at the same moment, so lost volumes never lead to a second
//! one while a single member has its data. Each node asks all others in rounds. The one with the lowest id then asks them
//! again, for their votes. A node never becomes empty again under the same id, so two rounds with the same ids show that moment.

use std::collections::BTreeSet;

use coterie_protocol::{ClusterId, NodeId};
use serde::{Deserialize, Serialize};

/// Number of its own rounds after which a node takes back its vote for another. A candidate's vote for itself is what keeps
/// a second one back; those of others matter only if there are more nodes than `size`.
const VOTE_ROUNDS: u32 = 20;

/// The request of one round, to each other node.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Question {
    /// The asker, if it wants their votes.
    candidate: Option<NodeId>,
}

/// A node's reply, with its membership or its vote.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Answer {
    /// Earlier versions don't tell their cluster.
    Member(Option<ClusterId>),
    /// It has heard of a cluster, which may have admitted it already.
    Joining,
    Empty {
        node: NodeId,
        size: u16,
        vote: Option<NodeId>,
    },
}

/// The next step after a round.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    Create,
    /// Ask the members that have answered for admission.
    Join,
    /// Begin the next round at once.
    AskForVotes,
    Wait(Reason),
}

/// Why a node waits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Reason {
    #[error("the names in 'join' lead to two clusters, {0} and {1}")]
    TwoClusters(ClusterId, ClusterId),
    #[error("the names in 'join' have led to two clusters, and not all nodes answer now")]
    Ambiguous,
    #[error("a cluster exists, but none of its members answers")]
    NoMember,
    #[error("a cluster is created only once every node in 'join' answers")]
    Unanswered,
    #[error("'cluster-size' is {own} here, but {other} at another node")]
    OtherSize { own: u16, other: u16 },
    #[error("'cluster-size' is {size}, but the number of new nodes is {found}")]
    Count { found: usize, size: u16 },
    #[error("node {0} is to create the cluster")]
    Founder(NodeId),
}

/// State of a node that belongs to no cluster yet. A restart may lose it.
#[derive(Clone, Debug)]
pub struct Bootstrap {
    own: NodeId,
    size: u16,
    state: State,
    /// Whether the names have led to two clusters. One of them being silent then decides nothing.
    has_met_two: bool,
}

#[derive(Clone, Debug)]
enum State {
    Undecided,
    Voted {
        candidate: NodeId,
        rounds_left: u32,
    },
    /// It has found these empty nodes, and asks for their votes.
    Candidate(BTreeSet<NodeId>),
    /// It has met a member, so it will neither create a cluster nor vote.
    Joining,
}

impl Bootstrap {
    pub fn new(own: NodeId, size: u16) -> Bootstrap {
        Bootstrap {
            own,
            size,
            state: State::Undecided,
            has_met_two: false,
        }
    }

    /// Returns the question of the next round.
    pub fn question(&self) -> Question {
        let candidate = matches!(self.state, State::Candidate(_)).then_some(self.own);
        Question { candidate }
    }

    pub fn answer(&mut self, question: Question) -> Answer {
        if let Some(candidate) = question.candidate
            && self.vote().is_none_or(|vote| vote == candidate)
            && !matches!(self.state, State::Joining)
        {
            self.state = State::Voted {
                candidate,
                rounds_left: VOTE_ROUNDS,
            };
        }
        match self.state {
            State::Joining => Answer::Joining,
            _ => Answer::Empty {
                node: self.own,
                size: self.size,
                vote: self.vote(),
            },
        }
    }

    fn vote(&self) -> Option<NodeId> {
        match self.state {
            State::Voted { candidate, .. } => Some(candidate),
            State::Candidate(_) => Some(self.own),
            State::Undecided | State::Joining => None,
        }
    }

    /// Ends a round, given the answers of the other nodes and whether none is missing.
    pub fn conclude(&mut self, answers: &[Answer], are_all: bool) -> Outcome {
        let members = answers.iter().filter_map(|answer| match answer {
            Answer::Member(cluster) => Some(*cluster),
            _ => None,
        });
        if members.clone().next().is_some() {
            self.state = State::Joining;
            let mut clusters = BTreeSet::from_iter(members.flatten().map(|it| it.0))
                .into_iter()
                .map(ClusterId);
            return match (clusters.next(), clusters.next()) {
                (Some(one), Some(other)) => {
                    self.has_met_two = true;
                    Outcome::Wait(Reason::TwoClusters(one, other))
                }
                _ if self.has_met_two && !are_all => Outcome::Wait(Reason::Ambiguous),
                _ => Outcome::Join,
            };
        }
        let outcome = self.elect(answers, are_all);
        if outcome.is_err() {
            self.state = match self.state {
                State::Voted {
                    candidate,
                    rounds_left: rounds @ 1..,
                } => State::Voted {
                    candidate,
                    rounds_left: rounds - 1,
                },
                State::Joining => State::Joining,
                _ => State::Undecided,
            };
        }
        outcome.unwrap_or_else(Outcome::Wait)
    }

    fn elect(&mut self, answers: &[Answer], are_all: bool) -> Result<Outcome, Reason> {
        let (nodes, votes) = self.count(answers, are_all)?;
        let lowest = *nodes.first().expect("this node is one of them");
        let mut candidates = votes.iter().flatten().copied().chain(self.vote());
        let founder = candidates.find(|it| *it != self.own).unwrap_or(lowest);
        if founder != self.own {
            return Err(Reason::Founder(founder));
        }
        if matches!(&self.state, State::Candidate(asked) if *asked == nodes)
            && votes.iter().all(Option::is_some)
        {
            return Ok(Outcome::Create);
        }
        self.state = State::Candidate(nodes);
        Ok(Outcome::AskForVotes)
    }

    /// Returns all nodes and the votes of the others, if they are just the empty nodes that a new cluster needs.
    fn count(
        &self,
        answers: &[Answer],
        are_all: bool,
    ) -> Result<(BTreeSet<NodeId>, Vec<Option<NodeId>>), Reason> {
        if matches!(self.state, State::Joining) {
            return Err(Reason::NoMember);
        }
        let (mut nodes, mut votes, own) = (BTreeSet::from([self.own]), Vec::new(), self.size);
        for answer in answers {
            let Answer::Empty { node, size, vote } = *answer else {
                return Err(Reason::NoMember);
            };
            if size != own {
                return Err(Reason::OtherSize { own, other: size });
            }
            nodes.insert(node);
            votes.push(vote);
        }
        match nodes.len() {
            _ if !are_all => Err(Reason::Unanswered),
            found if found != usize::from(own) => Err(Reason::Count { found, size: own }),
            _ => Ok((nodes, votes)),
        }
    }
}
