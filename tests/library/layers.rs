//! Rules for the source. Imports run downwards: the compiler sees to that between crates, and these tests within each.
//! ARCHITECTURE.md tells what each layer is for.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// The layers, from the top. The longest name that fits a module counts.
const LAYERS: &[&str] = &[
    "simulation",
    "main",
    "embed",
    "running",
    "http",
    "api",
    "server",
    "tests",
    "import",
    "commands",
    "modules",
    "indexes",
    "regions",
    "redis_replication",
    "staged_copy",
    "changes",
    "executor",
    "node",
    "doctor",
    "replication",
    "topology",
    "membership",
    "transport",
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
    "version",
    "cluster_version",
    "redis_version",
    "audit",
    "compaction",
    "events",
    "databases",
    "allocator",
    "aside",
    "lasting",
    "wakeups",
    "strand",
    "working_memory",
    "lock",
    "clock",
    "histogram",
    "long_double",
    "simd",
    "text",
    "system",
    "seams",
];

/// Paths that only these layers may use, although others lie above them.
const RESERVED: &[(&str, &[&str])] = &[
    // All other callers go through `executor::execute`.
    ("executor::attempt", STREAMING),
    ("executor::commit", STREAMING),
    ("executor::delay", STREAMING),
    ("executor::retry", STREAMING),
];
/// The layers that drive requests as a connection does; the simulation and the tests of commands play connections.
const STREAMING: &[&str] = &["executor", "server", "simulation", "tests"];

/// Returns the paths that follow the name of a crate: one, or those of a list in braces.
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

/// Returns where each path starts that follows `crate::` or the name of a layered crate, and whether it is the former.
fn path_starts(text: &str) -> impl Iterator<Item = (usize, bool)> {
    static LAYERED: LazyLock<Vec<String>> = LazyLock::new(|| {
        let layered = sources().into_iter().filter(|it| is_layered(it));
        let folders =
            layered.filter_map(|it| Some(it.parent()?.file_name()?.to_str()?.replace('-', "_")));
        folders.map(|it| format!("coterie_{it}")).collect()
    });
    text.match_indices("::").filter_map(|(at, colons)| {
        let is_own = text[..at].ends_with("crate");
        let has_layers = is_own || LAYERED.iter().any(|it| text[..at].ends_with(it));
        has_layers.then_some((at + colons.len(), is_own))
    })
}

