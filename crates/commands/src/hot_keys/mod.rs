//! `HOTKEYS`: the keys on which this node spends the most time, or the most bytes.

mod plan;
mod table;

use coterie_executor::telemetry::load::{Collection, Metric, Plan, Scope};
use coterie_executor::{CommandError, CommandResult, Control};
use coterie_protocol::ReplyWriter;
use coterie_protocol::slot::SLOTS;

use crate::help;

pub use table::COMMANDS;

fn start(call: &mut Control<'_, '_>) -> CommandResult {
    let plan = plan::parse(call)?;
    // The periodic check may not have come yet.
    call.node.hot_keys.stop_if_due(call.now_ms);
    let started = call.node.hot_keys.start(plan, call.now_ms);
    started.map_err(|_| CommandError::err("hotkey tracking session already in progress"))?;
    call.reply.ok();
    Ok(())
}

fn stop(call: &mut Control<'_, '_>) -> CommandResult {
    if call.node.hot_keys.stop(call.now_ms) {
        call.reply.ok();
    } else {
        call.reply.null();
    }
    Ok(())
}

fn reset(call: &mut Control<'_, '_>) -> CommandResult {
    call.node.hot_keys.reset().map_err(|_| {
        CommandError::err("hotkey tracking session in progress, stop tracking first")
    })?;
    call.reply.ok();
    Ok(())
}

fn get(call: &mut Control<'_, '_>) -> CommandResult {
    let reply = &mut *call.reply;
    let Some(collection) = call.node.hot_keys.latest() else {
        reply.null();
        return Ok(());
    };
    let plan = &collection.plan;
    let figures = figures(&collection, call.now_ms);
    // The array is for proxies, which put the reports of several nodes into it.
    reply.array(1);
    reply.map(3 + figures.len() + plan.metrics.len());
    reply.bulk(b"tracking-active");
    reply.integer(collection.is_active().into());
    reply.bulk(b"sample-ratio");
    reply.integer(plan.sample_ratio.into());
    reply.bulk(b"selected-slots");
    write_slots(plan, reply);
    for (name, figure) in figures {
        reply.bulk(name.as_bytes());
        reply.integer(figure as i64);
    }
    for &metric in &plan.metrics {
        let (name, unit) = match metric {
            Metric::Time => ("by-cpu-time-us", 1000),
            Metric::Bytes => ("by-net-bytes", 1),
        };
        let keys = collection.top(metric);
        reply.bulk(name.as_bytes());
        reply.array(2 * keys.len());
        for (key, weight) in keys {
            reply.bulk(&key);
            reply.integer((weight / unit) as i64);
        }
    }
    Ok(())
}

/// Returns the totals that the options call for, in Redis' order.
#[rustfmt::skip]
fn figures(collection: &Collection, now_ms: u64) -> Vec<(&'static str, u64)> {
    let plan = &collection.plan;
    let selects = !plan.slots.is_empty();
    let samples = selects && plan.sample_ratio > 1;
    let has = |metric| plan.metrics.contains(&metric);
    let time = |scope| collection.total(scope, Metric::Time) / 1000;
    let bytes = |scope| collection.total(scope, Metric::Bytes);
    let [duration_ms, user_ms, system_ms] = collection.spent_ms(now_ms);
    let all = [
        (samples, "sampled-commands-selected-slots-us", time(Scope::Sampled)),
        (selects, "all-commands-selected-slots-us", time(Scope::Selected)),
        (true, "all-commands-all-slots-us", time(Scope::All)),
        (samples, "net-bytes-sampled-commands-selected-slots", bytes(Scope::Sampled)),
        (selects, "net-bytes-all-commands-selected-slots", bytes(Scope::Selected)),
        (true, "net-bytes-all-commands-all-slots", bytes(Scope::All)),
        (true, "collection-start-time-unix-ms", collection.began_ms),
        (true, "collection-duration-ms", duration_ms),
        (has(Metric::Time), "total-cpu-time-user-ms", user_ms),
        (has(Metric::Time), "total-cpu-time-sys-ms", system_ms),
        (has(Metric::Bytes), "total-net-bytes", bytes(Scope::Sampled)),
    ];
    let shown = all.into_iter().filter(|(is_shown, ..)| *is_shown);
    shown.map(|(_, name, figure)| (name, figure)).collect()
}

/// Writes the selected slots as ranges: a first and a last slot, or a single one.
fn write_slots(plan: &Plan, reply: &mut ReplyWriter<'_>) {
    let slots: Vec<u16> = match plan.slots.is_empty() {
        true => (0..SLOTS).collect(),
        false => plan.slots.iter().copied().collect(),
    };
    let ranges = || slots.chunk_by(|slot, next| slot + 1 == *next);
    reply.array(ranges().count());
    for range in ranges() {
        reply.array(range.len().min(2));
        for slot in range.first().into_iter().chain(range[1..].last()) {
            reply.integer((*slot).into());
        }
    }
}

fn help(call: &mut Control<'_, '_>) -> CommandResult {
    help::help(
        call.reply,
        "HOTKEYS",
        &[
            "START METRICS <count> [CPU] [NET] [COUNT <keys>] [DURATION <seconds>] [SAMPLE <ratio>]",
            "      [SLOTS <count> <slot> ...]",
            "    Begin to rank the keys of this node by time of execution, by bytes, or by both.",
            "    10 keys are reported, and every command of every slot counts until STOP, unless chosen otherwise.",
            "STOP",
            "    Stop counting, and keep the result.",
            "GET",
            "    Report the result so far.",
            "RESET",
            "    Forget the result.",
        ],
    );
    Ok(())
}
