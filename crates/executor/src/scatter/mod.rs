//! Executes commands that span partitions in a cluster: splits them, executes each part where its data is, and combines
//! the replies.

pub(crate) mod flush;
pub mod whole_partitions;

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use coterie_base::databases::Databases;
use coterie_base::lock::Mutex;
use coterie_protocol::text::parse_i64;
use coterie_protocol::{
    Epoch, OwnedRequest, PartitionId, ReplyWriter, Request, RespVersion, frame,
};
use coterie_replication::{Operation, Peer, Replication};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::call::size::request_bytes;
use crate::cluster::masters::{own_share, scanned_share};
use crate::cluster::time_limit::{time_limit, tolerance};
use crate::forward::linearizable::ELECTED_WITHIN;
use crate::forward::time_limit::answer_within;
use crate::node::Node;
use crate::reply::limit::{self, Budget};
use crate::reply::{OK, Refusal, Reply, Status, WRITE_UNKNOWN, encoded, error};
use crate::routing::leader::have_majorities;
use crate::session::{Origin, Session};
use crate::spec::{CommandSpec, Flags, Parts};
use crate::{CommandError, Deferred, execute_one};
use flush::Pass;
use whole_partitions::{WholePartitions, needs_leader};

/// Number of attempts to execute a part whose node has failed, unless a majority is electing another leader.
const TRIES: u32 = 30;
/// Pause before such a part is tried on another node.
const RETRY_AFTER: Duration = Duration::from_millis(20);
/// Reply to a part that no node has answered.
const NOT_ANSWERED: &[u8] =
    b"CLUSTERDOWN Not enough replicas can be reached to answer for all keys.";

/// The attempts to find the nodes that answer for some partitions.
#[derive(Default)]
struct Retries {
    failed: u32,
    first_failure: Option<Instant>,
}

impl Retries {
    /// Waits for the next attempt; `false` if there is none. The client's own node outlasts an election, as for a command
    /// with keys. A relay must not: its flush could take effect after the client was told that it may have failed.
    async fn next(&mut self, node: &Node, origin: &Origin, partitions: &[PartitionId]) -> bool {
        self.failed += 1;
        let since = *self.first_failure.get_or_insert_with(Instant::now);
        let is_stalled = |id: &PartitionId| node.replication().is_some_and(|it| it.is_stalled(*id));
        let may_succeed = self.failed < TRIES
            || !origin.forwarded
                && origin.client.is_patient()
                && since.elapsed() < ELECTED_WITHIN + tolerance(node)
                && !partitions.iter().any(is_stalled)
                && have_majorities(node, partitions.iter().copied());
        if may_succeed {
            tokio::time::sleep(RETRY_AFTER).await;
        }
        may_succeed
    }
}

/// Returns the partitions that commands without keys cover in this session, in order; `None` for all.
pub fn asked_for(node: &Node, session: &Session) -> Option<Arc<[PartitionId]>> {
    covered(session, || own_share(node))
}

/// The same for `SCAN` and flushes.
pub fn scanned(node: &Node, session: &Session) -> Option<Arc<[PartitionId]>> {
    covered(session, || scanned_share(node))
}

fn covered(
    session: &Session,
    for_clients: impl FnOnce() -> Option<Arc<[PartitionId]>>,
) -> Option<Arc<[PartitionId]>> {
    let is_client = !session.origin.proxied && !session.origin.forwarded;
    let asked = session.request.partitions.clone();
    asked.or_else(|| is_client.then(for_clients).flatten())
}

/// Executes a command that concerns several partitions.
///
/// # Errors
/// The arguments are invalid.
pub fn parts(
    node: &Arc<Node>,
    session: &Session,
    spec: &CommandSpec,
    request: Request<'_>,
) -> Result<Deferred, CommandError> {
    if let Parts::Cleared { everything } = spec.parts {
        return flush::begin(node, session, request, everything);
    }
    let (split, writes) = (
        Split::new(node, spec, request)?,
        spec.flags.contains(Flags::WRITE),
    );
    // Each partition records ids by itself, so the parts can share one.
    let operation = session.request.operation.clone();
    Ok(Box::pin(execute_split(
        node.clone(),
        session.origin.clone(),
        operation,
        split,
        writes,
    )))
}

