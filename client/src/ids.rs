//! The unused request ids that one node has issued to this client.

use std::collections::HashMap;
use std::time::Duration;

use coterie_protocol::DatabaseId;
use coterie_protocol::internal::login::SignedBlock;
use coterie_protocol::internal::request_id::{BLOCK, RequestId, issue_call, read_issued};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::queue::{Lost, Queue};

/// Time for which a block is used. Replicas forget ids in the order of their issue, so an old one leaves less time for retries.
const FRESH_FOR: Duration = Duration::from_millis(250);

/// An id, and for a user the proof that it may use it.
pub(crate) type Issued = (RequestId, Option<SignedBlock>);

/// The current block of each database. Tasks queue at the lock while one of them fetches the next.
#[derive(Default)]
pub(crate) struct Ids(Mutex<HashMap<DatabaseId, Block>>);

struct Block {
    /// `None` if the node has no ids for the database.
    first: Option<RequestId>,
    signed: Option<SignedBlock>,
    used: u64,
    received: Instant,
}

impl Block {
    fn is_usable(&self) -> bool {
        self.used < BLOCK && self.received.elapsed() < FRESH_FOR
    }

    fn take(&mut self) -> Option<Issued> {
        let mut id = self.first?;
        id.number += self.used;
        self.used += 1;
        Some((id, self.signed))
    }
}

impl Ids {
    /// Returns an unused id, after asking the node for more if necessary.
    pub(crate) async fn next(
        &self,
        queue: &Queue,
        database: DatabaseId,
    ) -> Result<Option<Issued>, Lost> {
        let mut blocks = self.0.lock().await;
        if let Some(block) = blocks.get_mut(&database).filter(|it| it.is_usable()) {
            return Ok(block.take());
        }
        let answer = queue.call(&issue_call(database)).await?;
        let body = answer.await.map_err(|_| Lost::Broken)??;
        let mut block = Block {
            first: read_issued(&body),
            signed: SignedBlock::decode(&body),
            used: 0,
            received: Instant::now(),
        };
        let id = block.take();
        blocks.insert(database, block);
        Ok(id)
    }
}
