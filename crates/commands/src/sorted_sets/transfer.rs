//! Moving members between sorted sets: `ZMOVE`, `ZMOVEMEMBER`.

use std::ops::Range;

use coterie_base::events::EventClasses;
use coterie_executor::working_memory::WorkingSet;
use coterie_executor::{Call, CommandError, CommandResult, OffloadPolicy};
use coterie_protocol::Request;
use coterie_protocol::text::parse_i64;
use coterie_store::effect::Effect;
use coterie_store::{Entry, Score, SortedSetView, Text};
use hashbrown::HashSet;

use super::bounds::{By, Span};
use super::pop::End;
use super::{
    Form, Options, Packing, Scored, borrowed, bound, copies, removed, removed_range, scored,
};
use crate::count::positive_count;
use crate::value::sorted_set_of;

/// The members to move.
pub enum Selection<'a> {
    /// At most this many from an end.
    Outermost(End, usize),
    /// At most this many in a range, the lowest scores first.
    Within(Span<'a>, usize),
    /// Those at these arguments that the destination takes with these options.
    Named(Range<usize>, Options),
}

/// `ZMOVE`: moves the members at an end of a sorted set, or in a range of scores, to another.
pub fn zmove(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    let selection = if request.arg(3).eq_ignore_ascii_case(b"byscore") {
        let max = request.get(5).ok_or(CommandError::Arity("zmove".into()))?;
        let span = Span::parse(By::Score, request.arg(4), max)?;
        Selection::Within(span, count(request.skip(6))?.unwrap_or(usize::MAX))
    } else {
        Selection::Outermost(
            End::parse(request.arg(3))?,
            count(request.skip(4))?.unwrap_or(1),
        )
    };
    answer(call, &selection)
}

/// Parses `[COUNT count]`.
pub fn count(options: Request<'_>) -> Result<Option<usize>, CommandError> {
    match options.len() {
        0 => Ok(None),
        2 if options.arg(0).eq_ignore_ascii_case(b"count") => {
            positive_count(options.arg(1)).map(Some)
        }
        _ => Err(CommandError::Syntax),
    }
}

/// `ZMOVEMEMBER`: moves the given members of a sorted set to another.
pub fn zmovemember(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    let (mut options, mut members, mut at) = (Options::default(), None, 3);
    while let Some(word) = request.get(at) {
        let is = |name: &[u8]| word.eq_ignore_ascii_case(name);
        at += 1;
        match () {
            () if is(b"nx") && !options.only_new => options.only_new = true,
            () if is(b"xx") && !options.only_existing => options.only_existing = true,
            () if is(b"members") && members.is_none() && at < request.len() => {
                at = members.insert(counted_members(request, at)?).end;
            }
            () => return Err(CommandError::Syntax),
        }
    }
    let members = members.ok_or(CommandError::line(
        "ERR Mandatory argument MEMBERS is missing",
    ))?;
    options.check(members.len())?;
    answer(call, &Selection::Named(members, options))
}

/// Returns the positions of the members that follow their number, which is at position `at`.
fn counted_members(request: Request<'_>, at: usize) -> Result<Range<usize>, CommandError> {
    let count = parse_i64(request.arg(at)).filter(|count| *count > 0);
    let count = count.ok_or(CommandError::line(
        "ERR Number of members must be a positive integer",
    ))?;
    match usize::try_from(count) {
        Ok(count) if count < request.len() - at => Ok(at + 1..at + 1 + count),
        _ => Err(CommandError::line(
            "ERR The `num-members` parameter must match the number of arguments",
        )),
    }
}

fn answer(call: &mut Call<'_, '_>, selection: &Selection<'_>) -> CommandResult {
    if !transfer(call, selection)? {
        call.reply.null_array();
    }
    Ok(())
}

