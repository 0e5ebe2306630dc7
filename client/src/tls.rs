//! The client's certificates, and its TLS handshake.

use std::sync::Arc;
use std::{fmt, io};

use coterie_protocol::tls::{client_builder, provider};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// TLS settings for [`Options::tls`](crate::Options::tls).
#[derive(Clone)]
pub struct Tls(Arc<ClientConfig>);

/// Reason why a certificate or key can't be used.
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
}

impl Tls {
    /// Trusts the CA certificates in this PEM text. Nodes are reached by address, so their host names are not verified:
    /// use a private CA.
    ///
    /// # Errors
    /// The text has no valid certificates.
    pub fn new(authorities: impl AsRef<[u8]>) -> Result<Tls, TlsError> {
        let mut roots = RootCertStore::empty();
        for certificate in certificates(authorities.as_ref())? {
            roots.add(certificate).map_err(unusable)?;
        }
        let builder = client_builder(roots).map_err(unusable)?;
        Ok(Tls(builder.with_no_client_auth().into()))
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
        Arc::make_mut(&mut self.0).client_auth_cert_resolver =
            Arc::new(SingleCertAndKey::from(own));
        Ok(self)
    }

    pub(crate) async fn connect(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let name = stream.peer_addr()?.ip().into();
        TlsConnector::from(self.0.clone())
            .connect(name, stream)
            .await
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

fn unusable(error: rustls::Error) -> TlsError {
    TlsError::Unusable(error.to_string())
}
