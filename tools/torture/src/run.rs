//! Runs rounds until the time is over or a promise is broken, and keeps the evidence.

use std::fs;
use std::io::IsTerminal;
use std::iter::once;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::additions::Additions;
use crate::check::{Flaw, judge};
use crate::cluster::Cluster;
use crate::error::{During, Error, Result};
use crate::faults::{Harm, Round};
use crate::history::{History, Micros};
use crate::load::{LOAD_LIBRARY, Load};
use crate::options::{Fault, Options, name};
use crate::regions::{Regions, Sequence};
use crate::summary::{Summary, error};
use crate::system::{catch_signals, command, now, output};
use crate::transactions::Bank;
use crate::watcher::Watcher;

const OPTIONS_FILE: &str = "options.json";
const HISTORY_FILE: &str = "history.json";
const TRANSACTIONS_FILE: &str = "transactions.json";
const ADDITIONS_FILE: &str = "additions.json";
/// The layouts that a cluster goes through, beginning where the seed says.
const LAYOUTS: [&str; 4] = ["sharded", "auto", "sharded", "single"];

struct Run<'r> {
    /// The present primary.
    cluster: Cluster<'r>,
    standby: Option<Cluster<'r>>,
    /// One for each cluster, in the same order, or none.
    watchers: Vec<Watcher>,
    load: Load,
    random: StdRng,
    began: Instant,
    summary: Summary,
    violations: Vec<String>,
}

/// Runs, and prints the progress and a summary. Returns whether all promises were kept.
pub fn run(options: Options) -> Result<bool> {
    let options = options.complete()?;
    catch_signals()?;
    // Otherwise its lack would only show as a disk that is not slow.
    output(command("strace").arg("-V"))?;
    let prefix = format!("coterie-torture-{}-", options.seed);
    let mut directory =
        tempfile::TempDir::with_prefix_in(prefix, &options.dir).during(options.dir.display())?;
    let path = directory.path().to_owned();
    println!("seed {}, in {}", options.seed, path.display());
    let cluster = Cluster::new(&options, &path)?;
    let mut run = Run {
        load: Load::new(cluster.hosts(), &options),
        standby: options.standby.then(|| cluster.neighbour()).transpose()?,
        watchers: Vec::new(),
        cluster,
        random: StdRng::seed_from_u64(options.seed),
        began: Instant::now(),
        summary: Summary::default(),
        violations: Vec::new(),
    };
    run.start()
        .map_err(|error| Error::Usage(format!("the cluster does not start: {error}")))?;
    let ended = run.play();
    run.summary.watched = run.watchers.iter().map(|it| it.figures).collect();
    println!(
        "\n{}\nseconds: {}",
        run.summary,
        run.began.elapsed().as_secs()
    );
    if !run.violations.is_empty() {
        directory.disable_cleanup(true);
        run.report(&path)?;
    }
    match ended {
        Ok(()) | Err(Error::Interrupted) => Ok(run.violations.is_empty()),
        Err(error) => Err(error),
    }
}

