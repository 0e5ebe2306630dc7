//! How long a client of a surviving node waits when the leader of many keys fails under pipelined writes.

use std::{
    thread,
    time::{Duration, Instant},
};

use rustix::process::Signal;

use crate::{
    cases::{Case, Entry, Settings, fill},
    control::Control,
    error::{Error, Result},
    generator::{Generator, Pacing, Until},
    group::Group,
    interrupt,
    report::{Metric, Sample, hint},
    server::{Contender, Durability, Server},
    timeline::series::milliseconds,
    workload::Random,
};

const METRICS: &[Metric] = &[
    hint("ops/s before", 0),
    hint("longest wait before, ms", 1),
    hint("longest wait at the failover, ms", 1),
    hint("errors", 0),
];
const NODES: usize = 3;
const VALUE: usize = 16;
const CONNECTIONS: usize = 20;
const PIPELINE: usize = 30;
const PACING: Pacing = Pacing::Closed { pipeline: PIPELINE };
/// Pause between two writes of the measuring client.
const PROBE_EVERY: Duration = Duration::from_millis(1);

pub fn entries() -> Vec<Entry> {
    let faults = [
        ("failover-stop", "stopped", Signal::TERM, 0),
        ("failover-kill", "killed", Signal::KILL, 0),
        ("failover-freeze", "frozen", Signal::STOP, 0),
        (
            "failover-behind",
            "killed while a follower is 1 s behind",
            Signal::KILL,
            1,
        ),
    ];
    let entries = faults.map(|(name, fate, signal, lag)| {
        let description = format!(
            "SET at the leader of {NODES} nodes, {CONNECTIONS} connections, pipeline {PIPELINE}, \
             until it is {fate}; waits of one client at another node"
        );
        Entry::new(name, description, move |settings| Failover {
            contender: Contender {
                product: settings.subject,
                durability: Durability::Everysec,
            },
            signal,
            lag: Duration::from_secs(lag),
        })
    });
    entries.into()
}

struct Failover {
    contender: Contender,
    signal: Signal,
    /// For how long one follower is frozen before the leader fails.
    lag: Duration,
}

impl Failover {
    fn inject(&self, leader: &Server, follower: &Server) -> Result<()> {
        if !self.lag.is_zero() {
            follower.signal(Signal::STOP)?;
            thread::sleep(self.lag);
        }
        leader.signal(self.signal)?;
        follower.signal(Signal::CONT)
    }
}

impl Case for Failover {
    fn metrics(&self) -> &'static [Metric] {
        METRICS
    }

    fn labels(&self) -> Vec<String> {
        vec![self.contender.label()]
    }

    fn measure(&mut self, settings: &Settings, _: usize) -> Result<Sample> {
        let group = Group::start(
            &settings.launcher.with_default_layout(),
            self.contender,
            NODES,
        )?;
        let keys = settings.many_keys;
        fill(group.leader_first()?[0], keys, VALUE)?;
        group.settle(VALUE)?;
        let servers = group.leader_first()?;
        let mut client = servers[1].control()?;
        let mut generator = Generator::connect(servers[0].port(), CONNECTIONS)?;
        let mut workload = Random::set(keys, VALUE);
        let length = Duration::from_secs_f64(settings.seconds / 2.0);
        let tally = generator.run(&mut workload, PACING, Until::Elapsed(length))?;
        let ((before, _), (longest, errors)) = thread::scope(|scope| {
            let probing = scope.spawn(|| {
                let waits = probe(&mut client, length).and_then(|before| {
                    self.inject(servers[0], servers[2])?;
                    Ok((before, probe(&mut client, length)?))
                });
                servers[0].signal(Signal::KILL).and(waits)
            });
            // The load ends with an error when the leader is gone.
            let _ = generator.run(&mut workload, PACING, Until::Exhausted);
            probing.join().expect("probing does not panic")
        })?;
        Ok(vec![
            tally.per_second(),
            milliseconds(before),
            milliseconds(longest),
            errors.into(),
        ])
    }
}

/// Sends one write at a time. Returns the longest wait for a success, and the number of errors.
fn probe(client: &mut Control, length: Duration) -> Result<(Duration, u32)> {
    let (began, mut longest, mut errors) = (Instant::now(), Duration::ZERO, 0);
    let mut waits_since = None;
    while began.elapsed() < length {
        interrupt::check()?;
        let since = *waits_since.get_or_insert_with(Instant::now);
        match client.status(&[b"SET", b"probe", b"1"]) {
            Ok(()) => waits_since = None,
            Err(Error::Refused(_)) => errors += 1,
            Err(error) => return Err(error),
        }
        longest = longest.max(since.elapsed());
        thread::sleep(PROBE_EVERY);
    }
    Ok((longest, errors))
}
