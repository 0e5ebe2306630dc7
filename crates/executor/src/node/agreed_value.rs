//! Stores a value that all nodes agree on: in the cluster's metadata, or in a file while the node has always been alone.
//!
//! A feature implements [`AgreedValue`], adds it to the list in `commands/agreement.rs`, and changes it with
//! `consensus::change`. The functions that use the file block on the disk.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use coterie_cluster::topology::{Common, Entries, Topic};
use coterie_disk::wal::durable::{self, Readers};
use coterie_disk::wal::{Files, SystemFiles};
use coterie_protocol::internal::Capability;

use super::Node;

/// The description of an agreed value.
pub trait AgreedValue: 'static {
    /// The default needs neither a file nor an entry.
    type Value: Clone + Default + PartialEq + Send;

    /// The name of the file in the data directory, and of the entry among the cluster's settings.
    const NAME: &str;
    /// The sentence that follows the report of a damaged file.
    const IF_DAMAGED: &str;
    /// Whether the node starts with the default if it can't read the file.
    const IS_EXPENDABLE: bool = false;
    /// Whether a released version has the file without a checksum. `decode` must then refuse trailing bytes.
    const PREDATES_CHECKSUM: bool = false;
    /// Further files that are obsolete once the cluster has the value.
    const SIDE_FILES: &[&str] = &[];

    fn encode(value: &Self::Value) -> Vec<u8>;

    fn decode(bytes: &[u8]) -> Option<Self::Value>;

    /// Returns the value in force on this node.
    fn current(node: &Node) -> Self::Value;

    /// Puts a value in force. This may block.
    fn apply(node: &Node, value: Self::Value);

    /// Updates the side files before a new value is written to the file.
    fn save_side_files(_node: &Node, _value: &Self::Value) -> io::Result<()> {
        Ok(())
    }

    /// Reports an entry of the cluster that `decode` has refused.
    fn report_unreadable(_node: &Node, message: String) {
        tracing::error!("{message}");
    }
}

/// An [`AgreedValue`] of any type, for the list of all.
pub struct Registered {
    pub name: &'static str,
    pub load: fn(&Node) -> io::Result<()>,
    pub put_in_force: fn(&Node, &Common, &Common),
    pub unagreed: fn(&Node, &Common) -> Entries,
}

impl Registered {
    pub const fn of<A: AgreedValue>() -> Self {
        Registered {
            name: A::NAME,
            load: load::<A>,
            put_in_force: put_in_force::<A>,
            unagreed: unagreed::<A>,
        }
    }
}

/// Returns the value in the file of a data directory, if there is one.
pub fn read<A: AgreedValue>(directory: &Path) -> io::Result<Option<A::Value>> {
    let path = directory.join(A::NAME);
    let failure = |what| io::Error::other(format!("{} {what}", path.display()));
    let bytes = match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        read => read.map_err(|error| failure(format!("can't be read: {error}")))?,
    };
    let body = verified(&bytes).or(A::PREDATES_CHECKSUM.then_some(&bytes[..]));
    let value = body.and_then(A::decode).map(Some);
    value.ok_or_else(|| failure(format!("is damaged. {}", A::IF_DAMAGED)))
}

/// Puts the file's value in force at the start. The cluster's entry overrides it later.
pub fn load<A: AgreedValue>(node: &Node) -> io::Result<()> {
    match read::<A>(&node.config.load_full().dir) {
        Ok(Some(value)) => {
            // The value may never change again. A full disk must not stop the start.
            if A::PREDATES_CHECKSUM
                && has_checksum::<A>(node)
                && let Err(error) = write::<A>(node, &value)
            {
                tracing::warn!(%error, "could not rewrite the file '{}' with a checksum", A::NAME);
            }
            A::apply(node, value);
        }
        Ok(None) => {}
        Err(error) if A::IS_EXPENDABLE => tracing::warn!("{error}"),
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Writes a value to the file, and puts it in force. Once the node serves, only `consensus::change` may call this.
pub fn save<A: AgreedValue>(node: &Node, value: A::Value) -> io::Result<()> {
    A::save_side_files(node, &value)?;
    write::<A>(node, &value).map(|()| A::apply(node, value))
}

fn write<A: AgreedValue>(node: &Node, value: &A::Value) -> io::Result<()> {
    if *value == A::Value::default() {
        return remove_file(node, A::NAME);
    }
    let (path, mut bytes) = (node.config.load().dir.join(A::NAME), A::encode(value));
    if has_checksum::<A>(node) {
        append_checksum(&mut bytes);
    }
    // A value may contain a secret.
    durable::replace(&path, &bytes, Readers::Owner).map(drop)
}

fn has_checksum<A: AgreedValue>(node: &Node) -> bool {
    !A::PREDATES_CHECKSUM || node.may_write(Capability::ClusterVersion)
}

/// Applies the cluster's entry if it has changed since `earlier`, and removes the files that it overrides.
fn put_in_force<A: AgreedValue>(node: &Node, common: &Common, earlier: &Common) {
    let Some(bytes) = agreed::<A>(common).filter(|it| agreed::<A>(earlier) != Some(it)) else {
        return;
    };
    match A::decode(bytes) {
        Some(value) => A::apply(node, value),
        None => A::report_unreadable(
            node,
            format!("this version can't read the cluster's entry '{}'", A::NAME),
        ),
    }
    for name in [A::NAME].iter().chain(A::SIDE_FILES) {
        if let Err(error) = remove_file(node, name) {
            tracing::warn!(%error, "could not remove the file '{name}', which the cluster overrides");
        }
    }
}

/// Returns the entry for a value that this node has had since it was alone.
pub fn unagreed<A: AgreedValue>(node: &Node, common: &Common) -> Entries {
    let own = agreed::<A>(common).is_none().then(|| A::current(node));
    let own = own.filter(|it| *it != A::Value::default());
    own.as_ref().map(entry::<A>).unwrap_or_default()
}

/// Returns the entry for a value.
pub fn entry<A: AgreedValue>(value: &A::Value) -> Entries {
    Entries::from([((Topic::Setting, A::NAME.into()), A::encode(value))])
}

fn agreed<A: AgreedValue>(common: &Common) -> Option<&[u8]> {
    common.get(Topic::Setting, A::NAME.as_bytes())
}

/// Removes a file from the data directory if it is there, so that a power failure can't bring it back.
pub fn remove_file(node: &Node, name: &str) -> io::Result<()> {
    let directory = &node.config.load_full().dir;
    match fs::remove_file(directory.join(name)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| SystemFiles.sync_directory(directory)),
    }
}

pub(super) fn append_checksum(bytes: &mut Vec<u8>) {
    let sum = xxhash_rust::xxh3::xxh3_64(bytes);
    bytes.extend(sum.to_le_bytes());
}

/// Returns the bytes before a checksum, if it is theirs.
pub(super) fn verified(bytes: &[u8]) -> Option<&[u8]> {
    let (body, sum) = bytes.split_last_chunk()?;
    (xxhash_rust::xxh3::xxh3_64(body).to_le_bytes() == *sum).then_some(body)
}
