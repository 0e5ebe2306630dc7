//! Reads and checks the files with the certificate, its key, and the trusted authorities.

use std::path::{Path, PathBuf};
use std::time::Duration;

use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use rustls::{Error, RootCertStore, SupportedProtocolVersion};

use super::error::{CertificateError, Flaw, InvalidName};
use super::pem;
use crate::{ClientCertificates, Config};

/// Largest file that is read, in bytes. A system's bundle of all public authorities is a twentieth of that.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// The settings that certificates are made from.
pub(super) struct Settings {
    server: Identity<Named>,
    client: Option<Identity<Named>>,
    pub(super) links_nodes: bool,
    pub(super) node_names: Vec<ServerName<'static>>,
    /// The hosts in `join`.
    pub(super) join_hosts: Vec<ServerName<'static>>,
    pub(super) is_optional: bool,
    authorities: Option<Named>,
    pub(super) client_certificates: ClientCertificates,
    pub(super) versions: Vec<&'static SupportedProtocolVersion>,
}

/// The files as they were at one time.
#[derive(PartialEq)]
pub(super) struct Contents {
    pub(super) server: Identity<Content>,
    /// What the node shows when it connects to another; `None` if that is `server` too.
    pub(super) client: Option<Identity<Content>>,
    authorities: Option<Content>,
}

/// The files of a certificate and of its key.
#[derive(PartialEq)]
pub(super) struct Identity<File> {
    certificate: File,
    key: File,
}

/// A file, and the setting that names it.
#[derive(Clone, PartialEq)]
struct Named {
    setting: &'static str,
    path: PathBuf,
}

#[derive(PartialEq)]
pub(super) struct Content {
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
        let client = match &config.tls_client_cert_file {
            Some(path) if config.tls_cluster => Some(Identity {
                certificate: Named::new("tls-client-cert-file", path)?,
                key: needed("tls-client-key-file", config.tls_client_key_file.as_deref())?,
            }),
            _ => None,
        };
        let checks_peers = config.tls_cluster || config.tls_auth_clients != ClientCertificates::No;
        let authorities = match &config.tls_ca_cert_file {
            Some(path) => Some(Named::new("tls-ca-cert-file", path)?),
            None if checks_peers => return Err(CertificateError::NoAuthority),
            None => None,
        };
        Ok(Settings {
            server: Identity { certificate, key },
            client,
            links_nodes: config.tls_cluster,
            node_names: server_names("tls-cluster-server-names", &config.tls_cluster_server_names)?,
            join_hosts: config.join.iter().filter_map(|it| host_of(it)).collect(),
            is_optional: config.tls_optional,
            authorities,
            client_certificates: config.tls_auth_clients,
            versions: versions(&config.tls_protocols)?,
        })
    }

    pub(super) fn read(&self) -> Result<Contents, CertificateError> {
        Ok(Contents {
            server: self.server.read()?,
            client: self.client.as_ref().map(Identity::read).transpose()?,
            authorities: self.authorities.as_ref().map(Named::read).transpose()?,
        })
    }
}

/// Reads the host names and addresses of a setting or option.
pub(super) fn server_names(
    setting: &'static str,
    names: &[String],
) -> Result<Vec<ServerName<'static>>, CertificateError> {
    let parse =
        |name: &String| ServerName::try_from(name.clone()).map_err(|_| InvalidName(setting));
    Ok(names.iter().map(parse).collect::<Result<_, _>>()?)
}

/// Returns the name or IP address in `HOST:PORT`.
pub fn host_of(address: &str) -> Option<ServerName<'static>> {
    let (host, _) = address.rsplit_once(':')?;
    ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).ok()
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
    let identity = Identity {
        certificate: Named::new(certificate.0, certificate.1)?.read()?,
        key: Named::new(key.0, key.1)?.read()?,
    };
    identity.certified_key(provider)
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
    fn text(&self) -> Result<String, CertificateError> {
        pem::normalize(&self.bytes).map_err(|error| self.file.has(Flaw::Encoding(error)))
    }

    /// Returns at least one certificate. The parser's errors are dropped, because they quote the file.
    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
        let text = self.text()?;
        let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
        let all = all.ok().filter(|all| !all.is_empty());
        all.ok_or_else(|| self.file.has(Flaw::NoCertificate))
    }

    fn authorities(&self) -> Result<RootCertStore, CertificateError> {
        if self.text()?.contains("-----BEGIN TRUSTED CERTIFICATE") {
            // Its trust settings may say to reject it, and the library does not read them.
            tracing::warn!(
                "'{}' holds a TRUSTED CERTIFICATE, which is skipped: `openssl x509 -in FILE -out NEW` converts one",
                self.file.setting
            );
        }
        let mut authorities = RootCertStore::empty();
        for certificate in self.certificates()? {
            let added = authorities.add(certificate);
            added.map_err(|_| self.file.has(Flaw::Malformed))?;
        }
        Ok(authorities)
    }
}

