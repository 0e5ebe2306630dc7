//! Closes the gap before a new base with a *bridge*: the partition's changes since the generation before, from the logs of
//! all its replicas. Only `restore --until` reads bridges, so a generation is whole without them.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;

use coterie_engine::backup::Change;

use super::chain::{Chain, Contents, Resources, Until, each_partition};
use super::error::BackupError;
use super::files::{self, CHUNK_BYTES, Spool, Stored};
use super::generation::{Generation, Manifest, Part, bridge_name};
use super::location::Location;
use super::log::{Bookmark, Cursor};
use super::nodes::Node;
use super::splice::{Bounds, Excerpt, Place, Start, splice};
use crate::cluster::progress::Progress;

/// The part of a node's log that a bridge may need.
struct Wanted {
    from: u64,
    until: u64,
    bounds: Bounds,
}

/// By partition.
type Plan = BTreeMap<u16, Wanted>;

/// Adds the bridges that the logs of these nodes allow to a generation whose digests are known.
pub fn add_bridges(
    backup: &Location,
    resources: &Resources,
    nodes: &mut [Node],
    before: Generation,
    new: &mut Generation,
) -> Result<(), BackupError> {
    let plans = nodes
        .iter_mut()
        .map(|it| plan(it, &before.manifest, &new.manifest));
    let mut plans: Vec<Plan> = plans.collect();
    let mut ids: Vec<u16> = new.manifest.gaps().collect();
    // If checkpoints have removed the start from all logs, the rest is not worth fetching.
    let has_start = |it: &Wanted| it.bounds.start != Start::Unknown;
    ids.retain(|id| plans.iter().filter_map(|it| it.get(id)).any(has_start));
    if ids.is_empty() {
        return Ok(());
    }
    let chain = Chain::of(backup, before, resources)?;
    let folder = &new.files.path;
    let scratch = tempfile::tempdir_in(folder).map_err(BackupError::at(folder))?;
    let mut fetched = Vec::new();
    each_partition("logs fetched", nodes.len(), |index, _| {
        plans[index].retain(|id, _| ids.binary_search(id).is_ok());
        nodes[index].floors_ms = chain
            .last
            .manifest
            .parts
            .iter()
            .map(|it| it.floor_ms)
            .collect();
        let prefix = scratch.path().join(index.to_string());
        match fetch(&mut nodes[index], &plans[index], &prefix) {
            // The other replicas may have all that is needed.
            Err(BackupError::Client(error)) => {
                eprintln!("A node's write-ahead log can't be read: {error}")
            }
            spools => fetched.push(spools?),
        }
        Ok(())
    })?;
    new.manifest
        .split_times
        .extend(nodes.iter().flat_map(|it| it.unaligned.split_times()));
    each_partition("partition logs merged", ids.len(), |index, progress| {
        let logs = fetched.iter().filter_map(|it| it.get(&ids[index]));
        let logs: Vec<_> = logs
            .map(|(bounds, spool)| (*bounds, spool.path()))
            .collect();
        add_bridge(&chain, new, ids[index].into(), &logs, progress)
    })
}

fn plan(node: &mut Node, old: &Manifest, new: &Manifest) -> Plan {
    let bookmark = old
        .bookmarks
        .get(&node.id)
        .filter(|it| it.end >= node.state.oldest);
    // A log that has lost records may reuse their offsets and positions.
    if bookmark.is_some_and(|it| node.fingerprint(it.end).ok().as_ref() != Some(&it.fingerprint)) {
        return Plan::new();
    }
    let wanted = |id: usize| {
        let (start, cursor) = start_of(node, bookmark, id, &old.parts[id]);
        let ends_at_cut = new.parts[id].run == node.state.run;
        let before_cut = new
            .bookmarks
            .get(&node.id)
            .and_then(|it| it.cursors.get(id));
        let (until, eventual_until) = match ends_at_cut {
            true => (new.parts[id].end, new.parts[id].end),
            false => (node.state.end, before_cut.map_or(0, |it| it.offset)),
        };
        let bounds = Bounds {
            start,
            position: cursor.position,
            eventual_until,
            ends_at_cut,
        };
        Wanted {
            from: cursor.offset,
            until,
            bounds,
        }
    };
    new.gaps().map(|id| (id, wanted(id.into()))).collect()
}

/// Returns from where on a node's log is read for a partition.
fn start_of(node: &Node, bookmark: Option<&Bookmark>, id: usize, old: &Part) -> (Start, Cursor) {
    let cursor = |offset, position| Cursor { offset, position };
    let known = bookmark.and_then(|it| match it.run == old.run && old.end <= it.end {
        true => Some((Start::AtCut, cursor(old.end, old.position))),
        false => Some((Start::BeforeCut, *it.cursors.get(id)?)),
    });
    let kept = known.filter(|(_, it)| it.offset >= node.state.oldest);
    kept.unwrap_or((Start::Unknown, cursor(node.state.oldest, None)))
}

