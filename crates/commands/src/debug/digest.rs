//! `DEBUG DIGEST` and `DIGEST-VALUE`: checksums of the data, independent of order, memory layout and restarts.

use std::collections::BTreeSet;

use coterie_engine::{Scope, Transaction};
use coterie_executor::call::at_once;
use coterie_executor::cold::unreadable;
use coterie_executor::node::Node;
use coterie_executor::{CommandError, CommandResult, Control, reply};
use coterie_protocol::{DatabaseId, PartitionId, ReplyWriter, RespVersion};
use coterie_store::value::cold::Wait;
use coterie_store::{Checksum, Entry, Partition, View};

use super::{Outcome, allow_reads, answer, peek};

/// Maximum number of entries hashed under one lock.
const SLICE_ENTRIES: usize = 64;

/// Adds an entry to a checksum, unless it has expired.
fn add(
    total: &mut Checksum,
    partition: &Partition,
    database: DatabaseId,
    entry: &Entry,
    now_ms: u64,
) -> CommandResult {
    if !entry.is_expired(now_ms) && !entry.is_lapsed(now_ms) {
        let entry = partition
            .resident(entry, Wait::Block)
            .map_err(|error| unreadable(entry.key(), error))?;
        total.add(
            Checksum::try_of_entry(database, &entry, now_ms)
                .map_err(|error| unreadable(entry.key(), error))?,
        );
    }
    Ok(())
}

/// Returns a checksum of the keys in a subpartition.
pub(super) fn digest_of_partition(partition: &Partition, now_ms: u64) -> Result<u64, CommandError> {
    let mut total = Checksum::default();
    for database in partition.databases() {
        let entries = partition.keyspace(database).into_iter();
        for entry in entries.flat_map(|keyspace| keyspace.iter()) {
            add(&mut total, partition, database, entry, now_ms)?;
        }
    }
    Ok(total.short())
}

/// `DEBUG DIGEST`: checksum of all databases. Concurrent changes may or may not be included.
pub(super) fn digest(call: &mut Control<'_, '_>) -> Outcome {
    let ids: Vec<PartitionId> = call.node.engine.store().ids().collect();
    let (now_ms, resp) = (call.now_ms, call.session.origin.resp);
    Ok(match call.transaction.as_deref() {
        Some(transaction) => at_once(digest_of_all(transaction, ids, now_ms, resp)),
        None if allow_reads(call)? => at_once(digest_of_all(call.node.clone(), ids, now_ms, resp)),
        None => Box::pin(digest_of_all(call.node.clone(), ids, now_ms, resp)),
    })
}

async fn digest_of_all(
    data: impl View,
    ids: Vec<PartitionId>,
    now_ms: u64,
    resp: RespVersion,
) -> Vec<u8> {
    let mut total = Checksum::default();
    for id in ids {
        if let Err(error) = add_partition(&data, id, now_ms, &mut total).await {
            return reply::error(resp, &error.to_line());
        }
    }
    answer(resp, |reply| reply.simple(total.text())).await
}

async fn add_partition(
    data: &impl View,
    id: PartitionId,
    now_ms: u64,
    total: &mut Checksum,
) -> CommandResult {
    let mut databases = BTreeSet::new();
    data.look_at_all(id, &mut |partition| databases.extend(partition.databases()));
    for database in databases {
        let mut position = Some(0);
        while let Some(from) = position.take() {
            let mut failure = None;
            data.look(id, database, &mut |partition| {
                position = partition.keyspace(database).and_then(|keyspace| {
                    keyspace.scan(from, SLICE_ENTRIES, |entry| {
                        if let Err(error) = add(total, partition, database, entry, now_ms) {
                            failure = Some(error);
                        }
                    })
                });
            });
            failure.map_or(Ok(()), Err)?;
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}

/// `DEBUG DIGEST-VALUE`: checksums of the values of some keys in the session's database; zeros for a missing key.
pub(super) fn digest_values(call: &mut Control<'_, '_>) -> Outcome {
    let resp = call.session.origin.resp;
    let database = call.session.origin.database;
    let keys = call.request.skip(2);
    if let Some(transaction) = call.transaction.as_deref_mut() {
        let digests: Vec<Checksum> = keys
            .iter()
            .map(|key| digest_of_value(transaction, database, key))
            .collect::<Result<_, _>>()?;
        return Ok(answer(resp, |reply| write_digests(reply, &digests)));
    }
    let node = call.node.clone();
    let keys: Vec<Vec<u8>> = keys.iter().map(<[u8]>::to_vec).collect();
    let work = async move {
        let mut digests = Vec::with_capacity(keys.len());
        for key in &keys {
            match digest_of_one(&node, database, key) {
                Ok(digest) => digests.push(digest),
                Err(error) => return reply::error(resp, &error.to_line()),
            }
            tokio::task::yield_now().await;
        }
        answer(resp, |reply| write_digests(reply, &digests)).await
    };
    Ok(if allow_reads(call)? {
        at_once(work)
    } else {
        Box::pin(work)
    })
}

fn digest_of_one(node: &Node, database: DatabaseId, key: &[u8]) -> Result<Checksum, CommandError> {
    let moment = node.moment(&node.config.load());
    let mut payload = Vec::new();
    let mut transaction = node.engine.begin(Scope::Key(key), moment, &mut payload);
    digest_of_value(&mut transaction, database, key)
}

fn write_digests(reply: &mut ReplyWriter<'_>, digests: &[Checksum]) {
    reply.array(digests.len());
    digests
        .iter()
        .for_each(|digest| reply.simple(digest.text()));
}

fn digest_of_value(
    transaction: &mut Transaction<'_>,
    database: DatabaseId,
    key: &[u8],
) -> Result<Checksum, CommandError> {
    let now_ms = transaction.now_ms();
    peek(transaction, database, key)?
        .map_or(Ok(Checksum::default()), |entry| {
            Checksum::try_of_value(entry, now_ms)
        })
        .map_err(|error| unreadable(key, error))
}
