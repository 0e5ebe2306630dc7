//! TLS between the generator and a server, with a certificate that is made for the run.

use std::{
    ffi::OsString,
    fs,
    net::{Ipv4Addr, TcpStream},
    path::Path,
    sync::Arc,
};

use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned, crypto::aws_lc_rs};
use tempfile::TempDir;

use crate::error::{Context, Result};

const CERTIFICATE: &str = "server.crt";
const KEY: &str = "server.key";

/// A certificate for servers, and clients that trust it. Dropping it removes its files.
pub struct Tls {
    files: TempDir,
    client: Arc<ClientConfig>,
}

impl Tls {
    /// Makes the certificate, in a directory of its own below `data`.
    pub fn new(data: &Path) -> Result<Self> {
        let made = rcgen::generate_simple_self_signed([Ipv4Addr::LOCALHOST.to_string()])?;
        let files =
            tempfile::tempdir_in(data).context(format!("making a directory in {data:?}"))?;
        let write = |name, text: String| fs::write(files.path().join(name), text);
        write(CERTIFICATE, made.cert.pem()).context("writing a certificate")?;
        write(KEY, made.signing_key.serialize_pem()).context("writing a key")?;
        let mut trusted = RootCertStore::empty();
        trusted.add(made.cert.der().clone())?;
        let client = ClientConfig::builder_with_provider(aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(trusted)
            .with_no_client_auth()
            .into();
        Ok(Self { files, client })
    }

    /// Returns the flags with which either server accepts TLS at a port.
    pub fn flags(&self, port: u16) -> Vec<OsString> {
        let file = |name| self.files.path().join(name).into_os_string();
        let flags = [
            ("--tls-port", port.to_string().into()),
            ("--tls-cert-file", file(CERTIFICATE)),
            ("--tls-key-file", file(KEY)),
            ("--tls-auth-clients", "no".into()),
        ];
        let words = flags.map(|(name, value)| [name.into(), value]);
        words.concat()
    }

    /// Shakes hands on a blocking socket.
    pub fn encrypt(
        &self,
        mut socket: TcpStream,
    ) -> Result<StreamOwned<ClientConnection, TcpStream>> {
        let mut connection =
            ClientConnection::new(self.client.clone(), Ipv4Addr::LOCALHOST.into())?;
        while connection.is_handshaking() {
            connection
                .complete_io(&mut socket)
                .context("TLS handshake")?;
        }
        Ok(StreamOwned::new(connection, socket))
    }
}