impl Run<'_> {
    fn start(&mut self) -> Result {
        let (options, layout) = (self.cluster.options, self.layout());
        for cluster in once(&mut self.cluster).chain(&mut self.standby) {
            for _ in 0..options.nodes {
                cluster.add(options.older.as_ref().unwrap_or(&options.server))?;
            }
            if cluster.may_change_layout() {
                cluster.set_layout(layout)?;
            }
        }
        self.cluster.wait_until_well()?;
        self.cluster
            .wait_for("a function to load", |cluster| cluster.ask(0, LOAD_LIBRARY))?;
        self.cluster.write_constants()?;
        self.cluster.wait_until_whole()?;
        if let Some(standby) = &mut self.standby {
            standby.wait_until_well()?;
            Regions::new(&mut self.cluster, standby).follow()?;
        }
        if options.watch {
            let clusters = once(&mut self.cluster).chain(&mut self.standby);
            self.watchers = clusters.map(Watcher::start).collect::<Result<_>>()?;
        }
        Ok(())
    }

    /// Goes through the faults again and again, each time in another order.
    fn play(&mut self) -> Result {
        let options = self.cluster.options;
        loop {
            let mut faults = options.faults.clone();
            faults.shuffle(&mut self.random);
            for fault in faults {
                let (total, seconds) = (&self.summary.total, self.began.elapsed().as_secs());
                if !self.violations.is_empty() || options.is_over(total.rounds, seconds) {
                    return Ok(());
                }
                let (round, operations, unknown) =
                    (total.rounds + 1, total.operations, total.unknown);
                let line = format!(
                    "{seconds} s, {operations} operations, {unknown} unknown; round {round}: {}",
                    name(&fault)
                );
                match std::io::stderr().is_terminal() {
                    true => eprint!("\r{line}\x1b[K"),
                    false => eprintln!("{line}"),
                }
                self.cluster.note(line);
                self.load.keys().begin_round(round);
                let spans_partitions = self.cluster.spans_partitions();
                self.load.banks().begin_round(round, spans_partitions);
                if spans_partitions && options.older.is_none() {
                    let prepared = self.prepare_additions(round);
                    self.note_violation(prepared)?;
                }
                self.play_round(fault)?;
            }
        }
    }

    /// Creates a round's keys on all replicas and the standby, so that no fault may undo that.
    fn prepare_additions(&mut self, round: u64) -> Result {
        let adder = self.load.adder(self.cluster.members()[0]);
        self.cluster
            .wait_for("new sketches and series", |_| adder.prepare(round))?;
        self.cluster.wait_for_equal_replicas()?;
        match &mut self.standby {
            Some(standby) => Regions::new(&mut self.cluster, standby).wait_until_equal(),
            None => Ok(()),
        }
    }

    /// Keeps a violation for the report, and passes on any other error.
    fn note_violation(&mut self, result: Result) -> Result {
        match result {
            Err(Error::Violation(violation)) => self.violations.push(violation),
            other => other?,
        }
        Ok(())
    }

    fn layout(&self) -> &'static str {
        let turn = self
            .cluster
            .options
            .seed
            .wrapping_add(self.summary.layout_changes);
        LAYOUTS[turn as usize % LAYOUTS.len()]
    }

    /// Returns the next layout in every second round.
    fn next_layout(&mut self) -> Option<&'static str> {
        (self.summary.total.rounds % 2 == 1 && self.cluster.may_change_layout()).then(|| {
            self.summary.layout_changes += 1;
            self.layout()
        })
    }

    fn play_round(&mut self, fault: Fault) -> Result {
        let layout = self.next_layout();
        let keeps_one_leader = layout.is_none() && self.cluster.has_one_leader();
        let began = now();
        once(&mut self.cluster)
            .chain(&mut self.standby)
            .try_for_each(Cluster::sync)?;
        let (harm, suffered) = self.suffer(fault, layout, keeps_one_leader);
        let load = &self.load;
        let members = self.cluster.members();
        let reader = members[self.random.random_range(0..members.len())];
        let mut read_back = load.read_back(reader);
        let recovered = suffered
            .and_then(|()| self.cluster.wait_until_whole())
            .and_then(|()| {
                self.cluster
                    .wait_for("all keys to be read", |_| read_back())
            })
            .and_then(|()| {
                self.cluster
                    .wait_for("all held keys to be released", |_| load.audit(reader))
            })
            .and_then(|()| {
                self.cluster
                    .wait_for("all additions to be read", |_| load.adder(reader).audit())
            })
            .and_then(|()| self.cluster.check_constants(reader));
        drop(read_back);
        let copied = recovered.and_then(|()| self.check_copies());
        self.note_violation(copied)?;
        let is_atomic = (keeps_one_leader && !harm.has_joined) || harm.was_promoted;
        self.judge_transactions(&harm, is_atomic);
        self.judge_additions(&harm, is_atomic);
        self.judge_round(fault, &harm, began);
        Ok(())
    }

    /// Inflicts a fault while all clients work.
    fn suffer(
        &mut self,
        fault: Fault,
        layout: Option<&str>,
        keeps_one_leader: bool,
    ) -> (Harm, Result) {
        let (load, number) = (&self.load, self.summary.total.rounds + 1);
        let (fault_seed, load_seed) = (self.random.random(), self.random.random());
        let (mut sequence, has_seen) = (Sequence::new(number), AtomicBool::new(false));
        let watchers = self
            .watchers
            .iter_mut()
            .zip(once(&self.cluster).chain(&self.standby));
        let mut clients =
            Vec::from_iter(watchers.map(|(watcher, cluster)| watcher.follow(cluster)));
        let Some(standby) = &mut self.standby else {
            let mut round = Round::new(&mut self.cluster, load, fault_seed);
            let suffered = load.during(load_seed, clients, || round.suffer(fault, layout));
            return (round.harm, suffered);
        };
        clients.extend(sequence.clients(self.cluster.hosts(), standby.hosts(), &has_seen));
        let one_leader = keeps_one_leader && standby.has_one_leader();
        let mut regions = Regions::new(&mut self.cluster, standby);
        let suffered = load
            .during(load_seed, clients, || {
                regions.wait_for_reader(&has_seen)?;
                regions.suffer(load, fault, layout, fault_seed)
            })
            .and_then(|()| regions.fail_back(load, fault, fault_seed))
            .and_then(|()| regions.conclude(number, &sequence, one_leader))
            .map(|states| *self.summary.prefixes.get_or_insert(0) += states);
        let Regions {
            harm, has_swapped, ..
        } = regions;
        if has_swapped {
            self.watchers.reverse();
            self.load.hosts = self.cluster.hosts();
        }
        (harm, suffered)
    }

    /// Waits until the standby and the watchers have the data that the round has left.
    fn check_copies(&mut self) -> Result {
        if let Some(standby) = &mut self.standby {
            Regions::new(&mut self.cluster, standby).wait_until_equal()?;
        }
        let clusters = once(&mut self.cluster).chain(&mut self.standby);
        self.watchers
            .iter_mut()
            .zip(clusters)
            .try_for_each(|(watcher, cluster)| watcher.check(cluster))
    }

    fn judge_transactions(&mut self, harm: &Harm, is_atomic: bool) {
        let mut banks = self.load.banks();
        self.summary.transactions += banks.committed();
        if let Some(outage) = harm.outage {
            banks.allow_loss(outage, is_atomic);
        }
        let anomalies = banks.all.values().filter_map(|bank| bank.check().err());
        self.violations.extend(anomalies.map(|it| it.to_string()));
    }

    fn judge_additions(&mut self, harm: &Harm, is_atomic: bool) {
        for history in self.load.additions().values_mut() {
            if history.round > self.summary.total.rounds {
                *self.summary.additions.entry(history.kind).or_default() += history.acknowledged();
                if let Some(outage) = harm.outage {
                    history.allow_loss(outage, is_atomic);
                }
            }
            self.violations.extend(history.check().err());
        }
    }

    fn judge_round(&mut self, fault: Fault, harm: &Harm, began: Micros) {
        let mut keys = self.load.keys();
        for history in keys.histories.values_mut() {
            history.outages.extend(harm.outage);
            if self.summary.undecided.contains(&history.key) {
                continue;
            }
            match judge(history) {
                Ok(undone) => self.summary.undone = self.summary.undone.max(undone),
                Err(Flaw::Undecided) => self.summary.undecided.extend([history.key.clone()]),
                Err(flaw) => self.violations.push(format!("{}: {flaw}", history.key)),
            }
        }
        let events = keys.histories.values().flat_map(|history| &history.events);
        let events: Vec<_> = events.filter(|event| event.sent >= began).collect();
        let spared = events
            .iter()
            .filter(|event| !harm.sick.contains(&event.node));
        for event in spared.filter(|event| error(event).is_some()).take(10) {
            self.cluster
                .note(format_args!("error at a spared node: {event}"));
        }
        self.summary
            .add_round(fault, harm, events, self.violations.len());
    }

    fn report(&mut self, directory: &Path) -> Result {
        for violation in &self.violations {
            println!("VIOLATION: {violation}");
            self.cluster.note(format_args!("VIOLATION: {violation}"));
        }
        let rounds = Some(self.summary.total.rounds);
        let options = Options {
            rounds,
            minutes: None,
            hours: None,
            ..self.cluster.options.clone()
        };
        write(&directory.join(OPTIONS_FILE), &options)?;
        write(
            &directory.join(HISTORY_FILE),
            &self.load.keys().histories.values().collect::<Vec<_>>(),
        )?;
        write(
            &directory.join(TRANSACTIONS_FILE),
            &self.load.banks().all.values().collect::<Vec<_>>(),
        )?;
        write(
            &directory.join(ADDITIONS_FILE),
            &self.load.additions().values().collect::<Vec<_>>(),
        )?;
        println!(
            "judge the history again: coterie-torture check {}",
            directory.display()
        );
        println!(
            "repeat the faults: coterie-torture replay {}",
            directory.display()
        );
        once(&mut self.cluster)
            .chain(&mut self.standby)
            .try_for_each(Cluster::keep_evidence)
    }
}

