//! Rules for the source of the server's crates.

use std::fs;
use std::path::{Path, PathBuf};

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
pub fn sources() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let crates = fs::read_dir(root.join("crates")).expect("the crates");
    let crates = crates.map(|entry| entry.expect("an entry").path());
    let sources = crates.chain([root.to_owned()]).map(|it| it.join("src"));
    let sources = Vec::from_iter(sources);
    assert!(sources.len() > 12, "{sources:?}");
    sources
}

/// Returns whether a crate has the size limits of the base, which data types, indexes and the rules of replication don't use.
fn has_size_limits(source: &Path) -> bool {
    let manifest = fs::read_to_string(source.with_file_name("Cargo.toml")).expect("a manifest");
    let is_named = |name: &str| manifest.contains(&format!("name = \"coterie-{name}\""));
    // These take only such things as locks, working memory and number formats from the base.
    let is_plain = [
        "arrays",
        "json",
        "consensus",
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
pub fn texts(source: &Path) -> impl Iterator<Item = (PathBuf, String)> + use<> {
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
            all.contains("#[test]") && has_size_limits(&source),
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
