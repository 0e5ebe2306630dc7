//! Changes the samples of a series together with the destinations of its rules.
//!
//! A rule counts only while both ends name each other. Looking at the other end may take a distributed transaction, so a
//! source does it only when it has something to write there.

use coterie_base::compaction::Aggregator;
use coterie_types::command::{Extent, Outcome};

use crate::Series;
use crate::accumulator::Accumulator;
use crate::batch::{Batch, MISSING, Version};
use crate::options::Policy;
use crate::rule::{OpenBucket, Rule};
use crate::sample::{Interval, Order, Sample};
use crate::scan::View;
use crate::step::Step;

/// Returns whether the destination of a rule of `key` names it as its source.
pub fn is_linked(batch: &mut Batch<'_>, key: &[u8], rule: &Rule) -> Outcome<bool> {
    let destination = batch.get_linked(&rule.destination, Extent::Head)?;
    Ok(
        *rule.destination != *key
            && destination.is_some_and(|it| it.source.as_deref() == Some(key)),
    )
}

pub fn linked_rules<'s>(
    batch: &mut Batch<'_>,
    key: &[u8],
    series: &'s Series,
) -> Outcome<Vec<&'s Rule>> {
    let rules = series.rules.iter();
    rules
        .filter_map(|rule| {
            is_linked(batch, key, rule)
                .map(|it| it.then_some(rule))
                .transpose()
        })
        .collect()
}

/// Returns the head of the source that has a rule for this series.
pub fn source_of<'a>(
    batch: &mut Batch<'a>,
    key: &[u8],
    series: &Series,
) -> Outcome<Option<Version<'a>>> {
    let Some(source) = series.source.as_deref().filter(|it| *it != key) else {
        return Ok(None);
    };
    Ok(batch
        .get_linked(source, Extent::Head)?
        .filter(|it| it.rule_for(key).is_some()))
}

/// Returns the sample that `LATEST` adds to a destination.
pub fn latest(key: &[u8], series: &Series, source: Option<&Series>) -> Option<Sample> {
    source?
        .rule_for(key)?
        .open
        .sample()
        .filter(|it| series.ends_before(it.time))
}

/// Like [`is_linked`], but also drops a rule that is not.
pub fn keep_if_linked(batch: &mut Batch<'_>, key: &[u8], rule: &Rule) -> Outcome<bool> {
    let is_linked = is_linked(batch, key, rule)?;
    if !is_linked {
        batch.edit(key, [Step::PruneRule(rule.destination.clone())]);
    }
    Ok(is_linked)
}

/// Precedes a client's own change of a destination. By needing the source, that can't overtake an earlier command of its
/// pipeline which has yet to reach the destination.
pub fn follow_source(batch: &mut Batch<'_>, key: &[u8], series: &Series) -> Outcome {
    if series.source.is_some() && source_of(batch, key, series)?.is_none() {
        batch.edit(key, [Step::Source(None)]);
    }
    Ok(())
}

/// Adds a sample that is later than all others.
pub fn append(batch: &mut Batch<'_>, key: &[u8], series: &Series, sample: Sample) -> Outcome {
    batch.append(key, series, sample);
    for rule in &series.rules {
        if let Some(closed) = rule.closed_by(sample)
            && keep_if_linked(batch, key, rule)?
        {
            // As in Redis, an expired aggregate is dropped. It would appear if the retention grew.
            let head = batch.get_linked(&rule.destination, Extent::Head)?;
            if head.is_some_and(|it| closed.time < it.horizon()) {
                continue;
            }
            store(batch, &rule.destination, closed)?;
            batch.notify("ts.add:dest", &rule.destination);
        }
    }
    Ok(())
}

