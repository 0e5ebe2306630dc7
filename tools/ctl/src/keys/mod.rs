//! `coterie-ctl keys`: the largest and the most used keys of a cluster.

mod profile;
pub mod ranking;

use std::collections::BTreeMap;
use std::io::Write;
use std::process::ExitCode;

use clap::{Args, Subcommand, ValueEnum};
use coterie_protocol::Slot;
use serde_json::{Value, json};

use crate::Error;
use crate::client::{Client, ClientError, Target};
use crate::cluster::info::Info;
use crate::cluster::survey::{survey, target_of};
use crate::cluster::table::Table;
use crate::cluster::topology::Topology;
use crate::cluster::{SLOTS, short};
use crate::output::{Question, escaped, exit_code, size, write_json};
use profile::Profile;
use ranking::{Key, Ranking, Search};

#[derive(Subcommand)]
pub enum Command {
    /// Lists the keys that take the most memory
    Big(Arguments),
    /// Lists the keys with the highest load
    Hot(HotArguments),
}

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    question: Question,
    /// List at most this many keys
    #[arg(long, value_name = "N", default_value_t = 20)]
    top: usize,
    /// Look only at this database [default: all]
    #[arg(long, value_name = "N")]
    database: Option<u16>,
    /// Look only at keys that match this pattern, as in SCAN
    #[arg(long, default_value = "*")]
    pattern: String,
}

#[derive(Args)]
pub struct HotArguments {
    #[command(flatten)]
    keys: Arguments,
    /// What to rank the keys by [default: frequency if all nodes count it, or else time]
    #[arg(long, value_enum)]
    by: Option<Load>,
    /// Measure time or traffic for this many seconds
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
}

#[derive(Clone, Copy, ValueEnum)]
enum Load {
    /// Recent uses; requires an LFU maxmemory-policy
    Frequency,
    /// Microseconds that the nodes spend on a key's commands
    Time,
    /// Bytes of a key's requests and replies
    Traffic,
}

/// Error for a ranking that the nodes can't make.
#[derive(Debug, thiserror::Error)]
pub enum Uncounted {
    #[error(
        "key accesses are not counted at {}: a node counts them only while its maxmemory-policy is volatile-lfu or \
         allkeys-lfu. Use --by time or --by traffic, which work under any policy",
        .0.join(", ")
    )]
    Accesses(Vec<String>),
    #[error(
        "time and traffic are measured for all databases together. Leave out --database, or use --by frequency, which \
         needs an LFU maxmemory-policy"
    )]
    Databases,
}

/// How the numbers of keys are shown.
struct Measure {
    /// Its name in JSON, and in capitals in the table.
    name: &'static str,
    shown: fn(u64) -> String,
}

const BYTES: Measure = Measure {
    name: "bytes",
    shown: size,
};
const FREQUENCY: Measure = Measure {
    name: "frequency",
    shown: |count| count.to_string(),
};
const MICROSECONDS: Measure = Measure {
    name: "microseconds",
    ..FREQUENCY
};

pub fn run(command: Command, output: &mut dyn Write) -> Result<ExitCode, Error> {
    let arguments = match &command {
        Command::Big(arguments) => arguments,
        Command::Hot(arguments) => &arguments.keys,
    };
    let mut client = Client::connect(&arguments.question.target)?;
    let topology = Topology::ask(&mut client)?;
    let (ranking, measure) = match &command {
        Command::Big(_) => (
            rank_everywhere(["MEMORY", "USAGE"], arguments, client, &topology)?,
            BYTES,
        ),
        Command::Hot(arguments) => rank_hot(arguments, client, &topology)?,
    };
    if arguments.question.json {
        write_json(output, &as_json(&ranking, &measure))?;
    } else {
        as_table(&ranking, &measure).write(output)?;
        writeln!(
            output,
            "\n{} of {} keys",
            ranking.keys.len(),
            ranking.measured
        )?;
        if let Some(error) = &ranking.last_error {
            let (skipped, error) = (ranking.skipped, escaped(error.as_bytes()));
            writeln!(
                output,
                "skipped {skipped} keys that could not be read: {error}"
            )?;
        }
        for (id, error) in &ranking.missing {
            writeln!(
                output,
                "the load of node {} is not included: {error}",
                short(id)
            )?;
        }
    }
    Ok(exit_code(
        ranking.skipped == 0 && ranking.missing.is_empty(),
    ))
}

