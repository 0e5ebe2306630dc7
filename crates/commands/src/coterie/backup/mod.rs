//! `COTERIE.BACKUP`: a node hands out the histories of its partitions, and checksums to compare a restored cluster by.

mod base;
mod digest;
mod done;
mod indexes;
mod loading;
mod metadata;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_base::offload::try_offload;
use coterie_disk::wal::LogOffset;
use coterie_engine::backup::UNFINISHED_RESTORE;
use coterie_executor::admission::region::check_complete;
use coterie_executor::cluster::ClusterView;
use coterie_executor::metadata::history::changed_settings;
use coterie_executor::node::Node;
use coterie_executor::session::backup::Reading;
use coterie_executor::{CommandError, CommandResult, Control, Deferred};
use coterie_protocol::text::parse_i64;
use coterie_protocol::{DatabaseId, PartitionId, ReplyWriter};
use coterie_replication::linearizable::Leader;
use coterie_replication::{Replication, Vouched};

use crate::acl;

pub use base::{base, snapshot};
pub use digest::digest;
pub use done::done;
pub use indexes::indexes;
pub use loading::loading;
pub use metadata::metadata;

const NOT_LED: &str = "TRYAGAIN This node does not lead the partition";

const HELP: &[&str] = &[
    "These subcommands are for `coterie-ctl backup`, `restore` and `import`.",
    "BASE <partition>",
    "    Prepare a whole snapshot of a partition for READ. With the disk tier, it must fit into",
    "    an eighth of maxmemory.",
    "    Reply: a map of `from` (the WAL offset from which to replay), `time` and `bytes`.",
    "CURSORS",
    "    Return the position of each partition in the write-ahead log (WAL).",
    "    Reply: a map whose `cursors` has three integers per partition: a WAL offset, and the",
    "    term and the leader's offset at that point.",
    "CUT",
    "    Return a WAL offset at which a backup can end.",
    "    Reply: a map of `time`, `end` (the offset), `sure` (partitions whose acknowledged writes",
    "    all precede it), `unheard` (eventually consistent ones that lack a replica) and `latest`",
    "    (the time of the latest change).",
    "DIGEST <partition>",
    "    Have the leader of a partition compute its checksum, over the keys that will not have",
    "    expired at a time in the near future.",
    "    Reply: a map of `time`, `keys` (their number) and, if the user may read all keys,",
    "    `digest`.",
    "DONE <time> [<previous-time> [<node-id> <offset> ...]]",
    "    Record that a backup has all data up to a time in Unix milliseconds, for monitoring.",
    "    The further arguments release the WAL that it has saved. They are the time of the previous",
    "    backup to its destination, or 0, and the offsets from which the next one needs each WAL.",
    "    Reply: a map with the recorded `time`, which is never in the future.",
    "FINGERPRINT <offset>",
    "    Return a hash that stays the same while the WAL has the same records before an offset.",
    "    Reply: a map with the `fingerprint`.",
    "HEADROOM <seconds>",
    "    Let this node exceed maxmemory by a tenth, or by up to 8 MiB if that is more, for at most",
    "    60 seconds from now. The backup of a full server then fits into an equal one.",
    "    This needs the permission to write all keys.",
    "    Reply: OK.",
    "INDEXES",
    "    Return the definitions and aliases of all indexes.",
    "    Reply: a bulk string, which is empty if there are none.",
    "APPEND <key> <length>|NEW <expiry> <serialized-value> [<serialized-value> ...]",
    "    Add a part to a large value of this length. A key that has the part, or is missing, is",
    "    left alone. NEW begins the value, like RESTORE with ABSTTL and REPLACE. The last arguments",
    "    are joined, so a part can be larger than proto-max-bulk-len.",
    "    Reply: OK.",
    "LOAD <file>",
    "    Store the keys of a small RDB file, given as its contents, replacing existing ones. This",
    "    needs a standalone server and a user without restrictions.",
    "    Reply: OK.",
    "LOADING ON|OFF",
    "    Make all nodes answer commands on data with LOADING, except RESTORE and flushes, until",
    "    OFF or FLUSHALL. This needs the permission to write all keys.",
    "    Reply: OK.",
    "LOG <from> <until> <partitions>",
    "    Prepare the next changes between two WAL offsets for READ. The last argument has a 0 or",
    "    1 for each partition. The rest of the WAL is retained while the connection lasts, up to",
    "    hint-log-size.",
    "    Reply: a map of `next` (the offset to continue from), `more` (0 or 1) and `bytes`.",
    "METADATA <time>",
    "    Return the users, libraries, indexes, policies and cluster-wide settings that this node",
    "    has had since a time in Unix milliseconds. From then on, it records them and retains its",
    "    WAL for the next backup. This needs the permission for FUNCTION DUMP, and has no users",
    "    without that for ACL LIST.",
    "    Reply: a map with the encoded `history`.",
    "READ",
    "    Return the next chunk of what BASE, LOG or SNAPSHOT has prepared.",
    "    Reply: a bulk string, which is empty at the end.",
    "SNAPSHOT <partition>",
    "    Prepare the next part of a partition's snapshot for READ. The snapshot starts over after",
    "    SWAPDB, or a pause of 20 seconds.",
    "    Reply: a map of `first` (1 if earlier parts are void), `more` (0 or 1) and `bytes`. The",
    "    last part also has `from` and `time`, as for BASE.",
    "STATE",
    "    Return the extent of the WAL and the partitions that this node leads.",
    "    Reply: a map of `run` (the run id), the numbers of `partitions` and `databases`, the",
    "    offsets `oldest` and `end`, `restoring` (1 during an unfinished restore), `led`,",
    "    `tiered` (1 if the disk tier is on), `evicted` (a number of keys) and `settings` (names",
    "    and values of the cluster-wide ones that are not at their defaults). In bytes, it has",
    "    the largest `request`, the memory `used` by keys and indexes, and the `capacity` for",
    "    them if maxmemory limits that.",
    "TOPOLOGY",
    "    Return the same as COTERIE.TOPOLOGY, for users who may only run backup commands.",
    "    Reply: a topology map.",
];

