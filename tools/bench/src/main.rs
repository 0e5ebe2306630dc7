//! `coterie-bench`: compares Coterie with redis-server on the same processor core, under the same
//! load, in interleaved rounds.

mod callgrind;
mod cases;
mod control;
mod echo;
mod error;
mod generator;
mod group;
mod interrupt;
mod listeners;
mod page;
mod proc;
mod report;
mod resp;
mod server;
mod sites;
mod sockets;
mod sweep;
mod timeline;
mod tls;
mod wire;
mod workload;

use std::{ffi::OsString, path::PathBuf, process::ExitCode, time::Instant};

use clap::{Parser, ValueEnum};

use crate::{
    cases::{
        Entry, Settings, bullmq,
        cluster::{SHARDED, instructions},
        embedded, regions, search, tier, types,
    },
    error::{Context, Error, Result},
    report::{Outcome, Table, combined},
    server::{Launcher, Product},
};

/// Compare Coterie with redis-server: throughput, latency, CPU per operation, memory, restart,
/// checkpoints. Starts both servers on free ports of 127.0.0.1 and removes their data at the end.
#[derive(Parser)]
#[command(version)]
struct Args {
    /// Coterie's server binary [default: `coterie` next to this program].
    #[arg(long, value_name = "PATH")]
    coterie: Option<PathBuf>,
    /// redis-server's binary.
    #[arg(long, value_name = "PATH", default_value = "redis-server")]
    redis_server: PathBuf,
    /// valkey-server's binary, as a further contender in cluster-sentinel-*, bullmq and most cases with one server.
    #[arg(long, value_name = "PATH")]
    valkey_server: Option<PathBuf>,
    /// A further argument for Coterie (repeat as needed).
    #[arg(long, value_name = "ARG", allow_hyphen_values = true)]
    coterie_arg: Vec<OsString>,
    /// Run only this case (repeat as needed; --list shows the names; one * stands for any text).
    #[arg(long = "case", value_name = "NAME")]
    cases: Vec<String>,
    /// Measure the cases of docs/reference/benchmarks.md, and write that page and the README's figures in this
    /// repository. Needs --valkey-server, --bullmq, fio and root.
    #[arg(long, value_name = "DIR", requires_all = ["valkey_server", "bullmq"])]
    #[arg(conflicts_with_all = ["cases", "markdown", "subject"])]
    write_page: Option<PathBuf>,
    /// Measure JSON and search, and write only their section of that page. Each --search-scale has its own.
    #[arg(long, value_name = "DIR", requires = "search_peers")]
    #[arg(conflicts_with_all = ["cases", "markdown", "subject", "write_page"])]
    write_search: Option<PathBuf>,
    /// Measure the cases types-*, and write only their section of that page.
    #[arg(long, value_name = "DIR")]
    #[arg(conflicts_with_all = ["cases", "markdown", "subject", "write_page", "write_search"])]
    write_types: Option<PathBuf>,
    /// Measure the cases sharded-*, and write only their section of that page.
    #[arg(long, value_name = "DIR")]
    #[arg(conflicts_with_all = ["cases", "markdown", "subject", "write_page", "write_search", "write_types"])]
    write_scaling: Option<PathBuf>,
    /// Compare the leader's CPU time for an example of every data command, or for those that contain this text, and
    /// print the worst ratios first.
    #[arg(long, value_name = "TEXT", num_args = 0..=1, default_missing_value = "")]
    #[arg(conflicts_with_all = ["cases", "list", "write_page", "write_search", "write_types", "write_scaling"])]
    sweep: Option<String>,
    /// Elements of each value in the sweep.
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 10_000,
        requires = "sweep"
    )]
    #[arg(value_parser = clap::value_parser!(u32).range(200..=200_000))]
    sweep_elements: u32,
    /// Leave a section out of the page (repeat as needed).
    #[arg(long, value_name = "SECTION", requires = "write_page")]
    without: Vec<page::Section>,
    /// List the cases and exit.
    #[arg(long)]
    list: bool,
    /// Rounds of each case; the figures are medians over them.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// Length of each measured run in seconds [default: 4; with --write-page or --write-search 0.6; with --quick 0.5].
    #[arg(long)]
    seconds: Option<f64>,
    /// Keys or elements in the cases with one server [default: 1000000; with --quick 50000].
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..1_000_000_000))]
    keys: Option<u64>,
    /// Use short runs and few keys: checks that everything works, but the figures are not
    /// meaningful.
    #[arg(long)]
    quick: bool,
    /// Repeat a round, at most twice, if other processes used more than this percentage of one
    /// processor during it, and keep the least disturbed result.
    #[arg(long, value_name = "PERCENT")]
    max_other: Option<f64>,
    /// Processors for the servers, e.g. 0 or 0,1 (both get as many threads).
    #[arg(long, value_delimiter = ',', default_value = "0")]
    server_cpu: Vec<usize>,
    /// Processors for the load generator.
    #[arg(long, value_delimiter = ',', default_value = "1")]
    client_cpu: Vec<usize>,
    /// Processors for the standby in the cases region-*, which need root and run only if --case selects them.
    #[arg(long, value_delimiter = ',', default_value = "1")]
    standby_cpu: Vec<usize>,
    /// Do not pin the servers and the load generator to processors.
    #[arg(long)]
    no_pin: bool,
    /// Directory in which the servers' data directories are created [default: the directory for
    /// temporary files].
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Print the figures as Markdown tables at the end.
    #[arg(long)]
    markdown: bool,
    /// In the cases stall-*, *-beside-* and checkpoint, send the requests of this many milliseconds together. Cores of
    /// a virtual machine that are woken more often never sleep, and its host may then pause them for disk I/O.
    #[arg(long, value_name = "MS", default_value_t = 0, value_parser = clap::value_parser!(u64).range(..=100))]
    tick: u64,
    /// Requests per second in the case timeline, of all clients together.
    #[arg(long, value_name = "NUMBER", default_value_t = 6000.0, value_parser = rate)]
    timeline_rate: f64,
    /// Writes per second at the fixed rate of the cases region-*lag.
    #[arg(long, value_name = "NUMBER", default_value_t = 10_000.0, value_parser = rate)]
    region_rate: f64,
    /// Write a chart of the case timeline to this file (SVG), and its figures to a file beside it
    /// (CSV). With several rounds, those of the last one.
    #[arg(long, value_name = "PATH")]
    picture: Option<PathBuf>,
    /// Directory with the configuration files of the cases scenario-*.
    #[arg(long, value_name = "DIR", default_value = "scenarios")]
    scenarios: PathBuf,
    /// Directory in which `npm install bullmq ioredis` was run. Without it, the cases bullmq* are left out.
    #[arg(long, value_name = "DIR")]
    bullmq: Option<PathBuf>,
    /// Size of the dataset in the cases tier-*, which run only if --case selects them and need four times as much
    /// disk space [default: 10240; with --write-page 1280; with --quick 512].
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u64).range(16..1 << 30))]
    tier_mib: Option<u64>,
    /// The binary of Kvrocks, as a further contender in the cases tier-read-*.
    #[arg(long, value_name = "PATH")]
    kvrocks: Option<PathBuf>,
    #[command(flatten)]
    counting: instructions::Options,
    #[command(flatten)]
    search: search::Options,
    #[command(flatten)]
    types: types::Options,
    /// Server to compare with redis-server.
    #[arg(long, value_enum, default_value = "coterie", hide = true)]
    subject: Subject,
    /// Be the bare echo on this port.
    #[arg(long, hide = true)]
    echo: Option<u16>,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Subject {
    Coterie,
    Redis,
}

