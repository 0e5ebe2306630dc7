//! Finds the account that owns a TCP socket.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, SocketAddr};

/// The sockets of this network namespace (proc_net(5)).
const TABLES: [&str; 2] = ["/proc/net/tcp", "/proc/net/tcp6"];

/// Returns the owner of the open socket with this local and this remote address.
pub(super) fn owner(ends: [SocketAddr; 2]) -> Option<u32> {
    let tables = TABLES.iter().filter_map(|path| File::open(path).ok());
    let mut lines = tables.flat_map(|it| BufReader::new(it).lines().map_while(Result::ok));
    lines.find_map(|line| owner_in(&line, ends))
}

/// Returns the owner of the socket in a line, if that has this local and this remote address.
fn owner_in(line: &str, ends: [SocketAddr; 2]) -> Option<u32> {
    let [_, local, remote, _, _, _, _, owner, _, inode, ..] =
        line.split_ascii_whitespace().collect::<Vec<_>>()[..]
    else {
        return None;
    };
    let ends = ends.map(|it| Some((it.ip().to_canonical(), it.port())));
    // A socket that its process has closed has no inode, and may be listed as root's.
    (ends == [local, remote].map(address_of) && inode != "0").then(|| owner.parse().ok())?
}

/// Reads an address, which is printed as 32-bit words in the machine's byte order.
fn address_of(text: &str) -> Option<(IpAddr, u16)> {
    let (words, port) = text.split_once(':')?;
    let word = |at: usize| u32::from_str_radix(words.get(at..at + 8)?, 16).ok();
    let words: Vec<u32> = (0..words.len())
        .step_by(8)
        .map(word)
        .collect::<Option<_>>()?;
    let bytes = Vec::from_iter(words.into_iter().flat_map(u32::to_ne_bytes));
    let ip = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(bytes) => IpAddr::from(bytes),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
    };
    Some((ip.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn only_an_open_socket_has_an_owner() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let dialler = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (accepted, peer) = listener.accept().unwrap();
        let own = accepted.local_addr().unwrap();
        let account = Some(rustix::process::geteuid().as_raw());
        assert_eq!([[own, peer], [peer, own]].map(owner), [account; 2]);
        drop(dialler);
        assert_eq!(owner([peer, own]), None);
    }

    #[test]
    #[cfg(target_endian = "little")]
    fn the_owner_is_that_of_the_socket_with_both_addresses() {
        let mapped = "0000000000000000FFFF00000100007F";
        let line = format!(
            "3: {mapped}:1F90 {mapped}:0050 01 00000000:00000000 00:00000000 00000000 1007 0 4711 1"
        );
        let ends = ["127.0.0.1:8080", "127.0.0.1:80"].map(|it| it.parse().unwrap());
        assert_eq!(owner_in(&line, ends), Some(1007));
        assert_eq!(owner_in(&line, [ends[1], ends[0]]), None);
    }
}
