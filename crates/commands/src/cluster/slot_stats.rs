//! `CLUSTER SLOT-STATS`: the keys and the load of the slots that this node is the master of.

use std::cmp::Reverse;

use coterie_executor::call::at_once;
use coterie_executor::cluster::ClusterView;
use coterie_executor::spec::{Argument, integer, one_of, string, word};
use coterie_executor::{CommandError, Control, Deferred};
use coterie_protocol::slot::SLOTS;
use coterie_protocol::text::parse_i64;
use coterie_protocol::{DatabaseId, Partitions, ReplyWriter, Request, RespVersion, Slot};
use coterie_store::View;

use super::keys::Walk;
use crate::help::wrong_subcommand;

/// Names of a slot's figures. All but the first need `cluster-slot-stats-enabled`.
const FIGURES: [&str; 4] = [
    "key-count",
    "cpu-usec",
    "network-bytes-in",
    "network-bytes-out",
];
const KEY_COUNT: usize = 0;

/// The words after `ORDERBY`, for `COMMAND DOCS`.
pub const ORDER_ARGUMENTS: &[Argument] = &[
    string("metric"),
    integer("limit").after("LIMIT").optional(),
    one_of("order", &[word("asc", "ASC"), word("desc", "DESC")]).optional(),
];

/// The order of `ORDERBY`. Equal slots stay in the order of their numbers.
#[derive(Clone, Copy)]
struct Order {
    /// Index in [`FIGURES`].
    figure: usize,
    is_ascending: bool,
    limit: usize,
}

struct Row {
    slot: Slot,
    figures: [u64; 4],
}

/// A report whose keys are still to be counted.
struct Report {
    rows: Vec<Row>,
    order: Option<Order>,
    /// Number of figures that are shown.
    shown: usize,
    partitions: Partitions,
    database: DatabaseId,
    now_ms: u64,
}

pub fn slot_stats(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let (node, request) = (call.node, call.request);
    let is_enabled = node.config.load().cluster_slot_stats_enabled;
    let shown = if is_enabled { FIGURES.len() } else { 1 };
    let (range, order) = match request.arg(2).to_ascii_lowercase().as_slice() {
        b"slotsrange" if request.len() == 5 => (parse_range(request)?, None),
        b"orderby" => (0..SLOTS, Some(Order::parse(request, shown)?)),
        _ => return Err(wrong_subcommand("CLUSTER", request.arg(1))),
    };
    let view = ClusterView::of(node);
    let partitions = view.partitions();
    let own = partitions.iter().filter(|id| view.master(*id) == view.own);
    let slots = own.flat_map(|id| partitions.slots(id));
    let slots = slots.filter(|it| range.contains(it)).filter_map(Slot::new);
    let row = |slot: Slot| {
        let load = node.slot_loads.get(slot.number());
        let figures = [
            0,
            load.nanoseconds / 1000,
            load.input_bytes,
            load.output_bytes,
        ];
        Row { slot, figures }
    };
    let report = Report {
        rows: slots.map(row).collect(),
        order,
        shown,
        partitions,
        database: call.session.origin.database,
        now_ms: call.now_ms,
    };
    let resp = call.session.origin.resp;
    Ok(match call.transaction.as_deref() {
        Some(transaction) => at_once(report.complete(transaction, resp)),
        None => Box::pin(report.complete(node.clone(), resp)),
    })
}

/// Reads the number of a slot.
pub fn parse_slot(word: &[u8]) -> Result<u16, CommandError> {
    let number = parse_i64(word).and_then(|number| u16::try_from(number).ok());
    let number = number.filter(|number| *number < SLOTS);
    number.ok_or(CommandError::line("ERR Invalid or out of range slot"))
}

fn parse_range(request: Request<'_>) -> Result<std::ops::Range<u16>, CommandError> {
    let (first, last) = (parse_slot(request.arg(3))?, parse_slot(request.arg(4))?);
    if first > last {
        return Err(CommandError::err(format_args!(
            "Start slot number {first} is greater than end slot number {last}"
        )));
    }
    Ok(first..last + 1)
}

impl Order {
    fn parse(request: Request<'_>, shown: usize) -> Result<Order, CommandError> {
        let is_named = |name: &&str| request.arg(3).eq_ignore_ascii_case(name.as_bytes());
        let figure = FIGURES[..shown].iter().position(is_named);
        let figure = figure.ok_or(CommandError::line(
            "ERR Unrecognized sort metric for ORDERBY.",
        ))?;
        let (mut is_ascending, mut limit) = (None, None);
        let mut words = request.iter().skip(4);
        while let Some(word) = words.next() {
            let is_repeated = match word.to_ascii_lowercase().as_slice() {
                b"asc" => is_ascending.replace(true).is_some(),
                b"desc" => is_ascending.replace(false).is_some(),
                b"limit" => {
                    let number = parse_i64(words.next().ok_or(CommandError::Syntax)?);
                    let number = number.filter(|it| (1..=i64::from(SLOTS)).contains(it));
                    let number = number.ok_or(CommandError::line(
                        "ERR Limit has to lie in between 1 and 16384 (maximum number of slots).",
                    ))?;
                    limit.replace(number as usize).is_some()
                }
                _ => return Err(CommandError::Syntax),
            };
            if is_repeated {
                return Err(CommandError::line(
                    "ERR Multiple filters of the same type are disallowed.",
                ));
            }
        }
        Ok(Order {
            figure,
            is_ascending: is_ascending.unwrap_or(false),
            limit: limit.unwrap_or(SLOTS.into()),
        })
    }

    fn apply(self, rows: &mut Vec<Row>) {
        if self.is_ascending {
            rows.sort_by_key(|row| row.figures[self.figure]);
        } else {
            rows.sort_by_key(|row| Reverse(row.figures[self.figure]));
        }
        rows.truncate(self.limit);
    }
}

impl Report {
    async fn complete(mut self, data: impl View, resp: RespVersion) -> Vec<u8> {
        // An order by load comes first, so that only the partitions of the reported slots are walked.
        if let Some(order) = self.order.filter(|order| order.figure != KEY_COUNT) {
            order.apply(&mut self.rows);
        }
        self.count_keys(data).await;
        if let Some(order) = self.order.filter(|order| order.figure == KEY_COUNT) {
            order.apply(&mut self.rows);
        }
        let mut out = Vec::new();
        let mut reply = ReplyWriter::new(&mut out, resp);
        reply.array(self.rows.len());
        for row in &self.rows {
            reply.array(2);
            reply.integer(row.slot.number().into());
            reply.map(self.shown);
            for (name, figure) in FIGURES.iter().zip(row.figures).take(self.shown) {
                reply.bulk(name.as_bytes());
                reply.integer(figure as i64);
            }
        }
        out
    }

    /// Walks each partition once. Writes keep no count for each slot, so they don't pay for this command.
    async fn count_keys(&mut self, data: impl View) {
        let mut counts = vec![0; SLOTS.into()];
        let mut is_walked = vec![false; self.partitions.count().into()];
        for row in &mut self.rows {
            let partition = self.partitions.partition_of(row.slot);
            if !std::mem::replace(&mut is_walked[partition.index()], true) {
                let walk = Walk::of_partition(partition, self.database, self.now_ms);
                walk.visit(&data, usize::MAX, |entry| {
                    counts[usize::from(Slot::of(entry.key()).number())] += 1;
                })
                .await;
                tokio::task::yield_now().await;
            }
            row.figures[KEY_COUNT] = counts[usize::from(row.slot.number())];
        }
    }
}
