//! Scans of the keyspace: `SCAN`, `KEYS`, `RANDOMKEY`, `DBSIZE`.
//!
//! They lock one partition at a time, for a slice of its keys, and let other tasks run in between. A key that exists
//! during the whole scan is returned exactly once.

mod elements;
mod options;
mod random;
mod table;
mod walk;

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use coterie_executor::call::at_once;
use coterie_executor::clients::reply_memory::ReplyMemory;
use coterie_executor::cluster::time_limit::time_limit;
use coterie_executor::distributed::{await_prepared, may_have_prepared};
use coterie_executor::error::MOVING;
use coterie_executor::node::Node;
use coterie_executor::reply::{Refusal, Status, encoded, error, limit};
use coterie_executor::scatter::whole_partitions::WholePartitions;
use coterie_executor::scatter::{self, Share, replies_of};
use coterie_executor::session::Origin;
use coterie_executor::{CommandError, Control, Deferred, Walked};
use coterie_protocol::text::glob::{self, Case};
use coterie_protocol::text::parse_i64;
use coterie_protocol::{DatabaseId, OwnedRequest, PartitionId, ReplyWriter, RespVersion, frame};
use coterie_store::{ConsistencyMode, Entry, View};
use tokio::time::Instant;

use crate::value::kind_name;
use walk::{Cursor, Turn, Walk};

pub use elements::{element_cursor, elements};
pub use options::ScanOptions;
pub use table::COMMANDS;
pub use walk::parse_cursor;

/// Maximum number of keys visited under one lock.
const SLICE: usize = 256;
/// Maximum number of steps of one `SCAN` for each requested key, like Redis' limit on buckets. A step visits a slice of
/// a partition.
const STEPS_PER_KEY: usize = 10;
/// Minimum of that limit, so that a small or empty database takes one call, or few.
const STEPS_MIN: usize = 1024;
/// Maximum number of times that one `SCAN` goes on at a leader without having found a key.
const HOPS_MAX: usize = 256;

/// Conditions for the keys that a scan returns.
struct Filter {
    /// Pattern of names; `None` for every name.
    pattern: Option<Vec<u8>>,
    /// Name of a type; `None` for every type.
    kind: Option<Vec<u8>>,
}

impl Filter {
    fn new(pattern: &[u8]) -> Self {
        Filter {
            pattern: (pattern != b"*").then(|| pattern.to_vec()),
            kind: None,
        }
    }

    fn accepts(&self, entry: &Entry) -> bool {
        let matches = |pattern: &Vec<u8>| glob::matches(pattern, entry.key(), Case::Sensitive);
        let is_kind = |kind: &Vec<u8>| kind.eq_ignore_ascii_case(kind_name(entry).as_bytes());
        self.kind.as_ref().is_none_or(is_kind) && self.pattern.as_ref().is_none_or(matches)
    }
}

fn keys(control: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let (limit, resp) = (limit_of(control), control.session.origin.resp);
    answer(control, keys_here, move |shares| {
        ready(concatenate(replies_of(shares), resp, limit))
    })
}

fn keys_here(control: &Control<'_, '_>) -> Deferred {
    let limit = limit_of(control);
    let filter = Filter::new(control.request.arg(1));
    let walk = Walk::new(
        control,
        Cursor::START,
        control.session.request.partitions.clone(),
    );
    let resp = control.session.origin.resp;
    let memory = ReplyMemory::new(control.node.engine.working_memory());
    match control.transaction.as_deref() {
        Some(transaction) => at_once(names(walk.over(transaction), filter, resp, (limit, memory))),
        None => leased(control, asked(control), |data| {
            names(walk.over(data), filter, resp, (limit, memory))
        }),
    }
}

/// Returns the limit of a reply, in bytes. Within a transaction, it may go to a script instead of a client.
fn limit_of(control: &Control<'_, '_>) -> usize {
    let config = control.node.config.load();
    match control.transaction {
        Some(_) => limit::of_server(&config),
        None => limit::of_clients(&config),
    }
}

/// Returns the names of all keys that a filter accepts.
async fn names<V: View>(
    mut walk: Walk<V>,
    filter: Filter,
    resp: RespVersion,
    (limit, mut memory): (usize, ReplyMemory),
) -> Vec<u8> {
    let mut out = Vec::new();
    let mut reply = ReplyWriter::with_limit(&mut out, resp, limit).within(&mut memory);
    let start = reply.begin_array();
    let mut found = 0;
    let mut turn = Turn::begin();
    while !walk.is_over() && !reply.has_overflowed() {
        walk.step(SLICE, |entry| {
            if filter.accepts(entry) {
                reply.bulk(entry.key());
                found += 1;
            }
        });
        turn.end_if_long().await;
    }
    reply.end_array(start, found);
    match reply.has_overflowed() {
        true => limit::overflow_error(resp, &mut memory),
        false => out,
    }
}

