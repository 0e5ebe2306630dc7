//! Reads and writes per second of an embedded node, against a locked `HashMap`.
//!
//! The bench does not link the server, so `examples/embedded_speed.rs` does the measuring.

use std::{path::PathBuf, process::Command};

use crate::{
    cases::{Case, Entry, Settings},
    error::{Context, Error, Result},
    interrupt,
    proc::on_cpus,
    report::{Metric, Sample, compared},
};

pub const NAME: &str = "embedded";
const METRICS: &[Metric] = &[compared("reads/s", 0), compared("writes/s", 0)];
/// The program's argument and the label of each contender.
const STORES: [(&str, &str); 3] = [
    ("hashmap", "locked HashMap"),
    ("durable", "Coterie, everysec"),
    ("ephemeral", "Coterie, ephemeral"),
];

pub fn entry() -> Entry {
    let description = "one task reads and writes random keys with 64-byte values in its own process; needs the example embedded_speed";
    Entry::new(NAME, description, |_| Embedded)
}

/// Returns the path at which Cargo puts the example.
pub fn program(settings: &Settings) -> PathBuf {
    settings
        .launcher
        .coterie
        .with_file_name("examples/embedded_speed")
}

struct Embedded;

impl Case for Embedded {
    fn metrics(&self) -> &'static [Metric] {
        METRICS
    }

    fn labels(&self) -> Vec<String> {
        STORES.map(|(_, label)| label.to_owned()).into()
    }

    fn measure(&mut self, settings: &Settings, contender: usize) -> Result<Sample> {
        let program = program(settings);
        if !program.exists() {
            return Err(Error::ExampleMissing(program));
        }
        let directory = settings.launcher.new_directory()?;
        let mut command = Command::new(&program);
        command.arg(STORES[contender].0);
        command.args([settings.many_keys.to_string(), settings.seconds.to_string()]);
        command.arg(directory.path());
        let output = on_cpus(settings.launcher.cpus.as_deref(), || command.output())?;
        let output = output.context(format!("starting {program:?}"))?;
        interrupt::check()?;
        let text = String::from_utf8_lossy(&output.stdout);
        let rates: Sample = text
            .split_whitespace()
            .filter_map(|word| word.parse().ok())
            .collect();
        if !output.status.success() || rates.len() != METRICS.len() {
            return Err(Error::Example(
                String::from_utf8_lossy(&output.stderr).into(),
            ));
        }
        Ok(rates)
    }
}
