//! Search for places in a circle, box or polygon: `GEOSEARCH`, `GEORADIUS` and their variants.

use std::ops::Bound;

use coterie_executor::call::offload_policy::OffloadPolicy;
use coterie_executor::spec::Positions;
use coterie_executor::working_memory::WorkingSet;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::text::DoubleFormat;
use coterie_protocol::{ReplyWriter, Request};
use coterie_store::{SortedSetView, Text};

use super::area::cells;
use super::grid::Place;
use super::selection::{Form, Order, Selection};
use super::shape::Shape;
use super::{write_distance, write_place};
use crate::sorted_sets::{copies, replace};
use crate::value::sorted_set_of;

/// `GEORADIUS`: finds places in a circle, and can store them.
pub fn georadius(call: &mut Call<'_, '_>) -> CommandResult {
    search(call, Form::Radius { stores: true })
}

/// `GEORADIUS_RO`: finds places in a circle.
pub fn georadius_ro(call: &mut Call<'_, '_>) -> CommandResult {
    search(call, Form::Radius { stores: false })
}

/// `GEORADIUSBYMEMBER`: finds places in a circle around a member, and can store them.
pub fn georadiusbymember(call: &mut Call<'_, '_>) -> CommandResult {
    search(call, Form::RadiusByMember { stores: true })
}

/// `GEORADIUSBYMEMBER_RO`: finds places in a circle around a member.
pub fn georadiusbymember_ro(call: &mut Call<'_, '_>) -> CommandResult {
    search(call, Form::RadiusByMember { stores: false })
}

/// `GEOSEARCH`: finds places in a circle or box.
pub fn geosearch(call: &mut Call<'_, '_>) -> CommandResult {
    search(call, Form::Search { stores: false })
}

/// `GEOSEARCHSTORE`: stores the places in a circle or box.
pub fn geosearchstore(call: &mut Call<'_, '_>) -> CommandResult {
    search(call, Form::Search { stores: true })
}

/// Returns the positions of the keys of `GEORADIUS` and `GEORADIUSBYMEMBER`: the first argument, and the one after the
/// last `STORE` or `STOREDIST`.
pub fn keys_of_georadius(request: Request<'_>) -> Positions {
    Positions::first_and_stored(request, 5, |word| {
        let stores = word.eq_ignore_ascii_case(b"store") || word.eq_ignore_ascii_case(b"storedist");
        (stores.into(), stores)
    })
}

/// A place that a search found.
struct Found<'a> {
    member: Text<'a>,
    score: f64,
    place: Place,
    /// Distance from the centre, in metres.
    distance: f64,
}

fn search(call: &mut Call<'_, '_>, form: Form) -> CommandResult {
    let request = call.request;
    // Lookups count as hits and misses even in commands that store the result.
    call.transaction.count_lookups();
    let source = match form {
        Form::Search { stores: true } => 2,
        _ => 1,
    };
    let set = sorted_set_of(call.transaction.get(call.database, request.arg(source)))?;
    let selection = Selection::parse(request, form, set)?;
    let memory = &mut WorkingSet::new(call.node);
    let mut found = match (set, selection.shape()) {
        (Some(set), Some(shape)) => find(
            set,
            &shape,
            selection.count.filter(|_| selection.any),
            call.offload_policy,
            memory,
        )?,
        _ => Vec::new(),
    };
    let is_limited = selection.count.is_some() && !selection.any;
    if let Some(order) = selection.order.or(is_limited.then_some(Order::Ascending)) {
        keep_first(&mut found, order, selection.count.unwrap_or(usize::MAX));
    }
    call.offload_policy
        .allow_bytes(found.iter().map(|it| it.member.len()).sum())?;
    let Some(destination) = selection.destination else {
        write(call.reply, call.node.doubles(), &selection, &found);
        return Ok(());
    };
    let kept = found.iter().map(|found| {
        let distance = found.distance / selection.unit;
        let score = if selection.stores_distances {
            distance
        } else {
            found.score
        };
        (found.member, score)
    });
    let members = copies(kept, memory)?;
    let event = match form {
        Form::Search { .. } => "geosearchstore",
        _ => "georadiusstore",
    };
    replace(call, event, destination, &members)
}

/// Keeps the first `count` places by distance, without sorting the others. Equally distant ones keep their order.
fn keep_first(found: &mut Vec<Found<'_>>, order: Order, count: usize) {
    let compare = |a: &f64, b: &f64| match order {
        Order::Ascending => a.total_cmp(b),
        Order::Descending => b.total_cmp(a),
    };
    if count < found.len() {
        let mut distances = Vec::from_iter(found.iter().map(|it| it.distance));
        let bound = *distances.select_nth_unstable_by(count, compare).1;
        found.retain(|it| compare(&it.distance, &bound).is_le());
    }
    found.sort_by(|a, b| compare(&a.distance, &b.distance));
    found.truncate(count);
}

/// Returns the places within a shape, at most `limit`, in the order of the cells.
fn find<'a>(
    set: SortedSetView<'a>,
    shape: &Shape<'_>,
    limit: Option<usize>,
    offload_policy: &OffloadPolicy,
    memory: &mut WorkingSet<'_>,
) -> Result<Vec<Found<'a>>, CommandError> {
    let ranks: Vec<_> = cells(shape)
        .into_iter()
        .map(|cell| {
            let (start, end) = cell.scores();
            set.ranks_by_score(Bound::Included(start), Bound::Excluded(end))
        })
        .collect();
    let candidates: usize = ranks.iter().map(|ranks| ranks.len()).sum();
    let members = ranks.into_iter().flat_map(|ranks| set.members_at(ranks));
    let within = |(member, score)| {
        let place = Place::from_score(score);
        let distance = shape.distance_within(place)?;
        Some(Found {
            member,
            score,
            place,
            distance,
        })
    };
    // The vector may have just doubled, and sorting it takes a buffer.
    let reserved = |found| memory.grow(2 * size_of_val(&found)).map(|()| found);
    let (mut found, limit) = (Vec::new(), limit.unwrap_or(usize::MAX));
    offload_policy.search(candidates.saturating_mul(shape.effort()), 0, |effort| {
        let places = members.take(effort / shape.effort()).filter_map(within);
        found = places.take(limit).map(reserved).collect::<Result<_, _>>()?;
        Ok(found.len() == limit)
    })?;
    Ok(found)
}

fn write(
    reply: &mut ReplyWriter<'_>,
    doubles: DoubleFormat,
    selection: &Selection<'_>,
    found: &[Found<'_>],
) {
    let details = [
        selection.with_distance,
        selection.with_score,
        selection.with_place,
    ];
    let details = details.into_iter().filter(|is_wanted| *is_wanted).count();
    reply.array(found.len());
    for found in found {
        if details > 0 {
            reply.array(details + 1);
        }
        reply.bulk(&found.member);
        if selection.with_distance {
            write_distance(reply, found.distance / selection.unit);
        }
        if selection.with_score {
            reply.integer(found.score as i64);
        }
        if selection.with_place {
            write_place(reply, doubles, found.place);
        }
    }
}
