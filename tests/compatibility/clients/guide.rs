//! The Python and JavaScript programs of `docs/guides/clients.md` and `docs/guides/recipes.md`, while their node is killed.

use std::process::Command;

use coterie_harness::pages::{blocks, text};
use coterie_harness::{Cluster, Link, Setup, repository, wait_until};

use super::packages::{node_packages, python_script, run_script};
use crate::tutorial::with_ports;

/// Keeps the JavaScript program going after its last command.
const AFTER_A_KILL: &str = r#"
console.log("kill");
await new Promise((resolve) => process.stdin.once("data", resolve));
await db.set("greeting", `${await db.get("greeting")} again`);
process.stdout.write("done\n", () => process.exit(0));
"#;

fn code(guide: &str, language: &str) -> String {
    let page = text(&repository().join("docs/guides").join(guide));
    blocks(&page, language).join("\n")
}

/// Runs the connection code of a language, which prints `kill` to have the leader killed.
fn survives_a_kill(language: &str, script: impl FnOnce(String) -> Command) {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", "auto"));
    let leader = cluster.only_leader();
    let other = (leader + 1) % 3;
    let ports = [0, 1, 2].map(|node| cluster.address(node).port());
    let program = with_ports(&code("clients.md", language), ports);
    let mut greeted = false;
    run_script(&mut script(program), |line| {
        greeted |= line == "hello";
        if line == "kill" {
            cluster.kill(leader);
            // On a busy machine, the election could outlast the retries.
            wait_until("a new leader", || {
                cluster.client(other).run("SET probe 1").is_ok()
            });
        }
        line == "kill"
    });
    assert!(greeted && !cluster.is_running(leader));
    let greeting = cluster.client(other).run("GET greeting");
    assert_eq!(greeting.text(), "hello again");
}

#[test]
fn python_and_the_recipes() {
    survives_a_kill("python", |program| {
        let mut script = python_script("guide.py");
        script.args([program, code("recipes.md", "python")]);
        script.arg(code("recipes.md", "sql"));
        script
    });
}

#[test]
fn javascript() {
    survives_a_kill("js", |program| {
        let mut node = Command::new("node");
        node.args(["--input-type=module", "--eval"]);
        node.arg(program.replace("db.disconnect();", AFTER_A_KILL));
        node.current_dir(node_packages());
        node
    });
}
