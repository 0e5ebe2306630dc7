//! Creates and deletes compaction rules, and keeps them through a `RENAME`.

use coterie_protocol::Request;
use coterie_types::command::{Call, Error, Outcome};

use super::existing;
use crate::Series;
use crate::arguments::{self, after};
use crate::batch::Batch;
use crate::compaction::{is_linked, keep_if_linked, source_of};
use crate::range::aggregators_and_grid;
use crate::rule::Rule;
use crate::step::Step;

fn parse_rule(request: Request<'_>) -> Outcome<Rule> {
    let rest = after(request.skip(3), "AGGREGATION")
        .filter(|_| matches!(request.len(), 6 | 7))
        .ok_or(Error::Arity)?;
    let (aggregators, mut grid) = aggregators_and_grid(rest)?;
    if let Some(alignment) = rest.get(2) {
        grid.alignment =
            arguments::time(alignment).ok_or(error!("Couldn't parse alignTimestamp"))?;
    }
    match aggregators[..] {
        [aggregator] => Ok(Rule::new(request.arg(2), aggregator, grid)),
        _ => Err(error!("CREATERULE requires exactly one aggregation type")),
    }
}

pub fn createrule(call: &mut Call<'_, '_>) -> Outcome {
    let (from, to, rule) = (
        call.request.arg(1),
        call.request.arg(2),
        parse_rule(call.request)?,
    );
    if from == to {
        return Err(error!(
            "the source key and destination key should be different"
        ));
    }
    let source = existing(call, from)?;
    if source_of(&mut Batch::of(call), from, source)?.is_some() {
        return Err(error!("the source key already has a source rule"));
    }
    let destination = existing(call, to)?;
    let mut batch = Batch::of(call);
    for rule in &destination.rules {
        if keep_if_linked(&mut batch, to, rule)? {
            return Err(error!("the destination key already has a dst rule"));
        }
    }
    if source_of(&mut batch, to, destination)?.is_some() {
        return Err(error!("the destination key already has a src rule"));
    }
    batch.edit(from, [Step::Source(None), Step::CreateRule(rule)]);
    batch.edit(to, [Step::Source(Some(from.into()))]);
    batch.notify("ts.createrule:src", from);
    batch.notify("ts.createrule:dest", to);
    call.reply.ok();
    Ok(())
}

pub fn deleterule(call: &mut Call<'_, '_>) -> Outcome {
    let (from, to) = (call.request.arg(1), call.request.arg(2));
    let rule = existing(call, from)?.rule_for(to);
    let mut batch = Batch::of(call);
    if !rule.map_or(Ok(false), |it| is_linked(&mut batch, from, it))? {
        return Err(error!("compaction rule does not exist"));
    }
    batch.edit(from, [Step::DeleteRule(to.into())]);
    batch.edit(to, [Step::Source(None)]);
    batch.notify("ts.deleterule:src", from);
    batch.notify("ts.deleterule:dest", to);
    call.reply.ok();
    Ok(())
}

/// Also edits the series itself, if it has broken links that its new name could revive.
pub fn prepare_rename(series: &Series, call: &mut Call<'_, '_>, from: &[u8], to: &[u8]) -> Outcome {
    if from == to {
        return Ok(());
    }
    let mut batch = Batch::of(call);
    if let Some(source) = series.source.as_deref() {
        match source_of(&mut batch, from, series)?.is_some() && source != to {
            true => batch.edit(
                source,
                [Step::RenameRule {
                    from: from.into(),
                    to: to.into(),
                }],
            ),
            false => batch.edit(from, [Step::Source(None)]),
        }
    }
    for rule in &series.rules {
        match is_linked(&mut batch, from, rule)? && *rule.destination != *to {
            true => batch.edit(&rule.destination, [Step::Source(Some(to.into()))]),
            false => batch.edit(from, [Step::PruneRule(rule.destination.clone())]),
        }
    }
    Ok(())
}
