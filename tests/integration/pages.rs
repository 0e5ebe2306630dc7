//! The settings, links, paths and cargo commands that the pages name exist.
//! `tests/compatibility/pages.rs` runs their commands.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use coterie_harness::pages::{blocks, pages, sources, text};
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
        "cargo run",
        "cargo test --workspace",
        "target/debug/coterie-ctl local --nodes 3",
    ] {
        assert!(lines.iter().any(|line| line == command), "{command}");
    }
    assert!(
        text(&repository().join(".ci/run"))
            .contains(" cargo test --workspace -- --exact \"${skips[@]}\"\n"),
        "the test command is what CI runs, less what tests/subjects.txt leaves out"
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
            if words.first() != Some(&"cargo") {
                continue;
            }
            seen += 1;
            for pair in words.windows(2) {
                let exists = match pair[0] {
                    "--profile" => ["]", "."]
                        .iter()
                        .any(|end| manifest.contains(&format!("[profile.{}{end}", pair[1]))),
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
    let page = text(&repository().join("docs/reference/configuration.md"));
    let (_, table) = page
        .split_once("## Settings to review")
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

/// Whether the file and the heading of a page's relative link exist.
fn resolves(page: &Path, link: &str) -> bool {
    let (file, place) = link.split_once('#').unwrap_or((link, ""));
    let target = match file {
        "" => page.to_owned(),
        file => page.with_file_name(file),
    };
    let is_place = |line: &str| line.starts_with('#') && anchor(line) == place;
    target.exists() && (place.is_empty() || prose(&text(&target)).lines().any(is_place))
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
            assert!(resolves(&page, link), "{}: {link}", page.display());
        }
    }
}

#[test]
fn the_contents_list_every_page() {
    let docs = repository().join("docs");
    let index = text(&docs.join("SUMMARY.md"));
    for page in pages().iter().filter(|page| !page.ends_with("SUMMARY.md")) {
        if let Ok(name) = page.strip_prefix(&docs) {
            let link = format!("]({})", name.display());
            assert!(index.contains(&link), "{}", name.display());
        }
    }
}

#[test]
fn pages_that_the_source_names_exist() {
    let is_page = |word: &str| {
        let has_folder =
            ["docs/", "crates/", "src/", "tests/", "tools/"].map(|it| word.starts_with(it));
        has_folder.contains(&true) && word.contains(".md")
    };
    let mut seen = 0;
    for file in sources().filter(|it| it.extension().is_none_or(|it| it != "md")) {
        // Binary files name no pages.
        let source = fs::read_to_string(&file).unwrap_or_default();
        let lines = source.lines().filter(|line| line.contains(".md"));
        let ends_path = |c: char| !c.is_alphanumeric() && !"/.#-_".contains(c);
        for word in lines.flat_map(|line| line.split(ends_path)) {
            let link = word.trim_matches(['.', '/']);
            if is_page(link) {
                let exists = bases(&file).any(|base| resolves(&base.join("README.md"), link));
                assert!(exists, "{}: {link}", file.display());
                seen += 1;
            }
        }
    }
    assert!(seen > 10, "{seen} mentions");
}

/// Returns the folders from which a file may name others: the repository's, those above the file, and their `src/`.
fn bases(file: &Path) -> impl Iterator<Item = PathBuf> {
    let folders = file
        .ancestors()
        .skip(1)
        .take_while(|it| it.starts_with(repository()));
    folders.flat_map(|it| [it.to_owned(), it.join("src")])
}

#[test]
fn files_that_pages_name_exist() {
    let mut seen = 0;
    for page in pages() {
        for name in prose(&text(&page)).split('`').skip(1).step_by(2) {
            let is_path = name.ends_with(".rs") && !name.contains([' ', '*', '…']);
            if !is_path {
                continue;
            }
            seen += 1;
            let exists = bases(&page).any(|base| base.join(name).is_file());
            assert!(exists, "{}: {name}", page.display());
        }
    }
    assert!(seen > 30, "{seen} paths");
}
