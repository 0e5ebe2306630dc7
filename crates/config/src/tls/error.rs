//! Why certificates can't be used. No text here quotes a file's content, which may be a private key.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::CertificateError::{BadSignature, NotValidForName, UnknownIssuer};

use super::advice::explain;

/// Why the settings for TLS can't be put in force.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    /// A file that TLS needs is not named.
    #[error("TLS needs '{0}'")]
    Unset(&'static str),
    /// Certificates of peers are to be checked, and there is nothing to check them against.
    #[error(
        "TLS needs 'tls-ca-cert-file', unless 'tls-auth-clients' and 'tls-cluster' are no. 'tls-ca-cert-dir' is not \
         read: join its certificates in one file with `cat`"
    )]
    NoAuthority,
    /// `tls-protocols` names an unknown version, or only obsolete ones.
    #[error("'tls-protocols' must name TLSv1.2, TLSv1.3 or both")]
    Protocols,
    /// A setting holds a certificate or key itself.
    #[error("'{0}' takes the path of a file, not its content")]
    NoPath(&'static str),
    /// A file is unfit.
    #[error("'{setting}' {path} {flaw}", path = path.display())]
    File {
        /// The setting that names it.
        setting: &'static str,
        /// Its path.
        path: PathBuf,
        /// Its flaw.
        flaw: Flaw,
    },
    /// The library refuses the combination.
    #[error("TLS can't be set up: {}", describe(.0))]
    Library(#[from] rustls::Error),
}

fn describe(error: &rustls::Error) -> String {
    match error {
        rustls::Error::Other(cause) => cause.to_string(),
        error => error.to_string(),
    }
}

/// Why a node that trusts the same CAs would refuse this one.
#[derive(Debug, thiserror::Error)]
#[error("other nodes would refuse the certificate in '{setting}', which {}", explain(.reason))]
pub(super) struct Rejection {
    pub(super) setting: &'static str,
    pub(super) reason: rustls::CertificateError,
}

impl Rejection {
    pub(super) fn is_about_names(&self) -> bool {
        self.reason == NotValidForName
    }

    /// Returns whether it holds whichever CAs the other nodes trust.
    pub(super) fn is_certain(&self) -> bool {
        !matches!(self.reason, UnknownIssuer | BadSignature)
    }
}

impl From<Rejection> for CertificateError {
    fn from(rejection: Rejection) -> Self {
        Self::Library(rustls::OtherError(Arc::new(rejection)).into())
    }
}

/// A setting or option has something else than host names.
#[derive(Debug, thiserror::Error)]
#[error("'{0}' takes host names or IP addresses, without ports or wildcards")]
pub(super) struct InvalidName(pub(super) &'static str);

impl From<InvalidName> for CertificateError {
    fn from(error: InvalidName) -> Self {
        Self::Library(rustls::OtherError(Arc::new(error)).into())
    }
}

/// The reason why a file is unfit.
#[derive(Debug, thiserror::Error)]
pub enum Flaw {
    /// The operating system refuses it.
    #[error("can't be read: {0}")]
    Unreadable(#[from] io::Error),
    /// It is a directory, a device, or very large.
    #[error("is not a regular file, or is larger than a few megabytes")]
    Shape,
    /// It is no text in an encoding that can be read.
    #[error("can't be read: {0}")]
    Encoding(coterie_base::text::Unreadable),
    /// It is in another format, or cut short.
    #[error(
        "holds no complete certificate in PEM format: `openssl x509 -in FILE -out NEW` converts other formats"
    )]
    NoCertificate,
    /// It is in another format, cut short or encrypted.
    #[error(
        "holds no private key in PEM format, or one with a passphrase: `openssl pkey -in FILE -out NEW` converts \
         it and removes the passphrase"
    )]
    NoKey,
    /// A certificate can't be parsed.
    #[error("holds a certificate that is damaged")]
    Malformed,
    /// The key can't sign.
    #[error(
        "holds no usable key: RSA of 2048 to 4096 bits, ECDSA P-256 or P-384, or Ed25519. \
         `openssl genrsa -out NEW 3072` makes one, which needs a new certificate"
    )]
    KeyKind,
    /// The key is that of another certificate.
    #[error("holds a key that does not belong to its certificate")]
    Mismatch,
    /// The certificate's time is over.
    #[error("holds a certificate that has expired")]
    Expired,
    /// The certificate's time has not begun.
    #[error("holds a certificate that is not valid yet by this machine's clock")]
    NotValidYet,
}
