//! Asks the nodes in `join`, for as long as it takes, until this empty node is admitted or is to create the cluster.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use coterie_cluster::topology::Joined;
use coterie_cluster::topology::bootstrap::{Answer, Bootstrap, Outcome, Question};
use coterie_cluster::transport::CallError;
use coterie_cluster::transport::endpoint::{Endpoint, EndpointError, Endpoints, released};
use coterie_protocol::internal::Reason;
use futures_util::future::join_all;
use tokio::time::Instant;

use super::{Begin, ClusterError};
use crate::running::cluster::handler::Dispatch;
use crate::running::cluster::seed::Seed;

const VOTE: Endpoint<Question, Answer> = Endpoint::at(released::BOOTSTRAP);

const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// Bounds of the pause between rounds, which grows while nothing changes.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Interval at which an unchanged reason to wait is logged again.
const REMIND_EVERY: Duration = Duration::from_secs(30);

/// The result of asking all nodes once.
#[derive(Default)]
struct Round {
    answers: Vec<Answer>,
    /// The members among those that have answered.
    members: Vec<Seed>,
    /// Why the others have not.
    failures: Vec<String>,
}

/// The result of the call to one address.
enum Reply {
    Own,
    Answer(Answer),
    Failed(CallError),
}

pub(in crate::running::cluster) fn register(endpoints: &Endpoints, dispatch: &Arc<Dispatch>) {
    endpoints.serve(&VOTE, dispatch, |dispatch, from, question| async move {
        match (dispatch.cluster.get(), dispatch.bootstrap.get()) {
            (Some(cluster), _) => Some(Answer::Member(Some(cluster.topology.current().cluster))),
            (None, Some(bootstrap)) => Some(bootstrap.lock().answer(question)),
            // This starting node may have data, and any reply would pass for a member's.
            (None, None) => {
                from.close();
                None
            }
        }
    });
}

impl Begin {
    /// Returns the admission to a cluster; `None` if this node is to create it.
    pub(super) async fn bootstrap(&self) -> Result<Option<Joined>, ClusterError> {
        let state = Bootstrap::new(self.own, self.config.cluster_size);
        let state = self
            .dispatch
            .bootstrap
            .get_or_init(|| coterie_base::lock::Mutex::new(state));
        let (mut own, mut pause) = (vec![self.description.internal], PAUSE_MIN);
        let (mut logged, mut logged_at) = (String::new(), Instant::now());
        loop {
            let question = state.lock().question();
            let mut round = self.ask_all(&question, &mut own).await;
            let outcome = state
                .lock()
                .conclude(&round.answers, round.failures.is_empty());
            let reason = match outcome {
                Outcome::Create => return Ok(None),
                Outcome::AskForVotes => continue,
                Outcome::Wait(reason) => reason.to_string(),
                Outcome::Join => {
                    let member = round
                        .members
                        .swap_remove(rand::random_range(0..round.members.len()));
                    match self.ask_to_join(&member).await {
                        Ok(joined) => return Ok(Some(joined)),
                        Err(error @ ClusterError::Join(_)) if error.is_final() => {
                            return Err(error);
                        }
                        Err(error) => error.to_string(),
                    }
                }
            };
            round.failures.insert(0, reason);
            let reason = round.failures.join("; ");
            if reason != logged {
                pause = PAUSE_MIN;
                self.report_wait(&reason);
            }
            if reason != logged || logged_at.elapsed() >= REMIND_EVERY {
                tracing::warn!("waiting for the cluster: {reason}");
                (logged, logged_at) = (reason, Instant::now());
            }
            tokio::time::sleep(pause).await;
            pause = PAUSE_MAX.min(2 * pause);
        }
    }

    /// Resolves all names anew, and asks at each address that is not known to be this node's `own`.
    async fn ask_all(&self, question: &Question, own: &mut Vec<SocketAddr>) -> Round {
        let known = &*own;
        let ask = async |name: &String| {
            let seeds = Seed::find(name, &self.dispatch.node).await?;
            let replies = join_all(seeds.iter().map(|seed| self.ask(seed, question, known))).await;
            Ok::<_, ClusterError>(Vec::from_iter(seeds.into_iter().zip(replies)))
        };
        let mut round = Round::default();
        for replies in join_all(self.config.join.iter().map(ask)).await {
            match replies {
                Ok(replies) => round.add(replies, own),
                Err(error) => round.failures.push(error.to_string()),
            }
        }
        round.failures.sort();
        round
    }

    async fn ask(&self, seed: &Seed, question: &Question, own: &[SocketAddr]) -> Reply {
        if own.contains(&seed.internal) {
            return Reply::Own;
        }
        let called = VOTE.dial(&self.transport, seed.internal, question, ANSWER_WITHIN);
        match called.await {
            Err(EndpointError::Call(CallError::Refused(it))) if it.reason == Reason::Duplicate => {
                Reply::Own
            }
            Err(EndpointError::Call(error)) => Reply::Failed(error),
            // Of the versions without this call, only members reply.
            answer => Reply::Answer(answer.unwrap_or(Answer::Member(None))),
        }
    }
}

impl Round {
    /// Adds the replies from the addresses of one name.
    fn add(&mut self, replies: Vec<(Seed, Reply)>, own: &mut Vec<SocketAddr>) {
        // A name may have addresses of both families, although the nodes listen on only one.
        let is_complete_in = |is_ipv4| {
            let mut family = replies
                .iter()
                .filter(|it| it.0.internal.is_ipv4() == is_ipv4)
                .peekable();
            family.peek().is_some() && family.all(|it| !matches!(it.1, Reply::Failed(_)))
        };
        let is_complete = is_complete_in(true) || is_complete_in(false);
        for (seed, reply) in replies {
            match reply {
                Reply::Own if own.contains(&seed.internal) => {}
                Reply::Own => own.push(seed.internal),
                Reply::Answer(answer) => {
                    self.answers.push(answer);
                    self.members
                        .extend(matches!(answer, Answer::Member(_)).then_some(seed));
                }
                Reply::Failed(_) if is_complete => {}
                Reply::Failed(error) => self.failures.push(format!("{seed}: {error}")),
            }
        }
    }
}
