//! The cost of retained history and of a standby for the primary's writes.

use std::time::Duration;

use super::{
    CONNECTIONS, PREFIX,
    pair::{Pair, Protection, Shape},
};
use crate::{
    cases::{Case, Entry, Settings},
    error::Result,
    generator::{Pacing, Until},
    proc::{Others, count_usage},
    report::{Metric, OTHER_CPU, PACKETS, SWITCHES, Sample, compared, hint},
    workload::Workload,
};

const METRICS: &[Metric] = &[
    compared("ops/s", 0),
    compared("primary CPU us/op", 2),
    SWITCHES,
    PACKETS,
    compared("p99 ms", 2),
    hint("standby CPU us/op", 2),
    OTHER_CPU,
];
const CONTENDERS: [(&str, Protection); 3] = [
    ("no history", Protection::None),
    ("history", Protection::History),
    ("standby", Protection::Standby),
];

pub fn entry(name: &str, shape: Shape, pipeline: usize) -> Entry {
    let description = format!(
        "SET at the primary's leader, {CONNECTIONS} connections, pipeline {pipeline}, {}",
        shape.label()
    );
    Entry::new(
        format!("{PREFIX}{name}set-p{pipeline}"),
        description,
        move |settings| Cost {
            shape,
            pacing: Pacing::Closed { pipeline },
            writes: shape.writes(settings),
            pairs: Vec::new(),
        },
    )
}

struct Cost {
    shape: Shape,
    pacing: Pacing,
    writes: Box<dyn Workload>,
    pairs: Vec<Pair>,
}

impl Case for Cost {
    fn metrics(&self) -> &'static [Metric] {
        METRICS
    }

    fn labels(&self) -> Vec<String> {
        CONTENDERS.map(|(label, _)| label.to_owned()).into()
    }

    fn prepare(&mut self, settings: &Settings) -> Result<()> {
        for (_, protection) in CONTENDERS {
            self.pairs
                .push(Pair::start(settings, self.shape, protection)?);
        }
        Ok(())
    }

    fn measure(&mut self, settings: &Settings, contender: usize) -> Result<Sample> {
        let pair = &self.pairs[contender];
        let mut generator = pair.primary.generator()?;
        let mut write_for = |length| -> Result<_> {
            let tally = generator.run(&mut *self.writes, self.pacing, Until::Elapsed(length))?;
            let operations = tally.operations + generator.drain()?.operations;
            pair.settle()?;
            Ok((tally, operations))
        };
        let length = Duration::from_secs_f64(settings.seconds);
        write_for(length / 8)?;
        let others = Others::watch(pair.pids());
        let primary = count_usage(pair.primary.group.pids());
        let standby = pair
            .standby
            .as_ref()
            .map(|side| count_usage(side.group.pids()));
        let (tally, operations) = write_for(length)?;
        let [cpu_us, switches, packets] = primary().per(operations);
        let sample = vec![
            tally.per_second(),
            cpu_us,
            switches,
            packets,
            tally.milliseconds_at(0.99),
            standby.map_or(f64::NAN, |usage| usage().per(operations)[0]),
            others.percent(),
        ];
        pair.compare()?;
        Ok(sample)
    }
}
