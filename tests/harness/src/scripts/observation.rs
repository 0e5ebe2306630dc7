//! Reduces the outcome of a step to one line that has what its rule compares, and nothing that varies between runs.

use std::time::Duration;

use super::player::Outcome;
use super::script::Rule;
use crate::{Reply, glob_match};

/// Begins an observation that is wrong whatever the other server does.
const FAILED: &str = "FAILED";
/// Number of characters that are kept of a long observation. A checksum stands for the rest.
const KEPT: usize = 400;

/// Returns the observation of an outcome.
pub fn observe(rule: &Rule, outcome: Outcome) -> String {
    match outcome {
        Outcome::Reply(reply, raw, false) => of_reply(rule, reply, &raw),
        Outcome::Reply(reply, raw, true) => of_reply(rule, reply, &raw) + ", then closed",
        Outcome::Keys(keys) => decoded(&Reply::Set(keys.into_iter().map(Reply::Bulk).collect())),
        Outcome::Silent => "no reply".to_owned(),
        Outcome::Dropped => "closed without a reply".to_owned(),
        Outcome::Failed(why) => format!("{FAILED}: {why}"),
    }
}

fn of_reply(rule: &Rule, reply: Reply, raw: &[u8]) -> String {
    match (rule, &reply) {
        (Rule::Near(_), Reply::Integer(number @ 0..)) => format!("about {number}"),
        (Rule::Exact | Rule::Until(_) | Rule::Near(_), _) => {
            let raw = raw.strip_suffix(b"\r\n").unwrap_or(raw);
            shortened(raw.escape_ascii().to_string(), raw)
        }
        (Rule::Unordered, _) => decoded(&reply.sorted()),
        (Rule::Pairs, _) => decoded(&paired(reply)),
        (Rule::Type, _) => format!("any {}", reply.kind()),
        (Rule::Ignore | Rule::Set(_), _) => "any reply".to_owned(),
        (Rule::Match(pattern), _) if glob_match(pattern, reply.text().as_bytes()) => {
            "a match".to_owned()
        }
        (Rule::Match(_) | Rule::Scan | Rule::NoReply | Rule::Drops, _) => {
            format!("{FAILED}: {reply}")
        }
    }
}

fn decoded(reply: &Reply) -> String {
    // `Display` cuts long strings.
    shortened(reply.to_string(), format!("{reply:?}").as_bytes())
}

fn shortened(text: String, whole: &[u8]) -> String {
    match text.char_indices().nth(KEPT) {
        Some((end, _)) => format!("{}… CRC {:08x}", &text[..end], crc32fast::hash(whole)),
        None => text,
    }
}

/// Returns whether two observations agree. Times to live run down while a script is `running`, so the distance of
/// `~near` is allowed once more for each second of it.
pub fn agree(rule: &Rule, ours: &str, theirs: &str, running: Duration) -> bool {
    let number = |text: &str| text.strip_prefix("about ")?.parse::<u64>().ok();
    match (rule, number(ours).zip(number(theirs))) {
        (Rule::Near(distance), Some((ours, theirs))) => {
            ours.abs_diff(theirs) <= distance.unsigned_abs() * (1 + running.as_secs())
        }
        _ => ours == theirs && !ours.starts_with(FAILED),
    }
}

/// Returns a reply with the fields and values of every hash in it as pairs in a canonical order.
pub fn paired(reply: Reply) -> Reply {
    let is_bulk = |item: &Reply| matches!(item, Reply::Bulk(_));
    match reply {
        Reply::Array(items) if items.len() > 2 && items.iter().all(is_bulk) => {
            let pairs = items.chunks(2).map(|pair| Reply::Array(pair.to_vec()));
            in_order(pairs.collect())
        }
        // The two parts of the reply to HSCAN, or pairs already.
        Reply::Array(items) => {
            let is_scan = matches!(&items[..], [Reply::Bulk(_), Reply::Array(_)]);
            let items = items.into_iter().map(paired).collect();
            if is_scan {
                Reply::Array(items)
            } else {
                in_order(items)
            }
        }
        other => other,
    }
}

fn in_order(mut items: Vec<Reply>) -> Reply {
    if items.iter().all(|item| matches!(item, Reply::Array(_))) {
        items.sort_by(|a, b| a.partial_cmp(b).unwrap_or(std::cmp::Ordering::Equal));
    }
    Reply::Array(items)
}
