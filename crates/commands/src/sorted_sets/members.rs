//! Commands on members: scores, ranks, removal and `ZSCAN`.

use coterie_base::events::EventClasses;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::text::{DoubleFormat, format_double};
use coterie_store::effect::Effect;
use coterie_store::{Kind, SortedSetView};
use hashbrown::HashSet;

use super::{change, removed, sorted_set};
use crate::scan::{element_cursor, elements};
use crate::value::{is_compact_sorted_set, sorted_set_of};

/// `ZREM`: removes members, and returns how many existed.
pub fn zrem(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    let key = request.arg(1);
    let is_eventually_consistent = call.transaction.is_eventually_consistent();
    let set = sorted_set(call)?;
    let (mut effects, mut count) = (Vec::<Effect<'_>>::new(), 0);
    let mut seen = HashSet::new();
    for member in request.iter().skip(2).filter(|member| seen.insert(*member)) {
        let is_here = set.is_some_and(|set| set.score(member).is_some());
        count += i64::from(is_here);
        // In an eventually consistent database, missing members are deleted too: another replica may have them already.
        if is_here || is_eventually_consistent {
            effects.push(removed(key, member));
        }
    }
    change(call, &effects)?;
    if count > 0 {
        call.notify_taken(EventClasses::SORTED_SET, "zrem", key);
    }
    call.reply.integer(count);
    Ok(())
}

/// `ZCARD`: returns the number of members.
pub fn zcard(call: &mut Call<'_, '_>) -> CommandResult {
    let count = sorted_set(call)?.map_or(0, SortedSetView::len);
    call.reply.integer(count as i64);
    Ok(())
}

/// `ZSCORE`: returns the score of a member.
pub fn zscore(call: &mut Call<'_, '_>) -> CommandResult {
    let member = call.request.arg(2);
    match sorted_set(call)?.and_then(|set| set.score(member)) {
        Some(score) => call.reply.double_in(call.node.doubles(), score),
        None => call.reply.null(),
    }
    Ok(())
}

/// `ZMSCORE`: returns the scores of several members.
pub fn zmscore(call: &mut Call<'_, '_>) -> CommandResult {
    let set = sorted_set_of(call.transaction.get(call.database, call.request.arg(1)))?;
    call.reply.array(call.request.len() - 2);
    for member in call.request.iter().skip(2) {
        match set.and_then(|set| set.score(member)) {
            Some(score) => call.reply.double_in(call.node.doubles(), score),
            None => call.reply.null(),
        }
    }
    Ok(())
}

/// `ZRANK`: returns the rank of a member, counted from the lowest score.
pub fn zrank(call: &mut Call<'_, '_>) -> CommandResult {
    rank(call, false, "zrank")
}

/// `ZREVRANK`: returns the rank of a member, counted from the highest score.
pub fn zrevrank(call: &mut Call<'_, '_>) -> CommandResult {
    rank(call, true, "zrevrank")
}

fn rank(call: &mut Call<'_, '_>, reverse: bool, command: &'static str) -> CommandResult {
    let with_score = match call.request.len() {
        3 => false,
        4 if call.request.arg(3).eq_ignore_ascii_case(b"withscore") => true,
        4 => return Err(CommandError::Syntax),
        _ => return Err(CommandError::Arity(command.into())),
    };
    let member = call.request.arg(2);
    let rank = sorted_set(call)?.and_then(|set| {
        let rank = set.rank(member)?;
        let score = with_score.then(|| set.score(member)).flatten();
        Some((if reverse { set.len() - 1 - rank } else { rank }, score))
    });
    match rank {
        Some((rank, None)) => call.reply.integer(rank as i64),
        Some((rank, Some(score))) => {
            call.reply.array(2);
            call.reply.integer(rank as i64);
            call.reply.double_in(call.node.doubles(), score);
        }
        None if with_score => call.reply.null_array(),
        None => call.reply.null(),
    }
    Ok(())
}

/// Maximum absolute value up to which Redis' listpacks store whole scores as integers, which `ZSCAN` writes with all
/// digits.
const PACKED_INTEGER_MAX: f64 = 4_611_686_018_427_387_904.0;

/// Formats a score as `ZSCAN` returns it. Outside listpacks, all versions of Redis write 17 digits.
fn write_score(score: f64, is_compact: bool, doubles: DoubleFormat, digits: &mut Vec<u8>) {
    digits.clear();
    if !is_compact {
        format_double(score, digits);
    } else if score.abs() <= PACKED_INTEGER_MAX && score.trunc() == score {
        digits.extend_from_slice(itoa::Buffer::new().format(score as i64).as_bytes());
    } else {
        doubles.write(score, digits);
    }
}

/// `ZSCAN`: returns the members and their scores, a few with each call.
pub fn zscan(call: &mut Call<'_, '_>) -> CommandResult {
    let cursor = element_cursor(call)?;
    let config = call.node.config.load();
    let set = sorted_set_of(call.transaction.get(call.database, call.request.arg(1)))?;
    let walk = set.map(|set| {
        move |count, visit: &mut dyn FnMut(&[&[u8]])| {
            let is_compact = is_compact_sorted_set(set, &config);
            let mut digits = Vec::new();
            let mut visit = |member: &[u8], score: f64| {
                write_score(
                    score,
                    is_compact,
                    config.redis_version.doubles(),
                    &mut digits,
                );
                visit(&[member, &digits]);
            };
            if is_compact {
                // The whole set is returned at once, whatever the cursor, as Redis does with a listpack.
                set.members()
                    .for_each(|(member, score)| visit(&member, score));
                return None;
            }
            set.scan(cursor, count, visit)
        }
    });
    elements(
        call.request,
        Kind::SortedSet,
        (call.node, call.offload_policy),
        call.reply,
        walk,
    )
}