fn rate(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(rate) if (1.0..=1e6).contains(&rate) => Ok(rate),
        _ => Err("a number from 1 to 1000000 is needed".into()),
    }
}

fn main() -> ExitCode {
    match run(&Args::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("coterie-bench: {e}");
            ExitCode::FAILURE
        }
    }
}

fn run(args: &Args) -> Result<()> {
    if let Some(port) = args.echo {
        echo::serve(port).context("serving")?;
    }
    let mut cases = match args.write_page {
        Some(_) => cases::select(&page::cases(&args.without))?,
        None if args.write_search.is_some() => cases::select(&[format!("{}*", search::PREFIX)])?,
        None if args.write_types.is_some() => cases::select(&[format!("{}*", types::PREFIX)])?,
        None if args.write_scaling.is_some() => cases::select(&[format!("{SHARDED}*")])?,
        None => cases::select(&args.cases)?,
    };
    if args.list {
        for case in &cases {
            println!("{:<20} {}", case.name, case.description);
        }
        return Ok(());
    }
    interrupt::install()?;
    let settings = settings(args)?;
    if let Some(filter) = &args.sweep {
        return print_sweep(args, &settings, filter);
    }
    if let Some(filters) = &args.counting.instructions {
        return print_instructions(args, &settings, filters);
    }
    if let Some(root) = &args.write_page {
        page::check(root, &settings, &args.without, is_trial(args))?;
        return page::write(root, &measure_for_page(args, &settings, &cases)?);
    }
    cases.retain(|case| is_wanted(args, &settings, &case.name));
    let sections = [&args.write_search, &args.write_types, &args.write_scaling];
    if let Some(root) = sections.into_iter().flatten().next() {
        // A wrong directory must not show only after minutes.
        page::sections::read(root)?;
        let run = measure_for_page(args, &settings, &cases)?;
        return match args.write_search {
            Some(_) => page::search::write(root, &run, &args.search),
            None if args.write_scaling.is_some() => page::scaling::write(root, &run),
            None => page::types::write(root, &run, &args.search),
        };
    }
    let facts = facts(args, &settings, &cases)?;
    let outcomes = measure(args, &facts, &cases, |_| settings.clone())?;
    if args.markdown {
        print_markdown(&facts, &outcomes);
    }
    Ok(())
}

