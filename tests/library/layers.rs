//! Imports run downwards. The compiler sees to that between crates, and these tests within each.

use std::fs;
use std::path::Path;

use crate::sources::{sources, texts};

/// The modules of each crate, from the top. Those in one string form a layer, and may import each other. `lib` stands for
/// the items that the crate's root defines, and `*` for all modules that are not listed.
const LAYERS: &[(&str, &[&str])] = &[
    (
        "coterie",
        &[
            "simulation",
            "main",
            "lib",
            "embed",
            "running",
            "http",
            "config tier",
        ],
    ),
    ("server", &["api", "lib *"]),
    ("commands", &["import", "lib *"]),
    (
        "feeds",
        &["regions", "redis_replication", "staged_copy", "changes"],
    ),
    ("executor", EXECUTOR),
    (
        "replication",
        &[
            "tasks",
            "eventual",
            "linearizable",
            "streams",
            "commit",
            "routes",
            "peers",
            "wire",
            "offload",
            "lib",
        ],
    ),
    (
        "cluster",
        &["doctor", "topology", "membership", "transport"],
    ),
    (
        "engine",
        &[
            "backup",
            "recovery",
            "changes",
            "eventual",
            "linearizable",
            "checkpoint",
            "tiering",
            "memory",
            "transaction",
            "notices",
            "records",
            "space",
            "spool",
            "lib",
        ],
    ),
    ("config", &["tls", "service", "lib *", "acl"]),
    // Effects carry values, and a value encodes itself as effects.
    (
        "store",
        &[
            "contents",
            "prefetch",
            "eventual",
            "cold",
            "locking",
            "partition",
            "linearizable",
            "keyspace",
            "value effect",
            "containers",
            "mode",
            "access",
            "byte_string",
            "lib",
        ],
    ),
    ("disk", &["tier", "wal"]),
    (
        "base",
        &[
            "atomic_bits",
            "version",
            "cluster_version",
            "redis_version",
            "audit",
            "compaction",
            "events",
            "databases",
            "allocator",
            "offload",
            "supervision",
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
            "test_hooks",
            "lib",
        ],
    ),
];

/// A stage lies above the ones before it, so it can't call the next one. Only the pipeline does.
const EXECUTOR: &[&str] = &[
    "pipeline",
    "blocking",
    "retry",
    // The stages, from the last to the first.
    "distributed",
    "scatter",
    "commit",
    "forward",
    "local",
    "cold",
    "offload",
    "waiting",
    "conditions",
    "readiness",
    "routing",
    "admission",
    // What they share.
    "statistics",
    "upgrade",
    "catalog",
    "consensus",
    "working_memory",
    "context batch session call spec table error delay reply",
    "turns",
    "digest",
    // The state of the node.
    "node",
    "messaging",
    "metadata",
    "feeds",
    "cluster",
    "telemetry",
    "clients",
    "extensions",
];

/// Files that declare a struct in which the modules above keep their state, as each crate's root does.
const SHARED_STATE: &[&str] = &[
    "executor/clients/mod.rs",
    "executor/clients/outstanding.rs",
    "replication/peers/peer.rs",
    "replication/peers/progress.rs",
];

/// The other imports that may run upwards: the start of a file's name, and the start of a path.
const UPWARDS: &[(&str, &str)] = &[
    ("executor/", "node::Node"),
    // The parts and retries of a request begin at the entry point, as new requests do.
    ("executor/", "pipeline::entry::"),
    // The signatures of handlers name what they work with.
    ("executor/spec/mod.rs", "local::transaction::"),
];

/// Modules of the executor for front ends that stream requests. All others call `execute`.
const FOR_STREAMING: &[&str] = &["pipeline::attempt", "context", "commit", "delay", "retry"];

/// Returns the paths that follow a prefix, each with the number of its line. Comments have none.
fn paths_after(prefix: &str, text: &str) -> Vec<(usize, String)> {
    let is_name = |c: char| c.is_alphanumeric() || c == '_' || c == ':';
    let mut found = Vec::new();
    for (at, _) in text.match_indices(prefix) {
        let (before, code) = (&text[..at], &text[at + prefix.len()..]);
        let line = before.rsplit('\n').next().unwrap_or_default();
        if line.contains("//") || line.ends_with(is_name) || line.ends_with('"') {
            continue;
        }
        let (stem, rest) = code.split_at(code.find(|c| !is_name(c)).unwrap_or(code.len()));
        let list = rest.strip_prefix('{').and_then(|it| it.split_once('}'));
        let names = list.map_or("", |it| it.0.trim().trim_end_matches(','));
        let number = before.matches('\n').count() + 1;
        found.extend(
            names
                .split(',')
                .map(|it| (number, format!("{stem}{}", it.trim()))),
        );
    }
    found
}

struct Crate {
    name: &'static str,
    layers: &'static [&'static str],
    modules: Vec<String>,
    /// The paths of the items that its root imports from its modules.
    exports: Vec<String>,
}