/// Sorts a node's log into a file for each partition, in one pass.
fn fetch(
    node: &mut Node,
    plan: &Plan,
    prefix: &Path,
) -> Result<BTreeMap<u16, (Bounds, Spool)>, BackupError> {
    let mut spools = BTreeMap::new();
    for (id, wanted) in plan {
        let mut spool = Spool::new(prefix.with_extension(id.to_string()))?;
        // A log without changes has a file, too.
        spool.append(&[])?;
        spools.insert(*id, (wanted.bounds, spool));
    }
    let (ids, end) = (Vec::from_iter(plan.keys().copied()), node.state.end);
    let from = plan.values().map(|it| it.from).min().unwrap_or(end);
    let is_wanted = |change: &&Change<'_>| {
        let (wanted, end) = (plan.get(&change.partition.0), change.end.to_u64());
        wanted.is_some_and(|it| it.from < end && end <= it.until)
    };
    node.read_log((from, end), &ids, |changes| {
        let mut sorted: BTreeMap<u16, Vec<u8>> = BTreeMap::new();
        for change in changes.iter().filter(is_wanted) {
            change.encode(sorted.entry(change.partition.0).or_default());
        }
        for (id, (_, spool)) in &mut spools {
            sorted.get(id).map_or(Ok(()), |it| spool.append(it))?;
        }
        Ok(())
    })?;
    Ok(spools)
}

/// Stores a partition's bridge if the logs have one, and it leads to the same keys as the new base.
fn add_bridge(
    before: &Chain,
    new: &mut Generation,
    id: usize,
    logs: &[(Bounds, &Path)],
    progress: &mut Progress,
) -> Result<(), BackupError> {
    let (old, part) = (&before.last.manifest.parts[id], &mut new.manifest.parts[id]);
    let Some(items) = splice(&excerpts_of(logs)?, (old.position, part.position)) else {
        return Ok(());
    };
    let path = new.files.path.join(bridge_name(id));
    let checked = copy_items(logs, items, &path).and_then(|file| {
        let until = Until {
            at_ms: part.until_ms,
            until_ms: u64::MAX,
            cut: None,
            bridge: file.as_ref().map(|it| (it, Location::local(path.clone()))),
        };
        let rebuilt = before.replay(&before.last, id, &until, progress)?;
        if Contents::of(&rebuilt, part.until_ms)?.digest.text() == part.digest {
            (part.bridge, part.bridged) = (file, Some(old.origin()));
        }
        Ok(())
    });
    if part.bridge.is_none() {
        // It may not exist, and no manifest names it.
        let _ = fs::remove_file(&path);
    }
    match checked {
        Err(BackupError::Damaged { path: damaged, .. }) if damaged == path => Ok(()),
        checked => checked,
    }
}

fn excerpts_of(logs: &[(Bounds, &Path)]) -> Result<Vec<Excerpt>, BackupError> {
    let mut excerpts = Vec::new();
    for (log, &(bounds, path)) in logs.iter().enumerate() {
        let (mut excerpt, mut end) = (Excerpt::new(bounds), 0);
        files::read_chunks(path, &mut files::open(path)?, &mut |chunk| {
            let mut unread = chunk;
            while let Some((change, rest)) = Change::split(unread) {
                end += (unread.len() - rest.len()) as u64;
                let bytes = change.item.len();
                let offset = end - bytes as u64;
                excerpt.push(&change, Place { log, offset, bytes });
                unread = rest;
            }
            Ok(chunk.len() - unread.len())
        })?;
        excerpts.push(excerpt);
    }
    Ok(excerpts)
}

/// Writes the file of a bridge; `None` without items.
fn copy_items(
    logs: &[(Bounds, &Path)],
    items: Vec<Place>,
    path: &Path,
) -> Result<Option<Stored>, BackupError> {
    let opened = logs.iter().map(|(_, path)| files::open(path));
    let opened = opened.collect::<Result<Vec<_>, _>>()?;
    let (mut spool, mut chunk) = (Spool::compressed(path.to_owned())?, Vec::new());
    for Place { log, offset, bytes } in items {
        let start = chunk.len();
        chunk.resize(start + bytes, 0);
        let read = opened[log].read_exact_at(&mut chunk[start..], offset);
        read.map_err(BackupError::at(logs[log].1))?;
        if chunk.len() >= CHUNK_BYTES {
            spool.append(&chunk)?;
            chunk.clear();
        }
    }
    spool.append(&chunk)?;
    spool.finish()
}