fn print_sweep(args: &Args, settings: &Settings, filter: &str) -> Result<()> {
    println!(
        "redis-server: {}",
        settings.launcher.version(Product::Redis)?
    );
    for (name, value) in facts(args, settings, &[])? {
        println!("{name}: {value}");
    }
    let run = || sweep::run(settings, filter, args.sweep_elements as usize);
    let (table, summary) = proc::on_cpus(settings.client_cpus.as_deref(), run)??;
    println!("\n{}\n{summary}", formatted(args, &table));
    Ok(())
}

fn print_instructions(args: &Args, settings: &Settings, filters: &[String]) -> Result<()> {
    let versions = [settings.subject, Product::Redis].map(|it| settings.launcher.version(it));
    let versions = versions.into_iter().collect::<Result<Vec<_>>>()?;
    if !args.no_pin {
        callgrind::forbid_preemption()?;
    }
    // The clients take turns with the servers, on their processor.
    let run = || instructions::run(settings, &args.counting, filters);
    let table = proc::on_cpus(settings.launcher.cpus.as_deref(), run)??;
    println!("{}\n- {}", formatted(args, &table), versions.join("\n- "));
    Ok(())
}

fn formatted(args: &Args, table: &Table) -> String {
    match args.markdown {
        true => table.to_markdown(),
        false => table.to_text(),
    }
}

/// A case whose program is missing is left out, unless it is asked for by name.
fn is_wanted(args: &Args, settings: &Settings, name: &str) -> bool {
    match name {
        _ if args.cases.iter().any(|it| it == name) => true,
        _ if name.starts_with(bullmq::NAME) => args.bullmq.is_some(),
        // An index costs other keys less than runs differ, so the page has no figure for it.
        search::UNINDEXED if args.write_search.is_some() => false,
        search::FAILOVER if args.search.search_one_node => false,
        _ if name.starts_with(search::PREFIX) => args.search.search_peers.is_some(),
        _ if name.starts_with(types::PREFIX) => {
            (args.write_types.is_some() || !args.cases.is_empty()) && types::can_run(name, settings)
        }
        embedded::NAME => embedded::program(settings).exists(),
        _ if name.starts_with(tier::PREFIX) || name.starts_with(regions::PREFIX) => {
            !args.cases.is_empty()
        }
        _ => true,
    }
}

/// The sections on search have no rates, so a debug build of the bench can measure another build of the server.
fn is_trial(args: &Args) -> bool {
    args.quick || cfg!(debug_assertions) && (args.write_page.is_some() || args.coterie.is_none())
}

fn measure_for_page(args: &Args, settings: &Settings, cases: &[Entry]) -> Result<page::Run> {
    let mut facts = facts(args, settings, cases)?;
    facts.insert(0, ("date".into(), page::today()?));
    let outcomes = measure(args, &facts, cases, |case| {
        page::settings_of(case, settings)
    })?;
    Ok(page::Run {
        command: page::command(std::env::args_os().skip(1)),
        facts,
        outcomes,
        without: args.without.clone(),
        tier_mib: settings.tier_mib,
        tier_memory_mib: tier::memory_mib_of_4k(settings),
        keys: settings.many_keys,
        is_trial: is_trial(args),
    })
}

/// Runs the cases, and prints the table of each as it ends.
fn measure(
    args: &Args,
    facts: &[(String, String)],
    cases: &[Entry],
    settings_of: impl Fn(&str) -> Settings,
) -> Result<Vec<Outcome>> {
    for (name, value) in facts {
        println!("{name}: {value}");
    }
    let began = Instant::now();
    let run = |(case, number): (&Entry, usize)| {
        let outcome = case.run(&settings_of(&case.name));
        let outcome = outcome.map_err(|source| Error::Case {
            case: case.name.clone(),
            source: source.into(),
        })?;
        let table = outcome.table().to_text();
        println!("\n{}: {}\n{table}", case.name, case.description);
        let seconds = began.elapsed().as_secs();
        eprintln!("{number} of {} cases done after {seconds} s", cases.len());
        Ok(outcome)
    };
    let pinned = (!args.no_pin).then_some(&*args.client_cpu);
    proc::on_cpus(pinned, || cases.iter().zip(1..).map(run).collect())?
}

