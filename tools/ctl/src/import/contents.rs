//! The checked contents of Redis' files. An RDB file is read a second time for its keys; commands are replayed in this
//! process, since they may span slots and must find keys that have expired since.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;

use coterie_commands::import::{
    Accepted, ImportError, Report, Snapshot, Source, begins_with_snapshot, load_offloaded,
};
use coterie_engine::backup::UNFINISHED_RESTORE;
use coterie_executor::metadata::indexes::SearchMetadata;
use coterie_executor::node::Node;
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_rdb::file::{Item, Key};
use coterie_rdb::{AnyValue, Value};
use coterie_store::{Entry, Kind};
use tempfile::TempDir;

use super::Failure;
use super::pieces::Server;
use crate::backup::BackupError;
use crate::backup::destination::{Destination, Dumped};
use crate::client::Target;
use crate::cluster::progress::Progress;

/// Stands for the expiry of a key or field that has none.
const NEVER: u64 = u64::MAX;
/// Most threads that share a file.
const THREADS_MAX: usize = 4;

pub struct Contents {
    keys: Keys,
    pub libraries: Vec<Vec<u8>>,
    pub search: SearchMetadata,
    /// Numbers of keys by the Unix second in which they expire, as a whole or with their last field.
    ends: BTreeMap<u64, u64>,
    /// The offsets of the keys whose values are of unknown variants.
    skipped: BTreeSet<u64>,
    /// Whether the RDB file has commands among its keys.
    has_commands: bool,
    pub report: Report,
}

enum Keys {
    /// An RDB file and its size in bytes. It stays open, since a running server puts a new one in its place at each save.
    File(Arc<Snapshot>, u64),
    Replayed {
        node: Arc<Node>,
        _scratch: TempDir,
    },
}

/// How the files are read.
pub struct Reading {
    /// Number of databases in the target.
    pub databases: u32,
    pub accepted: Accepted,
    /// Whether long lists and streams are read in parts.
    pub is_in_parts: bool,
    /// Memory and disk space for a replay.
    pub memory_bytes: u64,
    pub temp_dir: PathBuf,
}

/// Shows how much of some bytes is done, if they are many.
struct Bytes(Progress, u64);

impl Bytes {
    fn show(&mut self, done: u64) {
        if self.1 >> 20 > 0 {
            (self.0).show_steps((done >> 20) as usize, (self.1 >> 20) as usize);
        }
    }
}

impl Drop for Bytes {
    fn drop(&mut self) {
        self.0.end();
    }
}

impl Contents {
    /// Reads and checks everything.
    pub fn read(source: &Source, reading: &Reading) -> Result<Contents, Failure> {
        if let [(path, bytes)] = &source.files[..]
            && begins_with_snapshot(path)?
        {
            let (contents, length) = Contents::check(path, *bytes, reading)?;
            if length >= *bytes && !contents.has_commands {
                let report = &contents.report;
                if !reading.accepted.unsupported && !report.left_out.is_empty() {
                    return Err(ImportError::Unsupported(report.unsupported()).into());
                }
                return Ok(contents);
            }
        }
        Contents::replay(source, reading)
    }

    /// Checks the RDB file that a file begins with. Returns its length, too.
    fn check(path: &Path, bytes: u64, reading: &Reading) -> Result<(Contents, u64), Failure> {
        let snapshot = Arc::new(Snapshot::open_in_parts(path, reading.is_in_parts)?);
        let mut contents = Contents::of(Keys::File(snapshot.clone(), bytes));
        let shares = side_by_side("MiB checked", &snapshot, bytes, |show| {
            let mut share = Contents::of(Keys::File(snapshot.clone(), bytes));
            snapshot.read(|items| {
                (items.iter())
                    .try_for_each(|item| share.note(item, &snapshot, reading.databases))?;
                show(items);
                Ok::<(), Failure>(())
            })?;
            Ok(share)
        })?;
        for share in shares {
            contents.libraries.extend(share.libraries);
            contents.report.add(share.report);
            contents.skipped.extend(share.skipped);
            contents.has_commands |= share.has_commands;
            for (second, count) in share.ends {
                *contents.ends.entry(second).or_default() += count;
            }
        }
        contents.search = contents.report.search.take().unwrap_or_default();
        Ok((contents, snapshot.offset()))
    }

