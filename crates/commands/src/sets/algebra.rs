//! Intersections, unions and differences of sets.

use coterie_base::events::EventClasses;
use coterie_executor::call::offload_policy::OffloadPolicy;
use coterie_executor::offload::BULK_BYTES;
use coterie_executor::spec::Positions;
use coterie_executor::working_memory::WorkingSet;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::Request;
use coterie_protocol::text::parse_i64;
use coterie_store::{Kind, SetView, Text, Weighed};
use hashbrown::{HashMap, HashSet};

use crate::value::set_of;
use crate::whole_values;

/// Set operation on the source keys.
#[derive(Clone, Copy, PartialEq)]
enum Operation {
    Intersection,
    Union,
    Difference,
}

/// Copies of members. They are kept in parts, which never have to move as a whole.
#[derive(Default)]
struct Members(Vec<Part>);

/// Members one behind the other.
#[derive(Default)]
struct Part {
    bytes: Vec<u8>,
    lengths: Vec<u32>,
}

const PART_MEMBERS: usize = 4096;
const PART_BYTES: usize = 64 << 10;
/// Memory of a member in a temporary hash table, which has just grown.
pub(crate) const HASHED_BYTES: usize = 3 * size_of::<Text<'_>>();

/// The result of a set operation: the members, or only their number.
trait Collected: Default {
    fn collect<'a>(
        members: impl Iterator<Item = Text<'a>>,
        memory: &mut WorkingSet<'_>,
    ) -> Result<Self, CommandError>;

    fn len(&self) -> usize;
}

impl Collected for usize {
    fn collect<'a>(
        members: impl Iterator<Item = Text<'a>>,
        _: &mut WorkingSet<'_>,
    ) -> Result<Self, CommandError> {
        Ok(members.count())
    }

    fn len(&self) -> usize {
        *self
    }
}

impl Members {
    fn bytes(&self) -> usize {
        self.0.iter().map(|part| part.bytes.len()).sum()
    }

    fn iter(&self) -> impl Iterator<Item = &[u8]> + Clone {
        self.0.iter().flat_map(|part| {
            let mut rest = &part.bytes[..];
            (part.lengths.iter()).map_while(move |length| rest.split_off(..*length as usize))
        })
    }
}

impl Collected for Members {
    fn len(&self) -> usize {
        self.0.iter().map(|part| part.lengths.len()).sum()
    }

    fn collect<'a>(
        mut members: impl Iterator<Item = Text<'a>>,
        memory: &mut WorkingSet<'_>,
    ) -> Result<Self, CommandError> {
        let (mut all, mut part) = (Vec::new(), Part::default());
        members.try_for_each(|member| -> CommandResult {
            memory.grow(member.len() + size_of::<u32>())?;
            part.bytes.extend_from_slice(&member);
            part.lengths.push(member.len() as u32);
            if part.lengths.len() == PART_MEMBERS || part.bytes.len() >= PART_BYTES {
                part.bytes.shrink_to_fit();
                all.push(std::mem::take(&mut part));
            }
            Ok(())
        })?;
        all.push(part);
        Ok(Members(all))
    }
}

/// `SINTER`: returns the members that all sets have in common.
pub fn sinter(call: &mut Call<'_, '_>) -> CommandResult {
    answer(call, Operation::Intersection)
}

/// `SUNION`: returns the members of all sets together.
pub fn sunion(call: &mut Call<'_, '_>) -> CommandResult {
    answer(call, Operation::Union)
}

/// `SDIFF`: returns the members of the first set that are in none of the others.
pub fn sdiff(call: &mut Call<'_, '_>) -> CommandResult {
    answer(call, Operation::Difference)
}

/// `SINTERSTORE`: stores the result of `SINTER`.
pub fn sinterstore(call: &mut Call<'_, '_>) -> CommandResult {
    store(call, Operation::Intersection)
}

/// `SUNIONSTORE`: stores the result of `SUNION`.
pub fn sunionstore(call: &mut Call<'_, '_>) -> CommandResult {
    store(call, Operation::Union)
}

/// `SDIFFSTORE`: stores the result of `SDIFF`.
pub fn sdiffstore(call: &mut Call<'_, '_>) -> CommandResult {
    store(call, Operation::Difference)
}

