//! One cluster over three sites: reads and writes at its leader, needless elections, and a failover.

use std::{
    io::{Read, Write},
    net::{Ipv4Addr, TcpStream},
    thread,
    time::{Duration, Instant},
};

use rustix::process::Signal;

use super::{COTERIE, PREFIX, poll};
use crate::{
    cases::{Case, Entry, Settings},
    control::PATIENCE,
    error::{Context, Error, Result},
    generator::{Generator, Pacing, Tally, Until},
    group::is_complete,
    report::{Metric, Sample, hint},
    server::{Launcher, Role, Server},
    sites::{self, ROUND_TRIP, Site},
    timeline::series::milliseconds,
    workload::{Random, Sequence},
};

const METRICS: &[Metric] = &[
    hint("GET p50 ms", 2),
    hint("GET p99 ms", 2),
    hint("SET p50 ms", 1),
    hint("SET p99 ms", 1),
    hint("needless terms", 0),
    hint("failover ms", 0),
];
const NODES: usize = 3;
const JITTER: Duration = Duration::from_millis(4);
const KEYS: u64 = 100_000;
const VALUE: usize = 64;
/// Reads a second, and as many writes.
const RATE: f64 = 1000.0;
/// Enough that no request waits behind another.
const CONNECTIONS: usize = 200;
/// Free in a new namespace.
const HTTP_PORT: u16 = 9121;

pub fn entry() -> Entry {
    let description = format!(
        "{RATE} GETs and as many SETs a second at the leader of {NODES} nodes that are {ROUND_TRIP:?} apart, with \
         {JITTER:?} of jitter each way; then the leader is frozen, until a write at another site succeeds"
    );
    Entry::new(format!("{PREFIX}stretched"), description, |_| Stretched)
}

struct Stretched;

impl Case for Stretched {
    fn metrics(&self) -> &'static [Metric] {
        METRICS
    }

    fn labels(&self) -> Vec<String> {
        vec![COTERIE.label()]
    }

    fn measure(&mut self, settings: &Settings, _: usize) -> Result<Sample> {
        let (_network, sites) = sites::connected(NODES, JITTER)?;
        let servers = start(&settings.launcher, &sites)?;
        let (keys, length) = (
            settings.many_keys.min(KEYS),
            Duration::from_secs_f64(settings.seconds),
        );
        let connect = || sites[0].enter(|| Generator::connect(servers[0].port(), CONNECTIONS));
        connect()?.run(
            &mut Sequence::set(keys, VALUE),
            Pacing::Closed { pipeline: 16 },
            Until::Exhausted,
        )?;
        let terms = || sites[0].enter(|| metric("coterie_terms_total"));
        let terms_before = terms()?;
        let send = |mut requests: Random| -> Result<Tally> {
            let pacing = Pacing::Fixed {
                rate: RATE,
                tick: settings.tick,
            };
            connect()?.run(&mut requests, pacing, Until::Elapsed(length))
        };
        let (reads, writes) = thread::scope(|scope| {
            let reading = scope.spawn(|| send(Random::get(keys, VALUE).seeded(1)));
            let writes = send(Random::set(keys, VALUE));
            (reading.join().expect("it does not panic"), writes)
        });
        let (reads, writes, needless) = (reads?, writes?, terms()? - terms_before);

        let mut client = sites[1].control(servers[1].port())?;
        // A lost site closes no connections, unlike a killed process.
        servers[0].signal(Signal::STOP)?;
        let failed = Instant::now();
        poll("a failover", || {
            match client.status(&[b"SET", b"probe", b"1"]) {
                Err(Error::Refused(_)) => Ok(None),
                other => other.map(Some),
            }
        })?;
        let failover = milliseconds(failed.elapsed());
        let latencies =
            [reads, writes].map(|tally| [0.5, 0.99].map(|it| tally.milliseconds_at(it)));
        Ok([latencies.as_flattened(), &[needless, failover]].concat())
    }
}

/// Starts a node at each site, and waits until the first leads a complete cluster.
fn start(launcher: &Launcher, sites: &[Site]) -> Result<Vec<Server>> {
    let mut servers: Vec<Server> = Vec::new();
    for (number, site) in sites.iter().enumerate() {
        let join = servers
            .first()
            .map(|first| format!("--join {}:{}", sites[0].address(), first.port()));
        let settings = format!(
            "{} --zone site{number} --leader-zone site0 --cluster-round-trip-ms {} --http-port {HTTP_PORT}",
            join.unwrap_or_default(),
            ROUND_TRIP.as_millis(),
        );
        servers.push(site.enter(|| {
            site.launcher(launcher, &settings)
                .start_as(COTERIE, Role::First)
        })?);
    }
    for (site, server) in sites.iter().zip(&servers) {
        let mut control = site.control(server.port())?;
        poll(
            "a complete cluster with its leader at the first site",
            || {
                let info = control.text(&[b"CLUSTER", b"INFO"])?;
                let is_stable =
                    is_complete(&info, NODES) && info.contains("cluster_layout_state:stable");
                Ok((is_stable && control.sentinel_master()? == servers[0].port()).then_some(()))
            },
        )?;
    }
    Ok(servers)
}

/// Returns a metric of the node at this thread's site.
fn metric(name: &str) -> Result<f64> {
    let mut page = String::new();
    TcpStream::connect((Ipv4Addr::LOCALHOST, HTTP_PORT))
        .and_then(|mut stream| {
            stream.set_read_timeout(Some(PATIENCE))?;
            stream.write_all(
                b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n",
            )?;
            stream.read_to_string(&mut page)
        })
        .context("fetching the metrics")?;
    let value = page
        .lines()
        .find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    value.ok_or_else(|| Error::WrongReply(format!("the metrics lack {name}")))
}
