//! A certificate authority for one test, and servers with its certificates.

use std::fs;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose,
    date_time_ymd,
};
use tempfile::TempDir;

use super::ports::free_port;
use super::server::{Options, Program, Server};

/// An authority; dropping it removes all files that it has issued.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    directory: TempDir,
}

/// The paths of a certificate, of its key, and of the authority that its holder trusts.
#[derive(Clone)]
pub struct Identity {
    pub certificate: String,
    pub key: String,
    pub authority: String,
}

impl Authority {
    pub fn new(name: &str) -> Self {
        Self::with(name, |_| {})
    }

    /// As [`new`](Self::new), after a change to its certificate's fields.
    pub fn with(name: &str, change: impl FnOnce(&mut CertificateParams)) -> Self {
        let mut fields = CertificateParams::default();
        fields.distinguished_name.push(DnType::CommonName, name);
        fields.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        fields.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        change(&mut fields);
        let key = KeyPair::generate().expect("a key");
        let authority = Self {
            issuer: CertifiedIssuer::self_signed(fields, key).expect("a certificate"),
            directory: tempfile::tempdir().expect("a temporary directory"),
        };
        authority.write("ca.crt", &authority.issuer.pem());
        authority
    }

    /// Issues a certificate for `localhost` and 127.0.0.1. It replaces the files of an earlier one with this name.
    pub fn issue(&self, name: &str) -> Identity {
        self.issue_for(name, 2020, 2120)
    }

    /// As [`issue`](Self::issue), valid from the start of one year to that of another.
    pub fn issue_for(&self, name: &str, from: i32, until: i32) -> Identity {
        self.issue_with(name, |fields| {
            fields.not_before = date_time_ymd(from, 1, 1);
            fields.not_after = date_time_ymd(until, 1, 1);
        })
    }

    /// As [`issue`](Self::issue), after a change to the certificate's fields.
    pub fn issue_with(&self, name: &str, change: impl FnOnce(&mut CertificateParams)) -> Identity {
        let hosts = ["localhost".to_owned(), "127.0.0.1".to_owned()];
        let mut fields = CertificateParams::new(hosts).expect("valid names");
        fields.distinguished_name.push(DnType::CommonName, name);
        change(&mut fields);
        // Python insists on it.
        fields.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate().expect("a key");
        let certificate = fields.signed_by(&key, &self.issuer).expect("a certificate");
        Identity {
            certificate: self.write(&format!("{name}.crt"), &certificate.pem()),
            key: self.write(&format!("{name}.key"), &key.serialize_pem()),
            authority: self.path("ca.crt"),
        }
    }

    /// Writes a file beside the certificates, and returns its path.
    pub fn write(&self, name: &str, text: &str) -> String {
        let path = self.path(name);
        fs::write(&path, text).expect("a file");
        path
    }

    /// Returns the path of a file beside the certificates.
    pub fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }
}

impl Identity {
    /// Returns the settings of a server with this identity.
    pub fn flags(&self) -> [(&'static str, &str); 3] {
        [
            ("tls-cert-file", &self.certificate),
            ("tls-key-file", &self.key),
            ("tls-ca-cert-file", &self.authority),
        ]
    }

    /// Starts a server with this identity and further flags. Returns it with its port for TLS.
    pub fn serve(&self, flags: &[(&str, &str)]) -> (Server, u16) {
        let started = self.try_serve(flags);
        started.unwrap_or_else(|log| panic!("the server didn't start:\n{log}"))
    }

    /// As [`serve`](Self::serve).
    ///
    /// # Errors
    /// The end of the log of a server that exited instead of answering.
    pub fn try_serve(&self, flags: &[(&str, &str)]) -> Result<(Server, u16), String> {
        let port = free_port();
        let mut options = Options::new(Program::Subject).flag("tls-port", &port.to_string());
        for (name, value) in self.flags().iter().chain(flags) {
            options = options.flag(name, value);
        }
        Ok((Server::try_start(options)?, port))
    }
}
