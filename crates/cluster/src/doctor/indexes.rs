//! The doctor's checks of a node's secondary indexes.

use super::facts::Facts;
use super::finding::Finding;
use super::finding::Severity::{Failure, Note, Warning};
use super::resources::is_near;
use super::text::size;

pub fn building(name: &str, facts: &Facts) -> Option<Finding> {
    let [all, building, paused] = [
        "search_number_of_indexes",
        "search_indexing",
        "search_indexing_paused",
    ]
    .map(|it| facts.server.number(it));
    if paused > 0 {
        return Some(Failure.of(
            "index-paused",
            format!("{name} lacks the memory to build {paused} of its {all} indexes, whose queries fail."),
            "Raise maxmemory, delete keys, or drop an index with FT.DROPINDEX.",
        ));
    }
    (building > 0).then(|| {
        Warning.of(
            "index-building",
            format!("{name} is building {building} of its {all} indexes, whose queries wait."),
            "Wait before you restart another node. FT.INFO shows percent_indexed.",
        )
    })
}

/// This is only a note, because the count stays when the documents are corrected.
pub fn failures(name: &str, facts: &Facts) -> Option<Finding> {
    let count = facts.server.number("search_errors_indexing_failures");
    (count > 0).then(|| {
        Note.of(
            "index-failures",
            format!("{name} has failed {count} times to index a document. Queries don't find such documents."),
            "FT.INFO on that node shows the last key and the reason under Index Errors. Correct the documents or the schema.",
        )
    })
}

pub fn memory(name: &str, facts: &Facts) -> Option<Finding> {
    let [indexes, used, limit] = ["search_used_memory_indexes", "used_memory", "maxmemory"]
        .map(|it| facts.server.number(it));
    let severity = if is_near(used, limit) { Warning } else { Note };
    (limit > 0 && indexes > limit / 2).then(|| {
        let [indexes, limit] = [indexes, limit].map(|it| size(it as u64));
        severity.of(
            "index-memory",
            format!("{name} uses {indexes} of its maxmemory of {limit} for indexes, which never move to disk."),
            "Raise maxmemory, index fewer fields, or use a smaller vector type. FT.INFO shows the size of each index.",
        )
    })
}
