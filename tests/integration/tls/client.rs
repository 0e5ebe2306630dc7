//! A blocking RESP client over TLS.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::Arc;

use coterie_harness::{DEADLINE, Identity, Protocol, Reply, encode_command, split_line};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned, SupportedProtocolVersion,
};

pub struct Client {
    pub stream: StreamOwned<ClientConnection, TcpStream>,
    received: Vec<u8>,
    config: Arc<ClientConfig>,
}

pub fn certificate(path: &str) -> CertificateDer<'static> {
    CertificateDer::from_pem_file(path).expect("a certificate")
}

impl Client {
    /// Connects with a certificate. The handshake comes with the first command.
    pub fn new(port: u16, identity: &Identity) -> Client {
        Client::open(port, &identity.authority, Some(identity))
    }

    /// Connects to a server with a certificate of `authority`.
    pub fn open(port: u16, authority: &str, identity: Option<&Identity>) -> Client {
        Client::speaking(rustls::DEFAULT_VERSIONS, port, authority, identity)
    }

    /// As [`open`](Self::open), with only these versions of TLS.
    pub fn speaking(
        versions: &[&'static SupportedProtocolVersion],
        port: u16,
        authority: &str,
        identity: Option<&Identity>,
    ) -> Client {
        let mut trusted = RootCertStore::empty();
        trusted.add(certificate(authority)).expect("an authority");
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(versions)
            .expect("a version")
            .with_root_certificates(trusted);
        let config = match identity {
            None => builder.with_no_client_auth(),
            Some(identity) => {
                let key = PrivateKeyDer::from_pem_file(&identity.key).expect("a key");
                let chain = vec![certificate(&identity.certificate)];
                builder.with_client_auth_cert(chain, key).expect("a pair")
            }
        };
        Client::with(Arc::new(config), port)
    }

    /// Opens another connection, which resumes this one's session if the server allows it.
    pub fn again(&self, port: u16) -> Client {
        Client::with(self.config.clone(), port)
    }

    /// Returns the protocol that the server chooses by ALPN, on another connection.
    pub fn negotiate(&self, port: u16, offered: &[&str]) -> Vec<u8> {
        let mut config = ClientConfig::clone(&self.config);
        config.alpn_protocols = offered.iter().map(|it| it.as_bytes().to_vec()).collect();
        let mut stream = Client::with(Arc::new(config), port).stream;
        stream
            .conn
            .complete_io(&mut stream.sock)
            .expect("a handshake");
        stream.conn.alpn_protocol().unwrap_or_default().to_vec()
    }

    fn with(config: Arc<ClientConfig>, port: u16) -> Client {
        let host = Ipv4Addr::LOCALHOST;
        let session = ClientConnection::new(config.clone(), host.into()).expect("a session");
        let socket = TcpStream::connect((host, port)).expect("a connection");
        socket.set_read_timeout(Some(DEADLINE)).expect("a socket");
        socket.set_write_timeout(Some(DEADLINE)).expect("a socket");
        Client {
            stream: StreamOwned::new(session, socket),
            received: Vec::new(),
            config,
        }
    }

    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)?;
        self.stream.flush()
    }

    pub fn read(&mut self) -> io::Result<Reply> {
        loop {
            if !self.received.is_empty()
                && let Some((reply, length)) =
                    Reply::decode(Protocol::Resp2, &self.received).map_err(io::Error::other)?
            {
                self.received.drain(..length);
                return Ok(reply);
            }
            let mut chunk = [0; 16 * 1024];
            match self.stream.read(&mut chunk)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                count => self.received.extend_from_slice(&chunk[..count]),
            }
        }
    }

    pub fn try_run(&mut self, line: &str) -> io::Result<Reply> {
        self.send(&encode_command(&split_line(line).expect("a command")))?;
        self.read()
    }

    pub fn run(&mut self, line: &str) -> Reply {
        self.try_run(line).expect("a reply")
    }

    pub fn is_served(&mut self) -> bool {
        self.try_run("PING")
            .is_ok_and(|reply| reply.text() == "PONG")
    }

    /// Returns whether the server shows the certificate in this file.
    pub fn is_shown(&mut self, path: &str) -> bool {
        assert!(self.is_served());
        self.stream.conn.peer_certificates().expect("a chain")[0] == certificate(path)
    }
}
