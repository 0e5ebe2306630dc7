//! Storage for the cold values of the disk tier.
//!
//! A node keeps them in local files, unless it is given another [`ValueStore`]. [`conformance`] tests such a store.

#[doc(inline)]
pub use coterie_disk::tier::{BLOCK_BYTES, PendingRead, ValueStore, conformance};
