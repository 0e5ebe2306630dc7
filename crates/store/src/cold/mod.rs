//! Cold values: those on disk or compressed, whose entries are stubs.
//!
//! A read *loads* a stub, which keeps its address, so that the value can be dropped again without a write. A change of the
//! value *promotes* it to an ordinary entry. Bytes on disk come from a [`ColdSource`](crate::value::cold::ColdSource), since
//! the store does no I/O.

mod checkpoint;
mod chunks;
mod loading;
mod pages;
mod replicas;
mod spilling;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

pub use self::replicas::encode_damaged;
pub use self::spilling::ValueCopy;
pub use crate::keyspace::cold_usage::ColdTotals;
