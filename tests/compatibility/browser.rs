//! The console in Chromium, and all JavaScript under a linter and a type checker. `browser/` pins the packages, which are
//! installed below `target/` at the first run.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, OnceLock};

use coterie_harness::install::{install_once, run};
use coterie_harness::site::cluster;
use coterie_harness::{Authority, Cluster, Connection, Link, Setup, built, free_port};

use crate::clients::packages::{node_packages, run_script};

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

const PASSWORD: &str = "hidden";

/// Adds a node. With a database whose reads one replica answers, its moves wait for the node that is down.
fn plan_moves(cluster: &mut Cluster, client: &mut Connection) {
    assert!(client.call(&["CONFIG", "SET", "requirepass", ""]).is_ok());
    let epoch = client.run("COTERIE.POLICY SET 1 write_quorum all read_quorum one");
    assert!(epoch.integer().is_some(), "{epoch}");
    cluster.add();
}

fn back_up(cluster: &Cluster, node: usize) {
    let folder = tempfile::tempdir().expect("a folder");
    let mut backup = Command::new(built("coterie-ctl"));
    backup.arg("backup").arg(folder.path());
    backup.args(["--address", &cluster.address(node).to_string()]);
    run(backup.env("COTERIE_CTL_PASSWORD", PASSWORD), "a backup");
}

/// Two browsers with their nodes would overload two cores.
static TURN: Mutex<()> = Mutex::new(());

/// Returns the command that runs a script of `browser/`.
pub fn browser_script(name: &str) -> Command {
    let mut node = Command::new("node");
    node.arg(workshop().join(name));
    node
}

/// Runs a script against the console of a follower among three nodes.
fn visit(script: &str, layout: &str) {
    let mut visit = browser_script(script);
    let _turn = TURN.lock();
    let (mut cluster, sites) = cluster(layout, 256);
    let leader = match layout {
        // All nodes lead, and new ones join through the first.
        "sharded" => 2,
        _ => {
            cluster.wait_for_layout("single");
            cluster.only_leader()
        }
    };
    let own = (leader + 1) % 3;
    let mut client = cluster.client(own);
    client.expect_ok(&format!("CONFIG SET requirepass {PASSWORD}"));
    let address = format!("http://127.0.0.1:{}/", sites[own].port);
    run_script(visit.args([&address, PASSWORD, layout]), |line| {
        match line {
            "kill the leader" => cluster.kill(leader),
            "kill this one" => cluster.kill(own),
            "plan moves" => plan_moves(&mut cluster, &mut client),
            "allow writes" => client.expect_ok("CONFIG SET console-writes yes"),
            "record a backup of 2020" => drop(client.run("COTERIE.BACKUP DONE 1600000000000")),
            "back up" => back_up(&cluster, own),
            _ => return false,
        }
        true
    });
}

#[test]
fn the_overview_shows_one_leader_and_its_failover() {
    visit("overview.js", "auto");
}

#[test]
fn the_overview_shows_partitions_and_their_moves() {
    visit("overview.js", "sharded");
}

#[test]
fn values_of_every_type_are_browsed_and_edited() {
    visit("data.js", "auto");
}

#[test]
fn commands_queries_and_requests_are_tried() {
    visit("tools.js", "auto");
}

#[test]
fn the_diagnosis_covers_all_nodes() {
    visit("diagnosis.js", "sharded");
}

#[test]
fn the_database_the_permissions_and_the_login_are_followed() {
    visit("session.js", "auto");
}

#[test]
fn the_tour_ends_with_a_failover() {
    visit("tour.js", "auto");
}

#[test]
fn a_standby_is_promoted_behind_client_certificates() {
    let mut visit = browser_script("standby.js");
    let _turn = TURN.lock();
    let (authority, port) = (Authority::new("ours"), free_port().to_string());
    let (node, user) = (authority.issue("node"), authority.issue("user"));
    let alone = || Setup::new(1, Link::Loopback).flag("partitions", "4");
    let console = [
        ("http-port", &*port),
        ("tls-http", "yes"),
        ("console-writes", "yes"),
    ];
    let flags = node.flags().into_iter().chain(console);
    let standby =
        Cluster::start(flags.fold(alone(), |setup, (name, value)| setup.flag(name, value)));
    let primary = Cluster::start(alone());
    standby.operate(0, &["region", "follow", &primary.address(0).to_string()]);
    let mut client = primary.client(0);
    client.expect_ok("SET city Oslo");
    assert_eq!(client.run("COTERIE.WAITREGION 60000").integer(), Some(1));
    let address = format!("https://127.0.0.1:{port}/");
    run_script(
        visit.args([&address, "", &user.certificate, &user.key]),
        |line| {
            let is_promotion = line == "promote it";
            if is_promotion {
                standby.operate(0, &["region", "promote"]);
            }
            is_promotion
        },
    );
}
