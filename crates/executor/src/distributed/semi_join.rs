//! Plans which members of its keys an intersection, a difference or a move needs, so that large sets stay where they are.

use std::collections::{BTreeMap, BTreeSet};

use coterie_protocol::text::parse_i64;
use coterie_protocol::{DatabaseId, frame};
use coterie_store::effect::{Effect, Effects};
use coterie_store::linearizable::intents::Changes;

use super::command::Statement;
use super::coordinator::{Abort, Attempt};
use super::message::{Action, Extent, Output, TOO_MUCH};
use crate::local::transaction::CHANGED_BYTES_MAX;
use crate::reply::error_line;
use crate::{Categories, Flags, KeyFlags};

/// Size in bytes up to which copying a source is cheaper than another round.
const SMALL_BYTES: u64 = 16 * 1024;
/// Least number of members with which a count tries to reach its `LIMIT`.
const PREFIX_MIN: usize = 16;
/// Factor by which that number grows with each try.
const PREFIX_GROWTH: usize = 4;

/// Returns the index of a source that has all members of the result, if the command has such a one.
fn driver_of(statement: &Statement, sizes: &[Output]) -> Option<usize> {
    let flags = statement.spec.flags;
    if flags.contains(Flags::INTERSECTION) {
        return (0..sizes.len()).min_by_key(|index| sizes[*index].cardinality);
    }
    (flags.contains(Flags::DIFFERENCE) && !sizes.is_empty()).then_some(0)
}

/// Returns the `LIMIT` of an intersection. The handler checks the syntax.
fn limit_of(statement: &Statement) -> Option<usize> {
    let request = statement.request.request();
    let at = request.len().checked_sub(2)?;
    let has_limit = statement.spec.flags.contains(Flags::INTERSECTION)
        && at >= statement.spec.keys.positions(request).range.end
        && request.arg(at).eq_ignore_ascii_case(b"limit");
    let limit = parse_i64(request.arg(at + 1)).filter(|limit| has_limit && *limit > 0)?;
    usize::try_from(limit).ok()
}

fn check_size(members: &[Vec<u8>], copies: usize) -> Result<(), Abort> {
    let bytes: usize = members
        .iter()
        .map(|it| it.len() + size_of::<Vec<u8>>())
        .sum();
    match bytes.saturating_mul(copies) > CHANGED_BYTES_MAX {
        true => Err(TOO_MUCH.into()),
        false => Ok(()),
    }
}

impl Attempt {
    /// Tries to reach the `LIMIT` of a count with ever longer prefixes of its smallest source. Subsets never have more in
    /// common than their sets. Returns `None` if that takes much of the source, as it then does on one node.
    pub(crate) async fn count_to_limit(
        &mut self,
        statement: &Statement,
        (sources, sizes): (&[&[u8]], &[Output]),
        host: &[u8],
    ) -> Result<Option<Output>, Abort> {
        let driver = driver_of(statement, sizes).filter(|it| sizes[*it].bytes > SMALL_BYTES);
        let Some((driver, limit)) = driver.zip(limit_of(statement)) else {
            return Ok(None);
        };
        let (database, reached) = (statement.database, format!(":{limit}\r\n"));
        let mut length = limit.max(PREFIX_MIN);
        while length <= sizes[driver].cardinality / PREFIX_GROWTH {
            let members = self.prefix(database, sources[driver], length).await?;
            check_size(&members, sources.len())?;
            let subset = || Extent::Subset {
                database,
                members: members.clone(),
                cardinality: length,
            };
            let subsets = sources.iter().map(|key| (*key, subset())).collect();
            let copies = self.copy_for(host, subsets).await?;
            let count = statement.run(statement.request.request(), copies);
            let output = self.step(vec![(host, count)], false).await?.swap_remove(0);
            if output.reply == reached.as_bytes() || error_line(&output.reply).is_some() {
                return Ok(Some(output));
            }
            length *= PREFIX_GROWTH;
        }
        Ok(None)
    }

