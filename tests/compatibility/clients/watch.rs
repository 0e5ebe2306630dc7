//! The examples of `docs/guides/watch.md`, with redis-cli, curl, grpcurl and redis-py.

use std::fs::{self, File};

use coterie_harness::install::run;
use coterie_harness::pages::{blocks, text};
use coterie_harness::{api, built, command, repository, wait_until};

use super::grpc::grpcurl;
use super::packages::python;
use crate::http_api::fits;

#[test]
fn the_examples_of_the_guide() {
    let (server, api) = api::server(&[]);
    let directory = tempfile::tempdir().unwrap();
    let output = directory.path().join("output");
    let page = text(&repository().join("docs/guides/watch.md"))
        .replace("localhost:8080", &format!("localhost:{}", api.port))
        .replace("port=6379", &format!("port={}", server.port()))
        .replace("$ redis-cli", &format!("$ redis-cli -p {}", server.port()))
        .replace("$ coterie-ctl", r#"$ "$CTL""#)
        .replace("$ grpcurl", r#"$ "$GRPCURL""#);
    for example in blocks(&page, "console").chunk_by(|_, next| !next.starts_with("$ ")) {
        let (line, shown) = (&example[0][2..], &example[1..]);
        let mut child = command("sh")
            .args(["-c", &format!("exec {line}")])
            .current_dir(directory.path())
            .env(
                "COTERIE_CTL_ADDRESS",
                format!("127.0.0.1:{}", server.port()),
            )
            .env("CTL", built("coterie-ctl"))
            .env("GRPCURL", grpcurl())
            .env("no_proxy", "localhost")
            .stdout(File::create(&output).unwrap())
            .spawn()
            .unwrap();
        // Streams never end by themselves.
        let printed = || fs::read_to_string(&output).unwrap();
        wait_until(line, || {
            printed().matches('\n').count() >= shown.len().max(1)
                || child.try_wait().unwrap().is_some()
        });
        child.kill().unwrap();
        child.wait().unwrap();
        let printed = Vec::from_iter(printed().lines().take(shown.len().max(1))).join("\n");
        assert!(
            fits(&printed, &shown.join("\n")),
            "{line}\nprints\n{printed}"
        );
    }
    let program = blocks(&page, "python").join("\n");
    run(
        command(python()).args(["-c", &program]),
        "the example must succeed",
    );
    assert_eq!(server.connect().run("GET user:2").text(), "Ada");
}