    fn note(
        &mut self,
        item: &Item<'_>,
        snapshot: &Snapshot,
        configured: u32,
    ) -> Result<(), Failure> {
        match item {
            // The reader has checked the whole value.
            Item::Key(key) if key.is_module_part() => {}
            Item::Key(key) => {
                let value = match key.string().is_none().then(|| key.any_value()).transpose() {
                    Ok(value) => value,
                    Err(error) => {
                        let foreign = key.as_foreign(error).map_err(|it| snapshot.damaged(it))?;
                        self.report.note(&foreign);
                        self.skipped.insert(key.offset);
                        return Ok(());
                    }
                };
                self.report.note(item);
                refuse_mark(database_of(key, configured)?, &key.name)?;
                if key.elements_before() == 0 {
                    self.count(
                        key.expires_at_ms,
                        value.as_ref().map_or(NEVER, end_of_value),
                    );
                }
            }
            Item::Library(code) => self.libraries.push(code.to_vec()),
            other if other.command().is_some() => self.has_commands = true,
            other => self.report.note(other),
        }
        Ok(())
    }

    fn replay(source: &Source, reading: &Reading) -> Result<Contents, Failure> {
        let scratch = tempfile::tempdir_in(&reading.temp_dir).map_err(Failure::Scratch)?;
        let mut progress = Bytes(Progress::of("MiB replayed"), source.bytes());
        let mut show = |done| progress.show(done);
        let (node, report) = load_offloaded(
            source,
            (scratch.path(), reading.databases),
            reading.memory_bytes,
            reading.accepted,
            &mut show,
        )?;
        let mut contents = Contents::of(Keys::Replayed {
            node: node.clone(),
            _scratch: scratch,
        });
        contents.report = report;
        contents.search = node.indexes.metadata();
        let libraries = node.functions.libraries();
        contents.libraries = libraries.iter().map(|it| it.code.to_vec()).collect();
        for id in node.engine.store().ids() {
            visit(&node, id, |database, entry| {
                contents.count(entry.expire_at(), end_of_entry(entry));
                refuse_mark(database, entry.key())
            })?;
        }
        Ok(contents)
    }

    fn of(keys: Keys) -> Contents {
        Contents {
            keys,
            libraries: Vec::new(),
            search: SearchMetadata::default(),
            ends: BTreeMap::new(),
            skipped: BTreeSet::new(),
            has_commands: false,
            report: Report::default(),
        }
    }

    fn count(&mut self, expiry_ms: Option<u64>, end_of_value_ms: u64) {
        let end_ms = expiry_ms.unwrap_or(NEVER).min(end_of_value_ms);
        *self.ends.entry(end_ms / 1000).or_default() += 1;
    }

    /// Returns the number of keys that outlast the second of this time.
    pub fn keys_after(&self, time_ms: u64) -> u64 {
        let later = self.ends.range(time_ms / 1000 + 1..);
        later.map(|(_, count)| count).sum()
    }

    /// Returns the keys among some items that are to be written.
    fn keys_in<'i>(&self, items: &'i [Item<'i>]) -> impl Iterator<Item = &'i Key<'i>> {
        items.iter().filter_map(|item| match item {
            Item::Key(key) if !self.skipped.contains(&key.offset) => Some(key),
            _ => None,
        })
    }

    /// Sends an RDB file in pieces, if the target takes them. Returns that server.
    pub fn write_in_pieces(&self, target: &Target) -> Result<Option<Server>, Failure> {
        let Keys::File(snapshot, bytes) = &self.keys else {
            return Ok(None);
        };
        let Some(server) = Server::find(target)? else {
            return Ok(None);
        };
        snapshot.rewind()?;
        side_by_side("MiB written", snapshot, *bytes, |show| {
            let mut server = Server::connect(target)?;
            snapshot.read(|items| {
                server.send(self.keys_in(items))?;
                show(items);
                Ok(())
            })
        })?;
        Ok(Some(server))
    }

