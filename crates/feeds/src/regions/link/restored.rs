//! Keeps a primary that may have started from an older state of its directory from making its standby drop newer data (S13).

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::{fs, io};

use coterie_base::offload::offload;
use coterie_disk::wal::durable::{self, Readers};
use coterie_executor::node::Node;

use super::wire::Hello;
use crate::changes::{Batch, Item};

/// Number of spans in the file, beyond which the oldest two are joined.
const SPANS_MAX: usize = 16;

/// The file with the spans of Unix time whose writes the directory may lack, one on each line: its end in milliseconds, and its
/// start unless that is unknown. Operators delete it to let the standby drop its data.
fn file(directory: &Path) -> PathBuf {
    directory.join("RESTORED")
}

fn read(directory: &Path) -> Vec<Range<u64>> {
    let span = |line: &str| {
        let (end, start) = line.split_once(' ').unwrap_or((line, "0"));
        Some(start.parse().ok()?..end.parse().ok()?)
    };
    let text = fs::read_to_string(file(directory)).unwrap_or_default();
    text.lines().filter_map(span).collect()
}

/// Records that a node starts from a directory that may lack the writes of a span of time.
pub fn note_restored(directory: &Path, span_ms: Range<u64>) -> io::Result<()> {
    if span_ms.is_empty() {
        return Ok(());
    }
    let mut spans = read(directory);
    spans.retain(|it| it.start < span_ms.start);
    spans.push(span_ms);
    if spans.len() > SPANS_MAX {
        spans[1].start = spans[0].start;
        spans.remove(0);
    }
    let line = |span: &Range<u64>| match span.start {
        0 => format!("{}\n", span.end),
        start => format!("{} {start}\n", span.end),
    };
    let text = String::from_iter(spans.iter().map(line));
    durable::replace(&file(directory), text.as_bytes(), Readers::Usual).map(drop)
}

/// Returns whether a standby has a complete copy.
pub(super) fn is_complete(hello: &Hello) -> bool {
    let copied = hello.cursor.iter().filter(|(_, it)| it.snapshot.is_none());
    hello.rewind.is_none() && copied.count() >= usize::from(hello.cursor.partitions())
}

/// Returns whether a standby has a complete copy from such a span, or may have.
pub(super) async fn may_be_ahead(node: &Node, hello: &Hello) -> bool {
    if !is_complete(hello) {
        return false;
    }
    let directory = node.config.load().dir.clone();
    let spans = offload(move || read(&directory)).await;
    // It is zero until the standby has told it.
    let copy_ms = node.region.contact().applied_until_ms;
    spans.iter().any(|it| copy_ms == 0 || it.contains(&copy_ms))
}

/// Returns whether a batch has the standby drop the keys of a partition.
pub(super) fn drops_keys(batch: &Batch) -> bool {
    (batch.items()).any(|it| matches!(it, Ok(Item::Reset { keeps_keys, .. }) if !keeps_keys))
}
