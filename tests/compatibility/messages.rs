//! Messages of the server and of `coterie-ctl` that only a Redis at the other end can cause.

use coterie_harness::process::failure;
use coterie_harness::{Authority, Cluster, Options, Program, Server, free_port};

#[test]
fn who_is_asked_to_let_a_node_join_is_named() {
    let redis = Server::oracle();
    let join = |port: u16| {
        failure(
            &format!("--port {{port}} --dir data --join 127.0.0.1:{port}"),
            &[],
        )
    };
    let said = join(redis.port());
    assert!(
        said.contains("redis-server 7") && said.contains("not a Coterie node"),
        "{said}"
    );
}

/// Coterie itself does not start with an expired certificate.
#[test]
fn an_expired_certificate_of_a_node_is_explained() {
    let (authority, port) = (Authority::new("ours"), free_port());
    let expired = authority.issue_for("node", 2001, 2002);
    let options = Options::new(Program::Oracle).flag("tls-port", &port.to_string());
    let files = expired.flags().into_iter();
    let _server = Server::start(files.fold(options, |all, (name, path)| all.flag(name, path)));
    let mut doctor = Cluster::ctl_command();
    doctor.args([
        "doctor",
        "--tls",
        "--cacert",
        &expired.authority,
        "--address",
    ]);
    let output = doctor
        .arg(format!("127.0.0.1:{port}"))
        .output()
        .expect("it runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        said.contains("the node's certificate has expired"),
        "{said}"
    );
    assert_eq!(output.status.code(), Some(1));
}
