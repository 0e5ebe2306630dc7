//! The page in Chromium, and all JavaScript under a linter and a type checker. `browser/` pins the packages, which are
//! installed below `target/` at the first run.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use coterie_harness::install::{install_once, run};
use coterie_harness::site::cluster;
use coterie_harness::{Cluster, Connection};

use crate::clients::packages::{node_packages, run_script};

const MARKUP: &str =
    r#"<img src=x onerror="document.title='run'"><script>document.title='run'</script>"#;

/// The other directories with JavaScript, by the name of their copy.
const SOURCES: [(&str, &str); 3] = [
    ("assets", "src/http/page/assets"),
    ("bench", "tools/bench/src/cases"),
    ("clients", "tests/compatibility/clients/node"),
];

fn copy_files(from: &str, to: &Path) {
    fs::create_dir_all(to).expect("a directory below target/");
    for file in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(from)).expect(from) {
        let file = file.expect("an entry");
        if file.path().is_file() {
            fs::copy(file.path(), to.join(file.file_name())).expect("a copy below target/");
        }
    }
}

/// Returns a directory with the packages, the scripts of `browser/`, and copies of all other JavaScript.
fn workshop() -> &'static Path {
    static DIRECTORY: OnceLock<PathBuf> = OnceLock::new();
    DIRECTORY.get_or_init(|| {
        let directory = install_once(
            "browser",
            include_str!("browser/package-lock.json"),
            |directory| {
                copy_files("tests/compatibility/browser", directory);
                let install = [
                    "ci",
                    "--ignore-scripts",
                    "--no-audit",
                    "--no-fund",
                    "--loglevel=error",
                ];
                let hint = "npm is needed, and the packages must be installable";
                run(
                    Command::new("npm").args(install).current_dir(directory),
                    hint,
                );
            },
        );
        copy_files("tests/compatibility/browser", &directory);
        for (copy, source) in SOURCES {
            // There is none at the first run.
            let _ = fs::remove_dir_all(directory.join(copy));
            copy_files(source, &directory.join(copy));
        }
        directory
    })
}

#[test]
fn the_scripts_pass_eslint_and_the_type_checker() {
    // They include the types of BullMQ.
    node_packages();
    for (tool, arguments) in [
        ("eslint", "--max-warnings 0"),
        ("tsc", "--project tsconfig.json"),
        ("tsc", "--project tsconfig.bench.json"),
    ] {
        let mut command = Command::new(workshop().join("node_modules/.bin").join(tool));
        command.args(arguments.split(' ')).current_dir(workshop());
        run(&mut command, &format!("the files are copies: {SOURCES:?}"));
    }
}

/// Ends the load when it is dropped, also by a panic.
struct Ending<'a>(&'a AtomicBool);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Gives the charts something to show.
fn keep_reading(mut client: Connection, has_ended: &AtomicBool) {
    for number in (0..300).cycle().take_while(|_| !has_ended.load(Relaxed)) {
        if client.try_run(&format!("GET user:{number}")).is_err() {
            return;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Writes the keys and the slow command that the script looks for, and sets its password.
fn prepare(client: &mut Connection) {
    let pairs = (0..300).map(|number| format!(" user:{number} value"));
    let line = format!("MSET{}", pairs.collect::<String>());
    client.expect_ok(&line);
    let reply = client.call(&["HSET", MARKUP, MARKUP, MARKUP]);
    assert_eq!(reply.integer(), Some(1), "{reply}");
    // On a busy machine, later commands would push the slow one out.
    for line in [
        "DEBUG SLEEP 0.02",
        "CONFIG SET slowlog-log-slower-than -1",
        "CONFIG SET requirepass hidden",
    ] {
        assert!(client.run(line).is_ok(), "{line}");
    }
}

/// Adds a node. With a database whose reads one replica answers, its moves wait for the node that is down.
fn plan_moves(cluster: &mut Cluster, client: &mut Connection) {
    assert!(client.call(&["CONFIG", "SET", "requirepass", ""]).is_ok());
    let epoch = client.run("COTERIE.POLICY SET 1 write_quorum all read_quorum one");
    assert!(epoch.integer().is_some(), "{epoch}");
    cluster.add();
}

#[test]
fn a_person_sees_the_cluster_its_keys_and_its_troubles() {
    visit_page("sharded");
}

#[test]
fn a_person_sees_one_leader_in_the_default_layout() {
    visit_page("auto");
}

fn visit_page(layout: &str) {
    let mut visit = Command::new("node");
    visit.arg(workshop().join("visit.js"));
    let (mut cluster, sites) = cluster(layout, 256);
    visit.args([&format!("http://127.0.0.1:{}/", sites[0].port), "hidden"]);
    visit.arg(layout);
    let (mut client, reader) = (cluster.client(0), cluster.client(0));
    prepare(&mut client);
    let has_ended = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _ending = Ending(&has_ended);
        scope.spawn(|| keep_reading(reader, &has_ended));
        run_script(&mut visit, |line| {
            match line {
                "kill another" => cluster.kill(2),
                "plan moves" => plan_moves(&mut cluster, &mut client),
                "kill this one" => cluster.kill(0),
                _ => return false,
            }
            true
        });
    });
}
