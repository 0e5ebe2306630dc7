//! `--sweep`: the leader's CPU time for an example of every data command, beside that of Redis.

use std::time::{Duration, Instant};

use coterie_sweep::{CLEANUP, Command, Example, Fixture, Variables, fixtures};

use crate::{
    cases::Settings,
    control::Control,
    error::{Error, Result},
    group::{COPIES, Group},
    interrupt,
    proc::{count_threads, is_runnable},
    report::{Table, medians, number},
    server::{Contender, Durability, Product},
};

/// Number of cheap requests that are measured as one pipeline. A single one would measure the server's waking up.
const PIPELINE: usize = 100;

/// The microseconds that a request takes.
struct Row {
    label: String,
    redis: f64,
    subject: f64,
}

impl Row {
    fn ratio(&self) -> f64 {
        self.subject / self.redis
    }
}

/// Measures the examples whose label contains `filter`. Returns a table with the worst ratios first, and a summary.
pub fn run(settings: &Settings, filter: &str, elements: usize) -> Result<(Table, String)> {
    let fixtures = fixtures(filter);
    let mut redis = Leader::start(settings, Product::Redis, elements)?;
    let mut subject = Leader::start(settings, settings.subject, elements)?;
    let mut rows = Vec::new();
    for fixture in &fixtures {
        eprintln!("sweep: {}", fixture.name);
        if supported(fixture.name, redis.load(fixture))?.is_none() {
            continue;
        }
        subject.load(fixture)?;
        for example in &fixture.examples {
            let label = fixture.label(example);
            // The first run also warms up.
            if supported(&label, redis.measure(example))?.is_none() {
                continue;
            }
            subject.measure(example)?;
            let round = |_| Ok(vec![redis.measure(example)?, subject.measure(example)?]);
            let times = medians(
                &(0..settings.rounds)
                    .map(round)
                    .collect::<Result<Vec<_>>>()?,
            );
            rows.push(Row {
                label,
                redis: times[0],
                subject: times[1],
            });
        }
    }
    rows.sort_by(|a, b| b.ratio().total_cmp(&a.ratio()));
    let median = (rows.get(rows.len() / 2)).ok_or_else(|| Error::NoExample(filter.into()))?;
    let summary = format!(
        "{} of {} examples on {elements} elements: the median ratio is {:.2}, and {} are above 2.",
        rows.len(),
        fixtures.iter().map(|it| it.examples.len()).sum::<usize>(),
        median.ratio(),
        rows.iter().filter(|it| it.ratio() > 2.0).count(),
    );
    Ok((table(&rows, settings.subject), summary))
}

/// Returns `None` if Redis has refused a command, as it does those of modules that it has not loaded.
fn supported<T>(label: &str, outcome: Result<T>) -> Result<Option<T>> {
    match outcome {
        Err(Error::Refused(error)) => {
            eprintln!("  skipped {label}: {error:.60}");
            Ok(None)
        }
        other => other.map(Some),
    }
}

fn table(rows: &[Row], subject: Product) -> Table {
    let cells = |row: &Row| {
        let label = format!("`{:.80}`", row.label);
        vec![
            label,
            number(row.ratio(), 2),
            number(row.subject, 1),
            number(row.redis, 1),
        ]
    };
    let header = [
        "example",
        "ratio",
        &format!("{} µs", subject.name()),
        "Redis µs",
    ];
    Table::new(&header, rows.iter().map(cells).collect())
}

/// A server with two replicas.
struct Leader {
    group: Group,
    pid: u32,
    control: Control,
    variables: Variables,
}

impl Leader {
    fn start(settings: &Settings, product: Product, elements: usize) -> Result<Leader> {
        let contender = Contender {
            product,
            durability: Durability::Everysec,
        };
        let group = Group::start(&settings.launcher.with_default_layout(), contender, COPIES)?;
        let server = group.leader_first()?[0];
        Ok(Leader {
            pid: server.pid(),
            control: server.control()?,
            variables: Variables::new(elements, false),
            group,
        })
    }

    fn load(&mut self, fixture: &Fixture) -> Result<()> {
        for template in ["FLUSHALL"].iter().chain(&fixture.setup) {
            self.execute(self.variables.commands(template))?;
        }
        self.group.wait_until_idle()
    }

    /// Returns the CPU time of a request, in microseconds.
    fn measure(&mut self, example: &Example) -> Result<f64> {
        interrupt::check()?;
        let count = if example.is_cheap() { PIPELINE } else { 1 };
        let mut runs = Vec::from_iter((0..count).map(|_| self.variables.next_run()));
        let all = |runs: &[Variables], template| {
            Vec::from_iter(runs.iter().flat_map(|it| it.commands(template)))
        };
        let replies = self.execute(all(&runs, example.preparation))?;
        for (run, own) in runs
            .iter_mut()
            .zip(replies.chunks((replies.len() / count).max(1)))
        {
            run.reply.clone_from(&own[own.len() - 1]);
        }
        let requests = all(&runs, example.request);
        self.wait_until_asleep();
        let threads = count_threads(self.pid);
        self.execute(requests)?;
        self.wait_until_asleep();
        let cpu: Duration = threads().iter().map(|it| it.cpu).sum();
        self.execute(all(&runs, CLEANUP))?;
        Ok(cpu.as_secs_f64() * 1e6 / count as f64)
    }

    /// Sends a pipeline, and waits until the replicas have its changes.
    fn execute(&mut self, mut commands: Vec<Command>) -> Result<Vec<Vec<u8>>> {
        commands.extend(self.variables.commands("WAIT 2 0"));
        let mut replies = self.control.last_scalars(&commands)?;
        replies.pop();
        Ok(replies)
    }

    /// The kernel adds up a thread's time only when it sleeps, or at a tick.
    fn wait_until_asleep(&self) {
        let deadline = Instant::now() + Duration::from_secs(1);
        while is_runnable(self.pid) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_micros(100));
        }
    }
}
