//! What the pages show is what happens: their sessions, shell commands, settings, links and paths.
//! `tools/ctl/tests/pages.rs` runs the commands of `docs/operations.md` and `docs/backup.md`.

mod common;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use common::{Options, Program, Server};

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn text(page: &Path) -> String {
    fs::read_to_string(page).unwrap_or_else(|error| panic!("{}: {error}", page.display()))
}

/// All pages of the repository.
fn pages() -> Vec<PathBuf> {
    let mut pages = vec![root().join("README.md"), root().join("ARCHITECTURE.md")];
    for directory in ["docs", "docs/internals"] {
        for entry in fs::read_dir(root().join(directory)).expect("the folder") {
            let path = entry.expect("an entry").path();
            if path.extension().is_some_and(|extension| extension == "md") {
                pages.push(path);
            }
        }
    }
    assert!(pages.len() > 10);
    pages
}

/// The lines of a page's blocks of this language.
fn blocks(page: &str, language: &str) -> Vec<String> {
    let mut inside = false;
    let mut lines = Vec::new();
    for line in page.lines() {
        if let Some(after) = line.trim_start().strip_prefix("```") {
            inside = !inside && after == language;
        } else if inside {
            lines.push(line.to_owned());
        }
    }
    lines
}

/// A page without its blocks of code.
fn prose(page: &str) -> String {
    let parts = page.split("```").step_by(2);
    parts.collect::<Vec<_>>().join("\n")
}

#[test]
fn sessions_of_redis_cli() {
    let mut commands = 0;
    for page in pages() {
        let mut expected: Vec<(String, Vec<String>)> = Vec::new();
        for line in blocks(&text(&page), "redis-cli") {
            match line.strip_prefix("127.0.0.1:6379> ") {
                Some(command) => expected.push((command.to_owned(), Vec::new())),
                None => expected.last_mut().expect("a command first").1.push(line),
            }
        }
        if expected.is_empty() {
            continue;
        }
        let server = Server::subject();
        for (command, lines) in expected {
            let output = Command::new("sh")
                .arg("-c")
                .arg(format!("redis-cli --no-raw -p {} {command}", server.port()))
                .output()
                .expect("redis-cli is installed");
            let text = String::from_utf8_lossy(&output.stdout);
            assert_eq!(text.lines().collect::<Vec<_>>(), lines, "{command}");
            commands += 1;
        }
    }
    assert!(commands >= 8, "{commands} commands");
}

#[test]
fn the_readme_is_a_first_screen() {
    let readme = text(&root().join("README.md"));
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
        text(&root().join(".ci/run")).contains("\ncargo test --workspace\n"),
        "the test command is what CI runs"
    );
}

/// The profiles, packages and tests that cargo is given exist.
#[test]
fn commands_of_cargo() {
    let manifest = text(&root().join("Cargo.toml"));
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
                        let test = root().join("tests").join(pair[1]);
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
    let page = text(&root().join("docs/configuration.md"));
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
                "src/lua",
            ];
            let exists = bases
                .iter()
                .any(|base| root().join(base).join(name).is_file());
            assert!(exists, "{}: {name}", page.display());
        }
    }
    assert!(seen > 30, "{seen} paths");
}

/// Whatever the old server kept its data in, all of it comes over, once.
#[test]
fn data_of_redis_is_brought_over() {
    let lines = blocks(&text(&root().join("docs/compatibility.md")), "sh");
    assert!(lines[0].starts_with("cp -r /var/lib/redis"));
    for appendonly in ["yes", "no"] {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let data = directory.path().join("data");
        fs::create_dir(&data).expect("the old data's directory");
        let options = Options::new(Program::Oracle).dir(&data);
        let options = options
            .flag("appendonly", appendonly)
            .flag("save", "60 1000");
        let mut old = Server::start(options);
        let mut client = old.connect();
        assert_eq!(client.run("RPUSH list a b c").integer(), Some(3));
        assert!(client.run("SET key value").is_ok());
        old.terminate();

        let conf = directory.path().join("redis.conf");
        let text = format!("bind 127.0.0.1\nappendonly {appendonly}\nsave 60 1000\n");
        fs::write(&conf, text).expect("the old settings");
        let new = Server::subject();
        let script = lines
            .join("\n")
            .replace("/var/lib/redis", &data.display().to_string())
            .replace("/etc/redis/redis.conf", &conf.display().to_string())
            // In two steps: a port may contain the digits of the other.
            .replace("6379", "{new}")
            .replace("7777", &old.port().to_string())
            .replace("{new}", &new.port().to_string());
        let output = Command::new("sh")
            .args(["-euc", &script])
            .current_dir(directory.path())
            .output();
        let output = output.expect("a shell");
        assert!(output.status.success(), "{output:?}");
        let mut client = new.connect();
        assert_eq!(client.run("LLEN list").integer(), Some(3));
        assert_eq!(client.run("GET key").text(), "value");
        assert_eq!(client.run("DBSIZE").integer(), Some(2));
    }
}