/// A command with keys in several partitions, as one command for each partition.
pub(crate) struct Split {
    pub requests: Vec<OwnedRequest>,
    parts: Parts,
    /// For each request, the indices of its keys in the whole command.
    places: Vec<Vec<usize>>,
    /// See [`first_places`]. Only for replies with a value for each key.
    firsts: Option<Vec<usize>>,
}

impl Split {
    pub fn new(node: &Node, spec: &CommandSpec, words: Request<'_>) -> Result<Self, CommandError> {
        // `step` is the number of arguments for each key, the key included.
        let (step, parts) = (spec.keys.step(), spec.parts);
        // Every part gets the arguments that follow the keys.
        let end = spec.keys.positions(words).range.end;
        if !(end - 1).is_multiple_of(step) {
            return Err(CommandError::Arity(spec.name.into()));
        }
        let mut places: BTreeMap<PartitionId, Vec<usize>> = BTreeMap::new();
        // A key that is named again is read once, or every part could be as large as the limit.
        let firsts = (parts == Parts::Values).then(|| match spec.flags.is_write() {
            true => (1..end).step_by(step).collect(),
            false => first_places(words, end),
        });
        for index in (1..end).step_by(step) {
            if firsts
                .as_ref()
                .is_none_or(|firsts| firsts[(index - 1) / step] == index)
            {
                let partition = node.engine.store().partition_of(words.arg(index));
                places.entry(partition).or_default().push(index);
            }
        }
        let requests = places.values().map(|indexes| {
            let mut arguments = vec![words.name()];
            for &index in indexes {
                arguments.extend((index..index + step).map(|index| words.arg(index)));
            }
            arguments.extend(words.iter().skip(end));
            OwnedRequest::new(&arguments)
        });
        Ok(Split {
            requests: requests.collect(),
            parts,
            places: places.into_values().collect(),
            firsts,
        })
    }

    /// Combines the replies to the requests.
    pub fn join(self, replies: Vec<Vec<u8>>, resp: RespVersion, limit: usize) -> Vec<u8> {
        if let Some(firsts) = self.firsts {
            return put_in_order(
                &Vec::from_iter(self.places.into_iter().zip(replies)),
                &firsts,
                resp,
                limit,
            );
        }
        combine(&replies, resp, |reply, sum| match self.parts {
            Parts::Done => reply.ok(),
            _ => reply.integer(sum),
        })
    }
}

/// Executes the parts of a command independently of each other.
async fn execute_split(
    node: Arc<Node>,
    origin: Origin,
    operation: Option<Operation>,
    mut split: Split,
    writes: bool,
) -> Vec<u8> {
    let limit = limit::of_clients(&node.config.load());
    let replies: Arc<Mutex<Budget>> = Arc::new(Mutex::new(Budget::new(limit)));
    let mut tasks = JoinSet::new();
    for (index, part) in split.requests.drain(..).enumerate() {
        let (node, mut session) = (node.clone(), Session::for_part(origin.clone()));
        session.request.operation.clone_from(&operation);
        let replies = replies.clone();
        tasks.spawn(async move {
            let reply = execute_one(&node, &mut session, &part).await;
            (index, replies.lock().admit(reply.bytes))
        });
    }
    let replies: Vec<_> = BTreeMap::from_iter(tasks.join_all().await)
        .into_values()
        .collect();
    doubt(&replies, origin.resp)
        .filter(|_| writes)
        .unwrap_or_else(|| split.join(replies, origin.resp, limit))
}

/// Returns, for each argument between the name and `end`, the index at which it first occurs.
fn first_places(request: Request<'_>, end: usize) -> Vec<usize> {
    let mut seen = hashbrown::HashMap::new();
    (1..end)
        .map(|index| *seen.entry(request.arg(index)).or_insert(index))
        .collect()
}

