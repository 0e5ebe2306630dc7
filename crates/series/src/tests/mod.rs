//! Tests of the commands and encodings. The replies of Redis' module are in `tests/recordings/modules/`.

mod access;
mod damage;
mod dispatch;
mod examples;
mod model;
mod reads;

use coterie_types::testing::Database;

use crate::Series;

fn words(line: &str) -> Vec<Vec<u8>> {
    line.split_whitespace().map(Vec::from).collect()
}

/// Runs commands that are separated by `|`. Returns the last one's error, or the scalars of its reply.
#[track_caller]
fn run(database: &mut Database, lines: &str) -> String {
    let mut outcome = Ok(Vec::new());
    for line in lines.split('|') {
        outcome.expect("only the last command may fail");
        outcome = dispatch::dispatch(database, &words(line));
    }
    outcome.map_or_else(
        |it| it.to_string(),
        |it| scalars(&String::from_utf8_lossy(&it)),
    )
}

fn scalars(reply: &str) -> String {
    let lines = reply.lines().filter(|it| !it.starts_with(['*', '$']));
    Vec::from_iter(lines.map(|it| it.trim_start_matches([':', '+']))).join(" ")
}

fn series<'d>(database: &'d Database, key: &str) -> &'d Series {
    database.values[key.as_bytes()].downcast().unwrap()
}

/// Adds a sample at each time, with values that don't compress well.
fn fill(database: &mut Database, key: &str, times: impl IntoIterator<Item = u64>) {
    let triples = times
        .into_iter()
        .map(|it| format!(" {key} {it} {}", (it as f64).sqrt()));
    database.skips_checks = true;
    run(database, &format!("TS.MADD{}", String::from_iter(triples)));
    database.skips_checks = false;
}
