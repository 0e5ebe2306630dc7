//! Secondary indexes over hashes and JSON documents, and the queries of `FT.SEARCH`, `FT.AGGREGATE` and `FT.HYBRID`.
//! `README.md` has their design, and the rules Q1 to Q10.
//!
//! This crate is internal to Coterie. It must not know the store, the cluster, files, threads, locks or clocks, so its
//! work comes in steps that the caller runs under the locks that each needs.
//!
//! A write is copied by [`Definition::extract`], tokenized by [`Definition::analyze`] and applied by [`Index::put`].
//! A query is matched by [`Index::find`], gets the contents of its hits through [`Rows`], and is merged with the
//! [`Partial`] results of other nodes by [`Query::finish`].

#![forbid(unsafe_code)]

mod addition;
mod analyze;
mod args;
mod content;
mod definition;
mod error;
mod expression;
mod extract;
mod geo;
mod index;
mod matching;
mod meter;
mod pattern;
mod phonetic;
mod pipeline;
mod query;
mod reader;
mod report;
mod spelling;
pub mod suggestions;
mod synonyms;
mod syntax;
#[cfg(test)]
mod tests;
mod text;
mod unicode;
mod value;

pub use addition::{Addition, IfPresent};
pub use analyze::Analyzed;
pub use content::{Content, HashFields};
pub use definition::{Definition, InfoValue, Source};
pub use error::Error;
pub use extract::Extract;
pub use index::{Index, LoadError, Loader, Saved, Saver, Stamp, Status};
pub use matching::{Hit, Matches, Profile, Profiling, Scope};
pub use pipeline::{Partial, Results, Rows};
pub use query::{Command, CursorOptions, Query, Settings};
pub use spelling::{Corrections, SpellCheck};
pub use synonyms::Synonyms;

/// The deepest nesting of queries and expressions.
const DEPTH_MAX: usize = 128;
