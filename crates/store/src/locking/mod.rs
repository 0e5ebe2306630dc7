//! A locked partition, and its subpartition for each consistency mode.

pub(crate) mod defragment;
pub(crate) mod guard;
pub(crate) mod narrowing;
pub(crate) mod subpartitions;