/// Moves members from the sorted set at the first key to the one at the second, and replies with them. Returns false if there
/// is none to move.
pub fn transfer(call: &mut Call<'_, '_>, selection: &Selection<'_>) -> Result<bool, CommandError> {
    let (request, database) = (call.request, call.database);
    let (source, destination) = (request.arg(1), request.arg(2));
    let entry = call.transaction.get(database, source);
    if call.patience.ignores(source, entry) || sorted_set_of(entry)?.is_none() {
        return Ok(false);
    }
    sorted_set_of(call.transaction.get(database, destination))?;
    let transaction = &*call.transaction;
    let [from, to] = [source, destination]
        .map(|key| transaction.find(database, key).and_then(Entry::sorted_set));
    let Some(from) = from.filter(|_| source != destination) else {
        return Ok(false);
    };
    let memory = &mut WorkingSet::new(call.node);
    let members = selection.members(request, (from, to), call.offload_policy, memory)?;
    if members.is_empty() {
        return Ok(false);
    }
    memory.grow(members.len() * 3 * size_of::<Effect<'_>>())?;
    // As for `ZADD`, an eventually consistent database gets unchanged scores too.
    let writes_all = transaction.is_eventually_consistent();
    let mut packing = Packing::of(to, &call.node.config.load());
    let (mut writes, mut is_changed) = (Vec::new(), false);
    for (member, score) in &members {
        let old = to.and_then(|set| set.score(member));
        if old.is_none() {
            packing.add(member);
        }
        is_changed |= old != Some(*score);
        if old != Some(*score) || writes_all {
            writes.push((member, Score::encode(packing.kept(*score))));
        }
    }
    let additions = Vec::from_iter(
        writes
            .iter()
            .map(|(member, score)| scored(destination, member, score)),
    );
    let bounds = (selection.bounds(&members)).filter(|_| transaction.takes_bulk());
    let removals = match &bounds {
        Some(bounds) => vec![removed_range(source, bounds)],
        None => Vec::from_iter(members.iter().map(|(member, _)| removed(source, member))),
    };
    Form::Pairs.write(
        call.reply,
        call.node.doubles(),
        members.len(),
        borrowed(&members),
    );
    call.reserve_bytes(call.bytes_in_log(&additions) + call.bytes_in_log(&removals))?;
    if !additions.is_empty() {
        call.transaction.apply_all(database, &additions);
    }
    call.transaction.apply_all(database, &removals);
    call.notify_taken(EventClasses::SORTED_SET, selection.event(), source);
    if is_changed {
        call.notify(EventClasses::SORTED_SET, "zadd", destination);
    }
    Ok(true)
}

impl Selection<'_> {
    /// Copies the selected members of the source, in the order of the reply.
    fn members(
        &self,
        request: Request<'_>,
        (from, to): (SortedSetView<'_>, Option<SortedSetView<'_>>),
        offload_policy: &OffloadPolicy,
        memory: &mut WorkingSet<'_>,
    ) -> Result<Vec<Scored>, CommandError> {
        match self {
            Selection::Outermost(end, count) => {
                offload_policy.allow_part(from, from.len().min(*count))?;
                match end {
                    End::Min => copies(from.members().take(*count), memory),
                    End::Max => copies(from.members().rev().take(*count), memory),
                }
            }
            Selection::Within(span, count) => {
                let ranks = span.ranks(from, false, false);
                offload_policy.allow_part(from, ranks.len().min(*count))?;
                copies(from.members_at(ranks).take(*count), memory)
            }
            Selection::Named(positions, options) => {
                let mut seen = HashSet::new();
                let named = positions.clone().map(|at| request.arg(at));
                let found = named
                    .filter(|member| seen.insert(*member))
                    .filter_map(|member| {
                        let old = to.and_then(|set| set.score(member));
                        let score = options.decide(old, from.score(member)?).ok()??;
                        Some((Text::from(member), score))
                    });
                copies(found, memory)
            }
        }
    }

    /// Returns the bounds of its members if they are a range of several.
    fn bounds(&self, members: &[Scored]) -> Option<[Vec<u8>; 2]> {
        let ends = match (self, members) {
            (Selection::Named(..), _) | (_, [] | [_]) => return None,
            (Selection::Outermost(End::Max, _), [last, .., first]) | (_, [first, .., last]) => {
                [first, last]
            }
        };
        Some(ends.map(|(member, score)| bound(member, *score)))
    }

    /// Returns the event of the source.
    fn event(&self) -> &'static str {
        match self {
            Selection::Outermost(end, _) => end.event(),
            Selection::Within(..) | Selection::Named(..) => "zrem",
        }
    }
}
