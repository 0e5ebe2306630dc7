//! A sketch as a module value: a typed header and one byte array.

use std::marker::PhantomData;
use std::sync::Arc;

use coterie_protocol::internal::Capability;
use coterie_types::codec::Reader;
use coterie_types::defragment::Defragment;
use coterie_types::{
    Change, Command, DataType, Event, Malformed, RdbField, RdbPlace, Slices, Tag, Value,
    shared_bytes,
};

use crate::pages::Pages;
use crate::patch;
use crate::rdb::Fields;

/// The offsets of a patch reach no further.
pub const ARRAY_BYTES_MAX: usize = 64 << 30;

/// The parameters and totals of one kind of sketch. Its functions must cope with any bytes in the array.
pub trait Header: Clone + PartialEq + Send + Sync + 'static {
    const TAG: Tag;
    const NAME: &'static str;
    const RDB_VERSION: u16;
    /// The error reply for a missing key.
    const MISSING: &'static str;

    /// Appends at most twice as many bytes as it has in memory.
    fn encode(&self, out: &mut Vec<u8>);

    /// The result has yet to be [checked](Header::checked).
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed>;

    fn is_valid(&self) -> bool;

    /// Returns the length of the array of a valid header.
    fn array_bytes(&self) -> usize;

    fn allocated_bytes(&self) -> usize {
        0
    }

    /// See [`Value::capability`].
    fn capability(&self) -> Option<Capability> {
        None
    }

    /// Returns the encoding that [`Header::to_rdb`] uses for it, and the oldest Redis that loads that.
    fn oldest_rdb(&self) -> (u16, (u8, u8)) {
        (Self::RDB_VERSION, (7, 0))
    }

    fn to_rdb(&self, array: &Pages) -> Vec<RdbField<'static>>;

    fn read_rdb(fields: &mut Fields<'_>) -> Result<Sketch<Self>, Malformed>;

    /// Reads a value in another encoding than [`Self::RDB_VERSION`].
    fn read_other_rdb(_version: u16, _fields: &mut Fields<'_>) -> Result<Sketch<Self>, Malformed> {
        Err(Malformed)
    }

    #[inline]
    fn checked(self) -> Result<Self, Malformed> {
        require(self.is_valid() && self.array_bytes() <= ARRAY_BYTES_MAX)?;
        Ok(self)
    }
}

#[inline]
pub fn require(condition: bool) -> Result<(), Malformed> {
    condition.then_some(()).ok_or(Malformed)
}

#[derive(Clone)]
pub struct Sketch<H> {
    pub header: H,
    pub array: Pages,
}

impl<H: Header> Sketch<H> {
    /// Checks a header, and gives it an array of zeros.
    pub fn new(header: H) -> Result<Self, Malformed> {
        let (header, mut array) = (header.checked()?, Pages::default());
        array.resize(header.array_bytes());
        Ok(Sketch { header, array })
    }

    #[inline]
    pub(crate) fn set_header(&mut self, header: H) {
        self.array.resize(header.array_bytes());
        self.header = header;
    }
}

impl<H: Header> Value for Sketch<H> {
    fn data_type(&self) -> &'static dyn DataType {
        data_type::<H>()
    }

    fn allocated_bytes(&self) -> usize {
        shared_bytes(size_of::<Self>())
            + self.header.allocated_bytes()
            + self.array.reserved_bytes()
    }

    fn encoded_bytes_max(&self) -> usize {
        2 * (size_of::<H>() + self.header.allocated_bytes()) + patch::slices_bytes_max(&self.array)
    }

    fn encode_head(&self, out: &mut Vec<u8>) {
        self.header.encode(out);
    }

    fn slices(&self) -> Slices {
        patch::slices::<H>(self.array.clone())
    }

    fn allocations_mut(&mut self) -> Option<&mut dyn Defragment> {
        Some(&mut self.array)
    }

    fn snapshot(&self) -> Arc<dyn Value> {
        Arc::new(self.clone())
    }

    fn apply(&mut self, edit: &[u8]) -> Result<(), Malformed> {
        patch::apply(self, edit)
    }

    fn to_rdb(&self, _: RdbPlace<'_>) -> Vec<RdbField<'_>> {
        self.header.to_rdb(&self.array)
    }

    fn rdb_version(&self, _: RdbPlace<'_>) -> u16 {
        self.header.oldest_rdb().0
    }

    fn oldest_redis(&self) -> Option<(u8, u8)> {
        Some(self.header.oldest_rdb().1)
    }

    fn capability(&self) -> Option<Capability> {
        self.header.capability()
    }

    /// A patch does not tell the items that have made it.
    fn commands_for(&self, _: &[u8]) -> Option<Vec<Command>> {
        None
    }
}

struct Type<H>(PhantomData<H>);

pub const fn data_type<H: Header>() -> &'static dyn DataType {
    &Type::<H>(PhantomData)
}

impl<H: Header> DataType for Type<H> {
    fn tag(&self) -> Tag {
        H::TAG
    }

    fn name(&self) -> &'static str {
        H::NAME
    }

    fn decode(&self, bytes: &[u8]) -> Result<Arc<dyn Value>, Malformed> {
        let mut reader = Reader(bytes);
        let head = Sketch::new(H::decode(&mut reader)?)?;
        Ok(Arc::new(reader.complete(head)?))
    }

    fn rdb_version(&self) -> u16 {
        H::RDB_VERSION
    }

    fn read_rdb(&self, version: u16, fields: &[RdbField<'_>]) -> Result<Arc<dyn Value>, Malformed> {
        let mut fields = Fields(fields);
        let sketch = match version == H::RDB_VERSION {
            true => H::read_rdb(&mut fields)?,
            false => H::read_other_rdb(version, &mut fields)?,
        };
        require(fields.0.is_empty())?;
        Ok(Arc::new(sketch))
    }

    fn may_change_indexes(&self, _: &[u8]) -> bool {
        false
    }

    fn describe(&self, change: Change<'_>) -> Result<Vec<Event>, Malformed> {
        let (name, value) = match change {
            Change::Put(_) => ("create", Some(self.name().into())),
            Change::Edit(_) => ("patch", None),
        };
        Ok(vec![Event {
            name,
            value,
            ..Event::default()
        }])
    }
}
