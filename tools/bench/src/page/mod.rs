//! `--write-page`: chooses the cases of the benchmarks page, and writes it and the README's figures from one run.

mod figures;
mod prerequisites;
pub mod scaling;
pub mod search;
pub mod sections;
#[cfg(test)]
mod tests;
mod text;
pub mod types;

use std::{ffi::OsString, fs, path::Path, process::Command};

use clap::ValueEnum;

pub use prerequisites::check;

use crate::{
    cases::{Settings, bullmq},
    error::{Context, Error, Result},
    report::Outcome,
};

const PAGE: &str = "docs/reference/benchmarks.md";
const README: &str = "README.md";
const BEGIN: &str = "<!-- coterie-bench --write-page: begin -->\n";
const END: &str = "<!-- coterie-bench --write-page: end -->\n";

/// The rows of a table: the name of a case, and its title.
type Rows = &'static [(&'static str, &'static str)];

const ONE_NODE: Rows = &[
    ("get-p1", "`GET`"),
    ("set-p1", "`SET`"),
    ("get-p30", "`GET`, pipeline of 30"),
    ("set-p30", "`SET`, pipeline of 30"),
];
const THREE_NODES: Rows = &[
    ("cluster-sentinel-get-p1", "`GET`"),
    ("cluster-sentinel-set-p1", "`SET`"),
    ("cluster-sentinel-get-p30", "`GET`, pipeline of 30"),
    ("cluster-sentinel-set-p30", "`SET`, pipeline of 30"),
];
const JOBS: Rows = &[
    ("cluster-sentinel-add-job-p1", "A script that adds a job"),
    ("cluster-sentinel-push-multi-p1", "`MULTI` that adds a job"),
];
const LIMITER: Rows = &[("cluster-sentinel-limiter-p1", "A rate limiter's script")];
const FAILOVERS: Rows = &[
    (STOP, "shut down"),
    (KILL, "killed"),
    ("failover-freeze", "frozen"),
];
const STOP: &str = "failover-stop";
const KILL: &str = "failover-kill";
const ALWAYS: &str = "set-always-50";
const MEMORY: &str = "memory";
const TIER: &str = "tier-read-4k";
const STANDBY_LAG: &str = "region-lag";

/// A section that not every user can measure.
#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum Section {
    /// Needs fio.
    DiskTier,
    /// Needs root.
    Standby,
}

/// Everything that the page and the README say about one run.
pub struct Run {
    pub command: String,
    pub facts: Vec<(String, String)>,
    pub outcomes: Vec<Outcome>,
    pub without: Vec<Section>,
    pub keys: u64,
    pub tier_mib: u64,
    pub tier_memory_mib: u64,
    /// Whether the run was too short, or the load generator too slow, for meaningful figures.
    pub is_trial: bool,
}

/// Returns the names of the page's cases.
pub fn cases(without: &[Section]) -> Vec<String> {
    let rows = [ONE_NODE, THREE_NODES, JOBS, LIMITER, FAILOVERS].concat();
    let mut names = vec![ALWAYS, MEMORY, bullmq::NAME];
    names.extend(rows.iter().map(|(case, _)| *case));
    if !without.contains(&Section::DiskTier) {
        names.push(TIER);
    }
    if !without.contains(&Section::Standby) {
        names.push(STANDBY_LAG);
    }
    names.into_iter().map(str::to_owned).collect()
}

/// Returns the settings of a case. Those with slow rounds get only one, which keeps the run within minutes.
pub fn settings_of(case: &str, settings: &Settings) -> Settings {
    let mut settings = settings.clone();
    if case == STANDBY_LAG || FAILOVERS.iter().any(|(it, _)| *it == case) {
        settings.rounds = 1;
        // A round must outlast the pauses that it measures.
        settings.seconds *= 3.0;
    } else if [MEMORY, bullmq::NAME].contains(&case) {
        settings.rounds = 1;
    }
    settings
}

/// Returns the command line with placeholders for its paths, which mean nothing on another machine.
pub fn command(arguments: impl Iterator<Item = OsString>) -> String {
    let placeholder = |option: &str| match option {
        "--coterie" | "--redis-server" | "--valkey-server" | "--kvrocks" | "--picture"
        | "--valkey-json" | "--redis-module" => Some("PATH"),
        "--write-page" | "--bullmq" | "--dir" | "--scenarios" | "--write-search"
        | "--write-types" | "--write-scaling" | "--search-peers" | "--wordnet" => Some("DIR"),
        _ => None,
    };
    let mut words = vec!["coterie-bench".to_owned()];
    let mut arguments = arguments.map(|it| it.to_string_lossy().into_owned());
    while let Some(argument) = arguments.next() {
        let option = argument.split('=').next().unwrap_or_default();
        let Some(placeholder) = placeholder(option) else {
            words.push(argument);
            continue;
        };
        if option == argument {
            arguments.next();
        }
        words.push(format!("{option} {placeholder}"));
    }
    words.join(" ")
}

/// Returns the date in UTC.
pub fn today() -> Result<String> {
    let output = Command::new("date").args(["-u", "+%F"]).output();
    let output = output.context("starting date")?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Writes the page and the README's figures, or neither if a figure is missing.
pub fn write(root: &Path, run: &Run) -> Result<()> {
    let page = text::page(run)? + sections::tail(&sections::read(root).unwrap_or_default());
    let readme = with_headline(root, &text::headline(run)?)?;
    for (file, text) in [(PAGE, page), (README, readme)] {
        let path = root.join(file);
        fs::write(&path, text).context(format!("writing {path:?}"))?;
        println!("wrote {}", path.display());
    }
    Ok(())
}

/// Returns the README with this text between its markers.
fn with_headline(root: &Path, headline: &str) -> Result<String> {
    let path = root.join(README);
    let readme = fs::read_to_string(&path).context(format!("reading {path:?}"))?;
    let (before, _, after) = split_at_markers(&readme).ok_or_else(|| {
        let (begin, end) = (BEGIN.trim_end(), END.trim_end());
        Error::Page(format!("{path:?} needs the lines {begin} and {end}"))
    })?;
    Ok([before, BEGIN, headline, END, after].concat())
}

fn split_at_markers(readme: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = readme.split_once(BEGIN)?;
    let (between, after) = rest.split_once(END)?;
    Some((before, between, after))
}
