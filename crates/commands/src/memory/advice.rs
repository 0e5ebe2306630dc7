//! `MEMORY DOCTOR`: judges the memory figures and suggests remedies.

use std::fmt::Write;

use coterie_executor::node::Node;
use coterie_executor::telemetry::memory::has_statistics;

use crate::report::{MemoryFigures, human_bytes};

/// Minimum size of the data in bytes for which the figures of the allocator and the system are meaningful.
const DATASET_MIN: usize = 16 << 20;
/// Ratios above which a remark is made.
const PEAK_RATIO: f64 = 1.5;
const FRAGMENTATION_RATIO: f64 = 1.4;
/// Average size of a client's buffers in bytes above which a remark is made.
const CLIENT_BYTES: usize = 200 << 10;
/// Share of `maxmemory` in percent from which a remark is made.
const NEAR_LIMIT_PERCENT: u64 = 95;

/// Returns the report as readable text.
pub fn advice(figures: &MemoryFigures, node: &Node) -> String {
    let remarks = remarks(figures, node);
    if remarks.is_empty() && figures.dataset < DATASET_MIN {
        return format!(
            "There is little data ({}): too little to judge how memory is used.\n",
            human_bytes(figures.dataset as u64)
        );
    }
    if remarks.is_empty() {
        return "No problem with memory was found.\n".into();
    }
    let mut text = String::from("Findings:\n\n");
    for remark in remarks {
        let _ = writeln!(text, "- {remark}");
    }
    text
}

fn remarks(figures: &MemoryFigures, node: &Node) -> Vec<String> {
    let mut remarks = Vec::new();
    let limit = node.config.load().maxmemory;
    let dataset = figures.dataset as u64;
    if limit > 0 && dataset.saturating_mul(100) / limit >= NEAR_LIMIT_PERCENT {
        remarks.push(format!(
            "The data takes {} of the {} that maxmemory allows: keys are evicted or writes refused.",
            human_bytes(dataset),
            human_bytes(limit)
        ));
    }
    if has_statistics() && figures.dataset >= DATASET_MIN {
        remarks.extend(allocator_remarks(figures));
    }
    let clients = node.clients.len().max(1);
    if figures.clients / clients > CLIENT_BYTES {
        remarks.push(format!(
            "The buffers of {clients} clients take {}: they send large requests, or do not read their replies. \
             CLIENT LIST shows which ('qbuf', 'omem').",
            human_bytes(figures.clients as u64)
        ));
    }
    remarks
}

fn allocator_remarks(figures: &MemoryFigures) -> Vec<String> {
    let mut remarks = Vec::new();
    let (allocated, peak) = (figures.process.allocated as f64, figures.peak as f64);
    if peak > allocated * PEAK_RATIO {
        remarks.push(format!(
            "At its peak the server used {}, now it uses {}. If the process is still large, 'MEMORY PURGE' \
             returns what is free.",
            human_bytes(figures.peak as u64),
            human_bytes(figures.process.allocated as u64)
        ));
    }
    if figures.fragmentation() > FRAGMENTATION_RATIO {
        remarks.push(format!(
            "The process holds {:.2} bytes of physical memory for each byte in use: memory that was freed and \
             not yet returned. 'MEMORY PURGE' returns the empty pages, and 'activedefrag' empties the sparse ones.",
            figures.fragmentation()
        ));
    }
    remarks
}
