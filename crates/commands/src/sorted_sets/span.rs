//! Counting and removing the members in a range: `ZCOUNT`, `ZLEXCOUNT`, `ZREMRANGEBYRANK` and similar commands.

use coterie_base::events::EventClasses;
use coterie_executor::{Call, CommandResult};
use coterie_store::effect::Effect;

use super::bounds::{By, Span};
use super::{bound, change, removed, removed_range};
use crate::value::{is_compact_sorted_set, sorted_set_of};

/// `ZCOUNT`: counts the members in a range of scores.
pub fn zcount(call: &mut Call<'_, '_>) -> CommandResult {
    count(call, By::Score)
}

/// `ZLEXCOUNT`: counts the members between two members.
pub fn zlexcount(call: &mut Call<'_, '_>) -> CommandResult {
    count(call, By::Member)
}

fn count(call: &mut Call<'_, '_>, by: By) -> CommandResult {
    let [key, min, max] = [1, 2, 3].map(|index| call.request.arg(index));
    let span = Span::parse(by, min, max)?;
    let config = call.node.config.load();
    let set = sorted_set_of(call.transaction.get(call.database, key))?;
    let count = set.map_or(0, |set| {
        let is_compact = is_compact_sorted_set(set, &config);
        span.ranks(set, is_compact, false).len()
    });
    call.reply.integer(count as i64);
    Ok(())
}

/// `ZREMRANGEBYRANK`: removes the members in a range of ranks.
pub fn zremrangebyrank(call: &mut Call<'_, '_>) -> CommandResult {
    remove(call, By::Rank)
}

/// `ZREMRANGEBYSCORE`: removes the members in a range of scores.
pub fn zremrangebyscore(call: &mut Call<'_, '_>) -> CommandResult {
    remove(call, By::Score)
}

/// `ZREMRANGEBYLEX`: removes the members between two members.
pub fn zremrangebylex(call: &mut Call<'_, '_>) -> CommandResult {
    remove(call, By::Member)
}

fn remove(call: &mut Call<'_, '_>, by: By) -> CommandResult {
    let [key, min, max] = [1, 2, 3].map(|index| call.request.arg(index));
    let span = Span::parse(by, min, max)?;
    let config = call.node.config.load();
    let takes_bulk = call.transaction.takes_bulk();
    let Some(set) = sorted_set_of(call.transaction.get(call.database, key))? else {
        call.reply.integer(0);
        return Ok(());
    };
    let ranks = span.ranks(set, is_compact_sorted_set(set, &config), false);
    let count = ranks.len();
    call.offload_policy.allow_elements(count)?;
    if takes_bulk && count > 1 {
        let bounds = [ranks.start, ranks.end - 1].map(|rank| {
            let found = set.member_at(rank);
            found.map_or_else(Vec::new, |(member, score)| bound(&member, score))
        });
        change(call, &[removed_range(key, &bounds)])?;
    } else {
        let members: Vec<Vec<u8>> = set
            .members_at(ranks)
            .map(|(member, _)| member.to_vec())
            .collect();
        let effects: Vec<Effect<'_>> = members.iter().map(|member| removed(key, member)).collect();
        change(call, &effects)?;
    }
    if count > 0 {
        let event = match by {
            By::Rank => "zremrangebyrank",
            By::Score => "zremrangebyscore",
            By::Member => "zremrangebylex",
        };
        call.notify_taken(EventClasses::SORTED_SET, event, key);
    }
    call.reply.integer(count as i64);
    Ok(())
}
