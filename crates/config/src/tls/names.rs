//! Decides whether a server's certificate is that of the intended server, where no setting lists its names.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, OnceLock};

use coterie_protocol::tls::AnyName;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::subject::common_name;

const LOCALHOST: &str = "localhost";

/// Accepts a certificate of the CAs that is valid for the dialled address, or shares a name with a known one.
#[derive(Debug)]
pub(super) struct ExpectedName {
    issuer: AnyName,
    /// The certificate of the side that connects.
    own: Option<CertificateDer<'static>>,
    /// Names that the operator has given for members, which are then dialled by their IP addresses.
    hosts: Vec<ServerName<'static>>,
    /// For a tool, the certificate of the node that it was told to ask, and which tells it the addresses of the others.
    first: Option<OnceLock<CertificateDer<'static>>>,
}

impl ExpectedName {
    pub(super) fn of_node(
        authorities: Arc<RootCertStore>,
        own: Option<CertificateDer<'static>>,
        hosts: Vec<ServerName<'static>>,
    ) -> ExpectedName {
        ExpectedName {
            issuer: AnyName::new(authorities),
            own,
            hosts,
            first: None,
        }
    }

    pub(super) fn of_tool(
        authorities: Arc<RootCertStore>,
        own: Option<CertificateDer<'static>>,
    ) -> ExpectedName {
        ExpectedName {
            first: Some(OnceLock::new()),
            ..ExpectedName::of_node(authorities, own, Vec::new())
        }
    }

    fn expects(&self, certificate: &CertificateDer<'_>, dialled: &ServerName<'_>) -> bool {
        let first = self.first.as_ref().and_then(OnceLock::get);
        let is_related = |known: &CertificateDer<'_>| {
            known[..] == certificate[..]
                || (names(known).iter()).any(|name| name != LOCALHOST && has(certificate, name))
        };
        has(certificate, &dialled.to_str())
            || is_loopback(dialled)
                && (has(certificate, LOCALHOST)
                    || has(certificate, &Ipv4Addr::LOCALHOST.to_string()))
            || self.hosts.iter().any(|it| has(certificate, &it.to_str()))
            || self.own.iter().chain(first).any(is_related)
    }
}

fn is_loopback(name: &ServerName<'_>) -> bool {
    let name = name.to_str();
    name == LOCALHOST || name.parse().is_ok_and(|it: IpAddr| it.is_loopback())
}

/// Returns the host names of a certificate, with wildcards as they are written, or else its common name.
fn names(certificate: &CertificateDer<'_>) -> Vec<String> {
    let parsed = webpki::EndEntityCert::try_from(certificate).ok();
    let hosts = parsed.iter().flat_map(|it| it.valid_dns_names());
    let mut names = Vec::from_iter(hosts.map(str::to_ascii_lowercase));
    if names.is_empty() {
        let common = common_name(certificate).and_then(|it| String::from_utf8(it).ok());
        names.extend(common.map(|it| it.to_ascii_lowercase()));
    }
    names
}

fn has(certificate: &CertificateDer<'_>, name: &str) -> bool {
    let parsed = ParsedCertificate::try_from(certificate).ok();
    (parsed.zip(ServerName::try_from(name).ok()))
        .is_some_and(|(parsed, name)| verify_server_name(&parsed, &name).is_ok())
        || (names(certificate).iter()).any(|it| it.eq_ignore_ascii_case(name))
}

impl ServerCertVerifier for ExpectedName {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified =
            (self.issuer).verify_server_cert(certificate, intermediates, name, ocsp, now)?;
        if !self.expects(certificate, name) {
            return Err(CertificateError::NotValidForName.into());
        }
        if let Some(first) = &self.first {
            first.get_or_init(|| certificate.clone().into_owned());
        }
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        (self.issuer).verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        (self.issuer).verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.issuer.supported_verify_schemes()
    }
}
