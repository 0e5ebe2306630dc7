//! Writes of several types for the consumers of the change feed, with expiry and across partitions.

use std::sync::Arc;

use coterie_base::test_hooks::random_range;
use coterie_executor::node::Node;
use redis_protocol::resp2::types::OwnedFrame;

use super::World;
use super::layouts::Layouts;
use super::transactions::{ask, session};
use crate::simulation::{Ms, one_in, one_of};

/// Hash tags in different partitions.
pub const TAGS: [char; 4] = ['a', 'b', 'c', 'd'];
/// Time after the last write by which all short lives have ended on all clocks.
pub const EXPIRED_AFTER: Ms = 600;

/// Commands for database 1. `@` and `&` stand for hash tags, `#` for a unique number, `?` for a digit and `~` for a life.
const WRITES: &[&str] = &[
    "APPEND log@ #,",
    "APPEND log@ #,;APPEND log& #,",
    "SET text@ # PX ~",
    "APPEND text@ #",
    "MSET text@ # text& #",
    "RENAME text@ text&",
    "PEXPIRE text@ ~",
    "PERSIST text@",
    "HSET hash@ ? #",
    "HINCRBY hash@ ? 1;HPEXPIRE hash@ ~ FIELDS 1 ?",
    "HDEL hash@ ?",
    "PEXPIRE hash@ ~",
    "RPUSH list@ # ?",
    "LMOVE list@ list& LEFT LEFT",
    "LTRIM list@ 2 -1",
    "SADD set@ ? #;PEXPIRE set@ ~",
    "SMOVE set@ set& ?",
    "COPY set@ set& REPLACE",
    "DEL list@ set&",
];

/// The events that a cluster goes through besides its faults.
#[derive(Clone, Copy, Debug)]
pub struct Workload {
    pub layouts: Layouts,
    pub has_moves: bool,
    pub has_swaps: bool,
    /// Whether the retained history is so short that consumers fall out of it.
    pub is_short: bool,
}

impl Workload {
    /// Returns one that gives no consumer a reason to start again.
    pub fn steady(layouts: Layouts) -> Workload {
        Workload {
            layouts,
            has_moves: false,
            has_swaps: false,
            is_short: false,
        }
    }

    pub fn choose(layouts: Layouts) -> Workload {
        Workload {
            layouts,
            has_moves: one_in(2),
            has_swaps: one_in(4),
            is_short: one_in(5),
        }
    }
}

impl World {
    /// Configures a cluster that has not run yet.
    pub(super) fn prepare(&mut self, workload: Workload) {
        tracing::info!(?workload);
        for machine in &mut self.machines {
            machine.config.databases = 3;
            machine.config.change_log_size = if workload.is_short { 1 } else { 1 << 30 };
        }
    }

    /// Begins the faults, moves and changes of layout that are due.
    pub(super) fn disturb(&mut self, workload: Workload) {
        if workload.layouts == Layouts::Changing {
            self.vary_layout();
        }
        if workload.has_moves && self.machines.len() > 3 && one_in(300) {
            self.consensus.plan_move();
        }
        if workload.is_short && one_in(100) {
            let machine = random_range(0..self.machines.len());
            self.machines[machine].make_checkpoint();
        }
        self.faults
            .step(self.now, &mut self.machines, &mut self.network);
    }

    pub(super) fn send_write(&mut self, workload: Workload) {
        let write = match random_range(0..150) {
            0 => "FLUSHDB".to_owned(),
            1..3 if workload.has_swaps => "SWAPDB 1 2".to_owned(),
            3..30 if workload.is_short => format!("SET ballast@ {} PX 1", "x".repeat(30_000)),
            _ => one_of(WRITES).to_owned(),
        };
        let commands = format!("SELECT 1;{write}")
            .replace('@', &format!("{{{}}}", one_of(&TAGS)))
            .replace('&', &format!("{{{}}}", one_of(&TAGS)))
            .replace('#', &self.now.to_string())
            .replace('?', &random_range(0..4_u8).to_string())
            .replace('~', one_of(&["5", "50", "300", "1000000"]));
        self.send_client(random_range(0..self.machines.len()), |it| async move {
            let reply = run(&it.node, &commands).await;
            tracing::debug!("{commands:.80}: {reply:?}");
        });
    }
}

/// Executes commands that are separated by semicolons. Returns the strings of the last reply, or its error.
pub async fn run(node: &Arc<Node>, commands: &str) -> Result<Vec<String>, String> {
    let (mut session, mut reply) = (session(node), OwnedFrame::Null);
    for command in commands.split(';') {
        let words = Vec::from_iter(command.split(' ').map(str::to_owned));
        reply = ask(node, &mut session, &words).await;
    }
    strings(reply)
}

pub fn strings(reply: OwnedFrame) -> Result<Vec<String>, String> {
    Ok(match reply {
        OwnedFrame::Error(line) => return Err(line),
        OwnedFrame::Null => Vec::new(),
        OwnedFrame::Integer(number) => vec![number.to_string()],
        OwnedFrame::SimpleString(text) | OwnedFrame::BulkString(text) => {
            vec![String::from_utf8_lossy(&text).into_owned()]
        }
        OwnedFrame::Array(all) => all
            .into_iter()
            .map(strings)
            .collect::<Result<Vec<_>, _>>()?
            .concat(),
    })
}