    /// Adds all keys to the target, which drops those that have expired by its clock.
    pub fn write(&self, destination: &mut Destination) -> Result<(), Failure> {
        match &self.keys {
            Keys::File(snapshot, bytes) => {
                let mut progress = Bytes(Progress::of("MiB written"), *bytes);
                let configured = destination.databases();
                snapshot.rewind()?;
                snapshot.read(|items| {
                    for key in self.keys_in(items) {
                        let database = database_of(key, configured)?;
                        match key.elements_before() as usize {
                            0 => destination.add(database, Dumped::of_file(key))?,
                            index => {
                                destination.append(database, &key.name, index, &key.payload())?
                            }
                        }
                    }
                    if let Some(Item::Key(key)) = items.last() {
                        progress.show(snapshot.progress(key.offset));
                    }
                    Ok(())
                })
            }
            Keys::Replayed { node, .. } => {
                let store = node.engine.store();
                let (mut progress, count) = (Progress::of("parts written"), store.layout().count());
                let written = store.ids().try_for_each(|id| {
                    visit(node, id, |database, entry| {
                        Ok(destination.add_entry(database, entry, &mut progress)?)
                    })?;
                    progress.show_steps(id.index() + 1, count.into());
                    Ok(())
                });
                progress.end();
                written
            }
        }
    }
}

/// Has several threads share the work on a file of this size. Each tells which items it has done.
fn side_by_side<T: Send>(
    unit: &'static str,
    snapshot: &Snapshot,
    bytes: u64,
    work: impl Fn(&mut dyn FnMut(&[Item<'_>])) -> Result<T, Failure> + Sync,
) -> Result<Vec<T>, Failure> {
    let threads = thread::available_parallelism().map_or(1, usize::from);
    let mut progress = Bytes(Progress::of(unit), bytes);
    let shares = thread::scope(|scope| {
        // One more than there are cores, since each waits for its turn at the file, or for the server.
        let others = (0..threads.min(THREADS_MAX - 1)).map(|_| scope.spawn(|| work(&mut |_| {})));
        let others = Vec::from_iter(others);
        let own = work(&mut |items| {
            if let Some(Item::Key(key)) = items.last() {
                progress.show(snapshot.progress(key.offset));
            }
        });
        let others = others.into_iter().map(|thread| thread.join());
        let others = others.map(|it| it.unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        std::iter::once(own).chain(others).collect::<Result<_, _>>()
    })?;
    progress.show(bytes);
    Ok(shares)
}

fn visit(
    node: &Node,
    id: PartitionId,
    mut visit: impl FnMut(DatabaseId, &Entry) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let visited = node.engine.store().visit_entries(id, &mut visit);
    visited.map_err(BackupError::Temporary)?
}

fn database_of(key: &Key<'_>, configured: u32) -> Result<DatabaseId, ImportError> {
    let used = key.database;
    let number = u16::try_from(used).ok();
    let number = number.filter(|number| u32::from(*number) < configured);
    number
        .map(DatabaseId)
        .ok_or(ImportError::Databases { used, configured })
}

fn refuse_mark(database: DatabaseId, key: &[u8]) -> Result<(), Failure> {
    match database == DatabaseId::DEFAULT && key == UNFINISHED_RESTORE.as_bytes() {
        true => Err(Failure::HalfRestored),
        false => Ok(()),
    }
}

/// Returns when the last element of a hash or set expires.
fn end_of_value(value: &AnyValue) -> u64 {
    match value {
        AnyValue::Core(Value::Elements {
            kind: Kind::Hash | Kind::Set,
            elements,
            ..
        }) => {
            let ends = elements.iter().map(|(_, _, until)| until.unwrap_or(NEVER));
            ends.max().unwrap_or(0)
        }
        _ => NEVER,
    }
}

/// As [`end_of_value`], for a replayed key.
fn end_of_entry(entry: &Entry) -> u64 {
    if entry.next_lapse().is_none() {
        return NEVER;
    }
    let mut end = 0;
    entry.for_each_element(|_, _, until| end = until.unwrap_or(NEVER).max(end));
    end
}
