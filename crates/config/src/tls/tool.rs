//! Configures the handshake of a tool that connects to a node as a client.

use std::path::Path;
use std::sync::Arc;

use coterie_protocol::tls::{provider, verifier};
use rustls::client::WantsClientCert;
use rustls::client::danger::ServerCertVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ConfigBuilder};

use super::error::CertificateError;
use super::files::{read_authorities, read_identity, server_names};
use super::names::ExpectedName;

/// Returns the settings of a client that trusts `authorities` and shows `identity`, a certificate and its key. Each file
/// comes with the option that names it. A server's certificate must be valid for the dialled address, or share a name with
/// `identity` or with that of the first server.
///
/// # Errors
/// A file is unfit.
pub fn tool_side(
    authorities: (&'static str, &Path),
    identity: Option<[(&'static str, &Path); 2]>,
) -> Result<ClientConfig, CertificateError> {
    listed_side(authorities, identity, ("", &[]))
}

/// The same for a client that requires one of the names of an option instead, if it has any.
///
/// # Errors
/// A file is unfit, or a name is invalid.
pub fn listed_side(
    authorities: (&'static str, &Path),
    identity: Option<[(&'static str, &Path); 2]>,
    (option, names): (&'static str, &[String]),
) -> Result<ClientConfig, CertificateError> {
    let authorities = Arc::new(read_authorities(authorities)?);
    let identity = read(identity)?;
    let verifier: Arc<dyn ServerCertVerifier> = if names.is_empty() {
        let own = identity.as_ref().and_then(|it| it.cert.first().cloned());
        Arc::new(ExpectedName::of_tool(authorities, own))
    } else {
        verifier(authorities, server_names(option, names)?)
    };
    let builder =
        ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    let builder = (builder.dangerous()).with_custom_certificate_verifier(verifier);
    Ok(with_identity(builder, identity))
}

/// The same for a client that checks the name to which it connects.
///
/// # Errors
/// A file is unfit.
pub fn named_side(
    authorities: (&'static str, &Path),
    identity: Option<[(&'static str, &Path); 2]>,
) -> Result<ClientConfig, CertificateError> {
    let builder =
        ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    let builder = builder.with_root_certificates(read_authorities(authorities)?);
    Ok(with_identity(builder, read(identity)?))
}

fn read(
    identity: Option<[(&'static str, &Path); 2]>,
) -> Result<Option<CertifiedKey>, CertificateError> {
    (identity.map(|files| read_identity(files, &provider()))).transpose()
}

fn with_identity(
    builder: ConfigBuilder<ClientConfig, WantsClientCert>,
    identity: Option<CertifiedKey>,
) -> ClientConfig {
    match identity {
        Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
        None => builder.with_no_client_auth(),
    }
}
