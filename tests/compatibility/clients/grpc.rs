//! grpcurl and a generated Python client: the examples of `docs/guides/grpc.md`, calls over TLS, and a list of nodes.

use std::path::Path;
use std::process::Command;

use coterie_harness::install::{from_conda, run};
use coterie_harness::pages::{blocks, text};
use coterie_harness::{Authority, Link, Setup, api, repository, wait_until};

use super::packages::{python, python_script, run_script};

pub fn grpcurl() -> String {
    from_conda("COTERIE_TEST_GRPCURL", "grpcurl", "1.9.3")
}

fn output(command: &mut Command) -> String {
    let output = run(
        command.env("no_proxy", "localhost"),
        "the call must succeed",
    );
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn grpcurl_and_python() {
    let directory = tempfile::tempdir().unwrap();
    let description = repository().join("grpc/proto/coterie.proto");
    std::fs::copy(description, directory.path().join("coterie.proto")).unwrap();
    follow_the_guide(directory.path());
    call_over_tls(directory.path());
    survive_a_kill(directory.path());
}

/// Leaves the generated client in the directory.
fn follow_the_guide(directory: &Path) {
    let (server, api) = api::server(&[]);
    let page = text(&repository().join("docs/guides/grpc.md"))
        .replace("localhost:8080", &format!("localhost:{}", api.port))
        .replace("-p 6379", &format!("-p {}", server.port()))
        .replace("$ grpcurl", r#"$ "$GRPCURL""#)
        .replace("$ python", r#"$ "$PYTHON""#);
    let lines = blocks(&page, "console");
    for example in lines.chunk_by(|_, next| !next.starts_with("$ ")) {
        let mut shell = Command::new("sh");
        shell.args(["-c", &example[0][2..]]).current_dir(directory);
        let printed = output(shell.env("GRPCURL", grpcurl()).env("PYTHON", python()));
        assert_eq!(
            printed.trim_end(),
            example[1..].join("\n"),
            "{}",
            example[0]
        );
    }
    let program = blocks(&page, "python").join("\n");
    output(
        Command::new(python())
            .args(["-c", &program])
            .current_dir(directory),
    );
    assert_eq!(server.connect().run("HLEN cart_7").integer(), Some(3));
}

fn call_over_tls(generated: &Path) {
    let authority = Authority::new("ours");
    let (own, user) = (authority.issue("server"), authority.issue("client"));
    let flags = [("tls-api", "yes"), ("api-max-body-size", "1mb")];
    let (server, api) = api::server(&[&own.flags()[..], &flags[..]].concat());
    server.connect().expect_ok("CONFIG SET requirepass secret");
    let address = format!("localhost:{}", api.port);

    let mut script = python_script("grpc_client.py");
    script.args([&address, &user.authority, &user.key, &user.certificate]);
    run_script(
        script
            .env("PYTHONPATH", generated)
            .env("no_proxy", "localhost"),
        |_| false,
    );

    let mut call = Command::new(grpcurl());
    call.args([
        "-cacert",
        &user.authority,
        "-cert",
        &user.certificate,
        "-key",
        &user.key,
    ]);
    call.args([
        "-rpc-header",
        "authorization: Bearer default:secret",
        &address,
        "coterie.v1.Coterie/Metadata",
    ]);
    assert!(output(&mut call).contains(&format!("127.0.0.1:{}", server.port())));
}

fn survive_a_kill(generated: &Path) {
    let (mut cluster, apis) = api::cluster(Setup::new(3, Link::Loopback));
    let addresses = Vec::from_iter(apis.iter().map(|it| format!("127.0.0.1:{}", it.port)));
    let mut script = python_script("grpc_nodes.py");
    script.arg(addresses.join(",")).env("PYTHONPATH", generated);
    run_script(script.env("no_proxy", "*"), |line| {
        let Some(id) = line.strip_prefix("kill ") else {
            return false;
        };
        let node = (0..3).find(|it| cluster.node_id(*it) == id).unwrap();
        cluster.kill(node);
        wait_until("a leader", || {
            cluster.client((node + 1) % 3).run("SET probe 1").is_ok()
        });
        true
    });
}
