//! TLS on connections to nodes: its options, the handshake, and why that fails.

use std::io;
use std::net::{Ipv4Addr, TcpStream};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use clap::Args;
use clap::builder::BoolishValueParser;
use coterie_config::tls::{CertificateError, Failure, Flaw, host_of, listed_side};
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, ClientConfig, ClientConnection, StreamOwned};

const WHICH_PORT: &str = "Is it the tls-port? Every node needs one";

/// Options for TLS, named as those of `redis-cli`.
#[derive(Args, Clone, Default)]
pub struct Tls {
    /// Connect with TLS, to all nodes
    #[arg(long, env = "COTERIE_CTL_TLS", value_parser = BoolishValueParser::new())]
    #[arg(help_heading = "Connection options")]
    pub(crate) tls: bool,
    /// PEM file with the CA certificates that verify the nodes
    #[arg(
        long,
        value_name = "FILE",
        env = "COTERIE_CTL_CACERT",
        requires = "tls"
    )]
    #[arg(help_heading = "Connection options")]
    cacert: Option<PathBuf>,
    /// PEM file with the client certificate
    #[arg(long, value_name = "FILE", env = "COTERIE_CTL_CERT", requires_all = ["tls", "key"])]
    #[arg(help_heading = "Connection options")]
    cert: Option<PathBuf>,
    /// PEM file with the private key of the client certificate
    #[arg(long, value_name = "FILE", env = "COTERIE_CTL_KEY", requires = "cert")]
    #[arg(help_heading = "Connection options")]
    key: Option<PathBuf>,
    /// Host name or IP address that the certificate of each node must have; with several, any of them. By default,
    /// its address or a name that the certificate of the first node has
    #[arg(long, value_name = "HOST", env = "COTERIE_CTL_SERVER_NAME")]
    #[arg(
        requires = "tls",
        value_delimiter = ',',
        help_heading = "Connection options"
    )]
    server_name: Vec<String>,
    /// Server name to send in the handshake and to verify, in place of the address
    #[arg(long, value_name = "HOST", env = "COTERIE_CTL_SNI", requires = "tls")]
    #[arg(help_heading = "Connection options")]
    sni: Option<String>,
    /// The contents of the files, once they were read. Clones share them.
    #[arg(skip)]
    side: Arc<OnceLock<Arc<ClientConfig>>>,
}

/// Why the options for TLS can't be used.
#[derive(Debug, thiserror::Error)]
pub enum OptionError {
    #[error("--tls needs --cacert, the CA that signs the nodes' certificates")]
    NoAuthority,
    #[error(
        "--cacert, --cert, --server-name and --sni need --tls, but COTERIE_CTL_TLS turns it off"
    )]
    TurnedOff,
    #[error("--sni needs a host name")]
    Name,
    #[error("the key in --key does not belong to the certificate in --cert")]
    Mismatch,
    #[error(transparent)]
    Files(Box<CertificateError>),
}

/// Why a node and this program don't agree on TLS.
#[derive(Debug, thiserror::Error)]
pub enum Disagreement {
    #[error("this port needs TLS: give --tls and --cacert")]
    NeedsTls,
    #[error("this port does not speak TLS. {WHICH_PORT}")]
    NotTls,
    #[error("the node's certificate is not signed by a CA in --cacert")]
    Foreign,
    #[error(
        "the node's certificate does not have the name in --server-name, which by default is its address"
    )]
    Name,
    #[error("the node's certificate has expired")]
    Expired,
    #[error("the node asks for a certificate: give --cert and --key")]
    NoCertificate,
    #[error(
        "the node refuses the certificate in --cert ({0:?}): is it signed by a CA in the node's tls-ca-cert-file? \
         The node's log has the reason"
    )]
    Refused(AlertDescription),
    #[error(transparent)]
    Other(Box<Failure>),
}

