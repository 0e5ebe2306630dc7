//! Stores a value that all nodes agree on: in the cluster's metadata, or in a file while the node has always been alone.
//!
//! A feature declares an [`AgreedValue`], adds it to the list in `crates/commands/src/agreement.rs`, and changes it with
//! `consensus::change`. The functions that use the file block on the disk.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use coterie_cluster::topology::{Common, Entries, Topic};
use coterie_disk::wal::durable::{self, Readers};
use coterie_disk::wal::{Files, SystemFiles};

use crate::node::Node;

/// The description of an agreed value. The default of `T` needs neither a file nor an entry.
pub struct AgreedValue<T> {
    /// The name of the file in the data directory, and of the entry among the cluster's settings.
    pub name: &'static str,
    pub importance: Importance,
    /// The sentence that follows the report of a damaged file.
    pub if_damaged: &'static str,
    /// Whether a released version has the file without a checksum. `decode` must then refuse trailing bytes.
    pub predates_checksum: bool,
    pub side_file: Option<SideFile<T>>,
    pub encode: fn(&T) -> Vec<u8>,
    pub decode: fn(&[u8]) -> Option<T>,
    /// Returns the value in force on this node.
    pub current: fn(&Node) -> T,
    /// Puts a value in force. This may block.
    pub apply: fn(&Node, T),
}

/// The name of a further file that is obsolete once the cluster has the value, and its update before each change.
type SideFile<T> = (&'static str, fn(&Node, &T) -> io::Result<()>);

/// The consequence of a value that can't be read.
#[derive(PartialEq)]
pub enum Importance {
    /// The node goes on without it.
    Expendable,
    /// A damaged file stops the start.
    Needed,
    /// An unreadable entry stops the node, too.
    Vital,
}

/// An [`AgreedValue`] of any type, for the list of all.
pub trait Registered {
    fn name(&self) -> &str;
    /// Puts the file's value in force at the start. The cluster's entry overrides it later.
    fn load(&self, node: &Node) -> io::Result<()>;
    /// Returns the error that `load` would.
    fn check(&self, directory: &Path) -> io::Result<()>;
    /// Applies a new entry of the cluster, and removes the files that it overrides.
    fn put_in_force(&self, node: &Node, entry: &[u8]);
    /// Returns the entry for a value that this node has had since it was alone.
    fn unagreed(&self, node: &Node, common: &Common) -> Entries;
}

impl<T: Default + PartialEq> AgreedValue<T> {
    /// Returns the value in the file of a data directory, if there is one.
    pub fn read(&self, directory: &Path) -> io::Result<Option<T>> {
        let path = directory.join(self.name);
        let failure = |what| io::Error::other(format!("{} {what}", path.display()));
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|error| failure(format!("can't be read: {error}")))?,
        };
        let body = verified(&bytes).or(self.predates_checksum.then_some(&bytes[..]));
        let value = body.and_then(self.decode).map(Some);
        value.ok_or_else(|| failure(format!("is damaged. {}", self.if_damaged)))
    }

    /// Writes a value to the file, and puts it in force. Once the node serves, only `consensus::change` may call this.
    pub fn save(&self, node: &Node, value: T) -> io::Result<()> {
        if let Some((_, update)) = self.side_file {
            update(node, &value)?;
        }
        self.write(node, &value).map(|()| (self.apply)(node, value))
    }

    fn write(&self, node: &Node, value: &T) -> io::Result<()> {
        if *value == T::default() {
            return remove_file(node, self.name);
        }
        let (path, mut bytes) = (node.config.load().dir.join(self.name), (self.encode)(value));
        append_checksum(&mut bytes);
        // A value may contain a secret.
        durable::replace(&path, &bytes, Readers::Owner).map(drop)
    }

    /// Returns the entry for a value.
    pub fn entry(&self, value: &T) -> Entries {
        Entries::from([((Topic::Setting, self.name.into()), (self.encode)(value))])
    }
}

impl<T: Default + PartialEq> Registered for AgreedValue<T> {
    fn name(&self) -> &str {
        self.name
    }

    fn load(&self, node: &Node) -> io::Result<()> {
        match self.read(&node.config.load_full().dir) {
            Ok(Some(value)) => {
                // The value may never change again. A full disk must not stop the start.
                if self.predates_checksum
                    && let Err(error) = self.write(node, &value)
                {
                    tracing::warn!(%error, "could not rewrite the file '{}' with a checksum", self.name);
                }
                (self.apply)(node, value);
            }
            Ok(None) => {}
            Err(error) if self.importance == Importance::Expendable => tracing::warn!("{error}"),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn check(&self, directory: &Path) -> io::Result<()> {
        match self.importance {
            Importance::Expendable => Ok(()),
            Importance::Needed | Importance::Vital => self.read(directory).map(drop),
        }
    }

    fn put_in_force(&self, node: &Node, entry: &[u8]) {
        let failure = format!("this version can't read the cluster's '{}'", self.name);
        match (self.decode)(entry) {
            Some(value) => (self.apply)(node, value),
            None if self.importance == Importance::Vital => node.fail(failure),
            None => tracing::error!("{failure}"),
        }
        for name in [self.name].into_iter().chain(self.side_file.map(|it| it.0)) {
            if let Err(error) = remove_file(node, name) {
                tracing::warn!(%error, "could not remove the file '{name}', which the cluster overrides");
            }
        }
    }

    fn unagreed(&self, node: &Node, common: &Common) -> Entries {
        let is_agreed = common.get(Topic::Setting, self.name.as_bytes()).is_some();
        let own = Some((self.current)(node)).filter(|it| !is_agreed && *it != T::default());
        own.map(|it| self.entry(&it)).unwrap_or_default()
    }
}

/// Removes a file from the data directory if it is there, so that a power failure can't bring it back.
pub fn remove_file(node: &Node, name: &str) -> io::Result<()> {
    let directory = &node.config.load_full().dir;
    match fs::remove_file(directory.join(name)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| SystemFiles.sync_directory(directory)),
    }
}

pub(crate) fn append_checksum(bytes: &mut Vec<u8>) {
    let sum = xxhash_rust::xxh3::xxh3_64(bytes);
    bytes.extend(sum.to_le_bytes());
}

/// Returns the bytes before a checksum, if it is theirs.
pub(crate) fn verified(bytes: &[u8]) -> Option<&[u8]> {
    let (body, sum) = bytes.split_last_chunk()?;
    (xxhash_rust::xxh3::xxh3_64(body).to_le_bytes() == *sum).then_some(body)
}
