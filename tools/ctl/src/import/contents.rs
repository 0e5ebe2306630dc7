//! The checked contents of Redis' files. An RDB file is read a second time for its keys; commands are replayed in this
//! process, since they may span slots and must find keys that have expired since.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use coterie::engine::backup::UNFINISHED_RESTORE;
use coterie::node::Node;
use coterie::running::import::{
    Accepted, ImportError, Report, Snapshot, Source, begins_with_snapshot, load_aside,
};
use coterie::store::rdb::Value;
use coterie::store::rdb::file::{Item, Key};
use coterie::store::{Entry, Kind};
use coterie_protocol::{DatabaseId, PartitionId};

use super::Failure;
use crate::backup::destination::{Destination, Dumped};
use crate::cluster::progress::Progress;

pub struct Contents {
    keys: Keys,
    pub libraries: Vec<Vec<u8>>,
    /// Number of keys that never expire, neither as a whole nor field by field.
    pub lasting: u64,
    pub report: Report,
}

enum Keys {
    /// An RDB file and its size in bytes.
    File(PathBuf, u64),
    Replayed(Arc<Node>),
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
    /// Reads and checks everything, for a target with this many databases.
    pub fn read(source: &Source, databases: u32, accepted: Accepted) -> Result<Contents, Failure> {
        if let [(path, bytes)] = &source.files[..]
            && begins_with_snapshot(path)?
        {
            let (contents, length) = Contents::check(path, *bytes, databases)?;
            if length >= *bytes {
                let report = &contents.report;
                if !accepted.unsupported && !report.left_out.is_empty() {
                    return Err(ImportError::Unsupported(report.unsupported()).into());
                }
                return Ok(contents);
            }
        }
        Contents::replay(source, databases, accepted)
    }

    /// Checks the RDB file that a file begins with. Returns its length, too.
    fn check(path: &Path, bytes: u64, configured: u32) -> Result<(Contents, u64), Failure> {
        let mut contents = Contents::of(Keys::File(path.to_owned(), bytes));
        let mut progress = Bytes(Progress::of("MiB checked"), bytes);
        let snapshot = Snapshot::open(path)?;
        snapshot.read(|items| {
            for item in items {
                match item {
                    Item::Key(key) => {
                        let value = key.value().map_err(|error| snapshot.damaged(error))?;
                        refuse_mark(database_of(key, configured)?, &key.name)?;
                        contents.lasting += u64::from(key.expires_at_ms.is_none() && lasts(&value));
                    }
                    Item::Library(code) => contents.libraries.push(code.to_vec()),
                    other => contents.report.note(other),
                }
            }
            progress.show(snapshot.offset());
            Ok::<(), Failure>(())
        })?;
        Ok((contents, snapshot.offset()))
    }

    fn replay(source: &Source, databases: u32, accepted: Accepted) -> Result<Contents, Failure> {
        let scratch = tempfile::tempdir().map_err(Failure::Scratch)?;
        let mut progress = Bytes(Progress::of("MiB replayed"), source.bytes());
        let mut show = |done| progress.show(done);
        let (node, report) = load_aside(source, (scratch.path(), databases), accepted, &mut show)?;
        let mut contents = Contents::of(Keys::Replayed(node.clone()));
        contents.report = report;
        let libraries = node.functions.libraries();
        contents.libraries = libraries.iter().map(|it| it.code.to_vec()).collect();
        for id in node.engine.store().ids() {
            visit(&node, id, |database, entry| {
                contents.lasting += u64::from(entry_lasts(entry));
                refuse_mark(database, entry.key())
            })?;
        }
        Ok(contents)
    }

    fn of(keys: Keys) -> Contents {
        Contents {
            keys,
            libraries: Vec::new(),
            lasting: 0,
            report: Report::default(),
        }
    }

    /// Adds all keys to the target, which drops those that have expired by its clock.
    pub fn write(&self, destination: &mut Destination) -> Result<(), Failure> {
        match &self.keys {
            Keys::File(path, bytes) => {
                let mut progress = Bytes(Progress::of("MiB written"), *bytes);
                let (snapshot, configured) = (Snapshot::open(path)?, destination.databases());
                snapshot.read(|items| {
                    for item in items {
                        if let Item::Key(key) = item {
                            destination.add(database_of(key, configured)?, Dumped::of_file(key))?;
                        }
                    }
                    progress.show(snapshot.offset());
                    Ok(())
                })
            }
            Keys::Replayed(node) => {
                let store = node.engine.store();
                let (mut progress, count) = (Progress::of("parts written"), store.layout().count());
                let written = store.ids().try_for_each(|id| {
                    visit(node, id, |database, entry| {
                        Ok(destination.add(database, Dumped::of(entry))?)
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

fn visit(
    node: &Node,
    id: PartitionId,
    mut visit: impl FnMut(DatabaseId, &Entry) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let partition = node.engine.store().lock(id);
    for database in partition.databases() {
        let keyspace = partition.keyspace(database).into_iter();
        let mut entries = keyspace.flat_map(|keyspace| keyspace.iter());
        entries.try_for_each(|entry| visit(database, entry))?;
    }
    Ok(())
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

fn lasts(value: &Value) -> bool {
    match value {
        Value::Elements {
            kind: Kind::Hash,
            elements,
            ..
        } => elements.iter().any(|(_, _, until)| until.is_none()),
        _ => true,
    }
}

fn entry_lasts(entry: &Entry) -> bool {
    let mut lasts = entry.kind() != Kind::Hash;
    if !lasts {
        entry.for_each_element(|_, _, until| lasts |= until.is_none());
    }
    lasts && entry.expire_at().is_none()
}
