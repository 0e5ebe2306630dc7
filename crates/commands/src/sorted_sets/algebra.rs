//! Unions, intersections and differences of sorted sets and sets.

use std::ops::Range;

use coterie_executor::spec::Positions;
use coterie_executor::working_memory::WorkingSet;
use coterie_executor::{Call, CommandError, CommandResult, OffloadPolicy};
use coterie_protocol::Request;
use coterie_protocol::text::{parse_f64, parse_i64};
use coterie_store::{Entry, Kind, SetView, SortedSetView, Text, Weighed};
use hashbrown::{HashMap, HashSet};

use super::{Form, Scored, borrowed, copies, replace};
use crate::sets::{HASHED_BYTES, take_small};

/// Set operation on the source keys.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Union,
    Intersection,
    Difference,
}

/// What a command does with the result.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Answer,
    Store,
    Count,
}

/// `AGGREGATE`: how the scores of a member in two sets are combined.
#[derive(Clone, Copy)]
enum Aggregate {
    Sum,
    Min,
    Max,
    /// The sum of the weights, whatever the scores are.
    Count,
}

impl Aggregate {
    /// Returns what a member of one set contributes.
    fn weigh(self, score: f64, weight: f64) -> f64 {
        match self {
            Aggregate::Count => weight,
            _ => score * weight,
        }
    }

    fn apply(self, a: f64, b: f64) -> f64 {
        match self {
            // The sum of opposite infinities is NaN, which counts as 0.
            Aggregate::Sum | Aggregate::Count => or_zero(a + b),
            Aggregate::Min => {
                if b < a {
                    b
                } else {
                    a
                }
            }
            Aggregate::Max => {
                if b > a {
                    b
                } else {
                    a
                }
            }
        }
    }
}

/// Returns the score, or 0 for NaN.
fn or_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

/// `ZUNION`: returns the members of all sets together.
pub fn zunion(call: &mut Call<'_, '_>) -> CommandResult {
    answer(call, "zunion", Operation::Union)
}

/// `ZINTER`: returns the members that all sets have in common.
pub fn zinter(call: &mut Call<'_, '_>) -> CommandResult {
    answer(call, "zinter", Operation::Intersection)
}

/// `ZDIFF`: returns the members of the first set that are in none of the others.
pub fn zdiff(call: &mut Call<'_, '_>) -> CommandResult {
    answer(call, "zdiff", Operation::Difference)
}

/// `ZUNIONSTORE`: stores the result of `ZUNION`.
pub fn zunionstore(call: &mut Call<'_, '_>) -> CommandResult {
    store(call, "zunionstore", Operation::Union)
}

/// `ZINTERSTORE`: stores the result of `ZINTER`.
pub fn zinterstore(call: &mut Call<'_, '_>) -> CommandResult {
    store(call, "zinterstore", Operation::Intersection)
}

/// `ZDIFFSTORE`: stores the result of `ZDIFF`.
pub fn zdiffstore(call: &mut Call<'_, '_>) -> CommandResult {
    store(call, "zdiffstore", Operation::Difference)
}

/// `ZINTERCARD`: counts the members that all sets have in common.
pub fn zintercard(call: &mut Call<'_, '_>) -> CommandResult {
    let operation = Operation::Intersection;
    let query = Query::parse(call, "zintercard", operation, Purpose::Count)?;
    let count = query.combine(call, &mut WorkingSet::new(call.node))?.len();
    call.reply.integer(count as i64);
    Ok(())
}

fn answer(call: &mut Call<'_, '_>, name: &str, operation: Operation) -> CommandResult {
    let query = Query::parse(call, name, operation, Purpose::Answer)?;
    let memory = &mut WorkingSet::new(call.node);
    let members = query.combine(call, memory)?;
    let form = Form::new(query.with_scores, call.reply.version());
    form.write(
        call.reply,
        call.node.doubles(),
        members.len(),
        borrowed(&members),
    );
    Ok(())
}

fn store(call: &mut Call<'_, '_>, name: &'static str, operation: Operation) -> CommandResult {
    call.transaction.count_lookups();
    let query = Query::parse(call, name, operation, Purpose::Store)?;
    let memory = &mut WorkingSet::new(call.node);
    let (key, members) = (call.request.arg(1), query.combine(call, memory)?);
    replace(call, name, key, &members)
}

/// Returns the positions of the keys of commands that only read.
pub fn keys_to_read(request: Request<'_>) -> Positions {
    Positions::counted(request, 1)
}

/// Returns the positions of the keys of commands that store the result.
pub fn keys_to_store(request: Request<'_>) -> Positions {
    Positions::counted(request, 2).after(1)
}

