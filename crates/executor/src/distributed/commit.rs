//! Commits an attempt: with all votes in one synced round (X11), or with the home's decision after the others (X4).

use std::cmp::Reverse;

use coterie_base::test_hooks::{self, FastPath, inject_bug};
use coterie_base::working_memory::SMALL_BYTES;
use coterie_protocol::{OwnedRequest, PartitionId, Quorum};
use coterie_replication::Operation;
use coterie_store::ConsistencyMode;
use tokio::time::Instant;

use super::coordinator::{Abort, Attempt};
use super::courier::Courier;
use super::message::{ABORTED, GROW, LOG, Message, STAGE};
use crate::cluster::time_limit::time_limit;
use crate::forward::linearizable::execute_again;
use crate::node::distributed::{Breakpoint, Cleanup};
use crate::reply::{OK, Refusal, Reply, Status, WRITE_UNKNOWN, error};
use crate::turns::in_turn;

/// Another reply for the client, if the outcome is unknown or the request was executed before.
type Correction = Option<Vec<u8>>;

/// Returns whether the reply to a prepare shows that there is no vote, and will be none.
fn is_certain_refusal(reply: &Reply<&[u8]>) -> bool {
    matches!(reply.status, Status::Refused(why) if why != Refusal::BadId)
        || reply.error() == Some(ABORTED.as_bytes())
}

impl Attempt {
    /// Commits. A request that has an id already is `recorded` with its reply in the partition of a key, like any other (R10).
    pub async fn commit(
        &mut self,
        reply: &[u8],
        recorded: Option<(&Operation, &[u8])>,
    ) -> Result<Correction, Abort> {
        for (id, participant) in &mut self.participants {
            participant.has_changes |= self.fetched.has_unsent(*id);
        }
        let home = self.choose_home(recorded.map(|it| it.1)).await?;
        let node = self.courier.node.clone();
        node.distributed.pass(Breakpoint::Executed).await;
        let others = self.participants.iter().filter(|it| Some(*it.0) != home);
        let (writers, readers): (Vec<_>, Vec<_>) = others.partition(|it| it.1.has_changes);
        let release = |(_, it): (_, &_)| Message::Release(self.handle(it)).to(STAGE, &it.anchor);
        let releases = Vec::from_iter(readers.into_iter().map(release));
        let writers = Vec::from_iter(writers.into_iter().map(|it| *it.0));
        match home {
            None => self.collect_votes(releases).await.map(|()| None),
            Some(home) if recorded.is_none() && self.may_vote_at_once(home, &writers) => {
                // No home would hear of their refusals.
                self.collect_votes(releases).await?;
                self.commit_in_parallel(home, &writers).await
            }
            Some(home) => {
                let mut requests = self.prepares(home, &writers);
                requests.extend(releases);
                self.collect_votes(requests).await?;
                node.distributed.pass(Breakpoint::Prepared).await;
                let recorded = recorded.map(|it| it.0);
                self.commit_at_home(home, &writers, (reply, recorded)).await
            }
        }
    }

    /// Returns the partition that records the outcome; `None` if there is nothing to record.
    async fn choose_home(&mut self, recorded: Option<&[u8]>) -> Result<Option<PartitionId>, Abort> {
        let Some(key) = recorded else {
            let writers = self.participants.iter().filter(|it| it.1.has_changes);
            let largest = writers.min_by_key(|it| Reverse(it.1.staged_bytes / SMALL_BYTES));
            return Ok(largest.map(|it| *it.0));
        };
        let home = self.courier.partition_of(key);
        if !self.participants.contains_key(&home) {
            self.lock(key).await?;
        }
        Ok(Some(home))
    }

    fn may_vote_at_once(&self, home: PartitionId, writers: &[PartitionId]) -> bool {
        let node = &self.courier.node;
        !writers.is_empty()
            && test_hooks::has_fast_path(FastPath::ParallelCommit)
            // A home that decides logs its changes only once, and after the others have prepared to delete what moves there.
            && self.participants[&home].staged_bytes < SMALL_BYTES
            // A client that waits for more replicas may read from any of them next.
            && self.is_majority_enough()
            && !node.distributed.pauses_at(Breakpoint::Prepared)
    }

    fn anchors(&self, partitions: &[PartitionId]) -> Vec<Vec<u8>> {
        Vec::from_iter(
            partitions
                .iter()
                .map(|it| self.participants[it].anchor.clone()),
        )
    }

    /// Returns the request with a message that logs the changes of a participant.
    fn logging(&mut self, partition: PartitionId, message: &Message) -> OwnedRequest {
        let command = match self.needs_memory {
            Some(true) => GROW,
            _ => LOG,
        };
        let unsent = self.fetched.give_back(partition);
        inject_bug!(
            DropsUnsentChanges,
            return message.to(command, &self.participants[&partition].anchor)
        );
        message.with(unsent, command, &self.participants[&partition].anchor)
    }

    /// Returns the requests for the votes of participants with changes, which may be prepared from now on.
    fn prepares(&mut self, home: PartitionId, writers: &[PartitionId]) -> Vec<OwnedRequest> {
        self.may_be_prepared = !writers.is_empty();
        Vec::from_iter(writers.iter().map(|id| {
            let handle = self.handle(&self.participants[id]);
            let home = self.participants[&home].anchor.clone();
            self.logging(*id, &Message::Prepare { handle, home })
        }))
    }

    /// Asks for votes that can't commit the transaction yet (X3).
    async fn collect_votes(&self, requests: Vec<OwnedRequest>) -> Result<(), Abort> {
        let votes = self.courier.send_for(requests, self.may_be_prepared).await;
        let refusal = votes.iter().find(|vote| vote.bytes != OK);
        refusal.map_or(Ok(()), |vote| Err(Abort::of(vote.bytes)))
    }

