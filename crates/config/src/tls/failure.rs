//! Why a handshake failed, in words for an operator.

use std::io;

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};

use super::advice::explain;

/// Why a handshake with a client or a node failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Failure {
    /// The peer sent something else.
    #[error("the peer does not speak TLS")]
    NotTls,
    /// The peer was asked for a certificate, and has none.
    #[error(
        "the peer presented no certificate: it needs one with an RSA, ECDSA P-256 or P-384, or Ed25519 key"
    )]
    NoCertificate,
    /// The peer's certificate is from an authority that is not trusted.
    #[error("the peer's certificate {}", explain(&CertificateError::UnknownIssuer))]
    Foreign,
    /// The time of the peer's certificate is over.
    #[error("the peer's certificate {}", explain(&CertificateError::Expired))]
    Expired,
    /// The peer's certificate is unfit in another way.
    #[error("the peer's certificate {}", explain(.0))]
    Unfit(CertificateError),
    /// The peer has ended the handshake.
    #[error(
        "the TLS handshake was refused with the alert {0:?}: does the peer trust this node's certificate?"
    )]
    Refused(AlertDescription),
    /// The two sides have no version or cipher in common, or the peer breaks the protocol.
    #[error("TLS failed: {0}")]
    Protocol(Error),
}

impl Failure {
    /// Returns the failure behind an error of a TLS stream; `None` if the connection itself broke.
    pub fn of(error: &io::Error) -> Option<Failure> {
        Some(match error.get_ref()?.downcast_ref::<Error>()? {
            Error::InvalidMessage(InvalidMessage::InvalidContentType) => Failure::NotTls,
            Error::NoCertificatesPresented => Failure::NoCertificate,
            Error::InvalidCertificate(flaw) => match flaw {
                // A bad signature: another authority has the name of a trusted one.
                CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                    Failure::Foreign
                }
                CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                    Failure::Expired
                }
                other => Failure::Unfit(other.clone()),
            },
            Error::AlertReceived(alert) => Failure::Refused(*alert),
            other => Failure::Protocol(other.clone()),
        })
    }
}