impl Crate {
    fn read(name: &'static str) -> Crate {
        let layers = LAYERS.iter().find(|it| it.0 == name).expect("its layers").1;
        let source = sources()
            .into_iter()
            .find(|it| name_of(it) == name)
            .expect("its source");
        let entries = fs::read_dir(&source)
            .expect("a directory")
            .map(|it| it.expect("an entry").path());
        let modules =
            Vec::from_iter(entries.filter_map(|it| Some(it.file_stem()?.to_str()?.to_owned())));
        let root = fs::read_to_string(source.join("lib.rs")).expect("a library");
        let imports = paths_after("use ", &root).into_iter().map(|it| it.1);
        let exports = imports
            .filter(|it| modules.iter().any(|module| module == first_of(it)))
            .collect();
        Crate {
            name,
            layers,
            modules,
            exports,
        }
    }

    fn layer_of(&self, module: &str) -> usize {
        let position = |module| {
            self.layers
                .iter()
                .position(|it| it.split(' ').any(|it| it == module))
        };
        let layer = position(module).or_else(|| position("*"));
        layer.unwrap_or_else(|| panic!("{module} is in no layer of {}", self.name))
    }

    /// Returns the path at which an item of the root is defined.
    fn resolve(&self, path: String) -> String {
        let first = first_of(&path);
        if self.modules.iter().any(|it| it == first) {
            return path;
        }
        let export = self
            .exports
            .iter()
            .find(|it| it.rsplit("::").next() == Some(first));
        export.cloned().unwrap_or(format!("lib::{path}"))
    }

    /// Returns the imports of a file that run upwards, a line each. The file is named from the crate's `src/`.
    fn upward_imports(&self, file: &str, text: &str) -> Vec<String> {
        let module = file.trim_end_matches(".rs").trim_end_matches("/mod");
        let (own, file) = (
            module.split('/').next().unwrap_or_default(),
            format!("{}/{file}", self.name),
        );
        if own == "lib" || module.contains("tests") || SHARED_STATE.contains(&&*file) {
            return Vec::new();
        }
        let code = text
            .split("#[cfg(test)]\nmod tests {")
            .next()
            .unwrap_or_default();
        let to_root = "super::".repeat(module.split('/').count());
        let is_allowed = |path: &str| {
            UPWARDS
                .iter()
                .any(|it| file.starts_with(it.0) && path.starts_with(it.1))
        };
        (["crate::", &to_root].into_iter())
            .flat_map(|prefix| paths_after(prefix, code))
            .map(|(line, path)| (line, self.resolve(path)))
            .filter(|(_, path)| {
                self.layer_of(first_of(path)) < self.layer_of(own) && !is_allowed(path)
            })
            .map(|(line, path)| format!("{file}:{line}: {own} needs {path}"))
            .collect()
    }
}

fn first_of(path: &str) -> &str {
    path.split("::").next().unwrap_or_default()
}

/// Returns the name of the crate that has these sources, without its prefix.
fn name_of(source: &Path) -> &str {
    let folder = source.parent().expect("a crate");
    match folder == Path::new(env!("CARGO_MANIFEST_DIR")) {
        true => "coterie",
        false => folder
            .file_name()
            .and_then(|it| it.to_str())
            .expect("a name"),
    }
}

/// Returns the name of each file from its crate's `src/`, and its text.
fn files_of(source: &Path) -> impl Iterator<Item = (String, String)> {
    texts(source).map(move |(path, text)| {
        (
            path.strip_prefix(source)
                .expect("below src")
                .display()
                .to_string(),
            text,
        )
    })
}

fn paths_for_streaming(text: &str) -> Vec<String> {
    let paths = paths_after("coterie_executor::", text)
        .into_iter()
        .map(|it| it.1);
    paths
        .filter(|path| FOR_STREAMING.iter().any(|it| path.starts_with(it)))
        .collect()
}

#[test]
fn imports_run_downwards() {
    let mut wrong = Vec::new();
    for source in sources() {
        let Some((name, _)) = LAYERS.iter().find(|it| it.0 == name_of(&source)) else {
            continue;
        };
        let layered = Crate::read(name);
        wrong.extend(
            files_of(&source).flat_map(|(file, text)| layered.upward_imports(&file, &text)),
        );
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn only_connections_bypass_the_entry_point_of_the_executor() {
    for source in sources() {
        for (file, text) in files_of(&source) {
            // The simulation and the tests of commands play connections.
            let may_stream = name_of(&source) == "server" && !file.starts_with("api/")
                || file.starts_with("simulation/")
                || file.starts_with("tests/");
            let paths = paths_for_streaming(&text);
            assert!(may_stream || paths.is_empty(), "{file}: {paths:?}");
        }
    }
}

#[test]
fn an_import_that_runs_upwards_is_named() {
    let text = "use crate::session::Session;\n\
        use crate::{\n    Call,\n    Walked,\n};\n\
        /// [`crate::forward`]\n\
        use super::super::local::run_data;\n\
        use crate::{execute, pipeline::attempt};";
    let expected = [
        "executor/routing/a.rs:2: routing needs commit::walked::Walked",
        "executor/routing/a.rs:8: routing needs pipeline::attempt",
        "executor/routing/a.rs:7: routing needs local::run_data",
    ];
    assert_eq!(
        Crate::read("executor").upward_imports("routing/a.rs", text),
        expected
    );
}

#[test]
fn a_front_end_that_bypasses_the_entry_point_is_named() {
    let text = "use coterie_executor::{\n    execute,\n    retry,\n};";
    assert_eq!(paths_for_streaming(text), ["retry"]);
}
