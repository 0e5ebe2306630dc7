//! Certificates as `openssl` makes them either work, or the log names a remedy that works.

use std::process::Command;

use coterie_harness::install::run;
use coterie_harness::{Identity, wait_until};
use tempfile::TempDir;

const NEW_KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
const VERSION_3: &str = "-extfile <(echo basicConstraints=CA:FALSE)";
const NO_CA: &str = "-addext basicConstraints=CA:FALSE";

struct Folder(TempDir);

impl Folder {
    fn new() -> Folder {
        Folder(tempfile::tempdir().expect("a directory"))
    }

    fn make(&self, name: &str, issuer: &str, options: &str) -> Identity {
        let line = format!(
            "openssl req {NEW_KEY} -subj /CN={name} -keyout {name}.key {options} -out {name}.crt"
        );
        run(
            Command::new("bash")
                .args(["-c", &line])
                .current_dir(&self.0),
            "install openssl",
        );
        let folder = self.0.path().display();
        Identity {
            certificate: format!("{folder}/{name}.crt"),
            key: format!("{folder}/{name}.key"),
            authority: format!("{folder}/{issuer}.crt"),
        }
    }

    fn self_signed(&self, name: &str, options: &str) -> Identity {
        self.make(name, name, &format!("-x509 {options}"))
    }

    fn signed(&self, name: &str, options: &str) -> Identity {
        let sign = format!("| openssl x509 -req -CA ca.crt -CAkey ca.key {options}");
        self.make(name, "ca", &sign)
    }

    /// From version 3.2 on, OpenSSL makes one only with an option that earlier versions lack.
    fn version_1(&self) -> Identity {
        let option = "$(openssl req -help 2>&1 | grep -om1 -e -x509v1)";
        let sign = format!("-config /dev/null -CA ca.crt -CAkey ca.key {option}");
        self.make("old", "ca", &sign)
    }
}

fn is_served(port: u16, user: &Identity) -> bool {
    let output = Command::new("redis-cli")
        .args([
            "--tls",
            "-p",
            &port.to_string(),
            "--cacert",
            &user.authority,
        ])
        .args(["--cert", &user.certificate, "--key", &user.key, "PING"])
        .output();
    output.expect("redis-cli").stdout == b"PONG\n"
}

fn assert_refused(own: &Identity, user: &Identity, remedy: &str) {
    let (server, port) = own.serve(&[]);
    assert!(!is_served(port, user), "{remedy}");
    wait_until(remedy, || server.log_tail().contains(remedy));
}

#[test]
fn a_server_may_have_version_1_and_clients_are_told_what_to_change() {
    let folder = Folder::new();
    folder.self_signed("ca", "");
    let (old, good) = (folder.version_1(), folder.signed("good", VERSION_3));
    let (_server, port) = old.serve(&[]);
    assert!(is_served(port, &good));
    let mismatch = old.try_serve(&[("tls-key-file", &good.key)]).err();
    assert!(mismatch.expect("no start").contains("does not belong"));

    assert_refused(&good, &old, VERSION_3);
    let for_servers = folder.signed("web", "-extfile <(echo extendedKeyUsage=serverAuth)");
    assert_refused(&good, &for_servers, "with clientAuth");
    let long = folder.signed("long", &format!("-sha512 {VERSION_3}"));
    assert!(is_served(port, &long));
    let unusual = folder.signed("unusual", &format!("-sha224 {VERSION_3}"));
    assert_refused(&good, &unusual, "-sha256");
}

#[test]
fn one_self_signed_certificate_serves_all_unless_it_is_a_ca() {
    let folder = Folder::new();
    let authority = folder.self_signed("ca", "");
    assert_refused(&authority, &authority, NO_CA);
    let shared = folder.self_signed("shared", NO_CA);
    let (_server, port) = shared.serve(&[]);
    assert!(is_served(port, &shared));
}
