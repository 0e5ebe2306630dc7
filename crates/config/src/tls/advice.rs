//! Explains why the library refuses a certificate, and how to make one that it accepts.

use rustls::CertificateError as Reason;
use rustls::ExtendedKeyPurpose::ClientAuth;

/// Returns the rest of a sentence that begins with "the certificate".
pub(super) fn explain(reason: &Reason) -> String {
    advice(reason).map_or_else(|| format!("is invalid: {reason}"), str::to_owned)
}

fn advice(reason: &Reason) -> Option<&'static str> {
    Some(match reason {
        Reason::UnknownIssuer | Reason::BadSignature => {
            "is not signed by a CA in 'tls-ca-cert-file': add its root CA there, and put intermediate CAs after the \
             certificate in its own file. RSA keys need at least 2048 bits"
        }
        Reason::Expired | Reason::ExpiredContext { .. } => {
            "has expired, or an intermediate CA's certificate has: renew it"
        }
        Reason::NotValidYet | Reason::NotValidYetContext { .. } => {
            "is not valid yet: check the clocks of this machine and of the CA"
        }
        Reason::NotValidForName => {
            "has none of the names that are expected: issue it with one of them in its subjectAltName. They are those in \
             'tls-cluster-server-names' or, for a replication source, 'tls-replication-server-name'. By default, they are \
             the dialled address and the names in this node's own certificate"
        }
        Reason::InvalidPurposeContext {
            required: ClientAuth,
            ..
        } => {
            "is not for clients: issue it with clientAuth in its extendedKeyUsage. A node can instead have a second \
             certificate in 'tls-client-cert-file'"
        }
        Reason::InvalidPurposeContext { .. } => {
            "is not for servers: issue it with serverAuth in its extendedKeyUsage"
        }
        Reason::UnsupportedSignatureAlgorithmContext { .. }
        | Reason::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "is signed with an unsupported algorithm: sign it with `openssl x509 -req -sha256`, by a CA whose key is RSA, \
             ECDSA P-256 or P-384, or Ed25519"
        }
        Reason::Other(other) => return structural_advice(other.0.downcast_ref()?),
        _ => return None,
    })
}

/// Covers the reasons that rustls passes on from its verifier without a name of its own.
fn structural_advice(reason: &webpki::Error) -> Option<&'static str> {
    Some(match reason {
        webpki::Error::UnsupportedCertVersion => {
            "is X.509 version 1, and only version 3 can be verified: sign it again with an extension, as by adding \
             `-extfile <(echo basicConstraints=CA:FALSE)` to `openssl x509 -req`"
        }
        webpki::Error::CaUsedAsEndEntity => {
            "is a CA certificate, which can't identify a client or server: have the CA sign another one, or make a \
             self-signed one by adding `-addext basicConstraints=CA:FALSE` to `openssl req -x509`"
        }
        webpki::Error::EndEntityUsedAsCa => {
            "is signed by an intermediate that is not a CA: issue that one with basicConstraints=CA:TRUE"
        }
        webpki::Error::UnsupportedCriticalExtension => {
            "has a critical extension that is not supported: issue it without marking that one as critical"
        }
        webpki::Error::ExtensionValueInvalid => {
            "has an extension twice, or an invalid one: `openssl x509 -text` lists them; issue it with each once"
        }
        _ => return None,
    })
}
