//! Certificates that are replaced while the server runs, and files that are unfit.

use std::fs;
use std::os::unix::fs::symlink;
use std::time::UNIX_EPOCH;

use coterie_harness::{Authority, Identity, Server, wait_until};
use rcgen::ExtendedKeyUsagePurpose::ServerAuth;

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
    let utf16 = authority.write(
        "utf16",
        &String::from_iter(key.chars().flat_map(|it| [it, '\0'])),
    );
    vec![
        (certificate, String::new(), "TLS needs 'tls-cert-file'"),
        (certificate, authority.path("missing"), "can't be read"),
        (certificate, authority.path(""), "not a regular file"),
        (certificate, good.key.clone(), "no complete certificate"),
        (certificate, utf16, "without a byte-order mark"),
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
    wait_for_log(&server, "its certificate; the previous certificates remain");
    assert!(Client::new(port, &user).is_shown(&before));
    fs::copy(&next.key, &own.key).expect("a copy");
    wait_for_log(&server, "the certificates were reloaded");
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

#[test]
fn files_are_read_as_editors_save_them_and_cat_joins_them() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let (own, guest) = (ours.issue("server"), theirs.issue("client"));
    let (server, port) = own.serve(&[]);
    let forms: [fn(&str) -> Vec<u8>; 6] = [
        |text| format!("\u{feff}{text}").into(),
        |text| text.trim_end().into(),
        |text| text.replace('\n', "\t\r\n  ").into(),
        |text| text.replace(" CERTIFICATE", " X509 CERTIFICATE").into(),
        |text| [b"subject=caf\xe9\n", text.as_bytes()].concat(),
        |text| {
            let units = [0xfeff].into_iter().chain(text.encode_utf16());
            units.flat_map(u16::to_le_bytes).collect()
        },
    ];
    for (index, form) in forms.into_iter().enumerate() {
        let save = |name: &str, parts: [&String; 2]| {
            let parts = parts.map(|path| form(&fs::read_to_string(path).expect("a file")));
            let path = ours.path(&format!("{name}-{index}"));
            fs::write(&path, parts.concat()).expect("a file");
            path
        };
        let pair = save("pair", [&own.certificate, &own.key]);
        let bundle = save("bundle", [&own.authority, &guest.authority]);
        server.connect().expect_ok(&format!(
            "CONFIG SET tls-cert-file {pair} tls-key-file {pair} tls-ca-cert-file {bundle}"
        ));
        for user in [&own, &guest] {
            let mut client = Client::open(port, &own.authority, Some(user));
            assert!(client.is_served(), "form {index}");
        }
    }
}

#[test]
fn info_tells_when_the_certificate_expires() {
    const START_OF_2120: u64 = 4_733_510_400;
    let left = || START_OF_2120 - UNIX_EPOCH.elapsed().expect("a clock").as_secs();
    let authority = Authority::new("ours");
    let (server, _) = authority.issue_for("server", 2020, 2120).serve(&[]);
    let before = left();
    let told = server.connect().info("tls_server_cert_expires_in_seconds");
    assert!((left()..=before).contains(&told), "{told}");
}

#[test]
fn a_renewal_that_other_nodes_would_refuse_is_not_put_in_force() {
    let authority = Authority::new("ours");
    let (own, user) = (authority.issue("node"), authority.issue("client"));
    let before = authority.path("before");
    fs::copy(&own.certificate, &before).expect("a copy");
    let (server, port) = own.serve(&[("tls-cluster", "yes")]);
    let info = || server.connect().run("INFO server").text();
    authority.issue_with("node", |it| it.extended_key_usages = vec![ServerAuth]);
    wait_for_log(&server, "with clientAuth");
    assert!(info().contains("tls_certificate_problem:") && info().contains("with clientAuth"));
    let refusal = server.connect().run("CONFIG SET tls-auth-clients yes");
    assert!(refusal.text().contains("with clientAuth"), "{refusal}");
    assert!(Client::new(port, &user).is_shown(&before));

    let connect_as = |Identity {
                          certificate, key, ..
                      }: &Identity| {
        let line =
            format!("CONFIG SET tls-client-cert-file {certificate} tls-client-key-file {key}");
        server.connect().expect_ok(&line);
    };
    connect_as(&user);
    assert!(Client::new(port, &user).is_shown(&own.certificate));
    assert!(!info().contains("tls_certificate_problem"));

    // Other nodes may trust a CA that this one does not, so this is only a warning.
    let foreign = Authority::new("theirs");
    connect_as(&foreign.issue("node"));
    assert!(info().contains("'tls-client-cert-file', which is not signed by"));
}
