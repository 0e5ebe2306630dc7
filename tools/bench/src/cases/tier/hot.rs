//! Requests for hot keys with and without the disk tier, and beside reads of other keys.

use std::time::Duration;

use super::{LARGE, durable};
use crate::{
    cases::{Case, Entry, Settings, send_all},
    error::Result,
    generator::{Generator, Pacing, Tally, Until},
    group::Group,
    report::{Metric, Sample, compared},
    server::Product,
    workload::{Expected, Random, Sequence, Template},
};

const METRICS: &[Metric] = &[
    compared("GET/s", 0),
    compared("SET/s", 0),
    compared("p99 ms alone", 3),
    compared("p99 ms beside reads", 3),
];
const HOT_KEYS: u64 = 20_000;
const HOT_KEY: &[u8] = b"hot:000000000000";
/// Large enough to be spilled, if the server took it for cold.
const HOT_VALUE: &[u8] = &[b'x'; 256];
const SET: &[&[u8]] = &[b"SET", HOT_KEY, HOT_VALUE];
const RATE: f64 = 10_000.0;

pub fn entry() -> Entry {
    let description = format!(
        "{HOT_KEYS} hot keys of 256 bytes, pipelines of 30; then {RATE} GET/s, alone and beside as many for {}. Without the tier, these values are 32 bytes long and in memory",
        LARGE.label()
    );
    Entry::new("tier-hot", description, |_| Hot::default())
}

#[derive(Default)]
struct Hot {
    /// Each server, with the reads of its other keys.
    servers: Vec<(Group, Random)>,
}

impl Case for Hot {
    fn metrics(&self) -> &'static [Metric] {
        METRICS
    }

    fn labels(&self) -> Vec<String> {
        vec!["tier off".into(), "tier on".into()]
    }

    fn prepare(&mut self, settings: &Settings) -> Result<()> {
        // As many keys on both sides, so that their tables miss the processor's caches equally.
        let keys = LARGE.keys(settings);
        let off = Group::start(&settings.launcher, durable(Product::Coterie), 1)?;
        send_all(&off.servers()[0], Sequence::set(keys, 32))?;
        let (on, port) = LARGE.start(settings)?;
        LARGE.fill(settings, port)?;
        on.servers()[0].control()?.background_save()?;
        self.servers = vec![(off, Random::get(keys, 32)), (on, LARGE.reads(settings, 0))];
        (self.servers.iter())
            .try_for_each(|(it, _)| send_all(&it.servers()[0], Sequence::of(SET, HOT_KEYS)))
    }

    fn measure(&mut self, settings: &Settings, contender: usize) -> Result<Sample> {
        let (group, others) = &mut self.servers[contender];
        let port = group.servers()[0].port();
        let time = Duration::from_secs_f64(settings.seconds);
        let run = |requests: &mut Random, pacing| -> Result<Tally> {
            let mut generator = Generator::connect(port, 32)?;
            generator.run(requests, pacing, Until::Elapsed(time / 4))?;
            let mut tally = generator.run(requests, pacing, Until::Elapsed(time))?;
            tally.merge(&generator.drain()?);
            Ok(tally)
        };
        let found = Expected::Bulk(HOT_VALUE.len());
        let mut gets = Random::new(Template::new(&[b"GET", HOT_KEY]), HOT_KEYS, found);
        let mut sets = Random::new(Template::new(SET), HOT_KEYS, Expected::Ok);
        let paced = Pacing::Fixed {
            rate: RATE,
            tick: settings.tick,
        };
        let pipelined = Pacing::Closed { pipeline: 30 };

        let read = run(&mut gets, pipelined)?;
        let alone = run(&mut gets, paced)?;
        let beside = std::thread::scope(|scope| {
            let others = scope.spawn(|| run(others, paced));
            let hot = run(&mut gets, paced);
            others.join().expect("no panic").and(hot)
        })?;
        let written = run(&mut sets, pipelined)?;
        // A checkpoint that the writes have caused must not run into the other server's round.
        group.servers()[0].control()?.background_save()?;
        Ok(vec![
            read.per_second(),
            written.per_second(),
            alone.milliseconds_at(0.99),
            beside.milliseconds_at(0.99),
        ])
    }
}