    /// Returns the first members of a set or sorted set.
    async fn prefix(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        length: usize,
    ) -> Result<Vec<Vec<u8>>, Abort> {
        let extent = Extent::Subset {
            database,
            members: Vec::new(),
            cardinality: length,
        };
        let export = Action::Export(key.to_vec(), extent);
        let output = self.step(vec![(key, export)], false).await?.swap_remove(0);
        let copies = output.changes.values().filter_map(|it| it.get(&database));
        let effects = copies.flat_map(|it| Effects::new(database, &it.effects));
        let members = effects.filter_map(|effect| match effect {
            Ok((
                _,
                Effect::ElementSet { element, .. } | Effect::FieldUntil { field: element, .. },
            )) => Some(element.to_vec()),
            _ => None,
        });
        Ok(members.collect())
    }

    /// Returns the part of its destination that a move between sorted sets reads: the members that it names, or that a dry run
    /// moves. `None` for other commands, and for a destination that is missing or has another type.
    pub(crate) async fn updated_subset<'s>(
        &mut self,
        statement: &'s Statement,
        host: &[u8],
    ) -> Result<Option<(&'s [u8], Extent)>, Abort> {
        let (spec, database) = (statement.spec, statement.database);
        let is_move = spec.categories.contains(Categories::SORTED_SET)
            && (spec.key_specs.get(1)).is_some_and(|it| it.flags == KeyFlags::UPDATES);
        if !is_move {
            return Ok(None);
        }
        let request = statement.request.request();
        let destination = request.arg(2);
        let actions = vec![
            (destination, Action::Measure(database, destination.to_vec())),
            (host, statement.run(request, Changes::new())),
        ];
        let outputs = self.step(actions, true).await?;
        if outputs[0].cardinality == 0 {
            return Ok(None);
        }
        let pairs = frame::elements(&outputs[1].reply).unwrap_or_default();
        let moved = pairs.into_iter().filter_map(|mut pair| {
            frame::next_token(&mut pair)?;
            Some(frame::next_token(&mut pair)?.content)
        });
        // With `XX`, the dry run moves nothing. Taking options for members too does no harm.
        let members = BTreeSet::from_iter(moved.chain(request.iter().skip(3)));
        let subset = Extent::Subset {
            database,
            cardinality: members.len(),
            members: members.into_iter().map(Vec::from).collect(),
        };
        Ok(Some((destination, subset)))
    }

    /// Returns the sources of which the host needs only a subset.
    pub(crate) async fn subsets<'s>(
        &mut self,
        statement: &Statement,
        (sources, sizes): (&[&'s [u8]], &[Output]),
        host: &[u8],
    ) -> Result<BTreeMap<&'s [u8], Extent>, Abort> {
        let Some(driver) = driver_of(statement, sizes) else {
            return Ok(BTreeMap::new());
        };
        let (database, least) = (statement.database, sizes[driver].cardinality);
        let home = self.courier.partition_of(host);
        let larger: BTreeMap<_, _> = (sources.iter().copied().zip(sizes))
            .filter(|(key, size)| {
                size.cardinality > least && self.courier.partition_of(key) != home
            })
            .collect();
        let worthwhile = SMALL_BYTES.max(sizes[driver].bytes.saturating_mul(2));
        if larger.values().all(|size| size.bytes <= worthwhile) {
            return Ok(BTreeMap::new());
        }
        let action = Action::Members(database, sources[driver].to_vec());
        let members = self
            .step(vec![(sources[driver], action)], false)
            .await?
            .swap_remove(0)
            .members;
        check_size(&members, larger.len())?;
        // Scores are added in the order of the sets' sizes, which decides how the sum is rounded.
        let order = Vec::from_iter(BTreeSet::from_iter(
            larger.values().map(|it| it.cardinality),
        ));
        let subset = |size: &Output| Extent::Subset {
            database,
            members: members.clone(),
            cardinality: least + order.partition_point(|it| *it <= size.cardinality),
        };
        Ok(larger
            .into_iter()
            .map(|(key, size)| (key, subset(size)))
            .collect())
    }
}