fn rank_hot(
    HotArguments { keys, by, seconds }: &HotArguments,
    mut client: Client,
    topology: &Topology,
) -> Result<(Ranking, Measure), Error> {
    let target = &keys.question.target;
    let uncounted = without_lfu(target, &mut client, topology)?;
    let (metric, measure) = match (by, uncounted.is_empty()) {
        (Some(Load::Frequency) | None, true) => {
            return Ok((
                rank_everywhere(["OBJECT", "FREQ"], keys, client, topology)?,
                FREQUENCY,
            ));
        }
        (Some(Load::Frequency), false) => return Err(Uncounted::Accesses(uncounted).into()),
        (Some(Load::Time) | None, _) => (["CPU", "by-cpu-time-us"], MICROSECONDS),
        (Some(Load::Traffic), _) => (["NET", "by-net-bytes"], BYTES),
    };
    if keys.database.is_some() {
        return Err(Uncounted::Databases.into());
    }
    let profile = Profile {
        metric,
        seconds: *seconds,
        pattern: &keys.pattern,
        top: keys.top,
    };
    Ok((profile.rank(target, &mut client, topology)?, measure))
}

/// Returns the addresses of the nodes that answer, and don't count the uses of keys.
fn without_lfu(
    target: &Target,
    client: &mut Client,
    topology: &Topology,
) -> Result<Vec<String>, ClientError> {
    let answers = survey(target, client, topology, Info::ask_server)?;
    let mut uncounted = Vec::new();
    for (member, answer) in topology.members.iter().zip(answers) {
        if matches!(answer, Some(Ok(info)) if !info.text("maxmemory_policy").ends_with("-lfu")) {
            uncounted.push(member.address.clone());
        }
    }
    Ok(uncounted)
}

/// Returns whether any node that answers has the disk tier.
fn has_disk_tier(
    target: &Target,
    client: &mut Client,
    topology: &Topology,
) -> Result<bool, ClientError> {
    // A user who may not run `INFO` can still rank keys.
    let ask = |client: &mut Client| {
        Ok(Info::ask_server(client).is_ok_and(|it| it.number("disk_tier_enabled") > 0))
    };
    let answers = survey(target, client, topology, ask)?;
    Ok(answers.contains(&Some(Ok(true))))
}

/// Ranks all keys: through any one node, or with `redirect moved` through each live member.
fn rank_everywhere(
    command: [&'static str; 2],
    arguments: &Arguments,
    mut client: Client,
    topology: &Topology,
) -> Result<Ranking, ClientError> {
    let target = &arguments.question.target;
    let search = Search {
        command,
        pattern: &arguments.pattern,
        database: arguments.database,
        top: arguments.top,
        has_disk_tier: has_disk_tier(target, &mut client, topology)?,
    };
    let is_shared = topology.members.len() > 1
        && Info::ask_settings(&mut client, &["redirect"])?.text("redirect") == "moved";
    if !is_shared {
        return search.rank(&mut [client], |_| Some(0));
    }
    let (mut clients, mut shares) = (vec![client], BTreeMap::new());
    for (index, member) in (0..).zip(&topology.members) {
        if topology.is_own(member) {
            shares.insert(index, 0);
        } else if member.liveness != "down" {
            shares.insert(index, clients.len());
            clients.push(Client::connect(&target_of(target, member))?);
        }
    }
    search.rank(&mut clients, |key| {
        let partition = usize::from(Slot::of(key).number()) * topology.partitions.len() / SLOTS;
        let mut replicas = topology.partitions.get(partition)?.iter();
        replicas.find_map(|it| shares.get(it).copied())
    })
}

fn as_table(ranking: &Ranking, measure: &Measure) -> Table {
    let mut table = Table::default();
    let name = measure.name.to_uppercase();
    table.row([name.as_str(), "TYPE", "LENGTH", "DATABASE", "KEY"].map(str::to_owned));
    for key in &ranking.keys {
        table.row([
            (measure.shown)(key.score),
            key.kind.clone().unwrap_or("-".to_owned()),
            key.length.map_or("-".to_owned(), |it| it.to_string()),
            key.database.map_or("-".to_owned(), |it| it.to_string()),
            format!("\"{}\"", escaped(&key.name)),
        ]);
    }
    table
}

fn as_json(ranking: &Ranking, measure: &Measure) -> Value {
    let key = |key: &Key| {
        json!({
            "key": escaped(&key.name),
            "database": key.database,
            "type": key.kind,
            "length": key.length,
            measure.name: key.score,
        })
    };
    let missing = ranking.missing.iter();
    let missing = missing.map(|(id, error)| json!({"node": id, "error": error}));
    json!({
        "missing": missing.collect::<Value>(),
        "keys": ranking.keys.iter().map(key).collect::<Value>(),
        "measured": ranking.measured,
        "skipped": ranking.skipped,
        "error": ranking.last_error,
    })
}
