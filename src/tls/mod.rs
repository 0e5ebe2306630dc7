//! The certificates that a node shows and trusts, which are replaced while it runs.

mod error;
mod failure;
mod files;
mod sides;
mod tool;

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsAcceptor, TlsStream};

use crate::config::Config;
use crate::lock::Mutex;
pub use error::{CertificateError, Flaw};
pub use failure::Failure;
use files::{Contents, Settings};
use sides::{Mutual, Sides};
pub use tool::tool_side;

/// The certificates in force. A connection keeps those that it was opened with.
pub struct Certificates {
    /// Read for each handshake, without a lock.
    sides: ArcSwap<Sides>,
    origin: Mutex<Origin>,
}

/// The settings and files that the certificates in force were made from.
struct Origin {
    settings: Settings,
    contents: Contents,
    /// The present flaw of the files, so that it is logged once.
    complaint: Option<String>,
}

impl Certificates {
    /// Reads the files that the settings name. Blocks on the disk.
    ///
    /// # Errors
    /// A file is missing or unfit.
    pub fn open(config: &Config) -> Result<Certificates, CertificateError> {
        let (sides, origin) = load(config)?;
        Ok(Certificates {
            sides: ArcSwap::from_pointee(sides),
            origin: Mutex::new(origin),
        })
    }

    /// Puts other settings in force, and reads their files. Blocks on the disk.
    ///
    /// # Errors
    /// A file is missing or unfit. Nothing has changed then.
    pub fn configure(&self, config: &Config) -> Result<(), CertificateError> {
        let mut in_force = self.origin.lock();
        let (sides, origin) = load(config)?;
        self.sides.store(Arc::new(sides));
        *in_force = origin;
        tracing::info!("{RENEWED}");
        Ok(())
    }

    /// Puts the files in force if they have changed. Logs if they are unfit, or have expired. Blocks on the disk.
    pub fn refresh(&self) {
        let mut origin = self.origin.lock();
        let complaint = self.renew(&mut origin).err().map(|error| error.to_string());
        if let Some(error) = &complaint
            && complaint != origin.complaint
        {
            tracing::warn!("{error}; the certificates that were read before stay in force");
        }
        origin.complaint = complaint;
    }

    fn renew(&self, origin: &mut Origin) -> Result<(), CertificateError> {
        // Contents are compared: times of modification miss links that are turned to other files.
        let contents = origin.settings.read()?;
        if contents == origin.contents {
            return contents.chain().map(drop);
        }
        let sides = Sides::new(&contents, &origin.settings)?;
        self.sides.store(Arc::new(sides));
        origin.contents = contents;
        tracing::info!("{RENEWED}");
        Ok(())
    }

    /// Returns the acceptor for one connection of a client. It asks for a certificate as `tls-auth-clients` says.
    pub fn acceptor(&self) -> TlsAcceptor {
        self.sides.load().clients.clone()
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

const RENEWED: &str = "the certificates were read again: new connections use them";

fn load(config: &Config) -> Result<(Sides, Origin), CertificateError> {
    let settings = Settings::of(config)?;
    let contents = settings.read()?;
    let sides = Sides::new(&contents, &settings)?;
    let origin = Origin {
        settings,
        contents,
        complaint: None,
    };
    Ok((sides, origin))
}