/// What is wrong with the imports of a file, a line each.
fn wrong_imports(file: &str, module: &str, text: &str) -> Vec<String> {
    let own =
        layer_of(module).unwrap_or_else(|| panic!("{file} is in no layer of this test's table"));
    let mut wrong = Vec::new();
    for (at, is_own_crate) in path_starts(text) {
        let line = text[..at].rsplit('\n').next().unwrap_or_default();
        // Log targets are strings that look like paths.
        let is_log_target = !is_own_crate && line.matches('"').count() % 2 == 1;
        // A macro that the crate exports is at its root.
        let is_macro = ["{plant, select}", "defragment_fields!"]
            .iter()
            .any(|it| text[at..].starts_with(it));
        if line.contains("//") || is_log_target || is_macro {
            continue;
        }
        for path in paths(&text[at..]) {
            let is_reserved = |(stem, users): &(&str, &[&str])| {
                path.starts_with(stem) && !users.contains(&LAYERS[own])
            };
            // Names that are no module belong to the crate's root, which is above all its modules.
            let is_above = layer_of(&path).map_or(is_own_crate, |layer| layer < own);
            if is_above || RESERVED.iter().any(is_reserved) {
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

/// Returns the directories with the sources of the server's crates.
fn sources() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let crates = fs::read_dir(root.join("crates")).expect("the crates");
    let crates = crates.map(|entry| entry.expect("an entry").path());
    let sources = crates.chain([root.to_owned()]).map(|it| it.join("src"));
    let sources = Vec::from_iter(sources);
    assert!(sources.len() > 12, "{sources:?}");
    sources
}

/// Returns whether a crate has the server's layers and size limits. Data types, indexes and the rules of replication know of neither.
fn is_layered(source: &Path) -> bool {
    let manifest = fs::read_to_string(source.with_file_name("Cargo.toml")).expect("a manifest");
    let is_named = |name: &str| manifest.contains(&format!("name = \"coterie-{name}\""));
    // These take only such things as locks, working memory and number formats from the base.
    let is_plain = [
        "arrays",
        "json",
        "order",
        "search",
        "series",
        "types",
        "vector-sets",
    ]
    .into_iter()
    .any(is_named);
    (manifest.contains("coterie-base.workspace") && !is_plain) || is_named("base")
}

/// Returns the path and text of each file below a directory.
fn texts(source: &Path) -> impl Iterator<Item = (PathBuf, String)> + use<> {
    let mut found = Vec::new();
    files(source, &mut found);
    found.into_iter().map(|path| {
        let text = fs::read_to_string(&path).expect("text");
        (path, text)
    })
}

#[test]
fn crates_are_small_and_their_tests_have_the_small_limits() {
    for source in sources() {
        let all = String::from_iter(texts(&source).map(|(_, text)| text));
        let lines = all.lines().count();
        assert!(lines <= 50_000, "{source:?} has {lines} lines: split it");
        let lib = fs::read_to_string(source.join("lib.rs")).expect("a library");
        assert_eq!(
            lib.contains("::unit_tests!();"),
            all.contains("#[test]") && is_layered(&source),
            "{source:?}"
        );
    }
}

/// Code that asks for a command's name decides something that the command's description does not say.
#[test]
fn nothing_is_decided_by_the_name_of_a_command() {
    let asks = [
        "matchspec.name",
        "matchcommand.spec.name",
        "matches!(spec.name",
        "matches!(command.spec.name",
        "spec.name==",
        "spec.name!=",
        "==spec.name",
        "contains(&spec.name)",
        "spec.name.starts_with(\"",
    ];
    // Permissions are about names: those of Redis' own commands, one that client libraries always send, and the console's.
    let may_ask = [
        "tests.rs",
        "acl/known.rs",
        "admission/access.rs",
        "admission/metadata.rs",
        "api/console.rs",
    ];
    for (path, text) in sources().iter().flat_map(|source| texts(source)) {
        let text: String = text.split_whitespace().collect();
        let asked = asks.iter().find(|asked| text.contains(*asked));
        let is_allowed = may_ask.iter().any(|file| path.ends_with(file));
        assert!(asked.is_none() || is_allowed, "{path:?}: {asked:?}");
    }
}

/// `tests/run macos` finds every such call that does not compile there, but not the paths, nor a sync that is too weak.
#[test]
fn only_the_system_layer_knows_the_operating_system() {
    let signs = [
        "target_os",
        "os::linux",
        "io_uring::",
        "\"/proc/",
        "\"/sys/",
        "fs::fsync",
        "fdatasync(",
    ];
    let ctl = Path::new(env!("CARGO_MANIFEST_DIR")).join("tools/ctl/src");
    for (path, text) in sources().iter().chain([&ctl]).flat_map(|it| texts(it)) {
        let is_exempt = path.iter().any(|it| it == "system" || it == "tests");
        let code = text
            .split("#[cfg(test)]\nmod tests {")
            .next()
            .unwrap_or_default();
        let sign = signs.iter().find(|sign| code.contains(*sign));
        assert!(sign.is_none() || is_exempt, "{path:?}: {sign:?}");
    }
}

#[test]
fn imports_run_downwards() {
    let mut wrong = Vec::new();
    for source in sources().into_iter().filter(|it| is_layered(it)) {
        for (path, text) in texts(&source) {
            let file = path.strip_prefix(&source).expect("below src").display();
            let file = file.to_string();
            let module = file.trim_end_matches(".rs").trim_end_matches("/mod");
            if module != "lib" {
                let (name, module) = (path.display().to_string(), module.replace('/', "::"));
                wrong.extend(wrong_imports(&name, &module, &text));
            }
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

#[test]
fn imports_from_other_crates_follow_the_same_rules() {
    let text = "use coterie_executor::executor::{execute, retry};\n\
        use coterie_server::api;\n\
        use coterie_protocol::api;\n\
        use coterie_base::{clock, plant};\n\
        const TARGET: &str = \"coterie_server::api\";";
    let expected = [
        "a.rs:1: commands needs executor::retry",
        "a.rs:2: commands needs api",
    ];
    assert_eq!(wrong_imports("a.rs", "commands", text), expected);
}
