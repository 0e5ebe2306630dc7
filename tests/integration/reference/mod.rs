//! The pages in `docs/reference/` agree with the code. `tests/run reference` rewrites their generated parts.

mod commands;
mod coterie_commands;
mod ctl;
mod errors;
mod metrics;
mod settings;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use coterie_harness::pages::text;
use coterie_harness::{built, repository};

/// Separates a page's introduction from its generated part.
const MARKER: &str =
    "<!-- `tests/run reference` generates the rest of this page from the code. -->\n";

fn path(page: &str) -> PathBuf {
    repository().join("docs/reference").join(page)
}

/// Compares the generated part of a page, or replaces it if `COTERIE_TEST_RECORD` is set.
fn assert_current(page: &str, generated: &str) {
    let whole = text(&path(page));
    let (introduction, stored) = whole.split_once(MARKER).expect("the marker");
    if env::var_os("COTERIE_TEST_RECORD").is_some() {
        fs::write(path(page), [introduction, MARKER, generated].concat()).expect("a writable page");
        return;
    }
    let mut lines = stored.lines().zip(generated.lines());
    let (old, new) = lines.find(|(old, new)| old != new).unwrap_or_default();
    assert!(
        stored == generated,
        "docs/reference/{page} is out of date: run tests/run reference\n- {old}\n+ {new}"
    );
}

/// Returns the `--help` of a program or of a subcommand. The environment would change its width and show in its text.
fn help(program: &str, words: &[&str]) -> String {
    let mut command = Command::new(built(program));
    let output = command
        .env_clear()
        .args(words)
        .arg("--help")
        .output()
        .expect("the program runs");
    assert!(output.status.success(), "{program} {words:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// Joins wrapped lines.
fn unwrapped(lines: &str) -> String {
    lines.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Formats names as code, separated by commas.
fn code_list(names: impl IntoIterator<Item = impl std::fmt::Display>) -> String {
    let names: Vec<_> = names.into_iter().map(|name| format!("`{name}`")).collect();
    names.join(", ")
}

/// Returns the Rust code below a folder, without its tests.
fn source(folder: &Path) -> String {
    let mut code = String::new();
    for entry in fs::read_dir(folder).expect("a folder") {
        let entry = entry.expect("an entry");
        let (name, path) = (entry.file_name(), entry.path());
        if name.to_string_lossy().contains("tests") || name == "simulation" {
            continue;
        }
        if path.is_dir() {
            code += &source(&path);
        } else if path.extension().is_some_and(|it| it == "rs") {
            code.extend(text(&path).split("mod tests {").next());
        }
    }
    code
}
