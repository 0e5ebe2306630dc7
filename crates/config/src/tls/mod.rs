//! The certificates that a node shows and trusts, which are replaced while it runs.

mod advice;
mod error;
mod failure;
mod files;
mod names;
mod pem;
mod sides;
mod subject;
mod tool;

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use arc_swap::{ArcSwap, ArcSwapOption};
use coterie_base::lock::Mutex;
use rustls::pki_types::UnixTime;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsAcceptor, TlsStream};

use crate::Config;
use error::Rejection;
pub use error::{CertificateError, Flaw};
pub use failure::Failure;
pub use files::host_of;
use files::{Contents, Settings};
use sides::{Mutual, Sides};
pub use subject::common_name;
pub use tool::listed_side;
pub use tool::{named_side, tool_side};

/// The first byte of a TLS handshake. No other protocol of a node begins with it.
pub const HANDSHAKE: u8 = 22;

/// The certificates in force. A connection keeps those that it was opened with.
pub struct Certificates {
    /// Read for each handshake, without a lock.
    sides: ArcSwap<Sides>,
    origin: Mutex<Origin>,
    /// Read without the lock, which is held while the files are read.
    problem: ArcSwapOption<String>,
}

/// The settings and files that the certificates in force were made from.
struct Origin {
    settings: Settings,
    contents: Contents,
}

impl Certificates {
    /// Reads the files that the settings name. Blocks on the disk.
    ///
    /// # Errors
    /// A file is missing or unfit.
    pub fn open(config: &Config) -> Result<Certificates, CertificateError> {
        let (sides, origin) = load(config)?;
        if let Some(rejection) = sides.rejection().filter(Rejection::is_about_names) {
            return Err(rejection.into());
        }
        let certificates = Certificates {
            sides: ArcSwap::from_pointee(sides),
            origin: Mutex::new(origin),
            problem: ArcSwapOption::empty(),
        };
        certificates.note_problem(None);
        Ok(certificates)
    }

    /// Puts other settings in force, and reads their files. Blocks on the disk.
    ///
    /// # Errors
    /// A file is missing or unfit. Nothing has changed then.
    pub fn configure(&self, config: &Config) -> Result<(), CertificateError> {
        let mut in_force = self.origin.lock();
        let (sides, origin) = load(config)?;
        self.replace(sides)?;
        *in_force = origin;
        self.note_problem(None);
        Ok(())
    }

    /// Puts the files in force if they have changed. Logs if they are unfit, or have expired. Blocks on the disk.
    pub fn refresh(&self) {
        let mut origin = self.origin.lock();
        self.note_problem(self.renew(&mut origin).err());
    }

    fn renew(&self, origin: &mut Origin) -> Result<(), CertificateError> {
        // Contents are compared: times of modification miss links that are turned to other files.
        let contents = origin.settings.read()?;
        if contents == origin.contents {
            return contents.server.chain().map(drop);
        }
        self.replace(Sides::new(&contents, &origin.settings)?)?;
        origin.contents = contents;
        Ok(())
    }

    /// Puts certificates in force, unless that would cut this node off from the others.
    fn replace(&self, new: Sides) -> Result<(), Rejection> {
        let certain = |sides: &Sides| sides.rejection().filter(Rejection::is_certain);
        if let Some(rejection) = certain(&new)
            && certain(&self.sides.load()).is_none()
        {
            return Err(rejection);
        }
        self.sides.store(Arc::new(new));
        tracing::info!("the certificates were reloaded: new connections use them");
        Ok(())
    }

    /// Records the problem of the files, or else of the certificates in force, and logs it once.
    fn note_problem(&self, of_files: Option<CertificateError>) {
        let problem = of_files
            .map(|error| format!("{error}; the previous certificates remain in use"))
            .or_else(|| Some(self.sides.load().rejection()?.to_string()))
            .map(Arc::new);
        if self.problem.swap(problem.clone()) != problem
            && let Some(problem) = problem
        {
            tracing::warn!("{problem}");
        }
    }

    /// Returns what is wrong with the certificates or their files, as a sentence.
    pub fn problem(&self) -> Option<Arc<String>> {
        self.problem.load_full()
    }

    /// Returns the seconds until the server and the client certificate in force expire, as far as they are known.
    pub fn seconds_left(&self) -> [Option<u64>; 2] {
        let sides = self.sides.load();
        let own = [Some(&sides.server), sides.client.as_ref()];
        own.map(|key| files::expiry(key?.cert.first()?).map(seconds_until))
    }

    /// The same for the CAs that have signed them. OpenSSL, which most clients use, then refuses the certificates.
    pub fn authority_seconds_left(&self) -> Option<u64> {
        self.sides.load().authority_expiry.map(seconds_until)
    }

    /// Returns whether connections without TLS are allowed as well (`tls-optional`).
    pub fn is_optional(&self) -> bool {
        self.sides.load().is_optional
    }

    /// Returns the acceptor for one connection of a client. It asks for a certificate as `tls-auth-clients` says.
    pub fn acceptor(&self) -> TlsAcceptor {
        self.sides.load().clients.clone()
    }

    /// The same, but it offers HTTP/2 and HTTP/1.1 by ALPN.
    pub fn http_acceptor(&self) -> TlsAcceptor {
        let mut config = rustls::ServerConfig::clone(self.acceptor().config());
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Arc::new(config).into()
    }

    /// Performs the handshake with a node that has connected. Both must have a certificate of a trusted authority.
    ///
    /// # Errors
    /// The connection broke, or the handshake failed: see [`Failure::of`].
    pub async fn accept_node<S>(&self, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        Ok(self.mutual()?.acceptor.accept(stream).await?.into())
    }

    /// Performs the handshake with the node at `ip`. Both must have a certificate of a trusted authority.
    ///
    /// # Errors
    /// As for [`accept_node`](Self::accept_node). That the peer refuses this node shows only at the first read.
    pub async fn connect_node<S>(&self, ip: IpAddr, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let connector = self.mutual()?.connector;
        Ok(connector.connect(ip.into(), stream).await?.into())
    }

    fn mutual(&self) -> io::Result<Mutual> {
        let mutual = self.sides.load().nodes.clone();
        mutual.ok_or_else(|| io::Error::other(CertificateError::NoAuthority))
    }
}

/// Shows nothing, as they include a private key.
impl std::fmt::Debug for Certificates {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Certificates")
    }
}

fn seconds_until(time: UnixTime) -> u64 {
    time.as_secs().saturating_sub(UnixTime::now().as_secs())
}

fn load(config: &Config) -> Result<(Sides, Origin), CertificateError> {
    let settings = Settings::of(config)?;
    let contents = settings.read()?;
    let sides = Sides::new(&contents, &settings)?;
    let origin = Origin { settings, contents };
    Ok((sides, origin))
}
