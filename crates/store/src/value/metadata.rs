//! State of a key in an eventually consistent database beyond its value and one stamp. Most keys need none.

use coterie_base::allocator::size_class;
use coterie_protocol::Stamp;

use crate::effect::Kind;
use crate::value::collection::Collection;
use crate::value::register::Register;

/// Stamp of the latest `ExpireAt` or `Put`, and the expiry that it set; `None` if the key does not expire.
pub(crate) type Expiry = (Stamp, Option<u64>);

/// Replication metadata of a key, behind a pointer in its entry.
#[derive(Default)]
pub(crate) struct Metadata {
    /// Everything stamped at or below this mark is gone.
    pub mark: Stamp,
    /// Stamp of the latest write, and the type that it gave the key.
    pub kind: Option<(Stamp, Kind)>,
    /// The string value. Its text is in the entry if the content is `Shown`.
    pub register: Register,
    pub expiry: Option<Expiry>,
    /// Deleted elements, remembered while the key is a string.
    pub shadow: Option<Box<Collection>>,
}

impl Metadata {
    /// Returns a deep copy.
    pub fn duplicate(&self) -> Self {
        Metadata {
            mark: self.mark,
            kind: self.kind,
            register: self.register.clone(),
            expiry: self.expiry,
            shadow: self
                .shadow
                .as_ref()
                .map(|shadow| Box::new(shadow.duplicate())),
        }
    }

    /// Memory of the metadata and everything it owns, in bytes.
    pub fn allocated_bytes(&self) -> usize {
        let shadow = self.shadow.as_ref();
        size_class(size_of::<Metadata>())
            + self.register.allocated_bytes()
            + shadow.map_or(0, |shadow| shadow.allocated_bytes())
    }
}

coterie_base::defragment_fields!(Metadata: register, shadow);
