//! Sorted sets: members with scores at one key, ordered by score and then by bytes.

mod add;
mod algebra;
mod blocking;
mod bounds;
mod members;
mod pop;
mod random;
mod range;
mod span;
mod table;
mod transfer;

use coterie_protocol::text::DoubleFormat;
use coterie_protocol::{ReplyWriter, RespVersion};

pub use add::{Options, add, has_no_options};
pub use table::{ALGEBRA_COMMANDS, BLOCKING_COMMANDS, MEMBER_COMMANDS, RANGE_COMMANDS};

use coterie_base::events::EventClasses;
use coterie_config::Config;
use coterie_executor::working_memory::WorkingSet;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_store::effect::Effect;
use coterie_store::{Kind, Score, SortedSetView, Text};

use crate::value::{is_compact_sorted_set, sorted_set_of};
use crate::whole_values;

/// A member and its score.
pub type Scored = (Vec<u8>, f64);

/// Returns the sorted set at the call's key and counts the access (LRU or LFU).
fn sorted_set<'t>(call: &'t mut Call<'_, '_>) -> Result<Option<SortedSetView<'t>>, CommandError> {
    sorted_set_of(call.transaction.get(call.database, call.request.arg(1)))
}

/// Returns the effect that sets the score of a member to an encoded value.
fn scored<'a>(key: &'a [u8], member: &'a [u8], score: &'a [u8]) -> Effect<'a> {
    Effect::ElementSet {
        kind: Kind::SortedSet,
        key,
        element: member,
        value: score,
    }
}

/// Returns the effect that removes a member.
fn removed<'a>(key: &'a [u8], member: &'a [u8]) -> Effect<'a> {
    Effect::ElementDelete {
        kind: Kind::SortedSet,
        key,
        element: member,
    }
}

/// Encodes a member as a bound of [`removed_range`].
fn bound(member: &[u8], score: f64) -> Vec<u8> {
    [&Score::encode(score), member].concat()
}

/// Returns the effect that removes all members from one bound to another. The transaction must take bulk effects.
fn removed_range<'a>(key: &'a [u8], [first, last]: &'a [Vec<u8>; 2]) -> Effect<'a> {
    Effect::RangeDelete {
        kind: Kind::SortedSet,
        key,
        first,
        last,
    }
}

/// Applies effects to one key, if there are any.
fn change(call: &mut Call<'_, '_>, effects: &[Effect<'_>]) -> CommandResult {
    if !effects.is_empty() {
        call.reserve(effects, 0)?;
        call.transaction.apply_all(call.database, effects);
    }
    Ok(())
}

/// Tracks whether Redis would store a sorted set as a listpack while members are added.
struct Packing {
    is_compact: bool,
    length: u64,
    length_max: u64,
    member_bytes_max: u64,
}

impl Packing {
    /// Returns the state before members are added.
    fn of(set: Option<SortedSetView<'_>>, config: &Config) -> Self {
        Packing {
            is_compact: set.is_none_or(|set| is_compact_sorted_set(set, config)),
            length: set.map_or(0, SortedSetView::len) as u64,
            length_max: config.zset_max_listpack_entries,
            member_bytes_max: config.zset_max_listpack_value,
        }
    }

    fn add(&mut self, member: &[u8]) {
        self.length += 1;
        self.is_compact &=
            self.length <= self.length_max && member.len() as u64 <= self.member_bytes_max;
    }

    /// Returns a score as it is stored: listpacks have no negative zero.
    fn kept(&self, score: f64) -> f64 {
        // Adding 0.0 turns -0.0 into 0.0.
        if self.is_compact { score + 0.0 } else { score }
    }
}

/// Copies members with their scores.
pub fn copies<'a>(
    members: impl Iterator<Item = (Text<'a>, f64)>,
    memory: &mut WorkingSet<'_>,
) -> Result<Vec<Scored>, CommandError> {
    let copy = |(member, score): (Text<'_>, f64)| {
        // The vector may have just doubled.
        memory.grow(2 * size_of::<Scored>() + member.len())?;
        Ok((member.to_vec(), score))
    };
    members.map(copy).collect()
}

/// Replaces the value of a key with a sorted set of these members. The reply is their number.
pub fn replace(
    call: &mut Call<'_, '_>,
    event: &'static str,
    key: &[u8],
    members: &[Scored],
) -> CommandResult {
    let mut packing = Packing::of(None, &call.node.config.load());
    members.iter().for_each(|(member, _)| packing.add(member));
    let encoded = |(_, score): &Scored| Score::encode(packing.kept(*score));
    let scores: Vec<[u8; 8]> = members.iter().map(encoded).collect();
    let old = call.transaction.overwritten_kind(call.database, key);
    let elements = members
        .iter()
        .zip(&scores)
        .map(|((member, _), score)| (&member[..], &score[..], None));
    let is_there = whole_values::store(call, (key, Kind::SortedSet), members.len(), elements)?;
    call.transaction.notify_overwritten(call.database, key, old);
    call.notify_stored(EventClasses::SORTED_SET, event, key, is_there);
    call.reply.integer(members.len() as i64);
    Ok(())
}

/// Format of members in replies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Form {
    /// Members without scores.
    Members,
    /// Flat array in which each member is followed by its score.
    Flat,
    /// Array of pairs of a member and its score.
    Pairs,
}

impl Form {
    /// Returns the format of most commands: scores only on request, and in pairs for RESP3.
    fn new(with_scores: bool, version: RespVersion) -> Self {
        match (with_scores, version) {
            (false, _) => Form::Members,
            (true, RespVersion::Resp2) => Form::Flat,
            (true, RespVersion::Resp3) => Form::Pairs,
        }
    }

    /// Writes an array of `count` members.
    fn write<'a>(
        self,
        reply: &mut ReplyWriter<'_>,
        doubles: DoubleFormat,
        count: usize,
        members: impl Iterator<Item = (Text<'a>, f64)>,
    ) {
        reply.array(if self == Form::Flat { 2 * count } else { count });
        for (member, score) in members {
            if self == Form::Pairs {
                reply.array(2);
            }
            reply.bulk(&member);
            if self != Form::Members {
                reply.double_in(doubles, score);
            }
        }
    }
}

/// Borrows owned members for [`Form::write`].
fn borrowed(members: &[Scored]) -> impl Iterator<Item = (Text<'_>, f64)> {
    members
        .iter()
        .map(|(member, score)| (member[..].into(), *score))
}
