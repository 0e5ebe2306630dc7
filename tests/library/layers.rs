//! Imports run downwards: each layer of `src/` needs only those below it. ARCHITECTURE.md tells what each is for.

use std::fs;
use std::path::{Path, PathBuf};

/// The layers, from the top. The longest name that fits a module counts.
const LAYERS: &[&str] = &[
    "compat",
    "simulation",
    "main",
    "embed",
    "running",
    "http",
    "api",
    "server",
    "commands",
    "regions",
    "redis_replication",
    "changes",
    "executor",
    "node",
    "doctor",
    "cluster",
    "cluster::replication",
    "cluster::topology",
    "cluster::membership",
    "cluster::transport",
    "engine",
    "tls",
    "service",
    "config",
    "lua",
    "acl",
    "rdb",
    "store",
    "order",
    "tier",
    "wal",
    "lasting",
    "wakeups",
    "lock",
    "clock",
    "histogram",
    "text",
    "seams",
];

/// Paths that only these layers may use, although others lie above them.
const RESERVED: &[(&str, &[&str])] = &[
    // All other callers go through `executor::execute`.
    ("executor::attempt", STREAMING),
    ("executor::commit", STREAMING),
    ("executor::delay", STREAMING),
    ("executor::retry", STREAMING),
    // Former paths, which would hide where an item is.
    ("commands::session", &["compat"]),
    ("commands::perform", &["compat"]),
    ("commands::execute", &["compat"]),
    ("store::rdb", &["compat"]),
];
/// The layers that drive requests as a connection does; the simulation plays connections.
const STREAMING: &[&str] = &["executor", "server", "compat", "simulation"];

/// Returns the paths that follow `crate::`: one, or those of a list in braces.
fn paths(code: &str) -> Vec<String> {
    let is_name = |c: char| c.is_alphanumeric() || c == '_' || c == ':';
    let (stem, rest) = code.split_at(code.find(|c| !is_name(c)).unwrap_or(code.len()));
    match rest.strip_prefix('{').and_then(|rest| rest.split_once('}')) {
        Some((list, _)) => list
            .split(',')
            .map(|name| format!("{stem}{}", name.trim()))
            .collect(),
        None => vec![stem.to_owned()],
    }
}

fn layer_of(module: &str) -> Option<usize> {
    let contains = |layer: &str| {
        let rest = module.strip_prefix(layer);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
    };
    let fitting = (0..LAYERS.len()).filter(|&index| contains(LAYERS[index]));
    fitting.max_by_key(|&index| LAYERS[index].len())
}

/// What is wrong with the imports of a file, a line each.
fn wrong_imports(file: &str, module: &str, text: &str) -> Vec<String> {
    let own =
        layer_of(module).unwrap_or_else(|| panic!("{file} is in no layer of this test's table"));
    let mut wrong = Vec::new();
    for (at, _) in text.match_indices("crate::") {
        let (earlier, line) = text[..at].rsplit_once('\n').unwrap_or(("", &text[..at]));
        if line.contains("//") {
            continue;
        }
        for path in paths(&text[at + "crate::".len()..]) {
            let is_former_path = line == "pub use " && path.starts_with("compat::");
            // The executor's unit tests need commands to execute.
            let registers = ["commands::known_commands", "commands::table::register"]
                .contains(&&*path)
                && earlier.contains("#[cfg(test)]");
            let is_reserved = |(stem, users): &(&str, &[&str])| {
                path.starts_with(stem) && !users.contains(&LAYERS[own])
            };
            // Names that are no module belong to the root, which is above all.
            let is_above = layer_of(&path).is_none_or(|layer| layer < own);
            if is_above && !is_former_path && !registers || RESERVED.iter().any(is_reserved) {
                let number = text[..at].matches('\n').count() + 1;
                wrong.push(format!("{file}:{number}: {} needs {path}", LAYERS[own]));
            }
        }
    }
    wrong
}

fn files(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            files(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

#[test]
fn imports_run_downwards() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut found = Vec::new();
    files(&source, &mut found);
    assert!(found.len() > 400, "{} files", found.len());
    let mut wrong = Vec::new();
    for path in found {
        let file = path.strip_prefix(&source).expect("below src").display();
        let file = file.to_string();
        let module = file.trim_end_matches(".rs").trim_end_matches("/mod");
        let text = fs::read_to_string(&path).expect("text");
        if module != "lib" {
            wrong.extend(wrong_imports(
                &format!("src/{file}"),
                &module.replace('/', "::"),
                &text,
            ));
        }
    }
    assert!(
        wrong.is_empty(),
        "imports that cross a boundary:\n{}",
        wrong.join("\n")
    );
}

#[test]
fn an_import_that_points_upwards_is_named() {
    let text = "use crate::wal::Log;\nuse crate::commands::table; // crate::node\n/// [`crate::node::Node`]\nuse crate::Node;";
    let expected = [
        "a.rs:2: store needs commands::table",
        "a.rs:4: store needs Node",
    ];
    assert_eq!(wrong_imports("a.rs", "store::table", text), expected);
}

#[test]
fn a_front_end_that_bypasses_the_entry_point_is_named() {
    let text = "use crate::executor::{\n    execute,\n    retry,\n};";
    assert_eq!(
        wrong_imports("a.rs", "http", text),
        ["a.rs:1: http needs executor::retry"]
    );
    assert!(wrong_imports("a.rs", "server", text).is_empty());
}
