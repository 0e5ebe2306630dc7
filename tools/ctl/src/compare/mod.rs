//! `coterie-ctl compare`: tells whether two servers or clusters have the same data, while both may be written to.

mod lag;
mod print;
mod side;
mod walk;

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};

use crate::Error;
use crate::client::ClientError;
use crate::cluster::table::Table;
use crate::output::{FAILING, IMPAIRED, Question, escaped, write_json};
use crate::source_login::SourceLogin;
use lag::Lag;
use side::Side;
use walk::Findings;

/// Options of `coterie-ctl compare`.
#[derive(Args)]
pub struct Arguments {
    /// Address of the source, or of any node of its cluster; --address names the target
    #[arg(value_name = "HOST:PORT", value_parser = crate::client::address)]
    source: String,
    /// Compare every key, not only counts and samples
    #[arg(long)]
    all: bool,
    /// Number of keys to sample from each database of each side
    #[arg(long, value_name = "NUMBER", default_value_t = 1000, conflicts_with = "all",
        value_parser = clap::value_parser!(u32).range(0..=1_000_000))]
    samples: u32,
    /// Allow expiry times to differ by this many milliseconds
    #[arg(long, value_name = "MS", default_value_t = 1000)]
    tolerance: u64,
    /// Recheck keys that differ for this many milliseconds
    #[arg(long, value_name = "MS", default_value_t = 2000)]
    settle: u32,
    /// If one side replicates the other, wait this many milliseconds for it to catch up
    #[arg(long, value_name = "MS", default_value_t = 10_000)]
    lag_timeout: u64,
    #[command(flatten)]
    login: SourceLogin,
    #[command(flatten)]
    question: Question,
}

/// Why the sides can't be compared.
#[derive(Debug, thiserror::Error)]
pub enum CompareError {
    #[error(transparent)]
    Client(ClientError),
    #[error("{address}: {error}{advice}", advice = advice_on(.error))]
    Refused { address: String, error: String },
    #[error("{0} did not respond like a Redis server, or has a value of more than 256 MiB")]
    Unexpected(String),
    #[error("{0} and {1} are the same server or cluster. --address names the target")]
    Same(String, String),
}

impl CompareError {
    fn at(address: &str, error: ClientError) -> CompareError {
        let address = address.to_owned();
        match error {
            ClientError::Refused(error) => CompareError::Refused { address, error },
            ClientError::Unexpected(address) => CompareError::Unexpected(address),
            other => CompareError::Client(other),
        }
    }
}

fn advice_on(error: &str) -> &'static str {
    match error.split(' ').next() {
        Some("MOVED" | "ASK") => ". Slots are migrating: compare again when that has finished",
        Some("NOAUTH") => " Give --source-password for the source, --password for the target",
        _ => "",
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Equal,
    Changing,
    Behind,
    Different,
}

impl Verdict {
    fn of(findings: &Findings) -> Verdict {
        let do_counts_differ = findings.do_counts_differ();
        if findings.differing > 0 || do_counts_differ && !findings.do_counts_change {
            Verdict::Different
        } else if findings.is_behind {
            Verdict::Behind
        } else if findings.changing > 0 || do_counts_differ {
            Verdict::Changing
        } else {
            Verdict::Equal
        }
    }

    fn word(self) -> &'static str {
        match self {
            Verdict::Equal => "equal",
            Verdict::Changing => "changing",
            Verdict::Behind => "behind",
            Verdict::Different => "different",
        }
    }
}

pub fn run(arguments: &Arguments, output: &mut dyn Write) -> Result<ExitCode, Error> {
    let mut sides = sides(arguments)?;
    let mut lag = Lag::new(Duration::from_millis(arguments.lag_timeout));
    let mut all = Vec::new();
    for database in &sides[0].databases | &sides[1].databases {
        all.push(walk::compare(&mut sides, database, arguments, &mut lag)?);
    }
    let libraries = compare_libraries(&mut sides, &mut lag)?;
    let are_libraries_equal = libraries == Verdict::Equal;
    let verdict = all.iter().map(Verdict::of).fold(libraries, Verdict::max);
    if arguments.question.json {
        let databases: Vec<Value> = all.iter().map(as_json).collect();
        let report = json!({"verdict": verdict.word(), "libraries_equal": are_libraries_equal, "databases": databases});
        write_json(output, &report)?;
    } else {
        write_tables(&all, output)?;
        if !are_libraries_equal {
            writeln!(output, "The function libraries differ.")?;
        }
        writeln!(output, "{}", conclusion(verdict, &all))?;
    }
    Ok(match verdict {
        Verdict::Equal => ExitCode::SUCCESS,
        Verdict::Changing | Verdict::Behind => IMPAIRED.into(),
        Verdict::Different => FAILING.into(),
    })
}

fn sides(arguments: &Arguments) -> Result<[Side; 2], CompareError> {
    let source = Side::find(&arguments.login.at(&arguments.source))?;
    let target = Side::find(&arguments.question.target)?;
    match source.runs.is_disjoint(&target.runs) {
        true => Ok([source, target]),
        false => Err(CompareError::Same(source.address, target.address)),
    }
}

fn compare_libraries(sides: &mut [Side; 2], lag: &mut Lag) -> Result<Verdict, CompareError> {
    let are_equal = |[source, target]: &mut [Side; 2]| {
        Ok::<_, CompareError>(source.libraries()? == target.libraries()?)
    };
    Ok(if are_equal(sides)? {
        Verdict::Equal
    } else if lag.wait(sides)? {
        Verdict::Behind
    } else if are_equal(sides)? {
        Verdict::Equal
    } else {
        Verdict::Different
    })
}

fn conclusion(verdict: Verdict, all: &[Findings]) -> &'static str {
    match verdict {
        Verdict::Equal if all.iter().all(|it| it.is_whole) => "All keys are equal.",
        Verdict::Equal => "Counts and samples are equal. --all compares every key.",
        Verdict::Changing => {
            "All differences are in data that was changing. Compare again when writes have stopped."
        }
        Verdict::Behind => {
            "The replica has not caught up, so the differences may be due to replication lag. See its INFO \
             replication, or raise --lag-timeout."
        }
        Verdict::Different => "The source and the target differ.",
    }
}

fn as_json(findings: &Findings) -> Value {
    let named = findings.named.iter();
    let keys: Vec<Value> = named
        .map(|(key, what, changing)| json!({"key": escaped(key), "difference": what, "changing": changing}))
        .collect();
    json!({"database": findings.database, "source": findings.counts[0], "target": findings.counts[1],
        "all": findings.is_whole, "compared": findings.compared, "differing": findings.differing,
        "changing": findings.changing, "keys": keys})
}

fn write_tables(all: &[Findings], output: &mut dyn Write) -> io::Result<()> {
    let (mut totals, mut keys) = (Table::default(), Table::default());
    let heading = "database source target compared differing changing verdict";
    totals.row(heading.split(' ').map(str::to_owned));
    for it in all {
        let [source, target] = it.counts;
        let numbers = [
            it.database.into(),
            source,
            target,
            it.compared,
            it.differing,
            it.changing,
        ];
        let cells = numbers.iter().map(u64::to_string);
        totals.row(cells.chain([Verdict::of(it).word().to_owned()]));
        for (key, what, has_changed) in &it.named {
            let note = if *has_changed { " (changing)" } else { "" };
            let key = format!("\"{}\"", escaped(key));
            keys.row([it.database.to_string(), key, format!("{what}{note}")]);
        }
    }
    totals.write(output)?;
    writeln!(output)?;
    keys.write(output)
}