fn write(path: &Path, value: &impl Serialize) -> Result {
    fs::write(path, serde_json::to_vec(value).during(path.display())?).during(path.display())
}

fn read<T: DeserializeOwned>(path: &Path) -> Result<T> {
    serde_json::from_slice(&fs::read(path).during(path.display())?).during(path.display())
}

/// Reads a file that earlier versions of the tool did not write.
fn read_optional<T: DeserializeOwned>(path: &Path) -> Result<Vec<T>> {
    match path.exists() {
        true => read(path),
        false => Ok(Vec::new()),
    }
}

/// Returns the options that repeat a run which was kept, up to its violation.
pub fn kept_options(directory: &Path) -> Result<Options> {
    read(&directory.join(OPTIONS_FILE))
}

/// Judges the histories of a run that was kept, and prints those with a flaw. Returns whether there is none.
pub fn check(directory: &Path) -> Result<bool> {
    let histories: Vec<History> = read(&directory.join(HISTORY_FILE))?;
    let mut flawed = 0;
    for history in &histories {
        let Err(flaw) = judge(history) else {
            continue;
        };
        flawed += 1;
        println!("{}: {flaw}", history.key);
        history
            .events
            .iter()
            .for_each(|event| println!("  {event}"));
    }
    let additions: Vec<Additions> = read_optional(&directory.join(ADDITIONS_FILE))?;
    for anomaly in additions.iter().filter_map(|it| it.check().err()) {
        flawed += 1;
        println!("{anomaly}");
    }
    let banks: Vec<Bank> = read_optional(&directory.join(TRANSACTIONS_FILE))?;
    for bank in &banks {
        if let Err(anomaly) = bank.check() {
            flawed += 1;
            print!("{anomaly}\nall transactions on these keys:\n{bank}");
        }
    }
    println!(
        "{flawed} of {} histories are not accepted",
        histories.len() + additions.len() + banks.len()
    );
    Ok(flawed == 0)
}
