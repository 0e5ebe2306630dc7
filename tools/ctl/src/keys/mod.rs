//! `coterie-ctl keys`: the largest and the most used keys of a cluster.

pub mod ranking;

use std::collections::BTreeMap;
use std::io::Write;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use coterie_protocol::Slot;
use serde_json::{Value, json};

use crate::Error;
use crate::client::{Client, ClientError, Target};
use crate::cluster::SLOTS;
use crate::cluster::info::Info;
use crate::cluster::survey::{survey, target_of};
use crate::cluster::table::Table;
use crate::cluster::topology::Topology;
use crate::output::{Question, escaped, exit_code, size, write_json};
use ranking::{Key, Ranking, Search};

#[derive(Subcommand)]
pub enum Command {
    /// Lists the keys that take the most memory
    Big(Arguments),
    /// Lists the most frequently used keys; requires an LFU maxmemory-policy
    Hot(Arguments),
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

/// Error for nodes that can't tell which keys are hot, with their addresses.
#[derive(Debug, thiserror::Error)]
#[error(
    "key accesses are not counted at {}: a node counts them only while its maxmemory-policy is volatile-lfu or \
     allkeys-lfu. Set that on every node, let clients work for a minute, and run this again. Note that these \
     policies evict keys once a maxmemory is reached",
    .0.join(", ")
)]
pub struct Uncounted(Vec<String>);

/// The measure by which keys are ranked.
struct Measure {
    /// The command that tells it, without the key.
    command: [&'static str; 2],
    /// Its name in JSON, and in capitals in the table.
    name: &'static str,
    shown: fn(u64) -> String,
}

const MEMORY: Measure = Measure {
    command: ["MEMORY", "USAGE"],
    name: "bytes",
    shown: size,
};
const FREQUENCY: Measure = Measure {
    command: ["OBJECT", "FREQ"],
    name: "frequency",
    shown: |count| count.to_string(),
};

pub fn run(command: Command, output: &mut dyn Write) -> Result<ExitCode, Error> {
    let (arguments, measure) = match &command {
        Command::Big(arguments) => (arguments, MEMORY),
        Command::Hot(arguments) => (arguments, FREQUENCY),
    };
    let target = &arguments.question.target;
    let mut client = Client::connect(target)?;
    let topology = Topology::ask(&mut client)?;
    if matches!(command, Command::Hot(_)) {
        check_counted(target, &mut client, &topology)?;
    }
    let search = Search {
        command: measure.command,
        pattern: &arguments.pattern,
        database: arguments.database,
        top: arguments.top,
    };
    let ranking = rank_everywhere(&search, target, client, &topology)?;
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
    }
    Ok(exit_code(ranking.skipped == 0))
}

/// Checks that all nodes that answer count the uses of keys.
fn check_counted(target: &Target, client: &mut Client, topology: &Topology) -> Result<(), Error> {
    let answers = survey(target, client, topology, Info::ask_server)?;
    let mut uncounted = Vec::new();
    for (member, answer) in topology.members.iter().zip(answers) {
        if matches!(answer, Some(Ok(info)) if !info.text("maxmemory_policy").ends_with("-lfu")) {
            uncounted.push(member.address.clone());
        }
    }
    match uncounted.is_empty() {
        true => Ok(()),
        false => Err(Uncounted(uncounted).into()),
    }
}

/// Ranks all keys: through any one node, or with `redirect moved` through each live member.
fn rank_everywhere(
    search: &Search<'_>,
    target: &Target,
    mut client: Client,
    topology: &Topology,
) -> Result<Ranking, ClientError> {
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
            key.database.to_string(),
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
    json!({
        "keys": ranking.keys.iter().map(key).collect::<Value>(),
        "measured": ranking.measured,
        "skipped": ranking.skipped,
        "error": ranking.last_error,
    })
}
