//! Throughput, latency and CPU per operation of single commands, closed loop.

use std::time::Duration;

use crate::{
    cases::{
        Case, Entry, Settings,
        commands::{self, CHANNEL, Commands, ITEM},
        labels, send_all,
    },
    error::{Error, Result},
    generator::{Generator, Pacing, Until},
    listeners::Listeners,
    proc::{CpuTime, Others, count_usage},
    report::{Metric, OTHER_CPU, PACKETS, SWITCHES, Sample, compared, hint},
    server::{Contender, Durability, Product, Server, free_port, is_worth_another_port},
    tls::Tls,
    workload::{Sequence, VALUE},
};

const METRICS: &[Metric] = &[
    compared("ops/s", 0),
    compared("p50 ms", 2),
    compared("p99 ms", 2),
    compared("p99.9 ms", 2),
    compared("server CPU us/op", 2),
    SWITCHES,
    PACKETS,
    hint("generator CPU %", 0),
    OTHER_CPU,
];
pub fn entries() -> Vec<Entry> {
    use Durability::{Always, Everysec};
    let mut entries = Vec::new();
    for pipeline in [1, 30, 64] {
        for (name, commands) in commands::usual() {
            entries.push(Plan::new(commands, pipeline).entry(format!("{name}-p{pipeline}")));
        }
    }
    entries.push(Plan::new(commands::mixed(), 16).entry("mixed-p16"));
    entries.push(Plan::new(commands::large_set(), 16).entry("set-4k-p16"));
    entries.push(Plan::new(commands::transaction(), 12).entry("multi-p12"));
    for (name, commands) in commands::patterns() {
        entries.push(Plan::new(commands, 16).entry(format!("{name}-p16")));
    }
    for (name, commands) in commands::small_collections() {
        entries.push(Plan::new(commands, 30).entry(format!("{name}-p30")));
    }
    for pipeline in [1, 30] {
        let plan = Plan {
            has_echo: true,
            redis: &[Durability::None],
            ..Plan::new(commands::mixed(), pipeline)
        };
        entries.push(plan.entry(format!("echo-p{pipeline}")));
    }
    for pipeline in [1, 30, 64] {
        let plan = Plan {
            is_encrypted: true,
            redis: &[Durability::None],
            ..Plan::new(commands::get(), pipeline)
        };
        entries.push(plan.entry(format!("tls-get-p{pipeline}")));
    }
    for listeners in [1, 100, 1000] {
        let plan = Plan {
            listeners,
            connections: 10,
            redis: &[Durability::None],
            ..Plan::new(commands::publish(), 1)
        };
        entries.push(plan.entry(format!("publish-{listeners}")));
    }
    let durable = |connections, redis: &'static [Durability]| Plan {
        connections,
        redis,
        durability: redis[0],
        ..Plan::new(commands::set(), 1)
    };
    entries.push(durable(50, &[Everysec]).entry("set-everysec-50"));
    entries.extend(
        [1, 50, 200].map(|count| durable(count, &[Always]).entry(format!("set-always-{count}"))),
    );
    entries
}

#[derive(Clone)]
struct Plan {
    commands: Commands,
    connections: usize,
    pipeline: usize,
    /// Number of subscribers to the published messages.
    listeners: usize,
    durability: Durability,
    redis: &'static [Durability],
    /// Whether the bare echo is measured, too.
    has_echo: bool,
    /// Whether the measured connections use TLS.
    is_encrypted: bool,
}

impl Plan {
    fn new(commands: Commands, pipeline: usize) -> Self {
        Plan {
            commands,
            connections: 50,
            pipeline,
            listeners: 0,
            durability: Durability::Everysec,
            // Coterie always writes its log; Redis is measured with and without one.
            redis: &[Durability::None, Durability::Everysec],
            has_echo: false,
            is_encrypted: false,
        }
    }

    fn entry(self, name: impl Into<String>) -> Entry {
        let what = match self.listeners {
            0 => format!("random keys, values of {VALUE} bytes unless stated"),
            count => format!("{VALUE}-byte messages to {count} listeners"),
        };
        let over = if self.is_encrypted { " over TLS" } else { "" };
        let description = format!(
            "{}{over}; {what}, {} connections, pipeline {}",
            self.commands.label, self.connections, self.pipeline
        );
        Entry::new(name, description, move |settings| {
            let echo = self.has_echo.then_some(Contender {
                product: Product::Echo,
                durability: Durability::None,
            });
            Load {
                contenders: echo
                    .into_iter()
                    .chain(settings.contenders(self.redis, self.durability))
                    .collect(),
                keys: settings.many_keys.div_ceil(self.commands.thinning),
                plan: self.clone(),
                servers: Vec::new(),
                tls: None,
            }
        })
    }
}

