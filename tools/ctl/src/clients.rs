//! `coterie-ctl clients`: the clients of all nodes by their load, from two looks at `CLIENT LIST`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::Write;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use serde_json::{Value, json};

use crate::Error;
use crate::client::{Client, ClientError};
use crate::cluster::survey::survey;
use crate::cluster::table::Table;
use crate::cluster::topology::{Member, Topology, integer, text};
use crate::cluster::{dash_if_empty, short};
use crate::output::{Question, escaped, exit_code, size, write_json};

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    question: Question,
    /// What to sort the clients by
    #[arg(long, value_enum, default_value_t = Order::Commands)]
    by: Order,
    /// List at most this many clients
    #[arg(long, value_name = "N", default_value_t = 20)]
    top: usize,
    /// Measure the clients for this many seconds
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
}

#[derive(Clone, Copy, ValueEnum)]
enum Order {
    /// Commands per second
    Commands,
    /// Bytes per second from the client
    Input,
    /// Bytes per second to the client
    Output,
    /// Memory of the client's buffers
    Memory,
}

/// A line of `CLIENT LIST`, by the names of its fields.
struct Line(BTreeMap<String, String>);

impl Line {
    fn read(line: &str) -> Line {
        let fields = line.split(' ').filter_map(|field| field.split_once('='));
        Line(fields.map(|(k, v)| (k.into(), v.into())).collect())
    }

    fn text(&self, name: &str) -> String {
        escaped(self.0.get(name).map_or(&[], |it| it.as_bytes()))
    }

    fn number(&self, name: &str) -> Option<u64> {
        self.0.get(name)?.parse().ok()
    }
}

/// A client, and what it does in a second. Nodes of earlier versions don't count that.
struct Load {
    line: Line,
    commands: Option<u64>,
    input_bytes: Option<u64>,
    output_bytes: Option<u64>,
}

impl Load {
    fn by(&self, order: Order) -> Option<u64> {
        match order {
            Order::Commands => self.commands,
            Order::Input => self.input_bytes,
            Order::Output => self.output_bytes,
            Order::Memory => self.line.number("tot-mem"),
        }
    }
}

pub fn run(arguments: &Arguments, output: &mut dyn Write) -> Result<ExitCode, Error> {
    let target = &arguments.question.target;
    let mut client = Client::connect(target)?;
    let topology = Topology::ask(&mut client)?;
    let span = Duration::from_secs(arguments.seconds);
    let answers = survey(target, &mut client, &topology, |it| watch(it, span))?;
    let (mut loads, mut missing) = (Vec::new(), Vec::new());
    for (member, answer) in topology.members.iter().zip(answers) {
        match answer.unwrap_or_else(|| Err("it is down".to_owned())) {
            Ok(found) => loads.extend(found.into_iter().map(|load| (member, load))),
            Err(error) => missing.push((member, error)),
        }
    }
    let connected = loads.len();
    loads.sort_by_key(|(_, load)| Reverse(load.by(arguments.by)));
    loads.truncate(arguments.top);
    if arguments.question.json {
        let clients: Value = loads.iter().map(as_json).collect();
        let gaps = missing.iter();
        let gaps = gaps.map(|(member, error)| json!({"node": member.id, "error": error}));
        let gaps: Value = gaps.collect();
        let report = json!({"connected": connected, "clients": clients, "missing": gaps});
        write_json(output, &report)?;
    } else {
        as_table(&loads).write(output)?;
        writeln!(output, "\n{} of {connected} clients", loads.len())?;
        for (member, error) in &missing {
            let id = short(&member.id);
            writeln!(output, "the clients of node {id} are not included: {error}")?;
        }
    }
    Ok(exit_code(missing.is_empty()))
}

/// Returns the load of a node's clients over a span of time, without that of this connection.
fn watch(client: &mut Client, span: Duration) -> Result<Vec<Load>, ClientError> {
    let own = integer(&client.call(&["CLIENT", "ID"])?).and_then(|id| u64::try_from(id).ok());
    let began = Instant::now();
    let before = list(client)?;
    std::thread::sleep(span);
    let mut after = list(client)?;
    let seconds = began.elapsed().as_secs_f64();
    after.remove(&own);
    let load = |(id, line): (Option<u64>, Line)| {
        let rate = |name| {
            // A client that is new has done everything within the span.
            let earlier = before.get(&id).and_then(|it| it.number(name));
            let grown = line.number(name)?.saturating_sub(earlier.unwrap_or(0));
            Some((grown as f64 / seconds).ceil() as u64)
        };
        Load {
            commands: rate("tot-cmds"),
            input_bytes: rate("tot-net-in"),
            output_bytes: rate("tot-net-out"),
            line,
        }
    };
    Ok(after.into_iter().map(load).collect())
}

/// Returns the clients of a node by their id.
fn list(client: &mut Client) -> Result<BTreeMap<Option<u64>, Line>, ClientError> {
    let answer = client.call(&["CLIENT", "LIST"])?;
    let answer = text(&answer).ok_or_else(|| client.unexpected())?;
    let lines = answer.lines().map(Line::read);
    Ok(lines.map(|line| (line.number("id"), line)).collect())
}

fn as_table(loads: &[(&Member, Load)]) -> Table {
    let mut table = Table::default();
    let heads = "NODE ID ADDRESS NAME USER COMMANDS/S IN/S OUT/S MEMORY LAST";
    table.row(heads.split(' ').map(str::to_owned));
    for (member, load) in loads {
        let text = |name| dash_if_empty(&load.line.text(name));
        let bytes = |order| load.by(order).map_or("-".to_owned(), size);
        table.row([
            short(&member.id).to_owned(),
            text("id"),
            text("addr"),
            text("name"),
            text("user"),
            load.commands.map_or("-".to_owned(), |it| it.to_string()),
            bytes(Order::Input),
            bytes(Order::Output),
            bytes(Order::Memory),
            text("cmd"),
        ]);
    }
    table
}

fn as_json((member, load): &(&Member, Load)) -> Value {
    let line = &load.line;
    json!({
        "node": member.id,
        "id": line.number("id"),
        "address": line.text("addr"),
        "name": line.text("name"),
        "user": line.text("user"),
        "library": line.text("lib-name"),
        "commands_per_second": load.commands,
        "input_bytes_per_second": load.input_bytes,
        "output_bytes_per_second": load.output_bytes,
        "memory_bytes": load.by(Order::Memory),
        "last_command": line.text("cmd"),
    })
}