    /// Has all participants vote at once. The last vote commits, so only a certain refusal allows an abort (X11).
    async fn commit_in_parallel(
        &mut self,
        home: PartitionId,
        writers: &[PartitionId],
    ) -> Result<Correction, Abort> {
        let (all, participants) = ([&[home], writers].concat(), self.anchors(writers));
        let vote = Message::PrepareHome {
            handle: self.handle(&self.participants[&home]),
            participants: participants.clone(),
        };
        let mut requests = self.prepares(home, writers);
        requests.push(self.logging(home, &vote));
        let (courier, id, anchors) = (&self.courier, self.running.id, self.anchors(&all));
        let votes = courier.send_for(requests, true).await;
        let failures = Vec::from_iter(votes.iter().filter(|vote| vote.bytes != OK));
        // If a request was resent without its id, the first copy may have voted.
        let has_ids = all.iter().all(|it| self.records_requests(*it));
        if let Some(refusal) = failures.iter().find(|it| has_ids && is_certain_refusal(it)) {
            return Err(Abort::of(refusal.bytes));
        }
        let outcome = match failures.is_empty() {
            true => Some(true),
            false => courier.resolve(id, &anchors[0]).await,
        };
        if outcome != Some(true) {
            if outcome.is_some() {
                let courier = courier.clone();
                tokio::spawn(async move { courier.finish(id, false, &participants).await });
            }
            // A home without a record may also have committed, and have finished by now.
            return Ok(Some(error(courier.origin.resp, WRITE_UNKNOWN)));
        }
        courier.node.distributed.pass(Breakpoint::Decided).await;
        courier.apply(id, &anchors).await;
        self.clean_up(home, participants);
        Ok(None)
    }

    fn is_majority_enough(&self) -> bool {
        let Courier { node, origin } = &self.courier;
        let usual = || {
            Some(
                node.replication()?
                    .routes()
                    .policy(origin.database)
                    .write_quorum,
            )
        };
        origin.consistency.write.or_else(usual) == Some(Quorum::Majority)
    }

    /// Has the home decide, once the `writers` have prepared.
    async fn commit_at_home(
        &mut self,
        home: PartitionId,
        writers: &[PartitionId],
        (reply, recorded): (&[u8], Option<&Operation>),
    ) -> Result<Correction, Abort> {
        if !self.records_requests(home) {
            return Err(Abort::Unavailable);
        }
        // Only a logged decision tells this attempt from an earlier execution with the same reply.
        let is_resent = recorded.is_some_and(Operation::is_given_up);
        let prepared = match writers {
            [] if is_resent => self.anchors(&[home]),
            _ => self.anchors(writers),
        };
        let decided = self
            .decide(home, &prepared, recorded.map(|it| (it, reply)))
            .await;
        let (courier, id) = (&self.courier, self.running.id);
        if decided.error() == Some(ABORTED.as_bytes()) && decided.bytes != reply {
            return Err(Abort::Lost);
        }
        courier.node.distributed.pass(Breakpoint::Decided).await;
        let commits = match recorded {
            None if decided.bytes == OK => Some(true),
            Some(_) if prepared.is_empty() && decided.bytes == reply => Some(true),
            // The reply may be an error, or that of an earlier execution.
            _ => courier.resolve(id, &self.participants[&home].anchor).await,
        };
        if let Some(commits) = commits.filter(|_| !prepared.is_empty())
            && courier.finish(id, commits, &prepared).await
            && commits
        {
            self.clean_up(home, Vec::new());
        }
        let is_corrected = commits != Some(true) && (is_resent || decided.bytes != reply);
        Ok(is_corrected.then_some(decided.bytes))
    }

    /// Asks the home to commit, exactly once and across a failover.
    async fn decide(
        &mut self,
        home: PartitionId,
        prepared: &[Vec<u8>],
        recorded: Option<(&Operation, &[u8])>,
    ) -> Reply {
        let (operation, reply) = recorded.unzip();
        let handle = self.handle(&self.participants[&home]);
        let message = match prepared {
            [] if recorded.is_none() => Message::Commit(handle),
            _ => Message::Decide {
                handle,
                participants: prepared.to_vec(),
                reply: reply.unwrap_or(OK).to_vec(),
            },
        };
        let request = self.logging(home, &message);
        let Courier { node, origin } = &self.courier;
        let deadline = Instant::now() + 2 * time_limit(node, request.allocated_bytes());
        let request = (&request, operation.cloned());
        let sending = Box::pin(execute_again(node, origin, request, deadline));
        let reply = in_turn(node, origin.client.id, sending).await;
        // If it was resent without its id, the first copy may have committed.
        match reply.error() == Some(ABORTED.as_bytes()) && !self.records_requests(home) {
            true => Reply::new(error(origin.resp, WRITE_UNKNOWN)),
            false => reply,
        }
    }

    /// Returns whether requests to a partition have ids. Those in an eventually consistent database don't.
    fn records_requests(&self, partition: PartitionId) -> bool {
        let Courier { node, origin } = &self.courier;
        (node.replication()).is_some_and(|it| {
            it.mode_of(partition, origin.database) == ConsistencyMode::Linearizable
        })
    }

    /// Has the intents ended that are left after the commit, which the client does not wait for (X6).
    fn clean_up(&self, home: PartitionId, unfinished: Vec<Vec<u8>>) {
        self.courier.clean_up(Cleanup {
            id: self.running.id,
            attempt: Some(self.running.clone()),
            home: self.participants[&home].anchor.clone(),
            unfinished,
        });
    }
}