fn scan(control: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let cursor = Cursor::parse(walk::checked_cursor(control.node, control.request.arg(1))?)?;
    let options = ScanOptions::parse(control.request, 2, None)?;
    let filter = Filter {
        pattern: options.pattern.map(<[u8]>::to_vec),
        kind: options.kind.map(<[u8]>::to_vec),
    };
    let slice = Slice {
        memory: ReplyMemory::new(control.node.engine.working_memory()),
        count: options.count,
        limit: limit_of(control),
        filter,
        whole: WholePartitions::new(control.node, &control.session.origin),
        node: control.transaction.is_none().then(|| control.node.clone()),
        resp: control.session.origin.resp,
    };
    let asked = scatter::scanned(control.node, control.session);
    let walk = Walk::new(control, cursor, asked.clone());
    let replication = control.node.replication();
    let replication = replication.filter(|it| it.is_clustered());
    let database = control.session.origin.database;
    if let Some(partition) = walk.partition()
        && replication
            .is_some_and(|it| it.mode_of(partition, database) == ConsistencyMode::Linearizable)
        && !control.session.origin.forwarded
        && control.transaction.is_none()
    {
        let (node, origin) = (control.node.clone(), control.session.origin.clone());
        let request = OwnedRequest::from(control.request);
        let own = leads_all(control).then(|| scan_here(control, slice, walk));
        return Ok(Box::pin(over_leaders(
            node, origin, partition, asked, request, own,
        )));
    }
    if let Some(partition) = slice.elsewhere(&walk) {
        if control.session.origin.forwarded && !control.session.request.is_relayed {
            return Err(MOVING);
        }
        let (node, origin) = (control.node.clone(), control.session.origin.clone());
        let request = OwnedRequest::from(control.request);
        return Ok(Box::pin(scatter::where_it_is(
            node, origin, partition, asked, request,
        )));
    }
    Ok(scan_here(control, slice, walk))
}

fn scan_here(control: &Control<'_, '_>, slice: Slice, walk: Walk<()>) -> Deferred {
    match control.transaction.as_deref() {
        Some(transaction) => at_once(slice.of(walk.over(transaction))),
        None => leased(control, walk.partition().into_iter().collect(), |data| {
            slice.of(walk.over(data))
        }),
    }
}

/// Has the leaders of partitions continue a scan, one after the other, until one finds a key or the scan is over. This node's
/// `own` attempt comes first.
async fn over_leaders(
    node: Arc<Node>,
    origin: Origin,
    mut partition: PartitionId,
    asked: Option<Arc<[PartitionId]>>,
    mut request: OwnedRequest,
    mut own: Option<Deferred>,
) -> Vec<u8> {
    let mut left = HOPS_MAX;
    loop {
        let reply = match own_reply(own.take()).await {
            Some(reply) => reply,
            None => {
                let (node, origin, sent) = (node.clone(), origin.clone(), request.clone());
                Box::pin(scatter::where_it_is(
                    node,
                    origin,
                    partition,
                    asked.clone(),
                    sent,
                ))
                .await
            }
        };
        left -= 1;
        let Some((next, text)) = cursor_without_keys(&reply).filter(|_| left > 0) else {
            return reply;
        };
        let mut words: Vec<&[u8]> = request.request().iter().collect();
        words[1] = text;
        let next_request = OwnedRequest::new(&words);
        (partition, request) = (next, next_request);
    }
}

/// Returns where a scan goes on that has found nothing so far: its partition, and the cursor. `None` if it has, or is over.
fn cursor_without_keys(reply: &[u8]) -> Option<(PartitionId, &[u8])> {
    if !reply.ends_with(b"*0\r\n") {
        return None;
    }
    let parts = frame::elements(reply)?;
    let [cursor, b"*0\r\n"] = parts[..] else {
        return None;
    };
    let text = cursor.split(|byte| *byte == b'\n').nth(1)?;
    let text = text.strip_suffix(b"\r")?;
    let cursor = Cursor::parse(text).ok()?;
    (cursor != Cursor::START).then(|| (cursor.partition(), text))
}

