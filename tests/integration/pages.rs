//! The settings, links, paths and cargo commands that the pages name exist.
//! `tests/compatibility/pages.rs` runs their commands.

use std::process::Command;

use coterie_harness::pages::{blocks, pages, text};
use coterie_harness::repository;

/// A page without its blocks of code.
fn prose(page: &str) -> String {
    let parts = page.split("```").step_by(2);
    parts.collect::<Vec<_>>().join("\n")
}

#[test]
fn the_readme_is_a_first_screen() {
    let readme = text(&repository().join("README.md"));
    assert!(readme.lines().count() <= 100);
    let lines = blocks(&readme, "sh");
    for command in [
        "cargo run --profile quick",
        "cargo test --workspace",
        "target/quick/coterie-ctl local --nodes 3",
    ] {
        assert!(lines.iter().any(|line| line == command), "{command}");
    }
    assert!(
        text(&repository().join(".ci/run")).contains(" cargo test --workspace\n"),
        "the test command is what CI runs"
    );
}

/// The profiles, packages and tests that cargo is given exist.
#[test]
fn commands_of_cargo() {
    let manifest = text(&repository().join("Cargo.toml"));
    let mut seen = 0;
    for page in pages() {
        let page = text(&page);
        let quoted = page.split('`').filter(|part| part.starts_with("cargo "));
        for command in blocks(&page, "sh").iter().map(String::as_str).chain(quoted) {
            let words: Vec<&str> = command.split_whitespace().collect();
            if words[0] != "cargo" {
                continue;
            }
            seen += 1;
            for pair in words.windows(2) {
                let exists = match pair[0] {
                    "--profile" => manifest.contains(&format!("[profile.{}]", pair[1])),
                    "--test" => {
                        let test = repository().join("tests").join(pair[1]);
                        test.is_dir() || test.with_extension("rs").is_file()
                    }
                    _ => true,
                };
                assert!(exists, "{command}");
            }
        }
    }
    assert!(seen > 10, "{seen} commands");
}

#[test]
fn settings_exist() {
    let help = Command::new(env!("CARGO_BIN_EXE_coterie"))
        .arg("--help")
        .output()
        .expect("the server binary");
    let help = String::from_utf8_lossy(&help.stdout);
    let page = text(&repository().join("docs/configuration.md"));
    let (_, table) = page
        .split_once("## The settings to know")
        .expect("the section");
    let (table, _) = table.split_once("\n## ").expect("another one");
    let rows = table.lines().filter(|line| line.starts_with("| `"));
    let mut seen = 0;
    for row in rows {
        let names = row.split('|').nth(1).expect("a first column");
        for name in names.split('`').skip(1).step_by(2) {
            assert!(help.contains(&format!("--{name} ")), "{name}");
            seen += 1;
        }
    }
    assert!(seen > 15, "{seen} settings");
}

/// The anchor that a heading has on GitHub.
fn anchor(heading: &str) -> String {
    let kept = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = kept
        .chars()
        .filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.collect::<String>().replace(' ', "-")
}

#[test]
fn links_lead_somewhere() {
    for page in pages() {
        let text_of_page = text(&page);
        for link in prose(&text_of_page).split("](").skip(1) {
            let link = link.split(')').next().unwrap_or_default();
            if link.starts_with("http") {
                continue;
            }
            let (file, place) = link.split_once('#').unwrap_or((link, ""));
            let target = match file {
                "" => page.clone(),
                file => page.with_file_name(file),
            };
            assert!(target.exists(), "{}: {link}", page.display());
            let is_there = || {
                let target = text(&target);
                let mut headings = target.lines().filter(|line| line.starts_with('#'));
                headings.any(|heading| anchor(heading) == place)
            };
            assert!(place.is_empty() || is_there(), "{}: {link}", page.display());
        }
    }
}

/// Files that a page names are there, from the root, from `src/` or from `src/cluster/`.
#[test]
fn paths_exist() {
    let mut seen = 0;
    for page in pages() {
        for name in prose(&text(&page)).split('`').skip(1).step_by(2) {
            let is_path = name.ends_with(".rs") && !name.contains([' ', '*', '…']);
            if !is_path {
                continue;
            }
            seen += 1;
            let bases = [
                "",
                "src",
                "src/cluster",
                "src/store",
                "src/commands",
                "src/executor",
                "src/lua",
            ];
            let exists = bases
                .iter()
                .any(|base| repository().join(base).join(name).is_file());
            assert!(exists, "{}: {name}", page.display());
        }
    }
    assert!(seen > 30, "{seen} paths");
}
