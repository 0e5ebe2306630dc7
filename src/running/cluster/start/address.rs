//! Chooses the addresses that a node announces.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _, UdpSocket};
use std::time::Duration;

use coterie_cluster::topology::Description;
use coterie_config::{Config, listen};
use coterie_executor::cluster;

use super::{ClusterError, internal_addresses, internal_bind};

/// Number of times that the names in `join` are looked up, a second apart, to choose among several addresses.
const LOOKUPS_MAX: usize = 120;

/// Returns this node's description for the topology.
pub(super) fn describe(config: &Config) -> Result<Description, ClusterError> {
    let mut member = cluster::own_member(config, config.client_port());
    let has_secret = !config.cluster_secret.is_empty() || config.cluster_secret_file.is_some();
    if !has_secret && !member.internal.ip().is_loopback() {
        // Without a secret, only loopback addresses are of use.
        let open = internal_addresses(internal_bind(config), 0, has_secret).unwrap_or_default();
        let mut open = open
            .iter()
            .map(|listen_address| listen_address.address.ip());
        let local = open.find(IpAddr::is_loopback);
        member
            .internal
            .set_ip(local.unwrap_or(listen::local(member.internal.ip())));
    }
    let bound = member.address.ip();
    member
        .address
        .set_ip(announced_ip(bound, config, has_secret)?);
    member.internal.set_ip(match member.internal.ip() {
        ip if ip == bound => member.address.ip(),
        ip => announced_ip(ip, config, has_secret)?,
    });
    Ok(member.description())
}

/// Returns the address to announce for a listener on `bound`.
fn announced_ip(bound: IpAddr, config: &Config, has_secret: bool) -> Result<IpAddr, ClusterError> {
    if !bound.is_unspecified() {
        return Ok(bound);
    }
    match own_ip(bound, &config.join) {
        // A single server, or a cluster on one machine, works nevertheless.
        Err(error) if !has_secret || !config.joins() => {
            tracing::warn!("announcing a loopback address: {error}");
            Ok(listen::local(bound))
        }
        found => found,
    }
}

/// Returns the address at which other machines reach a listener on `any`, the unspecified address of a family. Blocks.
fn own_ip(any: IpAddr, join: &[String]) -> Result<IpAddr, ClusterError> {
    // These are reserved for documentation, so only a default route leads there.
    let far = match any {
        IpAddr::V4(_) => IpAddr::from([192, 0, 2, 1]),
        IpAddr::V6(_) => IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, 1]),
    };
    if let Some(ip) = source_towards(any, far) {
        return Ok(ip);
    }
    let ips = interface_ips(any);
    if let [only] = ips[..] {
        return Ok(only);
    }
    for lookup in 1.. {
        let nodes = Vec::from_iter(join.iter().map(|name| name.to_socket_addrs().ok()));
        let is_complete = nodes.iter().all(Option::is_some);
        match source_towards_nodes(any, nodes.into_iter().flatten().flatten()) {
            // Loopback is right only if no other node is elsewhere.
            Some(ip) if is_complete || !ip.is_loopback() => return Ok(ip),
            _ if ips.is_empty() => return Ok(listen::local(any)),
            _ if is_complete || lookup == LOOKUPS_MAX => break,
            _ if lookup == 1 => {
                tracing::info!("waiting for the names in 'join', to choose the address to announce")
            }
            _ => {}
        }
        std::thread::sleep(Duration::from_secs(1));
    }
    Err(ClusterError::Ambiguous(ips))
}

/// Returns the addresses of this family, other than loopback ones, of the interfaces that are up.
fn interface_ips(any: IpAddr) -> Vec<IpAddr> {
    // A sandbox may forbid the listing.
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    let ips = interfaces
        .iter()
        .filter(|it| it.is_oper_up())
        .map(|it| it.ip());
    ips.filter(|ip| ip.is_ipv4() == any.is_ipv4() && !ip.is_loopback())
        .collect()
}

/// Returns the source address of the route to one of the nodes.
fn source_towards_nodes(any: IpAddr, nodes: impl Iterator<Item = SocketAddr>) -> Option<IpAddr> {
    let routes = nodes.filter_map(|node| Some((source_towards(any, node.ip())?, node.ip())));
    // This node's own name may resolve to a network that the others are not in.
    let best = routes.min_by_key(|(source, node)| (source.is_loopback(), source == node));
    best.map(|(source, _)| source)
}

/// Returns the source address of the route to `target`. Sends nothing: connecting a UDP socket only selects a route.
fn source_towards(any: IpAddr, target: IpAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind(SocketAddr::new(any, 0)).ok()?;
    socket.connect(SocketAddr::new(target, 9)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}
