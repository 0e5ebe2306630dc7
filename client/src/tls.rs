//! The client's certificates, and its TLS handshake.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::{fmt, io};

use coterie_protocol::tls::{client_builder, provider, verifier};
use rustls::client::WebPkiServerVerifier;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// TLS settings for [`Options::tls`](crate::Options::tls).
#[derive(Clone)]
pub struct Tls {
    config: Arc<ClientConfig>,
    roots: Arc<RootCertStore>,
    name: Option<ServerName<'static>>,
}

// `Options` was released with these auto traits, which rustls' trait objects lack. Only the session cache changes while
// it is shared, and that has a lock.
impl UnwindSafe for Tls {}
impl RefUnwindSafe for Tls {}

/// Reason why a certificate, key or name can't be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// The text has no certificate, or a damaged one.
    #[error("expected the contents of a PEM file with certificates")]
    NoCertificate,
    /// The text has no private key, or an encrypted one.
    #[error("expected the contents of a PEM file with a private key that has no passphrase")]
    NoKey,
    /// A certificate or key is invalid or unsupported, or they do not belong together.
    #[error("the certificate or key can't be used: {0}")]
    Unusable(String),
    /// The server name is not valid.
    #[error("expected a host name or an IP address, without a port")]
    InvalidName,
}

impl Tls {
    /// Trusts the CA certificates in this PEM text. The certificate of a node must be valid for its IP address or for the
    /// host of a seed, unless you set [`server_name`](Self::server_name).
    ///
    /// # Errors
    /// The text has no valid certificates.
    pub fn new(authorities: impl AsRef<[u8]>) -> Result<Tls, TlsError> {
        let mut roots = RootCertStore::empty();
        for certificate in certificates(authorities.as_ref())? {
            roots.add(certificate).map_err(unusable)?;
        }
        let builder = client_builder(roots.clone()).map_err(unusable)?;
        Ok(Tls {
            config: builder.with_no_client_auth().into(),
            roots: roots.into(),
            name: None,
        })
    }

    /// Requires the certificate of every node to be valid for this name, which need not resolve to the node.
    ///
    /// # Errors
    /// It is neither a host name nor an IP address.
    pub fn server_name(mut self, name: &str) -> Result<Tls, TlsError> {
        let name = ServerName::try_from(name.to_owned()).map_err(|_| TlsError::InvalidName)?;
        let verifier = WebPkiServerVerifier::builder_with_provider(self.roots.clone(), provider())
            .build()
            .map_err(unusable)?;
        Arc::make_mut(&mut self.config)
            .dangerous()
            .set_certificate_verifier(verifier);
        self.name = Some(name);
        Ok(self)
    }

    /// Presents a client certificate, as `tls-auth-clients yes` requires. Both arguments are PEM text.
    ///
    /// # Errors
    /// Either is invalid, or the key does not belong to the certificate.
    pub fn identity(
        mut self,
        certificate: impl AsRef<[u8]>,
        key: impl AsRef<[u8]>,
    ) -> Result<Tls, TlsError> {
        let chain = certificates(certificate.as_ref())?;
        let key = PrivateKeyDer::from_pem_slice(key.as_ref()).map_err(|_| TlsError::NoKey)?;
        let own = CertifiedKey::from_der(chain, key, &provider()).map_err(unusable)?;
        Arc::make_mut(&mut self.config).client_auth_cert_resolver =
            Arc::new(SingleCertAndKey::from(own));
        Ok(self)
    }

    pub(crate) async fn connect(
        &self,
        stream: TcpStream,
        seeds: &[String],
    ) -> io::Result<TlsStream<TcpStream>> {
        let mut config = self.config.clone();
        let name = match &self.name {
            Some(name) => name.clone(),
            None => {
                let address = ServerName::from(stream.peer_addr()?.ip());
                let hosts = seeds.iter().filter_map(|it| it.rsplit_once(':'));
                let hosts = hosts.filter_map(|(host, _)| host.to_owned().try_into().ok());
                let names = hosts.chain([address.clone()]).collect();
                Arc::make_mut(&mut config)
                    .dangerous()
                    .set_certificate_verifier(verifier(self.roots.clone(), names));
                address
            }
        };
        TlsConnector::from(config).connect(name, stream).await
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tls(..)")
    }
}

fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    all.ok()
        .filter(|all| !all.is_empty())
        .ok_or(TlsError::NoCertificate)
}

fn unusable(error: impl fmt::Display) -> TlsError {
    TlsError::Unusable(error.to_string())
}