/// Merges the parts' values into one array, in the order of `places`. Returns a part's reply instead if it is an error.
fn put_in_order(
    parts: &[(Vec<usize>, Vec<u8>)],
    places: &[usize],
    resp: RespVersion,
    limit: usize,
) -> Vec<u8> {
    let mut values: BTreeMap<usize, &[u8]> = BTreeMap::new();
    for (places, reply) in parts {
        match frame::elements(reply) {
            Some(elements) if elements.len() == places.len() => {
                values.extend(places.iter().copied().zip(elements));
            }
            _ => return reply.clone(),
        }
    }
    limit::build(resp, limit, |reply| {
        reply.array(places.len());
        places.iter().for_each(|place| reply.raw(values[place]));
    })
}

/// Returns the error for a write that only some of the nodes have executed, or may have. `None` if all have, or none.
pub(crate) fn doubt(replies: &[Vec<u8>], resp: RespVersion) -> Option<Vec<u8>> {
    let is_error = |reply: &&Vec<u8>| Status::of(reply) != Status::Applied;
    let failed = replies.iter().filter(is_error).count();
    let unknown = replies
        .iter()
        .any(|reply| Status::of(reply) == Status::Unknown);
    let is_partial = failed > 0 && failed < replies.len();
    (unknown || is_partial).then(|| error(resp, WRITE_UNKNOWN))
}

