//! Hands out ports that no other test can take, not even while their server restarts.
//!
//! The ports lie below those that Linux assigns by itself (from 32768 on), and a process reserves them in blocks for as
//! long as it lives. They are never probed with a socket: a process that another test spawns at that moment would hold
//! the socket open until its `exec`.

use std::collections::HashSet;
use std::fs;
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Mutex;

const PORTS: Range<u16> = 12_000..22_000;
/// Distance from a server's client port to its default cluster port.
const CLUSTER_OFFSET: u16 = 10_000;
const BLOCK: u16 = 50;

/// Returns a port for TCP and UDP on all addresses, which is never returned again. The port 10000 above it is free too.
///
/// The calling thread must be in the network namespace of its process.
pub fn free_port() -> u16 {
    static RESERVED: Mutex<Vec<u16>> = Mutex::new(Vec::new());
    let mut reserved = RESERVED.lock().expect("ports are left");
    loop {
        match reserved.pop() {
            Some(port) => return port,
            None => *reserved = reserve_block(),
        }
    }
}

/// Reserves a block, and returns those of its ports that no other program uses.
fn reserve_block() -> Vec<u16> {
    // An abstract socket is a lock that all users share, and that the kernel releases when the process ends.
    let lock = |first: &u16| {
        let name = SocketAddr::from_abstract_name(format!("coterie-test-ports-{first}"));
        let socket = name.and_then(|name| UnixDatagram::bind_addr(&name));
        socket.map(std::mem::forget).is_ok()
    };
    let first = PORTS.step_by(BLOCK.into()).find(lock);
    let (first, used) = (first.expect("ports are left"), ports_in_use());
    let is_free = |port: &u16| !used.contains(port) && !used.contains(&(port + CLUSTER_OFFSET));
    (first..first + BLOCK).filter(is_free).collect()
}

fn ports_in_use() -> HashSet<u16> {
    // A kernel without IPv6 lacks two of the tables.
    let read = |name| fs::read_to_string(format!("/proc/net/{name}")).unwrap_or_default();
    let local_port = |row: &str| {
        let (_, port) = row.split_whitespace().nth(1)?.split_once(':')?;
        u16::from_str_radix(port, 16).ok()
    };
    let tables = ["tcp", "tcp6", "udp", "udp6"].map(read).concat();
    tables.lines().filter_map(local_port).collect()
}
