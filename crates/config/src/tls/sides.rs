//! Configures handshakes: with a client, and on either side of a link between nodes.

use std::net::Ipv4Addr;
use std::sync::Arc;

use coterie_protocol::tls::{self, provider};
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::UnixTime;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{ClientConfig, Error, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::error::{CertificateError, Rejection};
use super::files::{Contents, Settings};
use super::names::ExpectedName;
use crate::ClientCertificates;

/// All sides that a node takes in handshakes.
pub(super) struct Sides {
    pub(super) clients: TlsAcceptor,
    /// `None` without authorities.
    pub(super) nodes: Option<Mutual>,
    pub(super) server: Arc<CertifiedKey>,
    /// `None` if `server` is shown on both sides.
    pub(super) client: Option<Arc<CertifiedKey>>,
    /// When a CA expires that either certificate depends on, as far as that is known.
    pub(super) authority_expiry: Option<UnixTime>,
    links_nodes: bool,
    pub(super) is_optional: bool,
}

/// Both sides of a link between nodes.
#[derive(Clone)]
pub(super) struct Mutual {
    pub(super) acceptor: TlsAcceptor,
    pub(super) connector: TlsConnector,
    client_verifier: Arc<dyn ClientCertVerifier>,
    server_verifier: Arc<dyn ServerCertVerifier>,
}

impl Sides {
    pub(super) fn new(contents: &Contents, settings: &Settings) -> Result<Sides, CertificateError> {
        let asked = settings.client_certificates;
        let provider = provider();
        let server = Arc::new(contents.server.certified_key(&provider)?);
        let client = contents.client.as_ref();
        let client = client.map(|it| it.certified_key(&provider).map(Arc::new));
        let client = client.transpose()?;
        let own = [&server, client.as_ref().unwrap_or(&server)];
        let own = own.map(|key| Arc::new(SingleCertAndKey::from(key.clone())));
        let authorities = contents.authorities()?.map(Arc::new);
        let mut clients = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&settings.versions)?
            .with_client_cert_verifier(verifier(&provider, authorities.clone(), asked)?)
            .with_cert_resolver(own[0].clone());
        // A resumed session would not notice that its certificate has expired.
        clients.session_storage = Arc::new(NoServerSessionStorage {});
        clients.send_tls13_tickets = 0;
        let nodes = authorities.map(|authorities| {
            let acceptors = node_verifier(authorities.clone(), &server, settings);
            Mutual::new(provider, own, authorities, acceptors)
        });
        let chains = [&server].into_iter().chain(&client);
        let expiries = chains.filter_map(|key| contents.authority_expiry(&key.cert));
        Ok(Sides {
            clients: Arc::new(clients).into(),
            nodes: nodes.transpose()?,
            authority_expiry: expiries.min(),
            server,
            client,
            links_nodes: settings.links_nodes,
            is_optional: settings.is_optional,
        })
    }

    /// With `tls-cluster`, verifies this node's own certificates as it verifies those of other nodes. Open links hide
    /// a bad one until they next reconnect.
    pub(super) fn rejection(&self) -> Option<Rejection> {
        let nodes = self.nodes.as_ref().filter(|_| self.links_nodes)?;
        let (now, name) = (UnixTime::now(), Ipv4Addr::UNSPECIFIED.into());
        let (own, chain) = self.server.cert.split_first()?;
        let as_server = (nodes.server_verifier).verify_server_cert(own, chain, &name, &[], now);
        let (setting, client) = match &self.client {
            Some(client) => ("tls-client-cert-file", client),
            None => ("tls-cert-file", &self.server),
        };
        let (own, chain) = client.cert.split_first()?;
        let as_client = nodes.client_verifier.verify_client_cert(own, chain, now);
        [
            (setting, as_client.err()),
            ("tls-cert-file", as_server.err()),
        ]
        .into_iter()
        .filter_map(|(setting, error)| match error? {
            Error::InvalidCertificate(reason) => Some(Rejection { setting, reason }),
            _ => None,
        })
        .max_by_key(Rejection::is_certain)
    }
}

impl Mutual {
    fn new(
        provider: Arc<CryptoProvider>,
        [as_server, as_client]: [Arc<SingleCertAndKey>; 2],
        authorities: Arc<RootCertStore>,
        acceptors: Arc<dyn ServerCertVerifier>,
    ) -> Result<Mutual, CertificateError> {
        let diallers = verifier(&provider, Some(authorities), ClientCertificates::Yes)?;
        let mut accepting = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(diallers.clone())
            .with_cert_resolver(as_server);
        let mut dialling = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(acceptors.clone())
            .with_client_cert_resolver(as_client);
        // Links last long, and each new one is to check the certificates.
        accepting.send_tls13_tickets = 0;
        dialling.resumption = Resumption::disabled();
        Ok(Mutual {
            acceptor: Arc::new(accepting).into(),
            connector: Arc::new(dialling).into(),
            client_verifier: diallers,
            server_verifier: acceptors,
        })
    }
}

/// Returns the check of the nodes to which this one connects.
fn node_verifier(
    authorities: Arc<RootCertStore>,
    own: &CertifiedKey,
    settings: &Settings,
) -> Arc<dyn ServerCertVerifier> {
    if !settings.node_names.is_empty() {
        return tls::verifier(authorities, settings.node_names.clone());
    }
    let (own, hosts) = (own.cert.first().cloned(), settings.join_hosts.clone());
    Arc::new(ExpectedName::of_node(authorities, own, hosts))
}

/// Returns the check of those who connect.
fn verifier(
    provider: &Arc<CryptoProvider>,
    authorities: Option<Arc<RootCertStore>>,
    asked: ClientCertificates,
) -> Result<Arc<dyn ClientCertVerifier>, CertificateError> {
    if asked == ClientCertificates::No {
        return Ok(WebPkiClientVerifier::no_client_auth());
    }
    let authorities = authorities.ok_or(CertificateError::NoAuthority)?;
    let mut builder = WebPkiClientVerifier::builder_with_provider(authorities, provider.clone());
    if asked == ClientCertificates::Optional {
        builder = builder.allow_unauthenticated();
    }
    builder.build().map_err(|_| CertificateError::NoAuthority)
}