impl Identity<Named> {
    fn read(&self) -> Result<Identity<Content>, CertificateError> {
        Ok(Identity {
            certificate: self.certificate.read()?,
            key: self.key.read()?,
        })
    }
}

impl Identity<Content> {
    /// Returns the certificate, which is valid now, followed by those that lead to its authority.
    pub(super) fn chain(&self) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
        let chain = self.certificate.certificates()?;
        check_dates(&chain[0]).map_err(|flaw| self.certificate.file.has(flaw))?;
        Ok(chain)
    }

    /// Returns the chain with its key.
    pub(super) fn certified_key(
        &self,
        provider: &CryptoProvider,
    ) -> Result<CertifiedKey, CertificateError> {
        let chain = self.chain()?;
        // Only the parser for CAs reads X.509 version 1, which peers that use OpenSSL accept. Nothing is trusted here.
        let parsed = webpki::anchor_from_trusted_cert(&chain[0]);
        let parsed = parsed.map_err(|_| self.certificate.file.has(Flaw::Malformed))?;
        let key = PrivateKeyDer::from_pem_slice(self.key.text()?.as_bytes());
        let key = key.map_err(|_| self.key.file.has(Flaw::NoKey))?;
        let key = provider.key_provider.load_private_key(key);
        let key = key.map_err(|_| self.key.file.has(Flaw::KeyKind))?;
        if key.public_key() != Some(webpki::spki_for_anchor(&parsed)) {
            return Err(self.key.file.has(Flaw::Mismatch));
        }
        Ok(CertifiedKey::new(chain, key))
    }
}

impl Contents {
    /// Returns the trusted authorities, at least one; `None` if no file is named.
    pub(super) fn authorities(&self) -> Result<Option<RootCertStore>, CertificateError> {
        self.authorities
            .as_ref()
            .map(Content::authorities)
            .transpose()
    }

    /// Returns when the first of the CAs expires that a chain depends on. Of several roots with its issuer's name, the
    /// one that lasts longest counts.
    pub(super) fn authority_expiry(&self, chain: &[CertificateDer<'_>]) -> Option<UnixTime> {
        let last = webpki::EndEntityCert::try_from(chain.last()?).ok();
        let is_issuer = |root: &&CertificateDer<'_>| {
            let both = webpki::EndEntityCert::try_from(*root)
                .ok()
                .zip(last.as_ref());
            both.is_some_and(|(root, last)| root.subject() == last.issuer())
        };
        let roots = self
            .authorities
            .as_ref()
            .and_then(|it| it.certificates().ok());
        let root = roots
            .iter()
            .flatten()
            .filter(is_issuer)
            .filter_map(expiry)
            .max();
        chain[1..].iter().filter_map(expiry).chain(root).min()
    }
}

/// Checks that a certificate is valid now. Whom to trust is for the peers to decide.
fn check_dates(certificate: &CertificateDer<'_>) -> Result<(), Flaw> {
    use rustls::CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    match objection_at(certificate, UnixTime::now()) {
        Some(Expired | ExpiredContext { .. }) => Err(Flaw::Expired),
        Some(NotValidYet | NotValidYetContext { .. }) => Err(Flaw::NotValidYet),
        _ => Ok(()),
    }
}

/// Returns when a certificate expires; `None` if the library does not read its dates, as for X.509 version 1.
pub(super) fn expiry(certificate: &CertificateDer<'_>) -> Option<UnixTime> {
    match objection_at(certificate, UnixTime::since_unix_epoch(Duration::MAX))? {
        rustls::CertificateError::ExpiredContext { not_after, .. } => Some(not_after),
        _ => None,
    }
}

/// The library looks at the dates before it looks for an issuer, so a check against no authority tells them.
fn objection_at(
    certificate: &CertificateDer<'_>,
    time: UnixTime,
) -> Option<rustls::CertificateError> {
    let parsed = ParsedCertificate::try_from(certificate).ok()?;
    let nobody = RootCertStore::empty();
    match verify_server_cert_signed_by_trust_anchor(&parsed, &nobody, &[], time, &[]) {
        Err(Error::InvalidCertificate(reason)) => Some(reason),
        _ => None,
    }
}
