//! Addresses that a node listens on and connects from: turns `bind` and `bind-source-addr` into sockets.

use std::io;
use std::net::{
    IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs as _, UdpSocket,
};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::{TcpSocket, TcpStream};

/// An address to listen on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ListenAddress {
    /// Address and port; with port 0, the system chooses a free one.
    pub address: SocketAddr,
    /// Whether the address may be missing on this machine without an error.
    pub is_optional: bool,
}

impl From<SocketAddr> for ListenAddress {
    fn from(address: SocketAddr) -> ListenAddress {
        ListenAddress {
            address,
            is_optional: false,
        }
    }
}

impl ListenAddress {
    /// Reads a word of `bind`. A host name is looked up, which blocks.
    ///
    /// # Errors
    /// The word is neither an address nor the name of a known host.
    pub fn read(word: &str, port: u16) -> io::Result<ListenAddress> {
        let name = word.strip_prefix('-');
        let is_optional = name.is_some();
        let ip = match name.unwrap_or(word) {
            "*" => Ipv4Addr::UNSPECIFIED.into(),
            "::*" => Ipv6Addr::UNSPECIFIED.into(),
            "localhost" => Ipv4Addr::LOCALHOST.into(),
            name => match name.parse() {
                Ok(ip) => ip,
                Err(_) => looked_up(name)?,
            },
        };
        Ok(ListenAddress {
            address: SocketAddr::new(ip, port),
            is_optional,
        })
    }

    /// Returns the same address for this machine only: its loopback address.
    #[must_use]
    pub fn local(mut self) -> ListenAddress {
        match self.address.ip() {
            ip if ip.is_loopback() => {}
            IpAddr::V4(_) => self.address.set_ip(Ipv4Addr::LOCALHOST.into()),
            IpAddr::V6(_) => self.address.set_ip(Ipv6Addr::LOCALHOST.into()),
        }
        self
    }

    /// Opens the address with `open`. Returns `None` if that fails for an optional address, unless the address is in
    /// use.
    ///
    /// # Errors
    /// The error of `open`.
    pub fn open<T>(&self, open: impl FnOnce(SocketAddr) -> io::Result<T>) -> io::Result<Option<T>> {
        match open(self.address) {
            Ok(opened) => Ok(Some(opened)),
            Err(error) if self.is_optional && error.kind() != io::ErrorKind::AddrInUse => {
                tracing::debug!(address = %self.address, %error, "optional address not available");
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}

fn looked_up(name: &str) -> io::Result<IpAddr> {
    let found = (name, 0).to_socket_addrs()?.next();
    let unknown = || io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    found.map(|address| address.ip()).ok_or_else(unknown)
}

/// Returns an address at which this machine reaches a listener on `ip`.
pub fn local(ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    }
}

/// Opens a socket that accepts connections to this address only: an IPv6 socket accepts none of IPv4.
pub fn listen(address: SocketAddr, backlog: u32) -> io::Result<TcpListener> {
    let socket = bound(address, Type::STREAM, Protocol::TCP)?;
    socket.listen(i32::try_from(backlog).unwrap_or(i32::MAX))?;
    Ok(socket.into())
}

/// Opens a socket for datagrams to and from this address.
pub fn datagrams(address: SocketAddr) -> io::Result<UdpSocket> {
    bound(address, Type::DGRAM, Protocol::UDP).map(UdpSocket::from)
}

fn bound(address: SocketAddr, kind: Type, protocol: Protocol) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, Some(protocol))?;
    if kind == Type::STREAM {
        socket.set_reuse_address(true)?;
    }
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

/// Whether `source` can be the source address of traffic to this address: both are of one family, and both or neither
/// are loopback addresses. An unspecified `source` fits both.
pub fn can_leave(source: IpAddr, to: IpAddr) -> bool {
    source.is_ipv4() == to.is_ipv4()
        && (source.is_unspecified() || source.is_loopback() == to.is_loopback())
}

/// Connects from `source` (`bind-source-addr`) if [`can_leave`] allows it, else from an address that the system
/// chooses.
pub async fn connect(source: Option<IpAddr>, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = match to {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    if let Some(source) = source.filter(|source| can_leave(*source, to.ip())) {
        let bound = socket.bind(SocketAddr::new(source, 0));
        bound.map_err(|error| wrong_source(source, &error))?;
    }
    socket.connect(to).await
}

/// Returns the error with the name of the setting in its text.
pub fn wrong_source(source: IpAddr, error: &io::Error) -> io::Error {
    let text = format!("can't connect from 'bind-source-addr' {source}: {error}");
    io::Error::new(error.kind(), text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_of_bind_are_addresses() {
        for (word, address, is_optional) in [
            ("127.0.0.2", "127.0.0.2:7", false),
            ("-::1", "[::1]:7", true),
            ("*", "0.0.0.0:7", false),
            ("-::*", "[::]:7", true),
            ("localhost", "127.0.0.1:7", false),
        ] {
            let address = address.parse().unwrap();
            let listen_address = ListenAddress {
                address,
                is_optional,
            };
            assert_eq!(ListenAddress::read(word, 7).unwrap(), listen_address);
        }
        // Too long for a host name, so that no name server is asked.
        assert!(ListenAddress::read(&"a".repeat(300), 7).is_err());
        for (word, address) in [
            ("::*", "[::1]:7"),
            ("192.0.2.1", "127.0.0.1:7"),
            ("127.0.0.2", "127.0.0.2:7"),
        ] {
            let local = ListenAddress::read(word, 7).unwrap().local();
            assert_eq!(local.address, address.parse().unwrap());
        }
    }

    #[test]
    fn what_stays_here_leaves_from_here() {
        let can_leave =
            |source: &str, to: &str| super::can_leave(source.parse().unwrap(), to.parse().unwrap());
        assert!(can_leave("127.0.0.2", "127.0.0.1") && can_leave("192.0.2.1", "192.0.2.2"));
        assert!(can_leave("0.0.0.0", "127.0.0.1") && can_leave("0.0.0.0", "192.0.2.2"));
        assert!(!can_leave("192.0.2.1", "127.0.0.1") && !can_leave("127.0.0.1", "192.0.2.1"));
        assert!(!can_leave("192.0.2.1", "2001:db8::1"));
    }
}
