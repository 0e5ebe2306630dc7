//! Reads and checks the files with the certificate, its key, and the trusted authorities.

use std::path::{Path, PathBuf};

use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use rustls::{Error, RootCertStore, SupportedProtocolVersion};

use super::error::{CertificateError, Flaw};
use crate::config::{ClientCertificates, Config};

/// Largest file that is read, in bytes. A system's bundle of all public authorities is a twentieth of that.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// The settings that certificates are made from.
pub(super) struct Settings {
    certificate: Named,
    key: Named,
    authorities: Option<Named>,
    pub(super) client_certificates: ClientCertificates,
    pub(super) versions: Vec<&'static SupportedProtocolVersion>,
}

/// The files as they were at one time.
#[derive(PartialEq)]
pub(super) struct Contents {
    certificate: Content,
    key: Content,
    authorities: Option<Content>,
}

/// A file, and the setting that names it.
#[derive(Clone, PartialEq)]
struct Named {
    setting: &'static str,
    path: PathBuf,
}

#[derive(PartialEq)]
struct Content {
    file: Named,
    bytes: Vec<u8>,
}

impl Settings {
    pub(super) fn of(config: &Config) -> Result<Settings, CertificateError> {
        let needed = |setting, path: Option<&Path>| {
            Named::new(setting, path.ok_or(CertificateError::Unset(setting))?)
        };
        let certificate = needed("tls-cert-file", config.tls_cert_file.as_deref())?;
        let key = needed("tls-key-file", config.tls_key_file.as_deref())?;
        let checks_peers = config.tls_cluster || config.tls_auth_clients != ClientCertificates::No;
        let authorities = match &config.tls_ca_cert_file {
            Some(path) => Some(Named::new("tls-ca-cert-file", path)?),
            None if checks_peers => return Err(CertificateError::NoAuthority),
            None => None,
        };
        Ok(Settings {
            certificate,
            key,
            authorities,
            client_certificates: config.tls_auth_clients,
            versions: versions(&config.tls_protocols)?,
        })
    }

    pub(super) fn read(&self) -> Result<Contents, CertificateError> {
        Ok(Contents {
            certificate: self.certificate.read()?,
            key: self.key.read()?,
            authorities: self.authorities.as_ref().map(Named::read).transpose()?,
        })
    }
}

/// Reads `tls-protocols`.
fn versions(text: &str) -> Result<Vec<&'static SupportedProtocolVersion>, CertificateError> {
    if text.is_empty() {
        return Ok(vec![&TLS13, &TLS12]);
    }
    let mut versions = Vec::new();
    for word in text.split_ascii_whitespace() {
        match word.to_ascii_lowercase().as_str() {
            "tlsv1.2" => versions.push(&TLS12),
            "tlsv1.3" => versions.push(&TLS13),
            // Files written for Redis may list these beside the others.
            "tlsv1" | "tlsv1.1" => {}
            _ => return Err(CertificateError::Protocols),
        }
    }
    match versions.is_empty() {
        true => Err(CertificateError::Protocols),
        false => Ok(versions),
    }
}

/// Reads a certificate and its key, each with the option that names it.
pub(super) fn read_identity(
    [certificate, key]: [(&'static str, &Path); 2],
    provider: &CryptoProvider,
) -> Result<CertifiedKey, CertificateError> {
    let contents = Contents {
        certificate: Named::new(certificate.0, certificate.1)?.read()?,
        key: Named::new(key.0, key.1)?.read()?,
        authorities: None,
    };
    contents.identity(provider)
}

/// Reads the authorities in the file that an option names.
pub(super) fn read_authorities(
    (option, path): (&'static str, &Path),
) -> Result<RootCertStore, CertificateError> {
    Named::new(option, path)?.read()?.authorities()
}

impl Named {
    fn new(setting: &'static str, path: &Path) -> Result<Named, CertificateError> {
        // Errors show the path, which must not be a key that was pasted in its place.
        if path.to_string_lossy().contains("-----BEGIN") {
            return Err(CertificateError::NoPath(setting));
        }
        let path = path.to_owned();
        Ok(Named { setting, path })
    }

    fn read(&self) -> Result<Content, CertificateError> {
        let read = || {
            // Checked first: opening a pipe would wait for ever.
            let metadata = std::fs::metadata(&self.path)?;
            if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
                return Err(Flaw::Shape);
            }
            Ok(std::fs::read(&self.path)?)
        };
        Ok(Content {
            file: self.clone(),
            bytes: read().map_err(|flaw| self.has(flaw))?,
        })
    }

    fn has(&self, flaw: Flaw) -> CertificateError {
        CertificateError::File {
            setting: self.setting,
            path: self.path.clone(),
            flaw,
        }
    }
}

impl Content {
    /// Returns at least one certificate. The parser's errors are dropped, because they quote the file.
    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
        let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&self.bytes).collect();
        let all = all.ok().filter(|all| !all.is_empty());
        all.ok_or_else(|| self.file.has(Flaw::NoCertificate))
    }

    fn authorities(&self) -> Result<RootCertStore, CertificateError> {
        let mut authorities = RootCertStore::empty();
        for certificate in self.certificates()? {
            let added = authorities.add(certificate);
            added.map_err(|_| self.file.has(Flaw::Malformed))?;
        }
        Ok(authorities)
    }
}

impl Contents {
    /// Returns the node's certificate, which is valid now, followed by those that lead to its authority.
    pub(super) fn chain(&self) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
        let chain = self.certificate.certificates()?;
        check_dates(&chain[0]).map_err(|flaw| self.certificate.file.has(flaw))?;
        Ok(chain)
    }

    /// Returns the chain with its key.
    pub(super) fn identity(
        &self,
        provider: &CryptoProvider,
    ) -> Result<CertifiedKey, CertificateError> {
        let chain = self.chain()?;
        let key = PrivateKeyDer::from_pem_slice(&self.key.bytes);
        let key = key.map_err(|_| self.key.file.has(Flaw::NoKey))?;
        CertifiedKey::from_der(chain, key, provider).map_err(|error| match error {
            Error::InconsistentKeys(_) => self.key.file.has(Flaw::Mismatch),
            _ => self.key.file.has(Flaw::KeyKind),
        })
    }

    /// Returns the trusted authorities, at least one; `None` if no file is named.
    pub(super) fn authorities(&self) -> Result<Option<RootCertStore>, CertificateError> {
        self.authorities
            .as_ref()
            .map(Content::authorities)
            .transpose()
    }
}

/// Checks that a certificate is valid now. The library looks at the dates before it looks for an issuer, so a check
/// against no authority tells them. Whom to trust is for the peers to decide.
fn check_dates(certificate: &CertificateDer<'_>) -> Result<(), Flaw> {
    use rustls::CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    let parsed = ParsedCertificate::try_from(certificate).map_err(|_| Flaw::Malformed)?;
    let nobody = RootCertStore::empty();
    match verify_server_cert_signed_by_trust_anchor(&parsed, &nobody, &[], UnixTime::now(), &[]) {
        Err(Error::InvalidCertificate(Expired | ExpiredContext { .. })) => Err(Flaw::Expired),
        Err(Error::InvalidCertificate(NotValidYet | NotValidYetContext { .. })) => {
            Err(Flaw::NotValidYet)
        }
        _ => Ok(()),
    }
}