fn print_markdown(facts: &[(String, String)], outcomes: &[Outcome]) {
    println!();
    for (name, value) in facts {
        println!("- {name}: {value}");
    }
    for outcome in outcomes {
        println!("- `{}`: {}", outcome.case, outcome.description);
    }
    for table in combined(outcomes) {
        println!("\n{}", table.to_markdown().trim_end());
    }
}

fn settings(args: &Args) -> Result<Settings> {
    let beside = || -> Result<_> {
        let own = std::env::current_exe().context("finding this program")?;
        Ok(own.with_file_name("coterie"))
    };
    let (seconds, tier_mib) = match (
        args.quick,
        args.write_page.as_ref().or(args.write_search.as_ref()),
    ) {
        (true, _) => (0.5, 512),
        (false, Some(_)) => (0.6, 1280),
        (false, None) => (4.0, 10_240),
    };
    Ok(Settings {
        launcher: Launcher {
            redis: args.redis_server.clone(),
            valkey: args.valkey_server.clone(),
            coterie: args.coterie.clone().map_or_else(beside, Ok)?,
            kvrocks: args.kvrocks.clone(),
            bench: std::env::current_exe().context("finding this program")?,
            wrapper: Vec::new(),
            coterie_args: args.coterie_arg.clone(),
            shared_args: Vec::new(),
            config: None,
            has_api_port: false,
            cpus: (!args.no_pin).then(|| args.server_cpu.clone()),
            data: args.dir.clone().unwrap_or_else(std::env::temp_dir),
        },
        subject: match args.subject {
            Subject::Coterie => Product::Coterie,
            Subject::Redis => Product::Redis,
        },
        rounds: args.rounds.into(),
        seconds: args.seconds.unwrap_or(seconds),
        max_other: args.max_other,
        many_keys: args
            .keys
            .unwrap_or(if args.quick { 50_000 } else { 1_000_000 }),
        tier_mib: args.tier_mib.unwrap_or(tier_mib),
        tick: std::time::Duration::from_millis(args.tick),
        timeline_rate: args.timeline_rate,
        region_rate: args.region_rate,
        client_cpus: (!args.no_pin).then(|| args.client_cpu.clone()),
        standby_cpus: (!args.no_pin).then(|| args.standby_cpu.clone()),
        picture: args.picture.clone(),
        scenarios: args.scenarios.clone(),
        bullmq: args.bullmq.clone(),
        search: args.search.clone(),
        types: args.types.clone(),
    })
}

/// Returns the machine, the versions and the settings that the figures depend on.
fn facts(args: &Args, settings: &Settings, cases: &[Entry]) -> Result<Vec<(String, String)>> {
    let launcher = &settings.launcher;
    let mut facts = proc::machine_facts();
    let count = |prefix| {
        cases
            .iter()
            .filter(|it| it.name.starts_with(prefix))
            .count()
    };
    if count(search::PREFIX) > 0 {
        facts.push(("libraries".into(), search::versions(settings)?));
    }
    if count(regions::PREFIX) + count(search::PREFIX) < cases.len() {
        facts.push(("redis-server".into(), launcher.version(Product::Redis)?));
    }
    if launcher.valkey.is_some() {
        facts.push(("valkey-server".into(), launcher.version(Product::Valkey)?));
    }
    if settings.subject == Product::Coterie {
        facts.push(("coterie".into(), launcher.version(Product::Coterie)?));
    }
    if launcher.kvrocks.is_some() {
        facts.push(("kvrocks".into(), launcher.version(Product::Kvrocks)?));
    }
    let cpus = match args.no_pin {
        true => "chosen by the kernel".to_owned(),
        false => format!(
            "servers {:?}, load generator {:?}",
            args.server_cpu, args.client_cpu
        ),
    };
    facts.push(("processors".into(), cpus));
    let (rounds, seconds, keys) = (settings.rounds, settings.seconds, settings.many_keys);
    let mut runs = format!("median of {rounds} interleaved rounds");
    if count(types::PREFIX) < cases.len() {
        runs += &format!(" of {seconds} s");
    }
    if count(search::PREFIX) + count(types::PREFIX) < cases.len() {
        runs += &format!("; {keys} keys in the cases with one server");
    }
    facts.push(("runs".into(), runs));
    if !settings.tick.is_zero() {
        facts.push(("tick".into(), format!("{:?}", settings.tick)));
    }
    Ok(facts)
}
