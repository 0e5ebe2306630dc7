//! `COTERIE.BACKUP`: a node hands out the histories of its partitions, and checksums to compare a restored cluster by.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coterie_protocol::text::parse_i64;
use coterie_protocol::{DatabaseId, PartitionId, ReplyWriter};

use crate::cluster::replication::ordered::Leader;
use crate::cluster::replication::{Replication, Vouched};
use crate::commands::acl;
use crate::engine::backup::UNFINISHED_RESTORE;
use crate::executor::session::backup::Reading;
use crate::executor::{CommandError, CommandResult, Control, Deferred};
use crate::node::Node;
use crate::node::cluster_view::ClusterView;
use crate::store::{Checksum, View};
use crate::wal::LogOffset;

/// Maximum number of entries hashed under one lock.
const SLICE_ENTRIES: usize = 64;
/// How far ahead the time of a checksum is at first, in milliseconds.
const AHEAD_MS: u64 = 1000;

const NOT_LED: &str = "TRYAGAIN This node does not lead the partition";
const IN_USE: &str = "TRYAGAIN A checkpoint is in progress";

const HELP: &[&str] = &[
    "These subcommands are for `coterie-ctl backup`, `restore` and `import`.",
    "BASE <partition>",
    "    Prepare a snapshot of a partition for READ.",
    "    Reply: a map of `from` (the WAL offset from which to replay), `time` and `bytes`.",
    "CURSORS",
    "    Return the position of each partition in the write-ahead log (WAL).",
    "    Reply: a map whose `cursors` has three integers per partition: a WAL offset, and the",
    "    term and the leader's offset at that point.",
    "CUT",
    "    Return a WAL offset at which a backup can end.",
    "    Reply: a map of `time`, `end` (the offset), `sure` (partitions whose acknowledged writes",
    "    all precede it) and `unheard` (eventually consistent ones that lack a replica).",
    "DIGEST <partition>",
    "    Compute a checksum of a partition that this node leads, over the keys that will not have",
    "    expired at a time in the near future.",
    "    Reply: a map of `time`, `keys` (their number) and, if the user may read all keys,",
    "    `digest`.",
    "FINGERPRINT <offset>",
    "    Return a hash that stays the same while the WAL has the same records before an offset.",
    "    Reply: a map with the `fingerprint`.",
    "APPEND <key> <length> <serialized-value>",
    "    Add a part to a list or stream of this length, which RESTORE has begun.",
    "LOAD <file>",
    "    Store the keys of a small RDB file, given as its contents, replacing existing ones. This",
    "    needs a standalone server and a user without restrictions.",
    "    Reply: OK.",
    "LOG <from> <until> <partitions>",
    "    Prepare the next changes between two WAL offsets for READ. The last argument has a 0 or",
    "    1 for each partition. The rest of the WAL is retained while the connection lasts, up to",
    "    hint-log-size.",
    "    Reply: a map of `next` (the offset to continue from), `more` (0 or 1) and `bytes`.",
    "READ",
    "    Return the next chunk of what BASE or LOG has prepared.",
    "    Reply: a bulk string, which is empty at the end.",
    "STATE",
    "    Return the extent of the WAL and the partitions that this node leads.",
    "    Reply: a map of `run` (the run id), the numbers of `partitions` and `databases`, the",
    "    offsets `oldest` and `end`, `restoring` (1 during an unfinished restore) and `led`.",
    "TOPOLOGY",
    "    Return the same as COTERIE.TOPOLOGY, for users who may only run backup commands.",
    "    Reply: a topology map.",
];

/// Value of a field of a reply.
enum Field {
    Number(u64),
    Numbers(Vec<u64>),
    Text(String),
    Partitions(Vec<PartitionId>),
}

