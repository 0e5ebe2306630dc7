//! Creates series, and alters their options.

use coterie_base::compaction::DefaultRule;
use coterie_protocol::Request;
use coterie_types::command::{Call, Error, EventClasses, Extent, Host, Outcome};

use super::{existing, find};
use crate::Series;
use crate::batch::Batch;
use crate::labels::{Label, Labels};
use crate::options::{Encoding, Options};
use crate::rule::{Grid, Rule};
use crate::sample::Sample;
use crate::step::Step;

fn parse(host: &dyn Host, arguments: Request<'_>) -> Outcome<Series> {
    Ok(Series {
        labels: Labels::parse(arguments)?.unwrap_or_default(),
        options: Options::configured(host).with(arguments)?,
        ..Series::default()
    })
}

pub fn create(call: &mut Call<'_, '_>) -> Outcome {
    const EXISTS: Error = error!("key already exists");
    let (key, series) = (call.request.arg(1), parse(call.host, call.request.skip(2))?);
    if find(call, key, EXISTS)?.is_some() {
        return Err(EXISTS);
    }
    call.writes.put(key, &series);
    call.writes.notify(EventClasses::MODULE, "ts.create", key);
    call.reply.ok();
    Ok(())
}

pub fn alter(call: &mut Call<'_, '_>) -> Outcome {
    let (key, arguments) = (call.request.arg(1), call.request.skip(2));
    let labels = Labels::parse(arguments)?;
    // A wrong option is reported before a missing key.
    Options::default().with(arguments)?;
    let old = existing(call, key)?.options;
    let options = Options {
        encoding: old.encoding,
        ..old.with(arguments)?
    };
    let mut batch = Batch::of(call);
    batch.edit(key, [Step::Alter(options, labels)]);
    batch.notify("ts.alter", key);
    call.reply.ok();
    Ok(())
}

/// Creates a series for its first sample, with the rules of `ts-compaction-policy`. Returns the sample's timestamp.
pub(super) fn create_for(
    call: &mut Call<'_, '_>,
    arguments: Request<'_>,
    sample: Sample,
) -> Outcome<u64> {
    let (key, mut series) = (call.request.arg(1), parse(call.host, arguments)?);
    let policy = call
        .host
        .setting("ts-compaction-policy")
        .and_then(|it| DefaultRule::parse_all(&it));
    for default in policy.unwrap_or_default() {
        let (name, destination) = destination(call.host, key, &series.labels, default);
        let exists = match call.host.get_linked(&name, Extent::Head) {
            Err(Error::WrongType) => true,
            found => found?.is_some(),
        };
        if !exists && series.rule_for(&name).is_none() {
            let grid = Grid {
                duration: default.duration,
                alignment: default.alignment,
            };
            let rule = Rule::new(&name, default.aggregator, grid);
            series.rules.push(Rule {
                open: rule.advanced(sample),
                ..rule
            });
            call.writes.put(&name, &destination);
        }
    }
    series.append(sample);
    call.writes.put(key, &series);
    Ok(sample.time)
}

fn destination(
    host: &dyn Host,
    source: &[u8],
    labels: &Labels,
    rule: DefaultRule,
) -> (Vec<u8>, Series) {
    let (aggregator, duration) = (
        rule.aggregator.name().to_ascii_uppercase(),
        rule.duration.to_string(),
    );
    let suffix = match rule.alignment {
        0 => format!("_{aggregator}_{duration}"),
        alignment => format!("_{aggregator}_{duration}_{alignment}"),
    };
    let added: [Label<'_>; 2] = [
        (b"aggregation", aggregator.as_bytes()),
        (b"time_bucket", duration.as_bytes()),
    ];
    let encoding = host
        .setting("ts-encoding")
        .and_then(|it| Encoding::named(it.as_bytes()));
    let series = Series {
        options: Options {
            retention: rule.retention,
            chunk_size: Options::configured(host).chunk_size,
            encoding: encoding.unwrap_or(Encoding::Compressed),
            ..Options::default()
        },
        labels: labels.iter().chain(added).collect(),
        source: Some(source.into()),
        ..Series::default()
    };
    ([source, suffix.as_bytes()].concat(), series)
}
