//! Tests of the library in this process.
//!
//! None of them may spawn a process, which would hold the lock of another test's data directory until its `exec`.

mod embedded;
mod layers;
mod packing;
mod sources;
