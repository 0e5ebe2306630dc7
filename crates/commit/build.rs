//! Finds the commit of the checkout. It reads the files of gitrepository-layout(5), so that a build needs no `git`.

use std::path::{Path, PathBuf};
use std::{env, fs};

const DIGITS: usize = 8;

fn main() {
    println!("cargo::rerun-if-env-changed=SOURCE_COMMIT");
    let given = env::var("SOURCE_COMMIT").ok().filter(|it| !it.is_empty());
    let commit = given.or_else(head).unwrap_or_default();
    let digits = commit
        .get(..DIGITS)
        .filter(|it| it.bytes().all(|byte| byte.is_ascii_hexdigit()));
    println!(
        "cargo::rustc-env=SOURCE_COMMIT={}",
        digits.unwrap_or("unknown")
    );
}

fn head() -> Option<String> {
    let own = git_directory()?;
    let head = read(&own.join("HEAD"))?;
    let Some(branch) = head.strip_prefix("ref: ") else {
        return Some(head);
    };
    // The work trees of one repository share its branches.
    let shared = read(&own.join("commondir")).map_or(own.clone(), |path| own.join(path));
    read(&shared.join(branch)).or_else(|| {
        // The next commit gives the branch a file of its own.
        watch(&shared.join("refs/heads"));
        let packed = read(&shared.join("packed-refs"))?;
        let mut branches = packed.lines().filter_map(|line| line.split_once(' '));
        let (commit, _) = branches.find(|(_, name)| *name == branch)?;
        Some(commit.to_owned())
    })
}

/// Looks only at the root of the workspace: a repository further up would be another project's.
fn git_directory() -> Option<PathBuf> {
    let package = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR")?);
    let root = package
        .parent()
        .filter(|it| it.ends_with("crates"))?
        .parent()?;
    let git = root.join(".git");
    match git.is_dir() {
        true => Some(git),
        false => Some(root.join(read(&git)?.strip_prefix("gitdir: ")?)),
    }
}

fn read(path: &Path) -> Option<String> {
    let text = fs::read_to_string(path).ok()?;
    watch(path);
    Some(text.trim().to_owned())
}

fn watch(path: &Path) {
    println!("cargo::rerun-if-changed={}", path.display());
}
