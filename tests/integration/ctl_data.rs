//! `coterie-ctl get`, `set`, `del` and `list` against real processes.

use std::process::{Command, Output};

use coterie_harness::pages::{blocks, text};
use coterie_harness::{Authority, Cluster, Link, Server, Setup, built, repository, wait_until};

/// Runs the program with time limits that a busy machine does not reach, unless the arguments have their own.
const PATIENT: &str = r#"ctl() {
    case "$*" in *--timeout*) ;; *) set -- "$@" --timeout 60 ;; esac
    case "$*" in *--retry-for*) ;; *) set -- "$@" --retry-for 60 ;; esac
    "$0" "$@"
}"#;

/// Runs a shell command in which `coterie-ctl` connects to these addresses.
fn shell(addresses: &str, line: &str) -> Output {
    let script = format!("{PATIENT}; {}", line.replace("coterie-ctl", "ctl"));
    let mut command = Command::new("sh");
    command.args(["-c", &script]).arg(built("coterie-ctl"));
    command
        .env("COTERIE_CTL_ADDRESS", addresses)
        .output()
        .unwrap()
}

fn printed(addresses: &str, line: &str) -> String {
    let output = shell(addresses, line);
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn assert_fails(addresses: &str, line: &str, code: i32, words: &str) {
    let output = shell(addresses, line);
    assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
    let is_explained = String::from_utf8_lossy(&output.stderr).contains(words);
    assert!(
        is_explained && output.stdout.is_empty(),
        "{line}: {output:?}"
    );
}

#[test]
fn the_examples_of_the_guide() {
    let server = Server::subject();
    let address = format!("127.0.0.1:{}", server.port());
    let lines = blocks(&text(&repository().join("docs/guides/shell.md")), "console");
    assert!(lines.len() > 10);
    for example in lines.chunk_by(|_, next| !next.starts_with("$ ")) {
        let nodes = "10.0.0.1:6379,10.0.0.2:6379";
        let line = example[0][2..].replace(nodes, &format!("{address},{address}"));
        let output = printed(&address, &format!("exec 2>&1; {line}"));
        assert_eq!(output.trim_end(), example[1..].join("\n"), "{line}");
    }
}

#[test]
fn users_tls_bytes_and_errors() {
    let authority = Authority::new("ours");
    let (server, port) = authority.issue("node").serve(&[("tls-auth-clients", "no")]);
    let (mut admin, address) = (server.connect(), format!("127.0.0.1:{port}"));
    admin.expect_ok("ACL SETUSER alice on >pw ~a* +get +set +del +scan +select");
    let ca = authority.path("ca.crt");
    let ctl = |words: &str| {
        format!("coterie-ctl {words} --tls --cacert '{ca}' --user alice --password pw")
    };

    let (file, value) = (
        authority.path("value"),
        Vec::from_iter(0..=u8::MAX).repeat(4096),
    );
    std::fs::write(&file, &value).unwrap();
    printed(
        &address,
        &ctl(&format!(
            r"set --escaped 'a*\x00\xff' -n 3 --ttl 900 <'{file}'"
        )),
    );
    assert!(shell(&address, &ctl(r"get --escaped 'a*\x00\xff' -n 3")).stdout == value);
    admin.expect_ok("SELECT 3");
    let ttl = admin.call(&[&b"TTL"[..], b"a*\x00\xff"]).integer().unwrap();
    assert!((1..=900).contains(&ttl), "{ttl}");
    admin.run("RPUSH a-list x");
    assert_eq!(printed(&address, &ctl("list 'a*' -n 3")), "a*\\x00\\xff\n");

    for (line, code, words) in [
        (ctl("get a-list"), 4, "does not exist"),
        (ctl("get a-list -n 3"), 1, "WRONGTYPE"),
        (ctl("get a -n 9999"), 1, "out of range"),
        (ctl("set b -1"), 1, "NOPERM"),
        (ctl("get a") + "-wrong", 1, "WRONGPASS"),
        (ctl("set a 1 --ttl 0"), 2, "number of seconds"),
        (ctl(r"del --escaped 'a\'"), 1, "backslash"),
        ("coterie-ctl get a --retry-for 0".to_owned(), 1, "needs TLS"),
    ] {
        assert_fails(&address, &line, code, words);
    }
}

#[test]
fn failed_nodes_are_passed_over_but_no_write_is_repeated() {
    let setup = Setup::new(3, Link::Loopback).flag("layout", "single");
    let mut cluster = Cluster::start(setup.flag("redirect", "moved"));
    let leader = cluster.only_leader();
    let [first, second, third] = [0, 1, 2].map(|it| cluster.address((leader + it) % 3).to_string());
    let (all, mut admin) = (format!("{first},{second},{third}"), cluster.client(leader));
    let sets = (0..2500).map(|key| vec!["SET".to_owned(), key.to_string(), "old".to_owned()]);
    admin.pipeline(&Vec::from_iter(sets));
    assert_eq!(printed(&second, "coterie-ctl list").lines().count(), 2500);

    assert_eq!(printed(&third, "coterie-ctl del 1 2 none"), "2\n");

    // A read, which is repeated if the other node misses the short limit too.
    cluster.stop((leader + 1) % 3);
    assert_eq!(
        printed(
            &format!("{second},{third}"),
            "coterie-ctl get 0 --timeout 1"
        ),
        "old"
    );
    cluster.cont((leader + 1) % 3);

    admin.expect_ok("CLIENT PAUSE 600000 WRITE");
    let unknown = format!("not repeated: {first}");
    std::thread::scope(|scope| {
        scope.spawn(|| assert_fails(&all, "coterie-ctl set 0 new", 5, &unknown));
        wait_until("the leader holds the write", || {
            let clients = admin.run("CLIENT LIST").text();
            clients.lines().any(|it| !it.contains(" multi-mem=0 "))
        });
        cluster.kill(leader);
    });
    assert_eq!(printed(&all, "coterie-ctl get 0"), "old");
    assert_eq!(printed(&all, "coterie-ctl set 0 new"), "OK\n");
    assert_fails(
        &first,
        "coterie-ctl del 0 --retry-for 0",
        1,
        "nothing was changed",
    );
}