/// Parsed arguments of a set operation.
struct Query {
    operation: Operation,
    /// Positions of the source keys among the arguments.
    keys: Range<usize>,
    /// `WEIGHTS`: one factor for each source key.
    weights: Vec<f64>,
    aggregate: Aggregate,
    with_scores: bool,
    /// `LIMIT`: maximum number of members to find.
    limit: usize,
}

impl Query {
    fn parse(
        call: &mut Call<'_, '_>,
        name: &str,
        operation: Operation,
        purpose: Purpose,
    ) -> Result<Self, CommandError> {
        let request = call.request;
        let first = if purpose == Purpose::Store { 3 } else { 2 };
        let count = parse_i64(request.arg(first - 1)).ok_or(CommandError::NotInteger)?;
        if count < 1 {
            return Err(CommandError::err(format_args!(
                "at least 1 input key is needed for '{name}' command"
            )));
        }
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        if count > request.len() - first {
            return Err(CommandError::Syntax);
        }
        let keys = first..first + count;
        // Wrong types are reported before invalid options.
        for index in keys.clone() {
            let entry = call.transaction.get(call.database, request.arg(index));
            let is_fit = |entry: &Entry| matches!(entry.kind(), Kind::Set | Kind::SortedSet);
            if !entry.is_none_or(is_fit) {
                return Err(CommandError::WrongType);
            }
        }
        let options = request.skip(keys.end);
        let mut query = Query {
            operation,
            weights: vec![1.0; count],
            keys,
            aggregate: Aggregate::Sum,
            with_scores: false,
            limit: usize::MAX,
        };
        query.parse_options(options, purpose)?;
        Ok(query)
    }

    fn parse_options(&mut self, options: Request<'_>, purpose: Purpose) -> CommandResult {
        let aggregates = self.operation != Operation::Difference && purpose != Purpose::Count;
        let mut index = 0;
        while let Some(word) = options.get(index) {
            let is = |name: &[u8]| word.eq_ignore_ascii_case(name);
            let value = options.get(index + 1);
            index += 1;
            match value {
                Some(_)
                    if aggregates
                        && is(b"weights")
                        && self.weights.len() <= options.len() - index =>
                {
                    for weight in &mut self.weights {
                        let error = CommandError::line("ERR weight value is not a float");
                        *weight = parse_f64(options.arg(index)).ok_or(error)?;
                        index += 1;
                    }
                }
                Some(value) if aggregates && is(b"aggregate") => {
                    self.aggregate = aggregate(value)?;
                    index += 1;
                }
                _ if purpose == Purpose::Answer && is(b"withscores") => self.with_scores = true,
                Some(value) if purpose == Purpose::Count && is(b"limit") => {
                    self.limit = limit(value)?;
                    index += 1;
                }
                _ => return Err(CommandError::Syntax),
            }
        }
        Ok(())
    }

    /// Returns the resulting members, ordered by score and then by bytes.
    fn combine(
        &self,
        call: &Call<'_, '_>,
        memory: &mut WorkingSet<'_>,
    ) -> Result<Vec<Scored>, CommandError> {
        let source = |(index, weight): (usize, &f64)| {
            let entry = call
                .transaction
                .find(call.database, call.request.arg(index));
            Source::new(entry, *weight)
        };
        let mut sources: Vec<Source<'_>> =
            self.keys.clone().zip(&self.weights).map(source).collect();
        if self.operation != Operation::Difference {
            // The smallest set comes first, because the sum of floating-point numbers depends on their order.
            sources.sort_by_key(|source| source.len());
        }
        let Some((first, others)) = sources.split_first() else {
            return Ok(Vec::new());
        };
        let mut members = match self.operation {
            Operation::Union => union(&sources, self.aggregate, memory)?,
            Operation::Intersection => intersection(
                first,
                others,
                self.aggregate,
                self.limit,
                call.offload_policy,
                memory,
            )?,
            Operation::Difference => difference(first, others, memory)?,
        };
        // Adding 0.0 turns -0.0 into 0.0, so that both are equal in the order.
        let order = |(a, x): &Scored, (b, y): &Scored| {
            (x + 0.0).total_cmp(&(y + 0.0)).then_with(|| a.cmp(b))
        };
        members.sort_unstable_by(order);
        Ok(members)
    }
}

fn aggregate(word: &[u8]) -> Result<Aggregate, CommandError> {
    match () {
        () if word.eq_ignore_ascii_case(b"sum") => Ok(Aggregate::Sum),
        () if word.eq_ignore_ascii_case(b"min") => Ok(Aggregate::Min),
        () if word.eq_ignore_ascii_case(b"max") => Ok(Aggregate::Max),
        () if word.eq_ignore_ascii_case(b"count") => Ok(Aggregate::Count),
        () => Err(CommandError::Syntax),
    }
}

