//! `RANDOMKEY`: chooses a node, a partition and a key, each in proportion to its number of keys.

use std::sync::Arc;

use coterie_executor::call::at_once;
use coterie_executor::node::Node;
use coterie_executor::reply::encoded;
use coterie_executor::scatter::{self, Share};
use coterie_executor::session::Origin;
use coterie_executor::{CommandError, Control, Deferred};
use coterie_protocol::text::parse_i64;
use coterie_protocol::{DatabaseId, OwnedRequest, PartitionId, RespVersion};
use coterie_store::View;
use futures_util::future::join_all;

use super::walk::{Cursor, Turn, Walk};
use super::{SLICE, answer, asked, keys_in, leased};

/// Number of random keys that may turn out to be expired before `RANDOMKEY` searches for any live key.
const RANDOM_TRIES: usize = 100;

pub(super) fn randomkey(control: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    // The user needs no permission to count keys.
    let (node, mut origin) = (control.node.clone(), control.session.origin.internal());
    origin.forwarded = false;
    answer(control, randomkey_here, move |shares| async move {
        any_of(&node, &origin, shares).await
    })
}

fn randomkey_here(control: &Control<'_, '_>) -> Deferred {
    let choice = Choice {
        database: control.session.origin.database,
        now_ms: control.now_ms,
        partitions: asked(control),
        resp: control.session.origin.resp,
    };
    let walk = Walk::new(
        control,
        Cursor::START,
        control.session.request.partitions.clone(),
    );
    match control.transaction.as_deref() {
        Some(transaction) => at_once(choice.of(transaction, walk.over(transaction))),
        None => leased(control, asked(control), |data| {
            choice.of(data.clone(), walk.over(data))
        }),
    }
}

/// Parameters of `RANDOMKEY`.
struct Choice {
    database: DatabaseId,
    now_ms: u64,
    partitions: Vec<PartitionId>,
    resp: RespVersion,
}

impl Choice {
    async fn of<V: View>(self, data: V, mut walk: Walk<V>) -> Vec<u8> {
        let mut turn = Turn::begin();
        let mut key = None;
        for _ in 0..RANDOM_TRIES {
            match self.sample(&data) {
                Sample::Empty => walk.end(),
                Sample::Expired => {}
                Sample::Live(live) => key = Some(live),
            }
            if key.is_some() || walk.is_over() {
                break;
            }
            turn.end_if_long().await;
        }
        // Nearly all keys have expired but were not removed yet: any live one will do.
        while key.is_none() && !walk.is_over() {
            walk.step(SLICE, |entry| key = Some(entry.key().to_vec()));
            turn.end_if_long().await;
        }
        encoded(self.resp, |reply| match key {
            Some(key) => reply.bulk(&key),
            None => reply.null(),
        })
    }

    /// Chooses a partition, weighted by its number of keys, and a random key in it.
    fn sample(&self, data: &impl View) -> Sample {
        let size = |id: &PartitionId| keys_in(data, *id, self.database);
        let sizes: Vec<usize> = self.partitions.iter().map(size).collect();
        let Some(chosen) = weighted_index(&sizes) else {
            return Sample::Empty;
        };
        let mut sample = Sample::Expired;
        data.look(self.partitions[chosen], self.database, &mut |partition| {
            if let Some(keyspace) = partition.keyspace(self.database) {
                keyspace.sample(rand::random(), 1, false, |entry| {
                    if !entry.is_expired(self.now_ms) && !entry.is_lapsed(self.now_ms) {
                        sample = Sample::Live(entry.key().to_vec());
                    }
                });
            }
        });
        sample
    }
}

/// Returns a random index, each in proportion to its size. `None` if all are 0.
fn weighted_index(sizes: &[usize]) -> Option<usize> {
    let total: usize = sizes.iter().sum();
    let (rank, mut passed) = (rand::random_range(0..total.max(1)), 0);
    sizes.iter().position(|size| {
        passed += size;
        rank < passed
    })
}

/// Result of choosing a random key.
enum Sample {
    /// The database has no keys.
    Empty,
    /// The key has expired or was just deleted.
    Expired,
    /// Name of a live key.
    Live(Vec<u8>),
}

/// Returns the random key of one share, weighted by their numbers of keys, or the first error.
async fn any_of(node: &Arc<Node>, origin: &Origin, mut shares: Vec<Share>) -> Vec<u8> {
    if let Some((_, error)) = shares.iter().find(|it| it.1.starts_with(b"-")) {
        return error.clone();
    }
    let null = encoded(origin.resp, |reply| reply.null());
    shares.retain(|it| it.1 != null);
    if shares.len() < 2 {
        return shares.pop().map_or(null, |it| it.1);
    }
    let counts = Vec::from_iter(shares.iter().map(|it| keys_of(node, origin, &it.0)));
    let chosen = weighted_index(&join_all(counts).await);
    shares.swap_remove(chosen.unwrap_or(0)).1
}

/// Returns the number of keys in some partitions of the cluster, without those for which no node answers.
async fn keys_of(node: &Arc<Node>, origin: &Origin, partitions: &[PartitionId]) -> usize {
    let request = OwnedRequest::new(&["DBSIZE"]);
    let replies = scatter::everywhere(node, origin, Some(partitions.into()), request, None).await;
    let count = |reply: &Vec<u8>| parse_i64(reply.strip_prefix(b":")?.trim_ascii_end());
    replies.iter().filter_map(count).sum::<i64>() as usize
}
