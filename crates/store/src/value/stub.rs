//! The contents of a stub: where its value is, and what is known without reading it.

use bytes::Bytes;
use coterie_base::allocator::defragment::{Defragment, Defragmenter, Progress};
use coterie_base::allocator::size_class;
use coterie_disk::tier::Address;
use coterie_protocol::Version;

use crate::effect::StringEncoding;
use crate::value::module::ValueType;
use crate::value::stored::Value;

/// No file has the number 0.
const NOWHERE: Address = Address {
    file: 0,
    offset: 0,
    size: 0,
};
const ENCODING_SHIFT: u8 = 3;
const WAS_READ: u8 = 1 << 5;

/// The part that every stub has. Most have no other, and keep it inline.
#[derive(Clone, Copy)]
pub(crate) struct Summary {
    /// `None` if the value is compressed in memory, or lost.
    pub address: Option<Address>,
    pub value_type: ValueType,
    pub encoding: StringEncoding,
    /// Length of a string, or memory of a collection.
    pub value_bytes: u32,
    /// Whether a client has read the value since it went cold.
    pub was_read: bool,
}

impl Summary {
    pub const BYTES: usize = Address::BYTES + 5;

    /// Checkpoints contain these bytes.
    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        let was_read = if self.was_read { WAS_READ } else { 0 };
        let encoding = match self.value_type {
            ValueType::Core(_) => (self.encoding as u8) << ENCODING_SHIFT,
            ValueType::Module(_) => 0,
        };
        bytes[0] = self.value_type.to_byte() | encoding | was_read;
        bytes[1..5].copy_from_slice(&self.value_bytes.to_le_bytes());
        bytes[5..].copy_from_slice(&self.address.unwrap_or(NOWHERE).to_bytes());
        bytes
    }

    pub fn from_bytes(bytes: [u8; Self::BYTES]) -> Option<Self> {
        let [flags, a, b, c, d, address @ ..] = bytes;
        let address = Address::from_bytes(address);
        // The tag of a module value takes the bits of the encoding too.
        let (value_type, encoding) = match flags & ValueType::MODULE_BIT {
            0 => (
                flags & 0b111,
                StringEncoding::from_u8(flags >> ENCODING_SHIFT & 0b11)?,
            ),
            _ => (flags & !WAS_READ, StringEncoding::Raw),
        };
        Some(Summary {
            address: (address != NOWHERE).then_some(address),
            value_type: ValueType::from_byte(value_type)?,
            encoding,
            value_bytes: u32::from_le_bytes([a, b, c, d]),
            was_read: flags & WAS_READ != 0,
        })
    }
}

/// Stands in for the value of an entry. Clones share the memory of the value.
#[derive(Clone)]
pub(crate) struct Stub {
    pub summary: Summary,
    /// The encoded value as a Zstandard frame.
    pub compressed: Option<Bytes>,
    pub loaded: Option<Value>,
    /// The versions of a stream that `WATCH` takes for the same.
    pub only_polled: Option<(Version, Version)>,
}

impl Stub {
    pub fn of(summary: Summary) -> Self {
        Stub {
            summary,
            compressed: None,
            loaded: None,
            only_polled: None,
        }
    }

    /// Whether the summary is all of it.
    pub(crate) fn fits_inline(&self) -> bool {
        self.compressed.is_none() && self.loaded.is_none() && self.only_polled.is_none()
    }

    pub fn is_damaged(&self) -> bool {
        self.summary.address.is_none() && self.compressed.is_none()
    }

    /// Gives up the value.
    pub fn damage(&mut self) {
        (self.summary.address, self.compressed, self.loaded) = (None, None, None);
    }

    /// Memory of a stub that is not inline, in bytes.
    pub fn allocated_bytes(&self) -> usize {
        size_class(size_of::<Stub>())
            + self
                .compressed
                .as_ref()
                .map_or(0, |it| size_class(it.len()))
            + self.loaded.as_ref().map_or(0, Value::allocated_bytes)
    }
}

impl Defragment for Stub {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        let Some(frame) = self.compressed.take_if(|it| it.is_unique()) else {
            return Ok(());
        };
        // Neither conversion allocates a copy.
        let mut frame = Vec::from(frame);
        let progress = frame.defragment(defragmenter);
        self.compressed = Some(frame.into());
        progress
    }
}

/// The stub of a value that is lost.
pub(crate) fn damaged(value_type: impl Into<ValueType>) -> Stub {
    Stub::of(Summary {
        address: None,
        value_type: value_type.into(),
        encoding: StringEncoding::Raw,
        value_bytes: 0,
        was_read: false,
    })
}