/// Parameters of one `SCAN`.
struct Slice {
    memory: ReplyMemory,
    count: usize,
    /// Limit of the reply, in bytes.
    limit: usize,
    filter: Filter,
    /// Which node answers for each partition; `None` if this node answers for all.
    whole: Option<WholePartitions>,
    /// This node, unless the scan is part of a transaction.
    node: Option<Arc<Node>>,
    resp: RespVersion,
}

impl Slice {
    /// Returns the partition that a scan has reached if another node answers for it. A cursor is in one partition: the
    /// node that answers for it continues the scan, up to the next partition of another node.
    fn elsewhere<V>(&self, walk: &Walk<V>) -> Option<PartitionId> {
        let partition = walk.partition()?;
        let whole = self.whole.as_ref();
        whole.filter(|it| !it.is_here(partition)).map(|_| partition)
    }

    /// Returns whether the scan may enter a partition only in its next call, which waits for prepared transactions there.
    fn ends_before(&self, partition: Option<PartitionId>) -> bool {
        (self.node.as_ref().zip(partition)).is_some_and(|(node, id)| may_have_prepared(node, id))
    }

    async fn of<V: View>(mut self, mut walk: Walk<V>) -> Vec<u8> {
        let mut elements = Vec::new();
        let mut memory = std::mem::take(&mut self.memory);
        let mut names =
            ReplyWriter::with_limit(&mut elements, self.resp, self.limit).within(&mut memory);
        let mut found = 0;
        let mut left = self.count;
        let mut turn = Turn::begin();
        for _ in 0..self.count.saturating_mul(STEPS_PER_KEY).max(STEPS_MIN) {
            let before = walk.partition();
            let visited = walk.step(left.min(SLICE), |entry| {
                if self.filter.accepts(entry) {
                    names.bulk(entry.key());
                    found += 1;
                }
            });
            left = left.saturating_sub(visited);
            let is_held_up = || walk.partition() != before && self.ends_before(walk.partition());
            if left == 0 || walk.is_over() || self.elsewhere(&walk).is_some() || is_held_up() {
                break;
            }
            turn.end_if_long().await;
        }
        if names.has_overflowed() {
            return limit::overflow_error(self.resp, &mut memory);
        }
        limit::build(self.resp, self.limit, |reply| {
            reply.reserve(names.len() + 64);
            reply.array(2);
            reply.bulk_display(walk.cursor());
            reply.array(found);
            reply.append(&names);
        })
    }
}

/// Has a reply made from this node's data once it is sure that no other node has taken its partitions over (R8). It can't
/// do without those that are `needed`.
fn leased<F: Future<Output = Vec<u8>> + Send + 'static>(
    control: &Control<'_, '_>,
    needed: Vec<PartitionId>,
    reply: impl FnOnce(Arc<Walked>) -> F,
) -> Deferred {
    let data = Walked::new(control.node, &control.session.origin);
    let reply = reply(data.clone());
    let Some(whole) = WholePartitions::new(control.node, &control.session.origin) else {
        return Box::pin(reply);
    };
    let (asked, resp) = (asked(control), control.session.origin.resp);
    let (node, database) = (control.node.clone(), control.session.origin.database);
    Box::pin(async move {
        // In this order: a partition that this node has just lost takes no lease.
        let is_current = whole.confirm_leases(asked).await
            && (whole.accepts_stale() || outlast_prepared(&node, &needed, database).await)
            && whole.is_still_here(&needed);
        match is_current {
            true => data.confirm(reply.await).await,
            false => error(resp, &MOVING.to_line()),
        }
    })
}

/// Waits for prepared transactions (X13). Returns `false` in time for the node that asks to try again.
async fn outlast_prepared(node: &Node, partitions: &[PartitionId], database: DatabaseId) -> bool {
    let deadline = Instant::now() + time_limit(node, 0) / 4;
    let check = || (Instant::now() < deadline).then_some(()).ok_or(());
    let wait = await_prepared(
        node,
        partitions.iter().copied(),
        |id, _| id == database,
        check,
    );
    wait.await.is_ok()
}

/// Returns the partitions that a command covers.
fn asked(control: &Control<'_, '_>) -> Vec<PartitionId> {
    match &control.session.request.partitions {
        Some(asked) => asked.to_vec(),
        None => control.node.engine.store().ids().collect(),
    }
}

/// Returns the number of keys of a database in one partition.
fn keys_in(data: &impl View, id: PartitionId, database: DatabaseId) -> usize {
    let mut count = 0;
    data.look(id, database, &mut |partition| {
        count = partition
            .keyspace(database)
            .map_or(0, |keyspace| keyspace.len());
    });
    count
}