/// Value of a field of a reply.
enum Field {
    Number(u64),
    Numbers(Vec<u64>),
    Text(String),
    Texts(Vec<String>),
    Bytes(Vec<u8>),
    Partitions(Vec<PartitionId>),
}

type Answer = Result<Vec<(&'static str, Field)>, CommandError>;
type Outcome = Result<Deferred, CommandError>;

pub fn help(call: &mut Control<'_, '_>) -> CommandResult {
    crate::help::help(call.reply, "COTERIE.BACKUP", HELP);
    Ok(())
}

pub fn state(call: &mut Control<'_, '_>) -> Outcome {
    let node = call.node.clone();
    reply(
        call,
        offload(move || {
            let (store, log) = (node.engine.store(), node.engine.log());
            let led = led(&node);
            let key = UNFINISHED_RESTORE.as_bytes();
            let home = store.partition_of(key);
            let partition = store.lock_for(home, DatabaseId::DEFAULT);
            let is_restoring = node.is_restoring.load(Relaxed)
                || led.contains(&home) && partition.find(DatabaseId::DEFAULT, key, 0).is_some();
            drop(partition);
            let config = node.config.load();
            let settings = changed_settings(&config).into_iter();
            let used = store.allocated_bytes() as u64 + node.index_bytes();
            let mut fields = vec![
                ("run", Field::Text(node.run_id.clone())),
                ("partitions", Field::Number(store.layout().count().into())),
                ("databases", Field::Number(store.databases().into())),
                ("oldest", Field::Number(log.oldest().to_u64())),
                ("end", Field::Number(log.appended().to_u64())),
                ("restoring", Field::Number(is_restoring.into())),
                ("led", Field::Partitions(led)),
                (
                    "tiered",
                    Field::Number(node.engine.tiering().is_on().into()),
                ),
                (
                    "evicted",
                    Field::Number(node.statistics.evicted_keys.load(Relaxed)),
                ),
                (
                    "settings",
                    Field::Texts(settings.flat_map(<[String; 2]>::from).collect()),
                ),
                ("request", Field::Number(config.client_query_buffer_limit)),
                ("used", Field::Number(used)),
            ];
            fields.extend(
                node.capacity(&config)
                    .map(|it| ("capacity", Field::Number(it))),
            );
            Ok(fields)
        }),
    )
}

pub fn log(call: &mut Control<'_, '_>) -> Outcome {
    acl::admit_copy(call)?;
    check_complete(call.node)?;
    let offset = |index| number(call, index).map(LogOffset::from_u64);
    let (from, until) = (offset(2)?, offset(3)?);
    let wanted = call.request.arg(4);
    if wanted.len() != usize::from(call.node.engine.store().layout().count()) {
        return Err(CommandError::Syntax);
    }
    let wanted: Vec<bool> = wanted.iter().map(|digit| *digit == b'1').collect();
    let (node, reading) = (call.node.clone(), reading(call));
    reading.need(&node, from);
    reply(
        call,
        offload(move || {
            let stretch = node.engine.stretch((from, until), &wanted);
            let stretch = stretch.map_err(CommandError::err)?;
            reading.need(&node, stretch.next);
            Ok(vec![
                ("next", Field::Number(stretch.next.to_u64())),
                ("more", Field::Number(stretch.has_more.into())),
                ("bytes", Field::Number(reading.offer(stretch.changes))),
            ])
        }),
    )
}

pub fn read(call: &mut Control<'_, '_>) -> CommandResult {
    acl::admit_copy(call)?;
    let piece = call.session.backup.as_ref().map(|it| it.next_piece());
    call.reply.bulk(&piece.unwrap_or_default());
    Ok(())
}

pub fn headroom(call: &mut Control<'_, '_>) -> CommandResult {
    const SECONDS_MAX: u64 = 60;
    acl::admit_restore(call)?;
    let time = Duration::from_secs(number(call, 2)?.min(SECONDS_MAX));
    call.node.grant_headroom(time);
    call.reply.ok();
    Ok(())
}

pub fn cursors(call: &mut Control<'_, '_>) -> Outcome {
    let node = call.node.clone();
    let answer = offload(move || {
        let numbers = node.engine.store().ids().flat_map(|id| {
            let (offset, position) = node.engine.cursor_of(id);
            let (term, end) = position.unwrap_or_default();
            [offset.to_u64(), term, end]
        });
        Ok(vec![("cursors", Field::Numbers(numbers.collect()))])
    });
    reply(call, answer)
}

pub fn fingerprint(call: &mut Control<'_, '_>) -> Outcome {
    let (node, until) = (call.node.clone(), LogOffset::from_u64(number(call, 2)?));
    let answer = offload(move || {
        let hash = node.engine.fingerprint(until).map_err(CommandError::err)?;
        Ok(vec![("fingerprint", Field::Text(format!("{hash:032x}")))])
    });
    reply(call, answer)
}

pub fn cut(call: &mut Control<'_, '_>) -> Outcome {
    let node = call.node.clone();
    reply(call, async move {
        let time_ms = node.now_ms();
        // Writes of the present millisecond may be yet to come.
        tokio::time::sleep(Duration::from_millis(1)).await;
        let all = node.engine.store().ids().collect();
        let vouched = vouch(&node, all).await?;
        let latest_ms = try_offload(move || latest_ms(&node)).await;
        Ok(vec![
            ("time", Field::Number(time_ms)),
            ("end", Field::Number(vouched.end.to_u64())),
            ("sure", Field::Partitions(vouched.sure)),
            ("unheard", Field::Partitions(vouched.unheard)),
            (
                "latest",
                Field::Number(latest_ms.map_err(CommandError::err)?),
            ),
        ])
    })
}

/// Returns the time of the latest change, which a former leader's clock may have put ahead of this node's. Blocks.
fn latest_ms(node: &Node) -> u64 {
    let store = node.engine.store();
    let times = store.ids().map(|id| store.lock(id).version().millis());
    times.max().unwrap_or_default()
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
    let is_grouped = |id: &PartitionId| node.engine.store().voted_term(*id).0.is_grouped();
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
async fn offload(work: impl FnOnce() -> Answer + Send + 'static) -> Answer {
    let done = try_offload(work).await;
    done.map_err(CommandError::err)?
}

fn reply(
    call: &Control<'_, '_>,
    answer: impl Future<Output = Answer> + Send + 'static,
) -> Result<Deferred, CommandError> {
    Ok(call.defer(answer, |reply, it| write_fields(&it, reply)))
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
            Field::Texts(texts) => {
                reply.array(texts.len());
                texts.iter().for_each(|it| reply.bulk(it.as_bytes()));
            }
            Field::Bytes(bytes) => reply.bulk(bytes),
            Field::Partitions(ids) => {
                reply.array(ids.len());
                ids.iter().for_each(|id| reply.integer(id.0.into()));
            }
        }
    }
}
