//! The figures of a run, by fault.

use std::collections::{BTreeMap, HashSet};
use std::fmt;

use crate::additions::Kind;
use crate::faults::Harm;
use crate::history::{Event, Micros, Outcome, Request};
use crate::options::{Fault, name};
use crate::watcher;

#[derive(Default)]
pub struct Figures {
    pub rounds: u64,
    pub operations: u64,
    acknowledged: u64,
    refused: u64,
    pub unknown: u64,
    pub violations: u64,
    /// Errors, and the longest wait, of clients whose node the fault has spared.
    healthy_errors: u64,
    longest_wait: Option<Micros>,
}

impl Figures {
    fn count(&mut self, event: &Event, is_healthy: bool, may_block: bool) {
        self.operations += 1;
        match event.outcome {
            Outcome::Told(_) | Outcome::GaveUp => self.acknowledged += 1,
            Outcome::Refused(_) => self.refused += 1,
            Outcome::Unknown(_) => self.unknown += 1,
        }
        if is_healthy {
            self.healthy_errors += u64::from(error(event).is_some());
            self.longest_wait = self
                .longest_wait
                .max((!may_block).then_some(event.answered - event.sent));
        }
    }
}

pub fn error(event: &Event) -> Option<&str> {
    match &event.outcome {
        Outcome::Refused(error) | Outcome::Unknown(error) => Some(error),
        _ => None,
    }
}

#[derive(Default)]
pub struct Summary {
    by_fault: BTreeMap<Fault, Figures>,
    pub total: Figures,
    /// Errors by their first word.
    errors: BTreeMap<String, u64>,
    messages: u64,
    pub transactions: usize,
    /// Acknowledged additions to each type that the server has.
    pub additions: BTreeMap<Kind, usize>,
    pub layout_changes: u64,
    pub watched: Vec<watcher::Figures>,
    /// States of the standby that were checked; `None` without one.
    pub prefixes: Option<usize>,
    stuck_logs: u64,
    damaged_files: u64,
    repairs: u64,
    /// Age of the oldest acknowledged write that a power loss has undone.
    pub undone: Micros,
    pub undecided: HashSet<String>,
}

impl Summary {
    pub fn add_round(
        &mut self,
        fault: Fault,
        harm: &Harm,
        mut events: Vec<&Event>,
        violations: usize,
    ) {
        self.messages += events
            .extract_if(.., |it| matches!(it.request, Request::Hear(_)))
            .count() as u64;
        self.damaged_files += harm.damaged_files;
        self.stuck_logs += harm.stuck_logs;
        self.repairs += harm.repairs;
        // A command that waits for data holds up its pipeline as well.
        let blocking = events
            .iter()
            .filter(|it| it.command.starts_with('B') || it.command.ends_with("BLOCK"));
        let blocked: HashSet<_> = blocking.map(|it| (it.client, it.sent)).collect();
        for figures in [self.by_fault.entry(fault).or_default(), &mut self.total] {
            figures.rounds += 1;
            figures.violations += violations as u64;
            for event in &events {
                figures.count(
                    event,
                    !harm.sick.contains(&event.node),
                    blocked.contains(&(event.client, event.sent)),
                );
            }
        }
        for error in events.into_iter().filter_map(error) {
            *self
                .errors
                .entry(error.split([' ', ':']).take(1).collect())
                .or_default() += 1;
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const COLUMNS: [&str; 8] = [
            "rounds",
            "operations",
            "acknowledged",
            "refused",
            "unknown",
            "violations",
            "errors*",
            "longest wait*",
        ];
        writeln!(f, "{:22}  {}", "fault", COLUMNS.join("  "))?;
        let rows = self
            .by_fault
            .iter()
            .map(|(fault, figures)| (name(fault), figures));
        for (name, it) in rows.chain([("total".to_owned(), &self.total)]) {
            let counts = [
                it.rounds,
                it.operations,
                it.acknowledged,
                it.refused,
                it.unknown,
                it.violations,
                it.healthy_errors,
            ];
            let wait = it
                .longest_wait
                .map_or("-".to_owned(), |wait| format!("{} ms", wait / 1000));
            write!(f, "{name:22}")?;
            for (cell, column) in counts.iter().map(u64::to_string).chain([wait]).zip(COLUMNS) {
                write!(f, "  {cell:>0$}", column.len())?;
            }
            writeln!(f)?;
        }
        writeln!(f, "* at nodes that the fault has spared\n")?;
        writeln!(f, "errors at all nodes: {:?}", self.errors)?;
        writeln!(f, "transactions committed: {}", self.transactions)?;
        let (additions, types) = (self.additions.values().sum::<usize>(), self.additions.len());
        writeln!(f, "additions checked: {additions} to {types} types")?;
        writeln!(f, "layout changes: {}", self.layout_changes)?;
        writeln!(f, "messages heard: {}", self.messages)?;
        if !self.watched.is_empty() {
            let sum = |count: fn(&watcher::Figures) -> usize| {
                self.watched.iter().map(count).sum::<usize>()
            };
            writeln!(f, "events watched: {}", sum(|it| it.events))?;
            writeln!(f, "resets of watches: {}", sum(|it| it.resets))?;
            writeln!(f, "partitions seen flushed: {}", sum(|it| it.flushes))?;
        }
        if let Some(count) = self.prefixes {
            writeln!(f, "prefixes seen at the standby: {count}")?;
        }
        writeln!(f, "logs that could not grow: {}", self.stuck_logs)?;
        writeln!(f, "damaged files: {}", self.damaged_files)?;
        writeln!(f, "repairs: {}", self.repairs)?;
        writeln!(
            f,
            "oldest write undone by a power loss: {} ms",
            self.undone / 1000
        )?;
        write!(f, "histories too hard to judge: {}", self.undecided.len())
    }
}
