//! `XNACK`: gives pending entries back to their group, for any consumer to claim.
//!
//! A released entry belongs to a consumer without a name that was never seen. Replies leave that consumer out.

use std::collections::BTreeMap;

use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::Request;
use coterie_protocol::internal::Capability;
use coterie_protocol::text::parse_i64;
use coterie_store::{Consumer, ConsumerState, Group, Pending, PendingState, StreamId};

use super::change::Change;
use super::group;
use super::id::id;

const NOBODY: &[u8] = PendingState::NOBODY;
/// Number of deliveries of an entry that has failed for good. Counting stops there.
const DELIVERIES_MAX: u64 = i64::MAX as u64;

/// Whether a pending entry was given back.
pub fn is_released(pending: &Pending) -> bool {
    pending.state().is_released()
}

/// Returns the consumers of a group that clients see.
pub fn consumers(group: &Group) -> impl Iterator<Item = (&[u8], &Consumer)> {
    let all = group.consumers();
    all.filter(|(name, consumer)| is_seen(name, consumer))
}

/// Returns their number.
pub fn consumer_count(group: &Group) -> usize {
    let has_unseen = group
        .consumer(NOBODY)
        .is_some_and(|it| !is_seen(NOBODY, it));
    group.consumer_count() - usize::from(has_unseen)
}

/// Returns the consumer with a name, if clients see it.
pub fn seen_consumer<'g>(group: &'g Group, name: &[u8]) -> Option<&'g Consumer> {
    group.consumer(name).filter(|found| is_seen(name, found))
}

fn is_seen(name: &[u8], consumer: &Consumer) -> bool {
    name != NOBODY || consumer.state().seen_ms > 0
}

/// Whether an entry is pending in a group, and was not given back.
pub fn is_held(group: &Group, id: StreamId) -> bool {
    group.pending().get(&id).is_some_and(|it| !is_released(it))
}

/// Returns the number of entries of a group that were given back.
pub fn released(group: &Group) -> usize {
    let ids = group
        .consumer(NOBODY)
        .into_iter()
        .flat_map(Consumer::pending);
    ids.filter(|id| group.pending().get(id).is_some_and(is_released))
        .count()
}

/// Returns a number of deliveries after one more.
pub fn delivered_again(deliveries: u64) -> u64 {
    deliveries.saturating_add(1).min(DELIVERIES_MAX)
}

/// Arguments of `XNACK`.
struct Release {
    /// Function that returns the number of deliveries afterwards, by the mode.
    recount: fn(u64) -> u64,
    /// `RETRYCOUNT`, which goes before the mode.
    deliveries: Option<u64>,
    /// `FORCE`: also takes entries that are not pending.
    force: bool,
    ids: Vec<StreamId>,
}

impl Release {
    fn parse(request: Request<'_>) -> Result<Self, CommandError> {
        let mut release = Release {
            recount: match &request.arg(3).to_ascii_lowercase()[..] {
                b"silent" => |deliveries| deliveries.saturating_sub(1),
                b"fail" => |deliveries| deliveries,
                b"fatal" => |_| DELIVERIES_MAX,
                _ => {
                    return Err(CommandError::line(
                        "ERR mode must be SILENT, FAIL, or FATAL",
                    ));
                }
            },
            deliveries: None,
            force: false,
            ids: Vec::new(),
        };
        let mut words = request.iter().skip(4);
        while let Some(word) = words.next() {
            let is = |name: &[u8]| word.eq_ignore_ascii_case(name);
            if is(b"force") {
                release.force = true;
            } else if is(b"ids")
                && let Some(count) = words.next()
            {
                let count = parse_i64(count).filter(|count| *count > 0);
                let count =
                    count.ok_or(CommandError::line("ERR numids must be a positive integer"))?;
                let ids: Vec<_> = words.by_ref().take(count as usize).collect();
                if ids.len() as i64 != count {
                    return Err(CommandError::line("ERR number of IDs doesn't match numids"));
                }
                release.ids = ids.into_iter().map(id).collect::<Result<_, _>>()?;
            } else if is(b"retrycount")
                && let Some(count) = words.next()
            {
                let count = u64::try_from(parse_i64(count).ok_or(CommandError::NotInteger)?);
                let negative = CommandError::line("ERR Invalid RETRYCOUNT value, must be >= 0");
                release.deliveries = Some(count.or(Err(negative))?);
            } else {
                return Err(CommandError::quoting(
                    "ERR Unrecognized XNACK option '",
                    word,
                    "'",
                ));
            }
        }
        if release.ids.is_empty() {
            return Err(CommandError::line("ERR syntax error, expected IDS keyword"));
        }
        Ok(release)
    }
}

/// `XNACK`: gives pending entries back, and returns their number.
pub fn xnack(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    let (key, name) = (request.arg(1), request.arg(2));
    let loader = call.loader();
    // A node of the last release takes an entry with a rank for one that a consumer has.
    let is_ranked = call.node.may_write(Capability::NewerRedis);
    let (stream, group) = group(call.transaction, call.database, key, name)?;
    let release = Release::parse(request)?;
    // Both `FORCE` and outbound replication to Redis ask whether the entries exist.
    loader.load_ids(stream, release.ids.iter().copied())?;
    let mut released = BTreeMap::new();
    let mut count = 0;
    for (rank, &id) in (group.next_release_rank()..).zip(&release.ids) {
        // An id may be given more than once.
        let before = released.get(&id).map(|it: &PendingState<'_>| it.deliveries);
        let before = before.or_else(|| Some(group.pending().get(&id)?.deliveries));
        let forced = || (release.force && stream.fields(id).is_some()).then_some(0);
        if let Some(before) = before.or_else(forced) {
            let deliveries = release.deliveries.unwrap_or((release.recount)(before));
            let rank = if is_ranked { rank } else { 0 };
            released.insert(id, PendingState::released(rank, deliveries));
            count += 1;
        }
    }
    let mut change = Change::new(call.node);
    if count > 0 && group.consumer(NOBODY).is_none() {
        change.consumer(name, NOBODY, &ConsumerState::default());
    }
    for (id, state) in released {
        change.pending(name, id, &state);
    }
    change.make(call, key)?;
    call.reply.integer(count);
    Ok(())
}