type Answer = Result<Vec<(&'static str, Field)>, CommandError>;
type Outcome = Result<Deferred, CommandError>;

pub fn help(call: &mut Control<'_, '_>) -> CommandResult {
    super::super::help::help(call.reply, "COTERIE.BACKUP", HELP);
    Ok(())
}

pub fn state(call: &mut Control<'_, '_>) -> Outcome {
    let node = call.node.clone();
    Ok(reply(
        call,
        aside(move || {
            let (store, log) = (node.engine.store(), node.engine.log());
            let led = led(&node);
            let key = UNFINISHED_RESTORE.as_bytes();
            let home = store.partition_of(key);
            let partition = store.lock_for(home, DatabaseId::DEFAULT);
            let is_restoring =
                led.contains(&home) && partition.find(DatabaseId::DEFAULT, key, 0).is_some();
            drop(partition);
            Ok(vec![
                ("run", Field::Text(node.run_id.clone())),
                ("partitions", Field::Number(store.layout().count().into())),
                ("databases", Field::Number(store.databases().into())),
                ("oldest", Field::Number(log.oldest().to_u64())),
                ("end", Field::Number(log.appended().to_u64())),
                ("restoring", Field::Number(is_restoring.into())),
                ("led", Field::Partitions(led)),
            ])
        }),
    ))
}

pub fn base(call: &mut Control<'_, '_>) -> Outcome {
    acl::admit_copy(call)?;
    let id = partition(call)?;
    let (node, reading) = (call.node.clone(), reading(call));
    Ok(reply(
        call,
        aside(move || {
            let turn = node.engine.checkpoints().claim();
            let turn = turn.map_err(|_| CommandError::line(IN_USE))?;
            let base = node.engine.base_of(id, turn).map_err(CommandError::err)?;
            Ok(vec![
                ("from", Field::Number(base.from.to_u64())),
                ("time", Field::Number(base.latest_ms.max(node.now_ms()))),
                ("bytes", Field::Number(reading.offer(base.items))),
            ])
        }),
    ))
}

pub fn log(call: &mut Control<'_, '_>) -> Outcome {
    acl::admit_copy(call)?;
    let offset = |index| number(call, index).map(LogOffset::from_u64);
    let (from, until) = (offset(2)?, offset(3)?);
    let wanted = call.request.arg(4);
    if wanted.len() != usize::from(call.node.engine.store().layout().count()) {
        return Err(CommandError::Syntax);
    }
    let wanted: Vec<bool> = wanted.iter().map(|digit| *digit == b'1').collect();
    let (node, reading) = (call.node.clone(), reading(call));
    reading.need(&node, from);
    Ok(reply(
        call,
        aside(move || {
            let stretch = node.engine.stretch((from, until), &wanted);
            let stretch = stretch.map_err(CommandError::err)?;
            reading.need(&node, stretch.next);
            Ok(vec![
                ("next", Field::Number(stretch.next.to_u64())),
                ("more", Field::Number(stretch.has_more.into())),
                ("bytes", Field::Number(reading.offer(stretch.changes))),
            ])
        }),
    ))
}

pub fn read(call: &mut Control<'_, '_>) -> CommandResult {
    acl::admit_copy(call)?;
    let piece = call.session.backup.as_ref().map(|it| it.next_piece());
    call.reply.bulk(&piece.unwrap_or_default());
    Ok(())
}

pub fn cursors(call: &mut Control<'_, '_>) -> Outcome {
    let node = call.node.clone();
    let answer = aside(move || {
        let numbers = node.engine.store().ids().flat_map(|id| {
            let (offset, position) = node.engine.cursor_of(id);
            let (term, end) = position.unwrap_or_default();
            [offset.to_u64(), term, end]
        });
        Ok(vec![("cursors", Field::Numbers(numbers.collect()))])
    });
    Ok(reply(call, answer))
}

pub fn fingerprint(call: &mut Control<'_, '_>) -> Outcome {
    let (node, until) = (call.node.clone(), LogOffset::from_u64(number(call, 2)?));
    let answer = aside(move || {
        let hash = node.engine.fingerprint(until).map_err(CommandError::err)?;
        Ok(vec![("fingerprint", Field::Text(format!("{hash:032x}")))])
    });
    Ok(reply(call, answer))
}

pub fn cut(call: &mut Control<'_, '_>) -> Outcome {
    let node = call.node.clone();
    Ok(reply(call, async move {
        let time_ms = node.now_ms();
        // Writes of the present millisecond may be yet to come.
        tokio::time::sleep(Duration::from_millis(1)).await;
        let all = node.engine.store().ids().collect();
        let vouched = vouch(&node, all).await?;
        Ok(vec![
            ("time", Field::Number(time_ms)),
            ("end", Field::Number(vouched.end.to_u64())),
            ("sure", Field::Partitions(vouched.sure)),
            ("unheard", Field::Partitions(vouched.unheard)),
        ])
    }))
}

pub fn digest(call: &mut Control<'_, '_>) -> Outcome {
    let (node, id) = (call.node.clone(), partition(call)?);
    // A checksum would confirm guesses of values. An import needs only the number of keys.
    let shows_digest = acl::reads_all_keys(call);
    Ok(reply(call, async move {
        if vouch(&node, vec![id]).await?.sure.is_empty() {
            return Err(CommandError::line(NOT_LED));
        }
        aside(move || {
            let (time_ms, (keys, checksum)) =
                walk_ahead(|| node.now_ms(), |time_ms| sum_up(&node, id, time_ms));
            let mut fields = vec![
                ("time", Field::Number(time_ms)),
                ("keys", Field::Number(keys)),
            ];
            fields.extend(shows_digest.then(|| ("digest", Field::Text(checksum.text()))));
            Ok(fields)
        })
        .await
    }))
}

/// Repeats a walk until it ends before the time that it is given. Returns that time and the result.
///
/// Keys expire during the walk. Only a time after its end has the same keys however long it takes.
fn walk_ahead<T>(now_ms: impl Fn() -> u64, walk: impl Fn(u64) -> T) -> (u64, T) {
    let mut ahead_ms = AHEAD_MS;
    loop {
        let began_ms = now_ms();
        let time_ms = began_ms.saturating_add(ahead_ms);
        let result = walk(time_ms);
        let ended_ms = now_ms();
        if ended_ms < time_ms {
            return (time_ms, result);
        }
        // The next walk takes about as long as this one. The rest is room for a busier machine.
        ahead_ms = (ended_ms - began_ms).saturating_mul(2);
    }
}

/// Returns the number and the checksum of the keys that a partition has at some time, without the mark of a restore.
fn sum_up(node: &Node, id: PartitionId, time_ms: u64) -> (u64, Checksum) {
    let store = node.engine.store();
    let (mut databases, mut keys, mut total) = (BTreeSet::new(), 0, Checksum::default());
    store.look_at_all(id, &mut |half| databases.extend(half.databases()));
    for database in databases {
        let mut position = Some(0);
        while let Some(from) = position {
            let partition = store.lock_for(id, database);
            position = partition.keyspace(database).and_then(|keyspace| {
                keyspace.scan(from, SLICE_ENTRIES, |entry| {
                    let is_mark = database == DatabaseId::DEFAULT
                        && entry.key() == UNFINISHED_RESTORE.as_bytes();
                    if let Some(checksum) =
                        Checksum::of_copy(database, entry, time_ms).filter(|_| !is_mark)
                    {
                        keys += 1;
                        total.add(checksum);
                    }
                })
            });
        }
    }
    (keys, total)
}

pub(super) fn clustered(node: &Node) -> Option<&Arc<Replication>> {
    node.replication().filter(|it| it.is_clustered())
}

/// Returns the partitions that this node leads. A single server leads all.
fn led(node: &Node) -> Vec<PartitionId> {
    let store = node.engine.store();
    match clustered(node) {
        Some(it) => {
            let led = store
                .ids()
                .filter(|id| matches!(it.leader(*id), Leader::Own(_)));
            all_or_none(node, led.collect(), store.layout().count().into())
        }
        None if is_alone(node) => store.ids().collect(),
        None => Vec::new(),
    }
}

/// Drops some partitions of a group unless they are `all`. Two cuts could split a transaction.
fn all_or_none(node: &Node, partitions: Vec<PartitionId>, all: usize) -> Vec<PartitionId> {
    let is_grouped = |id: &PartitionId| node.engine.store().promised(*id).0.is_grouped();
    match partitions.len() < all && partitions.iter().any(is_grouped) {
        true => Vec::new(),
        false => partitions,
    }
}

/// Whether the node is a single server, and not a member that replicates nothing yet or any more.
pub(super) fn is_alone(node: &Node) -> bool {
    !node.is_removed() && ClusterView::of(node).topology.members.len() <= 1
}

async fn vouch(node: &Node, partitions: Vec<PartitionId>) -> Result<Vouched, CommandError> {
    if let Some(replication) = clustered(node) {
        let mut vouched = replication.vouch(&partitions).await;
        vouched.sure = all_or_none(node, vouched.sure, partitions.len());
        return Ok(vouched);
    }
    let end = node.engine.log().appended();
    match is_alone(node) {
        true => Ok(Vouched {
            end,
            sure: partitions,
            unheard: Vec::new(),
        }),
        false => Err(CommandError::line(NOT_LED)),
    }
}

fn reading(call: &mut Control<'_, '_>) -> Arc<Reading> {
    let backup = &mut call.session.backup;
    backup
        .get_or_insert_with(|| Reading::begin(call.node))
        .clone()
}

fn number(call: &Control<'_, '_>, index: usize) -> Result<u64, CommandError> {
    let number = parse_i64(call.request.arg(index)).and_then(|it| u64::try_from(it).ok());
    number.ok_or(CommandError::NotInteger)
}

fn partition(call: &Control<'_, '_>) -> Result<PartitionId, CommandError> {
    let count = call.node.engine.store().layout().count();
    let id = u16::try_from(number(call, 2)?)
        .ok()
        .filter(|id| *id < count);
    id.map(PartitionId).ok_or(CommandError::NotInteger)
}

/// Does work that blocks on another thread.
async fn aside(work: impl FnOnce() -> Answer + Send + 'static) -> Answer {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(CommandError::err)?
}

fn reply(
    call: &Control<'_, '_>,
    answer: impl Future<Output = Answer> + Send + 'static,
) -> Deferred {
    let resp = call.session.origin.resp;
    Box::pin(async move {
        let answer = answer.await;
        let mut out = Vec::new();
        let mut reply = ReplyWriter::new(&mut out, resp);
        match answer {
            Ok(fields) => write_fields(&fields, &mut reply),
            Err(error) => reply.error(error.to_line()),
        }
        out
    })
}

fn write_fields(fields: &[(&str, Field)], reply: &mut ReplyWriter<'_>) {
    reply.map(fields.len());
    for (name, field) in fields {
        reply.bulk(name.as_bytes());
        match field {
            Field::Number(number) => reply.integer(*number as i64),
            Field::Numbers(numbers) => {
                reply.array(numbers.len());
                numbers.iter().for_each(|it| reply.integer(*it as i64));
            }
            Field::Text(text) => reply.bulk(text.as_bytes()),
            Field::Partitions(ids) => {
                reply.array(ids.len());
                ids.iter().for_each(|id| reply.integer(id.0.into()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::walk_ahead;

    #[test]
    fn a_slow_walk_for_a_digest_is_repeated_only_once() {
        for (walk_ms, walks) in [(10, 1), (1000, 2), (13_000, 2)] {
            let clock = Cell::new(0);
            let walk = |time_ms| {
                clock.set(clock.get() + walk_ms);
                time_ms
            };
            let (time_ms, walked_for) = walk_ahead(|| clock.get(), walk);
            assert_eq!(clock.get(), walks * walk_ms);
            assert!(time_ms == walked_for && time_ms > clock.get());
        }
    }
}