fn answer(call: &mut Call<'_, '_>, operation: Operation) -> CommandResult {
    let memory = &mut WorkingSet::new(call.node);
    let members: Members = combine(call, memory, 1..call.request.len(), operation, usize::MAX)?;
    call.reply
        .reserve(members.bytes() + members.len() * BULK_BYTES);
    call.reply.set(members.len());
    members.iter().for_each(|member| call.reply.bulk(member));
    Ok(())
}

fn store(call: &mut Call<'_, '_>, operation: Operation) -> CommandResult {
    call.transaction.count_lookups();
    let memory = &mut WorkingSet::new(call.node);
    let members: Members = combine(call, memory, 2..call.request.len(), operation, usize::MAX)?;
    let key = call.request.arg(1);
    let old = call.transaction.overwritten_kind(call.database, key);
    let times = expiries(call, memory, &members, operation)?;
    let elements = (members.iter().enumerate())
        .map(|(index, member)| (member, &[][..], times.get(index).copied().flatten()));
    let is_there = whole_values::store(call, (key, Kind::Set), members.len(), elements)?;
    let event = match operation {
        Operation::Intersection => "sinterstore",
        Operation::Union => "sunionstore",
        Operation::Difference => "sdiffstore",
    };
    call.transaction.notify_overwritten(call.database, key, old);
    call.notify_stored(EventClasses::SET, event, key, is_there);
    call.reply.integer(members.len() as i64);
    Ok(())
}

/// Returns when each stored member expires; nothing if no source has an expiry. That is the latest of its times in a union, and else
/// the earliest. As in Redis, a source in which the member does not expire has no say.
fn expiries(
    call: &Call<'_, '_>,
    memory: &mut WorkingSet<'_>,
    members: &Members,
    operation: Operation,
) -> Result<Vec<Option<u64>>, CommandError> {
    let count = if operation == Operation::Difference {
        1
    } else {
        usize::MAX
    };
    let keys = call.request.iter().skip(2).take(count);
    let sources = keys.filter_map(|key| call.transaction.find(call.database, key)?.set());
    let sources = Vec::from_iter(sources.filter(|set| set.has_expiring_members()));
    if sources.is_empty() {
        return Ok(Vec::new());
    }
    memory.grow(members.len() * size_of::<Option<u64>>())?;
    if operation != Operation::Union {
        let earliest = |member: &[u8]| sources.iter().filter_map(|set| set.expire_at(member)).min();
        return Ok(members.iter().map(earliest).collect());
    }
    // A search of every source for every member would be quadratic.
    memory.grow(members.len() * HASHED_BYTES)?;
    let mut latest = HashMap::new();
    for set in sources {
        for member in set.members() {
            let at = latest.entry(member).or_insert(None);
            *at = set.expire_at(&member).max(*at);
        }
    }
    let time = |member| latest.get(&Text::from(member)).copied().flatten();
    Ok(members.iter().map(time).collect())
}

/// `SINTERCARD`: counts the members that all sets have in common.
pub fn sintercard(call: &mut Call<'_, '_>) -> CommandResult {
    cardinality(call, Operation::Intersection)
}

/// `SUNIONCARD`: counts the members of all sets together.
pub fn sunioncard(call: &mut Call<'_, '_>) -> CommandResult {
    cardinality(call, Operation::Union)
}

/// `SDIFFCARD`: counts the members of the first set that are in none of the others.
pub fn sdiffcard(call: &mut Call<'_, '_>) -> CommandResult {
    cardinality(call, Operation::Difference)
}

fn cardinality(call: &mut Call<'_, '_>, operation: Operation) -> CommandResult {
    let request = call.request;
    let count = parse_i64(request.arg(1)).filter(|count| *count > 0);
    let count = count.ok_or(CommandError::line("ERR numkeys should be greater than 0"))?;
    let end = usize::try_from(count)
        .ok()
        .and_then(|count| count.checked_add(2));
    let Some(end) = end.filter(|end| *end <= request.len()) else {
        return Err(CommandError::line(
            "ERR Number of keys can't be greater than number of args",
        ));
    };
    let limit = limit_of(request.skip(end), operation)?;
    let memory = &mut WorkingSet::new(call.node);
    let count: usize = combine(call, memory, 2..end, operation, limit)?;
    call.reply.integer(count as i64);
    Ok(())
}

