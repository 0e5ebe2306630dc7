//! `COTERIE.BACKUP DIGEST`: the checksum by which a restored partition is compared with its backup.

use std::io;

use coterie_engine::backup::UNFINISHED_RESTORE;
use coterie_executor::forward::leaders::by_leader;
use coterie_executor::node::Node;
use coterie_executor::{CommandError, Control, forward};
use coterie_feeds::redis_replication::inbound::apply::session;
use coterie_protocol::remote::{self, Reply};
use coterie_protocol::{DatabaseId, OwnedRequest, PartitionId};
use coterie_store::Checksum;

use super::{Answer, Field, NOT_LED, Outcome, offload, partition, reply, vouch};
use crate::acl;

/// How far ahead the time of a checksum is at first, in milliseconds.
const AHEAD_MS: u64 = 1000;
/// Stands for an error that names a key.
const UNREADABLE: &str = "ERR A value on disk can't be read";
/// Most elements in a leader's reply, to which a later version may add fields.
const ELEMENTS_MAX: usize = 64;

pub fn digest(call: &mut Control<'_, '_>) -> Outcome {
    let (node, id) = (call.node.clone(), partition(call)?);
    // A checksum would confirm guesses of values. An import needs only the number of keys.
    let shows_digest = acl::reads_all_keys(call);
    let is_forwarded = call.session.origin.forwarded;
    reply(call, async move {
        if vouch(&node, vec![id]).await?.sure.is_empty() {
            let relayed = match is_forwarded {
                true => None,
                false => ask_leader(&node, id, shows_digest).await,
            };
            return relayed.unwrap_or(Err(CommandError::line(NOT_LED)));
        }
        offload(move || {
            let walked = walk_ahead(|| node.now_ms(), |time_ms| sum_up(&node, id, time_ms));
            let (time_ms, Sum { keys, checksum, .. }) =
                walked.map_err(|error| match shows_digest {
                    true => CommandError::err(error),
                    false => CommandError::line(UNREADABLE),
                })?;
            answer(time_ms, keys, shows_digest.then(|| checksum.text()))
        })
        .await
    })
}

fn answer(time_ms: u64, keys: u64, digest: Option<String>) -> Answer {
    let mut fields = vec![
        ("time", Field::Number(time_ms)),
        ("keys", Field::Number(keys)),
    ];
    fields.extend(digest.map(|it| ("digest", Field::Text(it))));
    Ok(fields)
}

/// Has the leader answer, which the client may be unable to reach; `None` if it does not. The leader knows nothing of the
/// user, so this node withholds what the user may not see.
async fn ask_leader(node: &Node, id: PartitionId, shows_digest: bool) -> Option<Answer> {
    let leader = by_leader(node, &[id]).into_keys().next()??;
    let peer = node.replication()?.peers.find(leader)?;
    let request = OwnedRequest::new(&["COTERIE.BACKUP", "DIGEST", &id.0.to_string()]);
    let reply = forward::ask(node, &peer, session(node), request.request()).await?;
    let (reply, _) = remote::decode_resp2(&reply, ELEMENTS_MAX).ok()??;
    if let Reply::Error(line) = reply {
        return Some(Err(match line.starts_with("ERR") && !shows_digest {
            true => CommandError::line(UNREADABLE),
            false => CommandError::Line(line.into()),
        }));
    }
    let number = |name| match remote::field(&reply, name)? {
        Reply::Integer(number) => Some(number.cast_unsigned()),
        _ => None,
    };
    let Reply::BulkString(digest) = remote::field(&reply, "digest")? else {
        return None;
    };
    let digest = shows_digest.then(|| String::from_utf8_lossy(digest).into_owned());
    Some(answer(number("time")?, number("keys")?, digest))
}

/// The keys that a partition has at some time.
#[derive(Default)]
struct Sum {
    keys: u64,
    checksum: Checksum,
    /// A time up to which none of them, or of their fields, expires.
    valid_until_ms: u64,
}

/// Repeats a walk until its result holds for a time after its end. Returns that time and the result.
///
/// Keys expire during the walk. Only a time after its end has the same keys however long it takes.
fn walk_ahead(
    now_ms: impl Fn() -> u64,
    walk: impl Fn(u64) -> io::Result<Sum>,
) -> io::Result<(u64, Sum)> {
    let mut ahead_ms = AHEAD_MS;
    loop {
        let began_ms = now_ms();
        let time_ms = began_ms.saturating_add(ahead_ms);
        let sum = walk(time_ms)?;
        let ended_ms = now_ms();
        if ended_ms < time_ms.max(sum.valid_until_ms) {
            return Ok((time_ms.max(ended_ms + 1), sum));
        }
        // The next walk takes about as long as this one. The rest is room for a busier machine.
        ahead_ms = (ended_ms - began_ms).saturating_mul(2);
    }
}

/// Sums up a partition without the mark of a restore.
fn sum_up(node: &Node, id: PartitionId, time_ms: u64) -> io::Result<Sum> {
    let mut sum = Sum {
        valid_until_ms: u64::MAX,
        ..Sum::default()
    };
    node.engine
        .store()
        .visit_entries(id, &mut |database, entry| {
            let is_mark =
                database == DatabaseId::DEFAULT && entry.key() == UNFINISHED_RESTORE.as_bytes();
            if !is_mark
                && let Some(checksum) = coterie_rdb::checksum_of_copy(database, entry, time_ms)?
            {
                sum.keys += 1;
                sum.checksum.add(checksum);
                for at in entry.expire_at().into_iter().chain(entry.next_lapse()) {
                    sum.valid_until_ms = sum.valid_until_ms.min(at.saturating_sub(1));
                }
            }
            io::Result::Ok(())
        })??;
    Ok(sum)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::{Sum, walk_ahead};

    #[test]
    fn a_slow_walk_is_repeated_only_once_and_only_if_keys_expire() {
        for (walk_ms, valid_until_ms, walks) in [
            (10, 0, 1),
            (1000, 0, 2),
            (13_000, 13_000, 2),
            (13_000, 13_001, 1),
        ] {
            let (clock, walked_for) = (Cell::new(0), Cell::new(0));
            let walk = |time_ms| {
                clock.set(clock.get() + walk_ms);
                walked_for.set(time_ms);
                Ok(Sum {
                    valid_until_ms,
                    ..Sum::default()
                })
            };
            let (time_ms, _) = walk_ahead(|| clock.get(), walk).unwrap();
            assert_eq!(clock.get(), walks * walk_ms);
            assert!(time_ms == walked_for.get().max(valid_until_ms) && time_ms > clock.get());
        }
    }
}
