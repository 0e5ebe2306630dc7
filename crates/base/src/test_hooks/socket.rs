//! A connection in builds for tests, which is real or simulated.

use std::io;

use tokio::io::{AsyncRead, AsyncWrite};

pub type OwnedReadHalf = Box<dyn AsyncRead + Send + Sync + Unpin>;
pub type OwnedWriteHalf = Box<dyn AsyncWrite + Send + Sync + Unpin>;

pub enum TcpStream {
    Real(tokio::net::TcpStream),
    Simulated(OwnedReadHalf, OwnedWriteHalf),
}

impl TcpStream {
    pub fn set_nodelay(&self, nodelay: bool) -> io::Result<()> {
        match self {
            TcpStream::Real(stream) => stream.set_nodelay(nodelay),
            TcpStream::Simulated(..) => Ok(()),
        }
    }

    pub fn local_addr(&self) -> io::Result<std::net::SocketAddr> {
        match self {
            TcpStream::Real(stream) => stream.local_addr(),
            TcpStream::Simulated(..) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    pub fn into_split(self) -> (OwnedReadHalf, OwnedWriteHalf) {
        match self {
            TcpStream::Real(stream) => {
                let (read, write) = stream.into_split();
                (Box::new(read), Box::new(write))
            }
            TcpStream::Simulated(read, write) => (read, write),
        }
    }
}
