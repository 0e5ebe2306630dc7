//! Runs the commands of `docs/guides/disaster-recovery.md`, between servers with TLS and a password.

use coterie_harness::pages::{blocks, text};
use coterie_harness::{Authority, Cluster, Connection, Server, repository, wait_until};

use super::status_of;

const PASSWORD: &str = "open-sesame";

fn logged_in(server: &Server) -> Connection {
    let mut client = server.connect();
    client.expect_ok(&format!("AUTH {PASSWORD}"));
    client
}

#[test]
fn the_commands_of_the_guide_work() {
    let authority = Authority::new("regions");
    let identity = authority.issue("node");
    let flags = [
        ("partitions", "4"),
        ("tls-replication", "yes"),
        ("requirepass", PASSWORD),
    ];
    let [(mut east, east_port), (west, west_port)] = [(); 2].map(|()| identity.serve(&flags));
    let page = text(&repository().join("docs/guides/disaster-recovery.md"));
    let mut lines = blocks(&page, "sh").into_iter();
    let mut run = |expected: &str| {
        let line = lines.next().expect("another command");
        let line = line.replace("east:6379", &format!("127.0.0.1:{east_port}"));
        let line = line.replace("west:6379", &format!("127.0.0.1:{west_port}"));
        let mut command = Cluster::ctl_command();
        command
            .args(line.split(' ').skip(1))
            .env("COTERIE_CTL_PASSWORD", PASSWORD);
        command.args([
            "--tls",
            "--cacert",
            &identity.authority,
            "--cert",
            &identity.certificate,
            "--key",
            &identity.key,
        ]);
        let output = command.output().expect("coterie-ctl runs");
        let printed = String::from_utf8_lossy(&output.stdout);
        assert!(
            output.status.success() && printed.contains(expected),
            "{line}: {output:?}"
        );
    };
    let mut at_west = logged_in(&west);
    at_west.expect_ok("CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 10000");
    logged_in(&east).expect_ok("SET first 1");

    run("The copy is complete.");
    let slow_log = at_west.run("SLOWLOG GET -1").to_string();
    assert!(
        slow_log.contains("FOLLOW") && !slow_log.contains(PASSWORD),
        "{slow_log}"
    );
    wait_until("the primary reaches the standby", || {
        status_of(&mut logged_in(&east), "error") == "(nil)"
            && status_of(&mut logged_in(&east), "lag-ms") != "(nil)"
            && status_of(&mut at_west, "peer-error") == "(nil)"
    });
    run("standby");
    run("is now the primary, in generation 2");
    at_west.expect_ok("SET second 2");
    run("is now the primary, in generation 3");
    run("remains the standby");
    assert_eq!(logged_in(&east).run("COTERIE.WAITREGION 0").text(), "1");

    east.kill();
    run("may be missing");
    at_west.expect_ok("SET third 3");
    east.restart();
    let mut at_east = logged_in(&east);
    wait_until("the old primary is fenced", || {
        status_of(&mut at_east, "role") == "fenced"
    });
    assert!(at_east.run("SET late 1").is_error("READONLY"));
    run("The copy is complete.");
    run("is now the primary, in generation 5");
    assert_eq!(at_east.run("EXISTS first second third").text(), "3");

    run("accepts writes");
    for client in [&mut at_east, &mut at_west] {
        assert_eq!(status_of(client, "role"), "none");
        assert_eq!(client.run("INCR third").text(), "4");
    }
    assert_eq!(lines.next(), None);
    assert!(!(east.log_tail() + &west.log_tail()).contains(PASSWORD));
}

#[test]
fn a_primary_needs_a_certificate_from_a_trusted_authority() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let flags = [("partitions", "4"), ("tls-replication", "yes")];
    let (standby, _) = ours.issue("standby").serve(&flags);
    let (primary, port) = theirs.issue("stranger").serve(&flags);
    let line = format!(
        "region follow 127.0.0.1:{port} --address 127.0.0.1:{}",
        standby.port()
    );
    let output = Cluster::ctl_command()
        .args(line.split(' '))
        .output()
        .unwrap();
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(
        message.contains("can't connect") && message.contains("certificate"),
        "{output:?}"
    );
    assert_eq!(status_of(&mut primary.connect(), "role"), "none");
}
