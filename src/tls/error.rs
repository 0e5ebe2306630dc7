//! Why certificates can't be used. No text here quotes a file's content, which may be a private key.

use std::io;
use std::path::PathBuf;

/// Why the settings for TLS can't be put in force.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    /// A file that TLS needs is not named.
    #[error("TLS needs '{0}'")]
    Unset(&'static str),
    /// Certificates of peers are to be checked, and there is nothing to check them against.
    #[error("TLS needs 'tls-ca-cert-file', unless 'tls-auth-clients' and 'tls-cluster' are no")]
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
    #[error("TLS can't be set up: {0}")]
    Library(#[from] rustls::Error),
}

/// The reason why a file is unfit.
#[derive(Debug, thiserror::Error)]
pub enum Flaw {
    /// The operating system refuses it.
    #[error("can't be read: {0}")]
    Unreadable(#[from] io::Error),
    /// It is a directory, a device, or very large.
    #[error("is no regular file of a few megabytes at most")]
    Shape,
    /// It is in another format, or cut short.
    #[error("holds no whole certificate in PEM format")]
    NoCertificate,
    /// It is in another format, cut short or encrypted.
    #[error("holds no private key in PEM format, or one with a passphrase")]
    NoKey,
    /// A certificate can't be parsed.
    #[error("holds a certificate that is damaged, or not X.509 version 3")]
    Malformed,
    /// The key can't sign.
    #[error("holds no usable key: RSA of 2048 to 4096 bits, ECDSA P-256 or P-384, or Ed25519")]
    KeyKind,
    /// The key is that of another certificate.
    #[error("holds a key that does not belong to the certificate in 'tls-cert-file'")]
    Mismatch,
    /// The certificate's time is over.
    #[error("holds a certificate that has expired")]
    Expired,
    /// The certificate's time has not begun.
    #[error("holds a certificate that is not valid yet by this machine's clock")]
    NotValidYet,
}
