//! The commit that this build was made from.
//!
//! Each commit rebuilds whatever depends on this crate, so only the packages of the programs do. This crate is internal.

/// The first digits of the commit, or `unknown` for a build from sources without their repository.
pub const COMMIT: &str = env!("SOURCE_COMMIT");
