//! Configures the handshake of a tool that connects to a node as a client.

use std::path::Path;
use std::sync::Arc;

use coterie_protocol::tls::{provider, verifier};
use rustls::client::WantsClientCert;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ConfigBuilder};

use super::error::CertificateError;
use super::files::{read_authorities, read_identity, server_names};

/// Returns the settings of a client that trusts `authorities` and shows `identity`, a certificate and its key. Each file
/// comes with the option that names it. Names in certificates are not compared: nodes are reached by their addresses.
///
/// # Errors
/// A file is unfit.
pub fn tool_side(
    authorities: (&'static str, &Path),
    identity: Option<[(&'static str, &Path); 2]>,
) -> Result<ClientConfig, CertificateError> {
    listed_side(authorities, identity, ("", &[]))
}

/// The same for a client that requires one of the names of an option, if it has any.
///
/// # Errors
/// A file is unfit, or a name is invalid.
pub fn listed_side(
    authorities: (&'static str, &Path),
    identity: Option<[(&'static str, &Path); 2]>,
    (option, names): (&'static str, &[String]),
) -> Result<ClientConfig, CertificateError> {
    let verifier = verifier(
        read_authorities(authorities)?.into(),
        server_names(option, names)?,
    );
    let builder =
        ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    with_identity(
        builder
            .dangerous()
            .with_custom_certificate_verifier(verifier),
        identity,
    )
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
    with_identity(
        builder.with_root_certificates(read_authorities(authorities)?),
        identity,
    )
}

fn with_identity(
    builder: ConfigBuilder<ClientConfig, WantsClientCert>,
    identity: Option<[(&'static str, &Path); 2]>,
) -> Result<ClientConfig, CertificateError> {
    Ok(match identity {
        Some(files) => {
            let own = SingleCertAndKey::from(read_identity(files, &provider())?);
            builder.with_client_cert_resolver(Arc::new(own))
        }
        None => builder.with_no_client_auth(),
    })
}