/// Brings the rules up to date after samples of an interval were set or deleted.
pub fn revise(batch: &mut Batch<'_>, key: &[u8], old: &Series, changed: Interval) -> Outcome {
    let Some(old_last) = old.last.filter(|_| !old.rules.is_empty()) else {
        return Ok(());
    };
    batch.rereads_appends = true;
    let series = batch.get(key)?.ok_or(MISSING)?;
    let view = View::new(&series, batch.host);
    for (index, rule) in series.rules.iter().enumerate() {
        if rule.grid.bucket(old_last.time).overlaps(changed) {
            batch.edit(key, [Step::Bucket(index, open_bucket(view, rule)?)]);
        }
    }
    for rule in &series.rules {
        let was_open = rule.grid.bucket(old_last.time);
        let open = series.last.map(|it| rule.grid.bucket(it.time));
        let is_confined = changed.from >= was_open.from && open == Some(was_open);
        if is_confined || !keep_if_linked(batch, key, rule)? {
            continue;
        }
        revise_closed(batch, view, rule, changed)?;
        if let Some(reopened) = open.filter(|it| *it != was_open) {
            erase(batch, &rule.destination, reopened)?;
        }
    }
    Ok(())
}

/// Computes the buckets at both ends of a change again. Those between them have lost all samples.
fn revise_closed(batch: &mut Batch<'_>, view: View<'_>, rule: &Rule, changed: Interval) -> Outcome {
    let (first, last) = (rule.grid.bucket(changed.from), rule.grid.bucket(changed.to));
    erase(
        batch,
        &rule.destination,
        Interval::after(first.to).intersection(Interval::before(last.from)),
    )?;
    for bucket in [first].into_iter().chain((last != first).then_some(last)) {
        if view.series.last.is_some_and(|it| bucket.contains(it.time)) {
            continue;
        }
        let next = neighbour(view, rule, bucket, Order::Ascending)?;
        match accumulate(view, rule, bucket)?.value_before(next, bucket.to + 1) {
            Some(value) => store(
                batch,
                &rule.destination,
                Sample {
                    time: bucket.from,
                    value,
                },
            )?,
            None => erase(batch, &rule.destination, bucket)?,
        }
    }
    Ok(())
}

fn open_bucket(view: View<'_>, rule: &Rule) -> Outcome<OpenBucket> {
    let Some(bucket) = view.series.last.map(|it| rule.grid.bucket(it.time)) else {
        return Ok(OpenBucket::new(rule.aggregator()));
    };
    Ok(OpenBucket {
        start: Some(bucket.from),
        accumulator: accumulate(view, rule, bucket)?,
    })
}

fn accumulate(view: View<'_>, rule: &Rule, bucket: Interval) -> Outcome<Accumulator> {
    let previous = neighbour(view, rule, bucket, Order::Descending)?;
    let mut accumulator = Accumulator::behind(rule.aggregator(), previous, bucket.from);
    let mut scan = view.scan(bucket, Order::Ascending);
    while let Some(sample) = scan.next_sample()? {
        accumulator.add(sample);
    }
    Ok(accumulator)
}

/// Looks beyond a bucket if the aggregator needs that.
fn neighbour(
    view: View<'_>,
    rule: &Rule,
    bucket: Interval,
    order: Order,
) -> Outcome<Option<Sample>> {
    match rule.aggregator() {
        Aggregator::TimeWeighted => view.neighbour(bucket, order),
        _ => Ok(None),
    }
}

/// Returns as much of a destination as a change from this time on needs, if that leaves a sample in its head.
fn destination<'a>(batch: &mut Batch<'a>, key: &[u8], time: u64) -> Outcome<Version<'a>> {
    let head = batch.get_linked(key, Extent::Head)?.ok_or(MISSING)?;
    if head.head_interval().is_none_or(|it| it.from <= time) {
        return Ok(head);
    }
    batch.get_linked(key, Extent::Whole)?.ok_or(MISSING)
}

fn store(batch: &mut Batch<'_>, key: &[u8], sample: Sample) -> Outcome {
    let series = destination(batch, key, sample.time)?;
    match series.ends_before(sample.time) {
        true => batch.append(key, &series, sample),
        false => batch.edit(key, series.plan_upsert(batch.host, sample, Policy::Last)?),
    }
    Ok(())
}

/// It is logged even if nothing is there, because the rule of a Redis replica writes a sample for a bucket of only NaNs.
fn erase(batch: &mut Batch<'_>, key: &[u8], interval: Interval) -> Outcome {
    if !interval.is_empty() {
        // The sample before the interval may become the last one.
        let series = destination(batch, key, interval.from.saturating_sub(1))?;
        batch.edit(key, series.plan_delete(batch.host, interval)?.1);
    }
    Ok(())
}
