//! Turns on the same features of dependencies in builds that should share their libraries. It has no code.
//!
//! Cargo selects features for the packages that a command names. Without this crate, `cargo test -p coterie-store` would
//! compile the dependencies again that `cargo test --workspace` has built. `.ci/features` checks its lists.
