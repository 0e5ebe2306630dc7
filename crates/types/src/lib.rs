//! The traits through which the store reaches *module values*: those of the data types that Redis has as modules.
//!
//! A type that implements them needs no line in the write-ahead log, rollback, checkpoints, resynchronization, the disk
//! tier, backups or standbys. It must not know of any of those.
//!
//! This crate is internal, and may change in any version.

pub mod chunks;
pub mod codec;
pub mod command;
pub mod cow_map;
pub mod native;
pub mod paged_vec;
pub mod testing;

use std::any::Any;
use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

pub use coterie_base::allocator::{defragment, size_class};
pub use coterie_base::defragment_fields;

use chunks::Chunks;
use codec::Writer;
use command::{Call, Outcome};
use coterie_protocol::internal::Capability;
pub use cow_map::CowMap;
use defragment::{Defragment, Defragmenter, Progress};
pub use paged_vec::PagedVec;

/// The size at which a [slice](Value::slices) should end.
pub const SLICE_BYTES: usize = 64 << 10;

/// Edits that are made on demand, from a snapshot.
pub type Slices = Box<dyn Iterator<Item = Vec<u8>> + Send + Sync>;

/// The number by which logs, checkpoints and messages name a type. It is never changed or reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Tag(pub u8);

/// Error for bytes that are no value or no edit of a type, or for an edit that does not fit its value.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("malformed module value or edit")]
pub struct Malformed;

/// A data type. Its functions may get any bytes: they must not panic, or allocate what is only announced.
pub trait DataType: Sync {
    fn tag(&self) -> Tag;

    /// Returns the reply of `TYPE`. That of a module's type has nine characters, such as `ReJSON-RL`, and names it in RDB files.
    fn name(&self) -> &'static str;

    /// Reads what [`Value::encode`] or [`Value::encode_head`] has written, in this or any earlier version.
    fn decode(&self, bytes: &[u8]) -> Result<Arc<dyn Value>, Malformed>;

