//! Translates edits into the events of watches, and into commands for Redis replicas.

use coterie_protocol::text::DoubleFormat;
use coterie_types::{Command, DataType, Event, Malformed};

use crate::chunk::Samples;
use crate::labels::Labels;
use crate::options::{Options, Tolerance};
use crate::rule::Rule;
use crate::sample::{Interval, Sample};
use crate::step::{Step, steps};
use crate::{Series, SeriesType};

fn options_text(options: &Options) -> String {
    let policy = options
        .policy
        .map(|it| format!(" DUPLICATE_POLICY {}", it.name()));
    format!(
        "RETENTION {} ENCODING {} CHUNK_SIZE {}{} {}",
        options.retention,
        options.encoding.name(),
        options.chunk_size,
        policy.unwrap_or_default(),
        tolerance_text(options.tolerance),
    )
}

fn tolerance_text(tolerance: Tolerance) -> String {
    format!("IGNORE {} {:?}", tolerance.time, tolerance.value)
}

fn rule_text(rule: &Rule) -> String {
    format!(
        "AGGREGATION {} {} {}",
        rule.aggregator().name(),
        rule.grid.duration,
        rule.grid.alignment
    )
}

fn command(name: &'static str, words: &str) -> Command {
    Command {
        name,
        arguments: words.split(' ').map(Vec::from).collect(),
    }
}

/// A replica applies its own rules, but gets the samples of destinations too, which correct what those compute wrongly.
pub fn commands(old: &Series, edit: &[u8]) -> Option<Vec<Command>> {
    let mut commands = Vec::new();
    for step in steps(edit) {
        match step.ok()? {
            Step::Insert(_) => return None,
            Step::Set(sample) | Step::SetSealed(sample) => commands.extend(setting(old, sample)?),
            Step::Delete(Interval { from, to }) => {
                commands.push(command("TS.DEL", &format!("{from} {to}")))
            }
            Step::Alter(options, labels) => {
                let mut alter = command("TS.ALTER", &options_text(&options));
                if let Some(labels) = labels {
                    alter.arguments.push(b"LABELS".into());
                    alter
                        .arguments
                        .extend(labels.iter().flat_map(|it| [it.0.into(), it.1.into()]));
                }
                commands.push(alter);
            }
            Step::Replace(_) | Step::Reopen(_) | Step::Trim(_) | Step::Bucket(..) => {}
            // Redis' commands for rules change two keys, whose other changes may arrive in any order.
            Step::CreateRule(_)
            | Step::DeleteRule(_)
            | Step::RenameRule { .. }
            | Step::Source(Some(_)) => return None,
            Step::Source(None) | Step::PruneRule(_) => {}
        }
    }
    Some(commands)
}

fn setting(old: &Series, sample: Sample) -> Option<Vec<Command>> {
    let (Sample { time, value }, tolerance) = (sample, old.options.tolerance);
    // `TS.ADD` refuses both. A rule may write an expired sample, which no reader sees.
    if time < old.horizon() {
        return Some(Vec::new());
    } else if value.is_infinite() {
        return None;
    }
    let mut commands = Vec::new();
    if old.source.is_some() && old.ends_before(time) {
        // After a late sample, the replica's rule may have written it without noting the new end. It would then be there twice.
        commands.push(command("TS.DEL", &format!("{time} {time}")));
    }
    let add = command("TS.ADD", &format!("{time} {value:?} ON_DUPLICATE LAST"));
    if tolerance != Tolerance::default() && old.last.is_some_and(|it| tolerance.covers(it, sample))
    {
        let alter = |tolerance| command("TS.ALTER", &tolerance_text(tolerance));
        commands.extend([alter(Tolerance::default()), add, alter(tolerance)]);
    } else {
        commands.push(add);
    }
    Some(commands)
}

fn event(name: &'static str, element: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Event {
    Event {
        name,
        element: Some(element.into()),
        value: Some(value.into()),
        ..Event::default()
    }
}

pub fn creation_events(series: &Series) -> Vec<Event> {
    let mut events = vec![Event {
        name: "create",
        value: Some(SeriesType.name().into()),
        ..Event::default()
    }];
    events.extend(altered(&series.options, Some(&series.labels)));
    events.extend(series.rules.iter().map(created));
    events.extend(
        series
            .sealed
            .overlapping(Interval::ALL.range())
            .map(|it| added(Samples::of(it))),
    );
    events.extend(series.last.map(|_| added(series.head_samples())));
    events
}

pub fn events(edit: &[u8]) -> Result<Vec<Event>, Malformed> {
    let deleted = |it: Interval| event("tsdel", it.from.to_string(), it.to.to_string());
    let mut events = Vec::new();
    for step in steps(edit) {
        match step? {
            Step::Insert(chunk) => events.push(added(Samples::of(&chunk))),
            Step::Set(sample) | Step::SetSealed(sample) => events.push(added([sample].into_iter())),
            Step::Delete(interval) => events.push(deleted(interval)),
            Step::Trim(time) => events.push(deleted(Interval::before(time))),
            Step::Alter(options, labels) => events.extend(altered(&options, labels.as_ref())),
            Step::CreateRule(rule) => events.push(created(&rule)),
            Step::DeleteRule(key) | Step::PruneRule(key) => {
                events.push(event("tsalter", "deleterule", &*key))
            }
            Step::RenameRule { from, to } => {
                events.push(event("tsalter", [b"renamerule:", &*from].concat(), &*to))
            }
            Step::Replace(_) | Step::Reopen(_) | Step::Bucket(..) | Step::Source(_) => {}
        }
    }
    Ok(events)
}

/// A chunk is one event, which takes far less memory than one for each sample.
fn added(samples: impl Iterator<Item = Sample>) -> Event {
    let (mut times, mut values) = (Vec::new(), Vec::new());
    for sample in samples {
        if !times.is_empty() {
            times.push(b' ');
            values.push(b' ');
        }
        times.extend(itoa::Buffer::new().format(sample.time).bytes());
        DoubleFormat::Shortest.write(sample.value, &mut values);
    }
    event("tsadd", times, values)
}

fn altered(options: &Options, labels: Option<&Labels>) -> Vec<Event> {
    let mut events = vec![event("tsalter", "options", options_text(options))];
    if let Some(labels) = labels {
        events.push(event(
            "tsalter",
            "labels",
            labels.iter().count().to_string(),
        ));
        events.extend(
            labels
                .iter()
                .map(|(name, value)| event("tsalter", [b"label:", name].concat(), value)),
        );
    }
    events
}

fn created(rule: &Rule) -> Event {
    event(
        "tsalter",
        [b"createrule:", &*rule.destination].concat(),
        rule_text(rule),
    )
}