fn limit(text: &[u8]) -> Result<usize, CommandError> {
    match parse_i64(text).filter(|limit| *limit >= 0) {
        Some(0) => Ok(usize::MAX),
        Some(limit) => Ok(usize::try_from(limit).unwrap_or(usize::MAX)),
        None => Err(CommandError::line("ERR LIMIT can't be negative")),
    }
}

/// A source key, which may be missing, with the weight of its scores.
struct Source<'a> {
    set: Option<SetView<'a>>,
    sorted: Option<SortedSetView<'a>>,
    weight: f64,
}

impl<'a> Source<'a> {
    fn new(entry: Option<&'a Entry>, weight: f64) -> Self {
        Source {
            set: entry.and_then(Entry::set),
            sorted: entry.and_then(Entry::sorted_set),
            weight,
        }
    }

    fn len(&self) -> usize {
        self.set.map_or(0, SetView::len) + self.sorted.map_or(0, SortedSetView::len)
    }

    fn element_bytes(&self) -> usize {
        self.set.map_or(0, Weighed::element_bytes) + self.sorted.map_or(0, Weighed::element_bytes)
    }

    /// Returns the unweighted score of a member; 1 for members of plain sets.
    fn score(&self, member: &[u8]) -> Option<f64> {
        let in_set = self.set.filter(|set| set.contains(member)).map(|_| 1.0);
        in_set.or_else(|| self.sorted?.score(member))
    }

    fn iter(&self) -> impl Iterator<Item = (Text<'a>, f64)> + use<'a> {
        let members = self.set.into_iter().flat_map(SetView::members);
        let scored = self.sorted.into_iter().flat_map(SortedSetView::members);
        members.map(|member| (member, 1.0)).chain(scored)
    }
}

fn union(
    sources: &[Source<'_>],
    aggregate: Aggregate,
    memory: &mut WorkingSet<'_>,
) -> Result<Vec<Scored>, CommandError> {
    let Some((largest, others)) = sources.split_last() else {
        return Ok(Vec::new());
    };
    let mut scores: HashMap<Text<'_>, f64> = HashMap::new();
    for source in others {
        for (member, score) in source.iter() {
            let weighed = or_zero(aggregate.weigh(score, source.weight));
            let before = scores.len();
            scores
                .entry(member)
                .and_modify(|score| *score = aggregate.apply(*score, weighed))
                .or_insert(weighed);
            memory.grow((scores.len() - before) * HASHED_BYTES)?;
        }
    }
    // No source follows the largest, so its members are final at once and stay out of the table.
    let in_largest = largest.iter().map(|(member, score)| {
        let weighed = or_zero(aggregate.weigh(score, largest.weight));
        let earlier = scores.remove(&member);
        (
            member,
            earlier.map_or(weighed, |it| aggregate.apply(it, weighed)),
        )
    });
    let mut members = copies(in_largest, memory)?;
    members.append(&mut copies(scores.into_iter(), memory)?);
    Ok(members)
}

fn intersection<'a>(
    first: &Source<'a>,
    others: &[Source<'a>],
    aggregate: Aggregate,
    limit: usize,
    offload_policy: &OffloadPolicy,
    memory: &mut WorkingSet<'_>,
) -> Result<Vec<Scored>, CommandError> {
    let in_all = |(member, score): (Text<'a>, f64)| {
        let weighed = or_zero(aggregate.weigh(score, first.weight));
        let score = others.iter().try_fold(weighed, |sum, other| {
            Some(aggregate.apply(sum, aggregate.weigh(other.score(&member)?, other.weight)))
        })?;
        Some((member, score))
    };
    let mut found = Vec::new();
    let bytes = first.element_bytes() * (1 + others.len());
    offload_policy.search(first.len(), bytes, |tried| {
        let common = first.iter().take(tried).filter_map(in_all);
        found = copies(common.take(limit), memory)?;
        Ok(found.len() == limit)
    })?;
    Ok(found)
}

fn difference<'a>(
    first: &Source<'a>,
    others: &[Source<'a>],
    memory: &mut WorkingSet<'_>,
) -> Result<Vec<Scored>, CommandError> {
    let mut others = Vec::from_iter(others);
    let small = take_small(&mut others, first.len(), |it| it.len());
    memory.grow(small.iter().map(|it| it.len() * HASHED_BYTES).sum())?;
    let merged: HashSet<_> = small
        .into_iter()
        .flat_map(Source::iter)
        .map(|it| it.0)
        .collect();
    let is_left = |(member, _): &(Text<'a>, f64)| {
        !merged.contains(member) && others.iter().all(|other| other.score(member).is_none())
    };
    copies(first.iter().filter(is_left), memory)
}
