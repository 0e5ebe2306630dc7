//! The HTTP API with real tools: the `curl` commands of its guide, and Schemathesis on its OpenAPI description.

use std::process::Command;

use coterie_harness::install::run;
use coterie_harness::pages::{blocks, text};
use coterie_harness::{api, repository};

use crate::clients::packages::python;

/// Returns whether a text is what the guide shows, where `…` stands for anything.
pub fn fits(text: &str, shown: &str) -> bool {
    let Some((head, tail)) = shown.split_once('…') else {
        return text == shown;
    };
    text.strip_prefix(head).is_some_and(|rest| {
        (0..=rest.len())
            .filter_map(|at| rest.get(at..))
            .any(|rest| fits(rest, tail))
    })
}

#[test]
fn the_commands_of_the_guide_print_what_it_shows() {
    let (server, api) = api::server(&[]);
    let page = text(&repository().join("docs/guides/http.md"));
    let session = format!("\n{}", blocks(&page, "console").join("\n"));
    let steps = Vec::from_iter(session.split("\n$ ").skip(1));
    assert!(steps.len() > 12, "{steps:?}");
    for step in steps {
        let (command, shown) = step.rsplit_once('\n').expect("a line of output");
        let command = command
            .replace("localhost:8080", &format!("localhost:{}", api.port))
            .replace(
                "redis-cli",
                &format!("redis-cli --no-raw -p {}", server.port()),
            );
        let mut shell = Command::new("sh");
        shell.args(["-c", &command]).env("no_proxy", "*");
        let printed = run(&mut shell, "curl and redis-cli are needed").stdout;
        let printed = String::from_utf8_lossy(&printed);
        assert!(fits(printed.trim(), shown), "{step}\nprints\n{printed}");
    }
}

#[test]
fn schemathesis_finds_no_departure_from_the_description() {
    let (_server, api) = api::server(&[]);
    let echo = r#"{"name":"echo","script":"return {ARGV, next_item()}"}"#;
    api.post("/functions", echo).ok();
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut schemathesis = Command::new(python().with_file_name("schemathesis"));
    schemathesis
        .current_dir(directory.path())
        .env("no_proxy", "*")
        .arg("--config-file")
        .arg(repository().join("tests/compatibility/schemathesis.toml"))
        .args(["run", &format!("{}/openapi.json", api.url())]);
    run(
        &mut schemathesis,
        "the API must agree with crates/server/src/api/rest/openapi.json",
    );
}
