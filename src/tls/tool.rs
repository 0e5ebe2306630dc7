//! Configures the handshake of a tool that connects to a node as a client.

use std::path::Path;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::sign::SingleCertAndKey;

use super::error::CertificateError;
use super::files::{read_authorities, read_identity};
use super::sides::{AnyName, provider};

/// Returns the settings of a client that trusts `authorities` and shows `identity`, a certificate and its key. Each file
/// comes with the option that names it. Names in certificates are not compared: nodes are reached by their addresses.
///
/// # Errors
/// A file is unfit.
pub fn tool_side(
    authorities: (&'static str, &Path),
    identity: Option<[(&'static str, &Path); 2]>,
) -> Result<ClientConfig, CertificateError> {
    let provider = provider();
    let nodes = AnyName {
        authorities: read_authorities(authorities)?.into(),
        algorithms: provider.signature_verification_algorithms,
    };
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(nodes));
    Ok(match identity {
        Some(files) => {
            let own = SingleCertAndKey::from(read_identity(files, &provider)?);
            builder.with_client_cert_resolver(Arc::new(own))
        }
        None => builder.with_no_client_auth(),
    })
}