/// `DBSIZE`: expired keys count until they are removed, as in Redis.
fn dbsize(control: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let resp = control.session.origin.resp;
    answer(control, dbsize_here, move |shares| {
        let replies = replies_of(shares);
        ready(scatter::combine(&replies, resp, |it, sum| it.integer(sum)))
    })
}

fn dbsize_here(control: &Control<'_, '_>) -> Deferred {
    let resp = control.session.origin.resp;
    let (database, partitions) = (control.session.origin.database, asked(control));
    match control.transaction.as_deref() {
        Some(transaction) => at_once(size(transaction, database, partitions, resp)),
        None => leased(control, asked(control), |data| {
            size(data, database, partitions, resp)
        }),
    }
}

async fn size<V: View>(
    data: V,
    database: DatabaseId,
    partitions: Vec<PartitionId>,
    resp: RespVersion,
) -> Vec<u8> {
    let sizes = partitions.iter().map(|id| keys_in(&data, *id, database));
    let total: usize = sizes.sum();
    encoded(resp, |reply| reply.integer(total as i64))
}

/// Answers a command from the data `here` if that is all it covers, and otherwise by combining the replies of several nodes.
fn answer<F: Future<Output = Vec<u8>> + Send + 'static>(
    control: &Control<'_, '_>,
    here: fn(&Control<'_, '_>) -> Deferred,
    combine: impl FnOnce(Vec<Share>) -> F + Send + 'static,
) -> Result<Deferred, CommandError> {
    let Some(shares) = spread(control)? else {
        return Ok(here(control));
    };
    let own = leads_all(control).then(|| here(control));
    Ok(Box::pin(async move {
        match own_reply(own).await {
            Some(reply) => reply,
            None => combine(shares.await).await,
        }
    }))
}

/// Returns whether a command covers all partitions, and this node leads their group.
fn leads_all(control: &Control<'_, '_>) -> bool {
    let whole = WholePartitions::new(control.node, &control.session.origin);
    whole.is_some_and(|it| it.leads_group())
        && scatter::asked_for(control.node, control.session).is_none()
}

/// Returns the reply of this node's own attempt; `None` if there is none, or if the node may have been deposed meanwhile.
async fn own_reply(attempt: Option<Deferred>) -> Option<Vec<u8>> {
    Some(attempt?.await).filter(|reply| Status::of(reply) != Status::Refused(Refusal::WrongNode))
}

/// Executes the command on nodes that together hold all partitions it covers. `None` if there are no other nodes, or if
/// the request came from one of them.
///
/// # Errors
/// The request came from another node, and this one no longer leads all partitions that it names.
fn spread(
    control: &Control<'_, '_>,
) -> Result<Option<impl Future<Output = Vec<Share>> + Send + use<>>, CommandError> {
    if !control
        .node
        .replication()
        .is_some_and(|it| it.is_clustered())
// A script gets here only with all partitions locked, at their leader.
|| control.transaction.is_some()
    {
        return Ok(None);
    }
    if let Some(partitions) = &control.session.request.partitions {
        let whole = WholePartitions::new(control.node, &control.session.origin);
        if whole.is_none_or(|whole| whole.are_here(partitions)) {
            return Ok(None);
        }
        if !control.session.request.is_relayed {
            return Err(MOVING);
        }
    }
    let (node, mut origin) = (control.node.clone(), control.session.origin.clone());
    // What is passed on is sent as if it were this node's own.
    origin.forwarded = false;
    let asked = scatter::asked_for(&node, control.session);
    let request = OwnedRequest::from(control.request);
    Ok(Some(async move {
        scatter::gather(&node, &origin, asked, request, None, Duration::ZERO).await
    }))
}

/// Returns one array with the elements of several, or the first error.
fn concatenate(replies: Vec<Vec<u8>>, resp: RespVersion, limit: usize) -> Vec<u8> {
    let mut elements = Vec::new();
    let mut count = 0;
    for reply in &replies {
        let head = reply.iter().position(|byte| *byte == b'\n');
        let length = head.and_then(|end| parse_i64(reply.get(1..end - 1)?));
        let (Some(end), Some(length), Some(b'*')) = (head, length, reply.first()) else {
            return reply.clone();
        };
        count += length.max(0) as usize;
        elements.push(&reply[end + 1..]);
    }
    limit::build(resp, limit, |reply| {
        reply.array(count);
        elements.iter().for_each(|part| reply.raw(part));
    })
}