/// Combines replies into one: the first error, if there is one, or else what `write` makes of the sum of all integers.
pub fn combine(
    replies: &[Vec<u8>],
    resp: RespVersion,
    write: impl FnOnce(&mut ReplyWriter<'_>, i64),
) -> Vec<u8> {
    let mut sum = 0;
    for reply in replies {
        match reply.split_first() {
            Some((b'-', _)) => return reply.clone(),
            Some((b':', line)) => sum += parse_i64(line.trim_ascii_end()).unwrap_or(0),
            _ => {}
        }
    }
    encoded(resp, |reply| write(reply, sum))
}

/// Executes a request on nodes that together hold its partitions, on each for its share. Returns their replies. The `pass`
/// of a flush is not sent again if a node does not reply: clients may have written since.
pub async fn everywhere(
    node: &Arc<Node>,
    origin: &Origin,
    asked: Option<Arc<[PartitionId]>>,
    request: OwnedRequest,
    pass: Option<Arc<Pass>>,
) -> Vec<Vec<u8>> {
    replies_of(gather(node, origin, asked, request, pass, Duration::ZERO).await)
}

/// The same for a read that may take this much longer at each node. A node that has failed is not waited for.
pub async fn everywhere_within(
    node: &Arc<Node>,
    origin: &Origin,
    asked: Option<Arc<[PartitionId]>>,
    request: OwnedRequest,
    patience: Duration,
) -> Vec<Vec<u8>> {
    replies_of(gather(node, origin, asked, request, None, patience).await)
}

/// Some partitions, and the reply for them.
pub type Share = (Vec<PartitionId>, Vec<u8>);

pub fn replies_of(shares: Vec<Share>) -> Vec<Vec<u8>> {
    shares.into_iter().map(|it| it.1).collect()
}

/// The same as [`everywhere`], with the partitions that each reply covers.
pub async fn gather(
    node: &Arc<Node>,
    origin: &Origin,
    asked: Option<Arc<[PartitionId]>>,
    request: OwnedRequest,
    pass: Option<Arc<Pass>>,
    patience: Duration,
) -> Vec<Share> {
    let Some(replication) = node.replication() else {
        return Vec::new();
    };
    let all = || node.engine.store().ids().collect();
    let mut left: Vec<PartitionId> = asked.map_or_else(all, |asked| asked.to_vec());
    let (mut replies, mut retries) = (Vec::new(), Retries::default());
    // However few its attempts were, a relay must not go on with a flush for which the client may have an error by now.
    let (is_relayed_flush, began) = (pass.is_some() && origin.forwarded, Instant::now());
    let is_late = || is_relayed_flush && began.elapsed() > RETRY_AFTER * TRIES;
    loop {
        let shares = share_out(node, replication, origin, pass.clone(), &left);
        left.retain(|_| shares.is_none());
        let mut tasks = JoinSet::new();
        for (peer, partitions) in shares.into_iter().flatten() {
            tasks.spawn(execute_share(
                node.clone(),
                origin.clone(),
                (request.clone(), patience),
                pass.clone(),
                peer,
                partitions,
            ));
        }
        for (partitions, reply) in tasks.join_all().await {
            match reply {
                Some(reply)
                    if let Some(count) = reply.cleared_partitions()
                        && let Some((cleared, others)) = partitions.split_at_checked(count) =>
                {
                    replies.push((cleared.to_vec(), OK.to_vec()));
                    left.extend(others);
                }
                Some(reply) if reply.status != Status::Refused(Refusal::WrongNode) => {
                    replies.push((partitions, reply.bytes))
                }
                None if pass.is_some() => {
                    replies.push((partitions, error(origin.resp, WRITE_UNKNOWN)))
                }
                _ => left.extend(partitions),
            }
        }
        if left.is_empty() {
            return replies;
        }
        left.sort_unstable();
        if !retries.next(node, origin, &left).await || is_late() {
            replies.push((left, error(origin.resp, NOT_ANSWERED)));
            return replies;
        }
    }
}

/// Executes a request that concerns one whole partition on a node that can answer for it. The request may concern
/// others of the `asked` partitions, too.
pub async fn where_it_is(
    node: Arc<Node>,
    origin: Origin,
    partition: PartitionId,
    asked: Option<Arc<[PartitionId]>>,
    request: OwnedRequest,
) -> Vec<u8> {
    let mut retries = Retries::default();
    loop {
        let peer = WholePartitions::new(&node, &origin).and_then(|whole| whole.peer(partition));
        if let Some(peer) = peer
            && let Some(reply) = execute_on(
                &node,
                &origin,
                (&request, Duration::ZERO),
                None,
                &peer,
                asked.as_deref(),
            )
            .await
            && reply.status != Status::Refused(Refusal::WrongNode)
        {
            return reply.bytes;
        }
        if !retries.next(&node, &origin, &[partition]).await {
            return error(origin.resp, NOT_ANSWERED);
        }
    }
}

/// Distributes partitions over the nodes that answer for them. `None` if a partition has no live replica.
fn share_out(
    node: &Arc<Node>,
    replication: &Replication,
    origin: &Origin,
    pass: Option<Arc<Pass>>,
    partitions: &[PartitionId],
) -> Option<Vec<(Arc<Peer>, Vec<PartitionId>)>> {
    let whole = WholePartitions::new(node, origin).map(|whole| whole.clearing(pass));
    if let (Some(whole), Some(&any)) = (&whole, partitions.first())
        && whole.has_one_leader(any)
    {
        return Some(vec![(whole.peer(any)?, partitions.to_vec())]);
    }
    let own = replication.peers.own();
    let mut shares: BTreeMap<usize, (Arc<Peer>, Vec<PartitionId>)> = BTreeMap::new();
    for &partition in partitions {
        let peer = match &whole {
            Some(whole) => whole.peer(partition)?,
            None => own.clone(),
        };
        let share = shares
            .entry(peer.index)
            .or_insert_with(|| (peer, Vec::new()));
        share.1.push(partition);
    }
    Some(shares.into_values().collect())
}

async fn execute_share(
    node: Arc<Node>,
    origin: Origin,
    (request, patience): (OwnedRequest, Duration),
    pass: Option<Arc<Pass>>,
    peer: Arc<Peer>,
    partitions: Vec<PartitionId>,
) -> (Vec<PartitionId>, Option<Reply>) {
    let pass = pass.as_deref();
    let reply = execute_on(
        &node,
        &origin,
        (&request, patience),
        pass,
        &peer,
        Some(&partitions),
    )
    .await;
    (partitions, reply)
}

/// Executes a request on this node or another one; `None` if that one does not reply.
async fn execute_on(
    node: &Arc<Node>,
    origin: &Origin,
    (request, patience): (&OwnedRequest, Duration),
    pass: Option<&Pass>,
    peer: &Peer,
    partitions: Option<&[PartitionId]>,
) -> Option<Reply> {
    let mut session = Session::for_part(origin.clone());
    let spared = pass.map(|pass| pass.spared.clone()).unwrap_or_default();
    if peer.index == 0 {
        session.request.spared = spared;
        session.request.partitions = partitions.map(Into::into);
        session.origin.forwarded = true;
        return Some(Box::pin(execute_one(node, &mut session, request)).await);
    }
    let replication = node.replication();
    let epoch = replication.map_or(Epoch::default(), |replication| replication.routes().epoch);
    let leads = |partition: &PartitionId| {
        replication.is_some_and(|it| {
            !needs_leader(it, *partition, origin.database, pass) || it.is_leader(*partition, peer)
        })
    };
    let partitions_led = partitions.is_none_or(|partitions| partitions.iter().all(leads));
    session.request.is_relayed = !partitions_led && !origin.forwarded;
    let count = node.engine.store().layout().count();
    let bits = partitions.map_or_else(Vec::new, |partitions| to_bits(partitions, count, &spared));
    let limit = time_limit(node, request_bytes(request.request()));
    let answer = crate::forward::send(
        peer,
        &session,
        epoch,
        node.now_ms(),
        &bits,
        None,
        request.request(),
    );
    let (mut answer, began) = (pin!(answer), Instant::now());
    let reply = loop {
        let reply = answer_within(limit, peer, &mut answer).await;
        if reply.is_some() || !peer.is_live() || began.elapsed() >= patience {
            break reply;
        }
    };
    reply
        .and_then(Result::ok)
        .map(|reply| Reply::new(reply.to_vec()))
}

/// Encodes a set of partitions as a bitmap. Databases that a flush spares follow behind the bits of all `count`
/// partitions.
fn to_bits(partitions: &[PartitionId], count: u16, spared: &Databases) -> Vec<u8> {
    let mut bits = Vec::new();
    for partition in partitions {
        let byte = partition.index() / 8;
        if bits.len() <= byte {
            bits.resize(byte + 1, 0);
        }
        bits[byte] |= 1 << (partition.index() % 8);
    }
    if !spared.is_empty() {
        bits.resize(usize::from(count.div_ceil(8)), 0);
        spared.encode(&mut bits);
    }
    bits
}

/// Decodes a bitmap of partitions. Numbers from `count` on are ignored.
pub fn from_bits(bits: &[u8], count: u16) -> Vec<PartitionId> {
    (0..count)
        .filter(|number| {
            let byte = bits.get(usize::from(number / 8)).copied().unwrap_or(0);
            byte & 1 << (number % 8) != 0
        })
        .map(PartitionId)
        .collect()
}

/// Decodes the databases that a flush spares, from behind a bitmap of `count` partitions.
pub fn spared_from_bits(bits: &[u8], count: u16) -> Databases {
    let behind = bits.get(usize::from(count.div_ceil(8))..);
    let decoded = behind.and_then(Databases::decode);
    decoded.map(|(spared, _)| spared).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use coterie_protocol::DatabaseId;

    use super::*;

    #[test]
    fn spared_databases_do_not_change_which_partitions_are_read() {
        let some: Databases = [0, 70].into_iter().map(DatabaseId).collect();
        for count in [1, 8, 9, 256] {
            for spared in [Databases::default(), some.clone()] {
                let bits = to_bits(&[PartitionId(0)], count, &spared);
                assert_eq!(from_bits(&bits, count), [PartitionId(0)]);
                assert_eq!(spared_from_bits(&bits, count), spared);
            }
        }
    }
}
