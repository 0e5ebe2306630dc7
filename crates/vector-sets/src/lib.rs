//! Vector sets, and the logic of their commands.
//!
//! It must not know of the store, of locks on keys, or of the cluster.
//!
//! This crate is internal. Only what the crate `coterie` has released is kept from one version to the next.
