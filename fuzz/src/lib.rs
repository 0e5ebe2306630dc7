//! Fuzz targets, for `cargo fuzz` and for tests on stable Rust; see `fuzz/README.md`.

mod commands;
mod contents;
mod effects;
mod files;
mod internal;
mod json;
mod messages;
mod node;
mod resp;
mod search;
mod settings;
mod values;

use std::path::Path;
use std::{fs, io};

pub use commands::{COMMANDS, RDB, SCRIPTS};
pub use effects::EFFECTS;
pub use files::{CHECKPOINT, LOG};
pub use internal::{DATAGRAMS, FRAMES};
pub use json::{JSON, PACKED};
pub use messages::MESSAGES;
pub use resp::{REPLIES, REQUESTS};
pub use search::{PARTIALS, SEARCH};
pub use settings::{ACL, CONFIG};
pub use values::VALUES;

/// A parser with its checks.
pub struct Target {
    /// Name for `cargo fuzz`, and of its folders.
    pub name: &'static str,
    /// Returns whether the input was accepted. Panics if a check fails.
    pub run: fn(&[u8]) -> bool,
    /// Makes inputs that are accepted.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

impl Target {
    /// Reads the inputs that have found a bug.
    pub fn regressions(&self) -> io::Result<Vec<Vec<u8>>> {
        let folder = root().join("regressions").join(self.name);
        if !folder.exists() {
            return Ok(Vec::new());
        }
        let mut inputs = fs::read_dir(folder)?
            .map(|entry| fs::read(entry?.path()))
            .collect::<io::Result<Vec<_>>>()?;
        inputs.sort();
        Ok(inputs)
    }

    /// Adds seeds and regressions to the corpus of `cargo fuzz`.
    pub fn write_corpus(&self) -> io::Result<()> {
        let folder = root().join("corpus").join(self.name);
        fs::create_dir_all(&folder)?;
        let mut inputs = (self.seeds)()
            .into_iter()
            .chain(self.regressions()?)
            .enumerate();
        inputs
            .try_for_each(|(number, input)| fs::write(folder.join(format!("seed-{number}")), input))
    }
}

/// Defines the program of `cargo fuzz` for a target.
#[macro_export]
macro_rules! program {
    ($target:ident) => {
        libfuzzer_sys::fuzz_target!(
            init: $crate::$target.write_corpus().expect("a writable corpus"),
            |input: &[u8]| { ($crate::$target.run)(input); }
        );
    };
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Makes a temporary directory, in memory unless `TMPDIR` is set: syncs would take most of the time.
fn scratch() -> tempfile::TempDir {
    let parent = std::env::var_os("TMPDIR").unwrap_or("/dev/shm".into());
    tempfile::tempdir_in(parent)
        .or_else(|_| tempfile::tempdir())
        .expect("a temporary directory")
}

/// Returns the bytes that `write` appends.
fn written(write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    write(&mut out);
    out
}

/// Splits a file of seeds at its empty lines.
fn paragraphs(text: &str) -> Vec<Vec<u8>> {
    text.split_inclusive("\n\n").map(Vec::from).collect()
}