/// Parses the options of a count. Returns the maximum number of members to count.
fn limit_of(options: Request<'_>, operation: Operation) -> Result<usize, CommandError> {
    let mut limit = usize::MAX;
    let mut words = options.iter();
    while let Some(word) = words.next() {
        // The exact count is as good as any estimate.
        if operation == Operation::Union && word.eq_ignore_ascii_case(b"approx") {
            continue;
        }
        let value = words.next().filter(|_| word.eq_ignore_ascii_case(b"limit"));
        let number = value.ok_or(CommandError::Syntax)?;
        limit = match parse_i64(number).filter(|limit| *limit >= 0) {
            Some(0) => usize::MAX,
            Some(limit) => usize::try_from(limit).unwrap_or(usize::MAX),
            None => return Err(CommandError::line("ERR LIMIT can't be negative")),
        };
    }
    Ok(limit)
}

/// Returns the positions of the keys of a count.
pub fn keys_of_cardinality(request: Request<'_>) -> Positions {
    Positions::counted(request, 1)
}

/// Applies an operation to the sets at these arguments. Returns at most `limit` members.
fn combine<C: Collected>(
    call: &mut Call<'_, '_>,
    memory: &mut WorkingSet<'_>,
    keys: std::ops::Range<usize>,
    operation: Operation,
    limit: usize,
) -> Result<C, CommandError> {
    let (database, request) = (call.database, call.request);
    // Every key is checked, even if the first one decides the result: any of them may hold another type.
    for index in keys.clone() {
        set_of(call.transaction.get(database, request.arg(index)))?;
    }
    let transaction = &*call.transaction;
    let mut sets = keys.map(|index| transaction.find(database, request.arg(index))?.set());
    match operation {
        Operation::Intersection => intersection(sets.collect(), limit, call.offload_policy, memory),
        Operation::Union => union(sets.flatten().collect(), limit, memory),
        Operation::Difference => {
            let Some(first) = sets.next().flatten() else {
                return Ok(C::default());
            };
            let mut others: Vec<SetView<'_>> = sets.flatten().collect();
            let small = take_small(&mut others, first.len(), |set| set.len());
            memory.grow(small.iter().map(|set| set.len() * HASHED_BYTES).sum())?;
            let merged: HashSet<_> = small.iter().flat_map(|set| set.members()).collect();
            let is_left = |member: &Text<'_>| {
                !merged.contains(member) && !others.iter().any(|set| set.contains(member))
            };
            C::collect(first.members().filter(is_left).take(limit), memory)
        }
    }
}

/// Takes out the sets that are cheaper to merge than to search for each of `count` members. A difference is then linear in
/// its input, however many sets it subtracts.
pub(crate) fn take_small<S>(sets: &mut Vec<S>, count: usize, len: impl Fn(&S) -> usize) -> Vec<S> {
    sets.extract_if(.., |set| len(set) < count / 16).collect()
}

fn union<C: Collected>(
    mut sets: Vec<SetView<'_>>,
    limit: usize,
    memory: &mut WorkingSet<'_>,
) -> Result<C, CommandError> {
    sets.sort_by_key(|set| set.len());
    let Some((largest, others)) = sets.split_last() else {
        return Ok(C::default());
    };
    let more = others
        .iter()
        .flat_map(|set| set.members())
        .filter(|member| !largest.contains(member));
    if others.len() < 2 {
        return C::collect(largest.members().chain(more).take(limit), memory);
    }
    let (mut seen, mut distinct) = (HashSet::new(), Vec::new());
    let wanted = limit.saturating_sub(largest.len());
    for member in more.filter(|member| seen.insert(*member)).take(wanted) {
        memory.grow(HASHED_BYTES + size_of_val(&member))?;
        distinct.push(member);
    }
    C::collect(largest.members().chain(distinct).take(limit), memory)
}

fn intersection<C: Collected>(
    sets: Option<Vec<SetView<'_>>>,
    limit: usize,
    offload_policy: &OffloadPolicy,
    memory: &mut WorkingSet<'_>,
) -> Result<C, CommandError> {
    let Some(mut sets) = sets else {
        return Ok(C::default());
    };
    sets.sort_by_key(|set| set.len());
    let Some((smallest, others)) = sets.split_first() else {
        return Ok(C::default());
    };
    let mut found = C::default();
    let bytes = smallest.element_bytes() * sets.len();
    offload_policy.search(smallest.len(), bytes, |tried| {
        let common = smallest
            .members()
            .take(tried)
            .filter(|member| others.iter().all(|set| set.contains(member)));
        found = C::collect(common.take(limit), memory)?;
        Ok(found.len() == limit)
    })?;
    Ok(found)
}