impl Tls {
    /// Returns the options for another server: TLS if it has an authority, with a certificate and its key if given.
    pub fn with([cacert, cert, key]: [Option<PathBuf>; 3], server_name: Vec<String>) -> Tls {
        Tls {
            tls: cacert.is_some(),
            cacert,
            cert,
            key,
            server_name,
            ..Tls::default()
        }
    }

    /// Returns this side of a new connection to an address, before its handshake; `None` without TLS.
    pub fn begin(&self, address: &str) -> Result<Option<ClientConnection>, OptionError> {
        if !self.tls {
            let is_meant = self.cacert.is_some() || self.cert.is_some() || self.sni.is_some();
            return if is_meant || !self.server_name.is_empty() {
                Err(OptionError::TurnedOff)
            } else {
                Ok(None)
            };
        }
        let side = self.side()?;
        let name = match &self.sni {
            Some(name) => ServerName::try_from(name.clone()).map_err(|_| OptionError::Name)?,
            // No certificate is valid for the substitute.
            None => host_of(address).unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
        };
        let connection = ClientConnection::new(side, name);
        Ok(Some(connection.map_err(CertificateError::from)?))
    }

    fn side(&self) -> Result<Arc<ClientConfig>, OptionError> {
        if let Some(side) = self.side.get() {
            return Ok(side.clone());
        }
        let authorities = self.cacert.as_deref().ok_or(OptionError::NoAuthority)?;
        let identity = self.cert.as_deref().zip(self.key.as_deref());
        let identity = identity.map(|(cert, key)| [("--cert", cert), ("--key", key)]);
        let side = listed_side(
            ("--cacert", authorities),
            identity,
            ("--server-name", &self.server_name),
        )?;
        Ok(self.side.get_or_init(|| side.into()).clone())
    }
}

impl From<CertificateError> for OptionError {
    fn from(error: CertificateError) -> OptionError {
        match error {
            // The server's text for it names a setting.
            CertificateError::File {
                flaw: Flaw::Mismatch,
                ..
            } => OptionError::Mismatch,
            error => OptionError::Files(error.into()),
        }
    }
}

impl Disagreement {
    /// Returns the disagreement behind an error of a connection; `None` if the connection itself broke.
    pub fn of(error: &io::Error) -> Option<Disagreement> {
        use AlertDescription::{
            BadCertificate, CertificateExpired, CertificateRequired, CertificateUnknown,
            DecryptError, UnknownCA, UnsupportedCertificate,
        };
        Some(match Failure::of(error)? {
            Failure::NotTls => Disagreement::NotTls,
            Failure::Foreign => Disagreement::Foreign,
            Failure::Unfit(rustls::CertificateError::NotValidForName) => Disagreement::Name,
            Failure::Expired => Disagreement::Expired,
            Failure::Refused(CertificateRequired) => Disagreement::NoCertificate,
            Failure::Refused(
                alert @ (BadCertificate
                | CertificateExpired
                | CertificateUnknown
                | DecryptError
                | UnknownCA
                | UnsupportedCertificate),
            ) => Disagreement::Refused(alert),
            other => Disagreement::Other(other.into()),
        })
    }
}

/// Completes the handshake on a socket that has time limits.
pub fn shake_hands(
    mut connection: ClientConnection,
    mut socket: TcpStream,
) -> io::Result<StreamOwned<ClientConnection, TcpStream>> {
    while connection.is_handshaking() {
        match connection.complete_io(&mut socket) {
            // A plain port takes the handshake for the start of a command, and waits for its end.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                let text = format!("no answer to the TLS handshake. {WHICH_PORT}");
                return Err(io::Error::new(io::ErrorKind::TimedOut, text));
            }
            outcome => outcome?,
        };
    }
    Ok(StreamOwned::new(connection, socket))
}

/// Whether an answer is an alert of TLS, which is what a port for TLS makes of a plain request.
pub fn is_alert(answer: &[u8]) -> bool {
    answer.starts_with(&[0x15, 0x03])
}
