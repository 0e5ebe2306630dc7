//! Certificates that are replaced while the server runs, and files that are unfit.

use std::fs;
use std::os::unix::fs::symlink;

use coterie_harness::{Authority, Identity, Server, wait_until};

use super::client::Client;
use super::wait_for_log;

/// Returns settings that spoil a good identity, each with words of the message about it.
fn unfit(authority: &Authority, good: &Identity) -> Vec<(&'static str, String, &'static str)> {
    let key = fs::read_to_string(&good.key).expect("the key");
    let (certificate, authorities) = ("tls-cert-file", "tls-ca-cert-file");
    let damaged = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    let damaged = authority.write("damaged", damaged);
    let expired = authority.issue_for("old", 2020, 2021).certificate;
    let early = authority.issue_for("early", 2119, 2120).certificate;
    let one_line = authority.write("one-line", &key.replace(['\r', '\n'], ""));
    vec![
        (certificate, String::new(), "TLS needs 'tls-cert-file'"),
        (certificate, authority.path("missing"), "can't be read"),
        (certificate, authority.path(""), "no regular file"),
        (certificate, good.key.clone(), "no whole certificate"),
        (certificate, damaged.clone(), "damaged"),
        (certificate, expired, "has expired"),
        (certificate, early, "not valid yet"),
        ("tls-key-file", authority.issue("other").key, "not belong"),
        ("tls-key-file", one_line, "no private key"),
        ("tls-key-file", format!(" {key}"), "not its content"),
        (authorities, String::new(), "TLS needs 'tls-ca-cert-file'"),
        (authorities, damaged, "damaged"),
    ]
}

fn assert_says(message: &str, (setting, words): (&str, &str), good: &Identity) {
    assert!(message.contains(setting), "{setting}: {message}");
    assert!(message.contains(words), "{words}: {message}");
    let key = fs::read_to_string(&good.key).expect("the key");
    assert!(key.lines().all(|line| !message.contains(line)), "{message}");
}

#[test]
fn unfit_files_stop_the_start() {
    let authority = Authority::new("ours");
    let good = authority.issue("server");
    for (setting, value, words) in unfit(&authority, &good) {
        let log = good.try_serve(&[(setting, &value)]).err().expect(words);
        assert_says(&log, (setting, words), &good);
    }
}

#[test]
fn no_authority_is_needed_if_clients_show_no_certificates() {
    let authority = Authority::new("ours");
    let own = authority.issue("server");
    let (_server, port) = own.serve(&[("tls-ca-cert-file", ""), ("tls-auth-clients", "no")]);
    assert!(Client::open(port, &own.authority, None).is_served());
}

#[test]
fn config_set_takes_good_files_and_refuses_unfit_ones() {
    let authority = Authority::new("ours");
    let (first, user) = (authority.issue("first"), authority.issue("client"));
    let (_server, port) = first.serve(&[]);
    let mut early = Client::new(port, &user);
    for (setting, value, words) in unfit(&authority, &first) {
        let reply = early.run(&format!("CONFIG SET hz 77 {setting} {value:?}"));
        assert!(reply.is_error("ERR CONFIG SET failed"), "{reply}");
        assert_says(&reply.text(), (setting, words), &first);
    }
    assert_eq!(early.run("CONFIG GET hz").items()[1].text(), "10");
    assert!(Client::new(port, &user).is_shown(&first.certificate));

    let set = |to: &Identity| {
        let (certificate, key) = (&to.certificate, &to.key);
        format!("CONFIG SET tls-cert-file {certificate} tls-key-file {key}")
    };
    let second = authority.issue("second");
    assert!(early.run(&set(&second)).is_ok());
    assert!(Client::new(port, &user).is_shown(&second.certificate));
    assert!(early.is_shown(&first.certificate), "it stays connected");

    early.run("MULTI");
    early.run(&set(&first));
    assert!(early.run("EXEC").items()[0].is_ok());
    assert!(Client::new(port, &user).is_shown(&first.certificate));
}

#[test]
fn without_tls_its_files_are_not_read() {
    let server = Server::subject();
    let line = "CONFIG SET tls-cert-file missing tls-port 0 tls-cluster no";
    assert!(server.connect().run(line).is_ok());
}

#[test]
fn files_that_are_overwritten_are_read_again_once_they_fit() {
    let authority = Authority::new("ours");
    let (own, user) = (authority.issue("server"), authority.issue("client"));
    let before = authority.path("before");
    fs::copy(&own.certificate, &before).expect("a copy");
    let (server, port) = own.serve(&[]);
    let next = authority.issue("next");
    fs::copy(&next.certificate, &own.certificate).expect("a copy");
    wait_for_log(
        &server,
        "'tls-cert-file'; the certificates that were read before stay",
    );
    assert!(Client::new(port, &user).is_shown(&before));
    fs::copy(&next.key, &own.key).expect("a copy");
    wait_for_log(&server, "the certificates were read again");
    assert!(Client::new(port, &user).is_shown(&next.certificate));
}

/// Kubernetes replaces a secret's files by turning a link to their directory.
#[test]
fn a_link_that_is_turned_replaces_the_authority_too() {
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| directory.path().join(name).display().to_string();
    let turn_to = |authority: &Authority| {
        authority.issue("tls");
        symlink(authority.path(""), path("next")).expect("a link");
        fs::rename(path("next"), path("data")).expect("it replaces the other");
    };
    turn_to(&old);
    let mounted = Identity {
        certificate: path("data/tls.crt"),
        key: path("data/tls.key"),
        authority: path("data/ca.crt"),
    };
    let (_server, port) = mounted.serve(&[]);
    let (former, user) = (old.issue("client"), new.issue("client"));
    assert!(Client::new(port, &former).is_served());
    turn_to(&new);
    wait_until("it is renewed", || Client::new(port, &user).is_served());
    assert!(!Client::open(port, &user.authority, Some(&former)).is_served());
}
