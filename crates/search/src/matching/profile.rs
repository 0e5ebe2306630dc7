//! Measures a query for `FT.PROFILE`. Each part of its plan is evaluated by itself, so other queries pay for no timer.

use std::time::Duration;

use coterie_protocol::ReplyWriter;

use super::cursor::Cursor;
use super::plan::Plan;
use super::{Scope, Search};
use crate::error::Result;
use crate::index::{Index, Region};
use crate::meter::Meter;
use crate::query::Query;
use crate::report::Item::{self, Count, List, Map, Number};
use crate::report::text;

/// About the bytes of the entry for one part of a plan.
const ENTRY_BYTES: usize = 512;

/// The options of a profile, and the times that only the caller knows.
pub struct Profiling<'a> {
    /// Whether a union of words only says how many it has.
    pub is_limited: bool,
    /// The time that parsing the query has taken.
    pub parsing: Duration,
    /// Returns the time since some fixed moment.
    pub clock: &'a dyn Fn() -> Duration,
}

impl Profiling<'_> {
    fn time<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<(T, Duration)> {
        let began = (self.clock)();
        work().map(|result| (result, (self.clock)().saturating_sub(began)))
    }
}

/// The profile of one node.
pub struct Profile(Item);

impl Profile {
    /// Writes it as an element of `Shards`.
    pub fn write(&self, reply: &mut ReplyWriter<'_>) {
        self.0.write(reply);
    }
}

fn milliseconds(time: Duration) -> Item {
    Number(time.as_secs_f64() * 1000.0)
}

impl Index {
    /// Matches a query as a whole and in its parts, and returns their times and numbers of matches.
    pub fn profile(
        &self,
        query: &Query,
        scope: &Scope<'_>,
        profiling: &Profiling<'_>,
    ) -> Result<Profile> {
        let (total, time) = profiling.time(|| match query.needs_contents() {
            true => Ok(self.find(query, scope)?.total),
            false => Ok(self.answer(query, scope)?.0.total),
        })?;
        let (meter, mut planning) = (Meter::new(scope.pool, scope.stop), Duration::ZERO);
        let mut trees = Vec::new();
        for place in 0..query.branches.len() {
            let mut search = Search::new(self, (query, place), scope, &meter);
            trees.push(search.profile(profiling, &mut planning)?);
        }
        let matching = vec![
            ("Type", text("Index")),
            ("Time", milliseconds(time)),
            ("Counter", Count(total as usize)),
        ];
        let iterators = match <[Item; 1]>::try_from(trees) {
            Ok([tree]) => tree,
            Err(trees) => List(trees),
        };
        Ok(Profile(Map(vec![
            ("Total profile time", milliseconds(profiling.parsing + time)),
            ("Parsing time", milliseconds(profiling.parsing)),
            ("Pipeline creation time", milliseconds(planning)),
            // A node that can't finish sends an error instead.
            ("Warning", text("None")),
            ("Iterators profile", iterators),
            ("Result processors profile", List(vec![Map(matching)])),
        ])))
    }
}

impl Search<'_> {
    /// Returns the tree of the branch, and adds the time for its plan to `planning`.
    fn profile(&mut self, profiling: &Profiling<'_>, planning: &mut Duration) -> Result<Item> {
        let ((), finding_ranges) = profiling.time(|| self.find_ranges())?;
        let tree = {
            let (plan, time) = profiling.time(|| self.plan())?;
            *planning += finding_ranges + time;
            self.profile_plan(&plan, profiling)?
        };
        let Some(place) = self.branch.selection.nearest else {
            return Ok(tree);
        };
        let (nearest, time) = profiling.time(|| self.nearest(place))?;
        Ok(Map(vec![
            ("Type", text("VECTOR")),
            ("Time", milliseconds(time)),
            ("Counter", Count(nearest.len())),
            ("Child iterator", tree),
        ]))
    }

    fn profile_plan(&self, plan: &Plan<'_>, profiling: &Profiling<'_>) -> Result<Item> {
        self.meter.reserve(ENTRY_BYTES)?;
        let mut entry = vec![("Type", text(type_of(plan)))];
        match plan {
            Plan::Word(word) => entry.push(("Term", text(word.term.text()))),
            Plan::Exact(term) => entry.push(("Term", text(term.text()))),
            _ => {}
        }
        let (count, time) = profiling.time(|| self.evaluate(plan).for_each(|_| Ok(())))?;
        entry.extend([("Time", milliseconds(time)), ("Counter", Count(count))]);
        let is_term = |it: &Plan<'_>| matches!(it, Plan::Word(_) | Plan::Exact(_));
        match plan {
            Plan::Or(children) if children.is_empty() => {}
            Plan::Or(children) if profiling.is_limited && children.iter().all(is_term) => {
                let count = children.len();
                let line = format!("The number of iterators in the union is {count}");
                entry.push(("Child iterators", text(line)));
            }
            Plan::And(children, _) | Plan::Or(children) => {
                let children = children.iter().map(|it| self.profile_plan(it, profiling));
                entry.push(("Child iterators", List(children.collect::<Result<_>>()?)));
            }
            Plan::Not(child) | Plan::Optional(child) => {
                entry.push(("Child iterator", self.profile_plan(child, profiling)?));
            }
            _ => {}
        }
        Ok(Map(entry))
    }
}

/// Returns the name of the like iterator in Redis.
fn type_of(plan: &Plan<'_>) -> &'static str {
    match plan {
        Plan::All => "WILDCARD",
        Plan::Word(_) => "TEXT",
        Plan::Exact(_) => "TAG",
        Plan::Region(values) if matches!(values.region, Region::Circle(_)) => "GEO",
        Plan::Region(_) => "NUMERIC",
        Plan::Listed(_) => "ID-LIST",
        Plan::And(..) => "INTERSECT",
        Plan::Or(children) if children.is_empty() => "EMPTY",
        Plan::Or(_) => "UNION",
        Plan::Not(_) => "NOT",
        Plan::Optional(_) => "OPTIONAL",
    }
}
