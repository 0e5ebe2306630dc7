//! Upstash's clients and rate limiters against a cluster, and the examples of `docs/guides/upstash.md`.

use std::process::Command;

use coterie_harness::install::run;
use coterie_harness::pages::{blocks, text};
use coterie_harness::{Link, Setup, api, repository, wait_until};

use super::packages::{node_script, python_script, run_script};

#[test]
fn clients_and_rate_limiters_work_with_one_leader() {
    use_every_node("single");
}

#[test]
fn clients_and_rate_limiters_work_with_several_leaders() {
    use_every_node("sharded");
}

fn use_every_node(layout: &str) {
    let (cluster, apis) = api::cluster(Setup::new(3, Link::Loopback).flag("layout", layout));
    cluster
        .client(0)
        .expect_ok("ACL SETUSER app on >secret ~* &* +@all");
    wait_until("all nodes know the user", || {
        apis.iter()
            .all(|api| api.as_user("app", "secret").post("/", r#"["PING"]"#).status == 200)
    });
    for mut script in [node_script("upstash.mjs"), python_script("upstash.py")] {
        script
            .arg("app:secret")
            .args(apis.iter().map(api::Api::url));
        run_script(script.env("no_proxy", "*").env("LAYOUT", layout), |_| false);
    }
}

#[test]
fn the_examples_of_the_guide_work_as_typed() {
    let (_server, api) = api::server(&[("requirepass", "secret")]);
    let lines = blocks(
        &text(&repository().join("docs/guides/upstash.md")),
        "console",
    );
    assert!(lines.len() >= 6);
    for example in lines.chunks(2) {
        let command = example[0]
            .trim_start_matches("$ ")
            .replace("8080", &api.port.to_string());
        let output = run(
            Command::new("sh")
                .args(["-c", &command])
                .env("no_proxy", "*"),
            "curl is needed",
        );
        assert_eq!(String::from_utf8_lossy(&output.stdout), example[1]);
    }
}