struct Load {
    contenders: Vec<Contender>,
    plan: Plan,
    keys: u64,
    /// All servers run for the whole case, as their rounds interleave. Each has the port that is measured.
    servers: Vec<(Server, u16)>,
    tls: Option<Tls>,
}

impl Load {
    fn start(&self, settings: &Settings, contender: Contender) -> Result<(Server, u16)> {
        let mut launcher = settings.launcher.clone();
        let mut attempt = 1;
        let (server, tls_port) = loop {
            let mut tls_port = None;
            if let Some(tls) = &self.tls {
                launcher.shared_args = tls.flags(*tls_port.insert(free_port()?));
            }
            match launcher.start(contender) {
                Err(e) if tls_port.is_some() && is_worth_another_port(&e, attempt) => attempt += 1,
                started => break (started?, tls_port),
            }
        };
        if let Some(words) = self.plan.commands.fill
            && contender.product != Product::Echo
        {
            send_all(&server, Sequence::of(words, self.keys))?;
        }
        let port = tls_port.unwrap_or(server.port());
        Ok((server, port))
    }

    fn connect(&self, port: u16) -> Result<Generator> {
        match &self.tls {
            Some(tls) => Generator::connect_encrypted(port, self.plan.connections, tls),
            None => Generator::connect(port, self.plan.connections),
        }
    }
}

impl Case for Load {
    fn metrics(&self) -> &'static [Metric] {
        METRICS
    }

    fn labels(&self) -> Vec<String> {
        labels(&self.contenders)
    }

    fn prepare(&mut self, settings: &Settings) -> Result<()> {
        if self.plan.is_encrypted {
            self.tls = Some(Tls::new(&settings.launcher.data)?);
        }
        if !self.plan.commands.is_finite {
            self.servers = self
                .contenders
                .iter()
                .map(|contender| self.start(settings, *contender))
                .collect::<Result<_>>()?;
        }
        Ok(())
    }

    fn measure(&mut self, settings: &Settings, contender: usize) -> Result<Sample> {
        let (server, port) = match self.servers.get(contender) {
            Some(server) => server,
            None => &self.start(settings, self.contenders[contender])?,
        };
        let (commands, pacing) = (
            &self.plan.commands,
            Pacing::Closed {
                pipeline: self.plan.pipeline,
            },
        );
        let mut generator = self.connect(*port)?;
        let mut workload = commands.workload(self.keys);
        let listeners = (self.plan.listeners > 0)
            .then(|| Listeners::start(server.port(), self.plan.listeners, CHANNEL, ITEM))
            .transpose()?;
        let seconds = Duration::from_secs_f64(settings.seconds);
        let warm_up = match commands.is_finite {
            true => 0,
            false => {
                generator
                    .run(&mut workload, pacing, Until::Elapsed(seconds / 4))?
                    .operations
            }
        };

        let others = Others::watch([server.pid()]);
        let usage = count_usage(vec![server.pid()]);
        let own_start = CpuTime::of(std::process::id());
        let tally = match commands.is_finite {
            true => generator.run(
                &mut Sequence::of(commands.requests[0].0, self.keys),
                pacing,
                Until::Exhausted,
            )?,
            false => generator.run(&mut workload, pacing, Until::Elapsed(seconds))?,
        };
        let own_cpu = CpuTime::of(std::process::id()).since(own_start);
        let [cpu_us, switches, packets] = usage().per(tally.operations);
        let other_percent = others.percent();
        let rest = generator.drain()?;
        if let Some(listeners) = listeners {
            let published = warm_up + tally.operations + rest.operations;
            let (heard, sent) = (listeners.end()?, published * self.plan.listeners as u64);
            if heard != sent {
                let lost = format!("{heard} messages heard of {sent}");
                return Err(Error::WrongReply(lost));
            }
        }

        Ok(vec![
            tally.per_second(),
            tally.milliseconds_at(0.5),
            tally.milliseconds_at(0.99),
            tally.milliseconds_at(0.999),
            cpu_us,
            switches,
            packets,
            100.0 * own_cpu.div_duration_f64(tally.elapsed),
            other_percent,
        ])
    }
}