    /// Describes a type that is built into Redis. Only such a type does without [`DataType::read_rdb`] and [`Value::to_rdb`].
    fn native(&self) -> Option<&'static native::Native> {
        None
    }

    /// Returns the latest version of the encoding in [`Value::to_rdb`], or the first RDB version that has a native type.
    fn rdb_version(&self) -> u16;

    /// Reads a value as Redis' module has saved it.
    fn read_rdb(
        &self,
        _version: u16,
        _fields: &[RdbField<'_>],
    ) -> Result<Arc<dyn Value>, Malformed> {
        Err(Malformed)
    }

    /// Describes a change to those who watch its key.
    fn describe(&self, change: Change<'_>) -> Result<Vec<Event>, Malformed>;

    /// Returns whether an edit may change what indexes read of a value. It takes constant time.
    fn may_change_indexes(&self, _edit: &[u8]) -> bool {
        true
    }

    /// Returns whether eventually consistent databases take its writes, of which the last one then wins as a whole.
    fn may_be_eventual(&self) -> bool {
        false
    }
}

/// The value of a key.
pub trait Value: Any + Send + Sync {
    fn data_type(&self) -> &'static dyn DataType;

    /// Returns the memory of the value and of all that it owns or shares, in bytes. It takes constant time, and its
    /// result changes only in [`Value::apply`] and with [`Value::chunks_mut`].
    fn allocated_bytes(&self) -> usize;

    /// Returns an upper bound of the length of its encoding, in constant time.
    fn encoded_bytes_max(&self) -> usize;

    /// Appends the encoding of its *head*: the value without its slices and chunks.
    fn encode_head(&self, out: &mut Vec<u8>);

    /// Returns the edits that complete its head, except for chunks. A copy of a large value is made of them outside the lock.
    fn slices(&self) -> Slices {
        Box::new(std::iter::empty())
    }

    /// Returns edits that give a complete copy the derived state too, such as a graph. They change no encoding.
    fn derived_slices(&self) -> Slices {
        Box::new(std::iter::empty())
    }

    fn chunks(&self) -> Option<&Chunks> {
        None
    }

    fn chunks_mut(&mut self) -> Option<&mut Chunks> {
        None
    }

    /// Appends its encoding. Digests and backups compare these bytes, so they must be the same on every replica, however
    /// that has got the value.
    fn encode(&self, out: &mut Vec<u8>) {
        self.encode_head(out);
        self.slices().for_each(|it| out.put_bytes(&it));
        let mut edit = Vec::new();
        for chunk in self
            .chunks()
            .into_iter()
            .flat_map(|it| it.overlapping(0..=u64::MAX))
        {
            edit.clear();
            chunk.encode_insert(&mut edit);
            out.put_bytes(&edit);
        }
    }

    /// Returns a copy. The store edits one whenever a rollback or a reader still holds the original, so the copy of a
    /// large value should share its memory, and an edit should copy only the part that it changes.
    fn snapshot(&self) -> Arc<dyn Value>;

    /// Applies an edit, with the same result on every node. After an error, the value is not used again.
    fn apply(&mut self, edit: &[u8]) -> Result<(), Malformed>;

    /// Returns it as Redis' module would save it.
    fn to_rdb(&self, _place: RdbPlace<'_>) -> Vec<RdbField<'_>> {
        Vec::new()
    }

    /// Returns the version of the encoding that [`Value::to_rdb`] uses for this value: the oldest that holds it.
    fn rdb_version(&self, _place: RdbPlace<'_>) -> u16 {
        self.data_type().rdb_version()
    }

    /// Returns the major and minor version of the oldest Redis that loads it, given its module; `None` if none does.
    fn oldest_redis(&self) -> Option<(u8, u8)> {
        Some((7, 0))
    }

    /// Returns what the cluster version must have before it is stored, if an earlier version of Coterie can't decode it.
    fn capability(&self) -> Option<Capability> {
        None
    }

    /// Estimates the nanoseconds that Redis' encoding takes, with any derived state that it includes. It takes constant time.
    fn rdb_work(&self) -> usize {
        self.encoded_bytes_max()
    }

    /// Returns the commands that make an edit of this value in Redis; `None` if the key has to be sent whole.
    fn commands_for(&self, edit: &[u8]) -> Option<Vec<Command>>;

    /// Returns whether it must not move to disk as a whole.
    fn stays_in_memory(&self) -> bool {
        false
    }

    /// Returns whether its derived state lags behind. It takes constant time, and never waits.
    fn needs_maintenance(&self) -> bool {
        false
    }

    /// Updates the derived state for a few milliseconds. A background thread calls it without the key's lock.
    fn maintain(&self) {}

    /// Returns the owner of its allocations, if defragmentation may move them and replace the value by its snapshot.
    fn allocations_mut(&mut self) -> Option<&mut dyn Defragment> {
        None
    }

    /// Updates the values that name its key, which is about to be renamed.
    fn prepare_rename(&self, _call: &mut Call<'_, '_>, _from: &[u8], _to: &[u8]) -> Outcome {
        Ok(())
    }
}

/// Where a value in Redis' encoding goes.
#[derive(Clone, Copy, Debug, Default)]
pub struct RdbPlace<'a> {
    pub key: &'a [u8],
    /// Whether it travels without the other keys, as after `DUMP`, and so loses its links to them.
    pub is_alone: bool,
}

/// Applies an edit, to a snapshot if the value is shared.
#[inline]
pub fn edit(value: &mut Arc<dyn Value>, edit: &[u8]) -> Result<(), Malformed> {
    if Arc::strong_count(value) > 1 {
        *value = value.snapshot();
    }
    Arc::get_mut(value).ok_or(Malformed)?.apply(edit)
}

/// Moves a value out of sparse slabs, unless it is shared.
pub fn defragment_value(value: &mut Arc<dyn Value>, defragmenter: &mut Defragmenter) -> Progress {
    fn allocations(value: &mut Arc<dyn Value>) -> Option<&mut dyn Defragment> {
        Arc::get_mut(value)?.allocations_mut()
    }
    if allocations(value).is_some() && defragmenter.should_move_arc(value) {
        let moved = value.snapshot();
        // The memory account would miss a change of capacities.
        if moved.allocated_bytes() == value.allocated_bytes() {
            *value = moved;
        }
    }
    allocations(value).map_or(Ok(()), |it| it.defragment(defragmenter))
}

/// Returns the memory of an `Arc` around this many bytes.
#[inline]
pub fn shared_bytes(bytes: usize) -> usize {
    size_class(2 * size_of::<usize>() + bytes)
}

/// A change of a key, as the log has it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change<'a> {
    /// The key gets this encoded value.
    Put(&'a [u8]),
    /// Its value is edited, by [`Value::apply`].
    Edit(&'a [u8]),
}

/// A number or string of a module value in an RDB file.
#[derive(Clone, PartialEq, Debug)]
pub enum RdbField<'a> {
    Signed(i64),
    Unsigned(u64),
    Float(f32),
    Double(f64),
    Text(Cow<'a, [u8]>),
}

/// A command of Redis, without the key that follows its name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Command {
    pub name: &'static str,
    pub arguments: Vec<Vec<u8>>,
}

/// An event of a watch.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Event {
    /// The name of one of the protocol's event types, such as `jsonset`.
    pub name: &'static str,
    /// The part of the value that it concerns, such as a path.
    pub element: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    /// Where a splice begins.
    pub offset: Option<u64>,
    /// How many elements a splice removes.
    pub count: Option<u64>,
}

static TYPES: [OnceLock<&'static dyn DataType>; Tag::COUNT] =
    [const { OnceLock::new() }; Tag::COUNT];

/// Makes a type known in this process, which must be done before any data is read. Doing it again changes nothing.
pub fn register(data_type: &'static dyn DataType) {
    let known = TYPES[usize::from(data_type.tag().0)].get_or_init(|| data_type);
    assert_eq!(known.name(), data_type.name(), "two types have one tag");
}

/// Returns all registered types.
pub fn registered() -> impl Iterator<Item = &'static dyn DataType> {
    TYPES.iter().filter_map(OnceLock::get).copied()
}

impl Tag {
    /// Tags are below this number, so that the stub of a cold value has room for one.
    pub const COUNT: usize = 32;

    /// Returns the type with this tag; `None` if this program lacks it.
    pub fn data_type(self) -> Option<&'static dyn DataType> {
        TYPES.get(usize::from(self.0))?.get().copied()
    }
}

impl dyn Value {
    /// Returns the value as its own type; `None` if it is of another.
    pub fn downcast<T: Value>(&self) -> Option<&T> {
        (self as &dyn Any).downcast_ref()
    }

    pub fn encoded_head(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.encode_head(&mut bytes);
        bytes
    }

    /// Returns its encoding.
    pub fn encoded(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.encode(&mut bytes);
        bytes
    }
}
