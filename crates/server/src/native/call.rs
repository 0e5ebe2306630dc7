//! Answers one call of a native client, which has either proved the cluster secret or logged in as a user.

use std::sync::Arc;

use coterie_base::working_memory::Consumer;
use coterie_executor::node::Node;
use coterie_executor::reply::limit::Held;
use coterie_executor::session::{Consistency, Origin, Session};
use coterie_executor::{CommandError, Pipeline, execute, reply};
use coterie_protocol::internal::client::{ClientCall, executed, read_call};
use coterie_protocol::internal::execute::{ExecuteHead, Malformed};
use coterie_protocol::internal::login::{SignedBlock, split_signed};
use coterie_protocol::internal::request_id::{RequestId, issued, read_issue_call, split_tags};
use coterie_protocol::{Epoch, OwnedRequest, RespVersion};
use tokio::sync::oneshot;

use super::{topology, user};

/// Size of the header before the replies in the body of an answer, at most.
const HEAD_BYTES: usize = 8;

const TOO_LARGE: CommandError =
    CommandError::line("ERR The replies of this call exceed the size limit of a frame");

/// The context of a call.
pub(crate) struct Call {
    /// Has no user if the client knows the cluster secret.
    pub origin: Origin,
    /// Dropped once the connection's next call may begin.
    pub turn: oneshot::Sender<()>,
    /// Largest answer, in bytes.
    pub body_limit: usize,
    /// Counts its replies while it waits.
    pub replies: Option<Held>,
}

/// The ids of a call's requests, and the proof that they are its user's.
pub(super) struct Ids {
    pub ids: Vec<Option<RequestId>>,
    pub blocks: Vec<SignedBlock>,
}

impl Call {
    /// Returns the body of the answer; `None` if the connection is to be closed.
    pub async fn answer(self, node: &Arc<Node>, body: &[u8]) -> Option<Vec<u8>> {
        if let Some(database) = read_issue_call(body) {
            let first = node
                .replication()
                .and_then(|it| it.issue_request_ids(database));
            return Some(match &self.origin.user {
                Some(account) => user::sign(node, account, first).unwrap_or_default(),
                None => issued(first),
            });
        }
        match self.decode(body) {
            // A node that is starting has none. The client asks again, or asks another node.
            Ok((ClientCall::Topology, _)) => Some(topology::describe(node, &self.origin)?.encode()),
            Ok((ClientCall::Execute(head, requests), ids)) => {
                let replies = self.execute(node, &head, requests, ids).await;
                let epoch = node
                    .replication()
                    .map_or(Epoch::default(), |it| it.routes().epoch);
                Some(executed(epoch, &replies))
            }
            Err(_) => {
                tracing::warn!(client = %self.origin.client.address, "disconnected a client that sent a malformed call");
                None
            }
        }
    }

    fn decode<'b>(&self, body: &'b [u8]) -> Result<(ClientCall<'b>, Ids), Malformed> {
        let (blocks, rest) = match self.origin.user {
            Some(_) => split_signed(body)?,
            None => (Vec::new(), body),
        };
        let (ids, rest) = split_tags(rest)?;
        Ok((read_call(rest)?, Ids { ids, blocks }))
    }

    async fn execute(
        self,
        node: &Arc<Node>,
        head: &ExecuteHead,
        requests: Vec<Vec<&[u8]>>,
        ids: Ids,
    ) -> Vec<u8> {
        let (mut session, count) = (session(self.origin, head), requests.len());
        session.origin.client.traffic.commands.add(count);
        if let Some(account) = &session.origin.user {
            if let Err(error) = user::admit(node, &session, &requests) {
                return errors(&error, count);
            }
            if !user::owns(node, account, &ids) {
                return user::refuse_ids(&ids, count);
            }
        }
        // The calls behind it may have filled the pool, so it does not wait for room.
        let mut memory = node.engine.working_memory().reservation(Consumer::Command);
        if let Err(refusal) =
            memory.try_overdraw(requests.iter().flatten().map(|it| it.len()).sum())
        {
            return errors(&refusal.into(), count);
        }
        let owned = Vec::from_iter(requests.into_iter().map(|it| OwnedRequest::new(&it)));
        let pipeline = Pipeline::new(owned).timed().with_ids(&ids.ids);
        let pipeline = pipeline.in_turn(self.turn).counted_in(self.replies);
        let replies = execute(node, &mut session, pipeline).await.into_bytes();
        match replies.len() + HEAD_BYTES > self.body_limit {
            true => errors(&TOO_LARGE, count),
            false => replies,
        }
    }
}

/// Returns the same error for each of several requests.
pub(super) fn errors(error: &CommandError, count: usize) -> Vec<u8> {
    reply::error(RespVersion::Resp3, &error.to_line()).repeat(count)
}

fn session(origin: Origin, head: &ExecuteHead) -> Session {
    Session::of(Origin {
        database: head.database,
        no_touch: !head.touch,
        consistency: Consistency {
            read: head.read,
            write: head.write,
            local_reads: head.local,
        },
        ..origin
    })
}
