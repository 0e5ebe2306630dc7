//! A node to join, given by its address for clients. Finds its address for other nodes, and whether it is a Coterie
//! node.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use coterie_config::Config;
use coterie_config::listen::connect;
use coterie_config::tls::Failure;
use coterie_executor::cluster::{INTERNAL_PORT_DISTANCE, internal_port};
use coterie_executor::node::Node;
use coterie_protocol::remote::{self, Reply, Resp2Frame, field};
use futures_util::future::join_all;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::ClusterError;

/// Timeout of one question.
const ASK_WITHIN: Duration = Duration::from_secs(2);
/// Longest reply that is read, in bytes. The placements of 16384 partitions take a quarter of a megabyte.
const ANSWER_BYTES_MAX: usize = 4 << 20;
/// Largest number of elements in a reply.
const ELEMENTS_MAX: usize = 1 << 19;
/// Request for the topology. A server that no other has joined yet does not answer `CLUSTER NODES`.
const QUESTION: &[&str] = &["COTERIE.TOPOLOGY"];

/// A node to join, with its address for clients and the one for other nodes.
pub(super) struct Seed {
    name: String,
    clients: SocketAddr,
    /// Address where it would listen for other nodes if it had this node's settings, or else the default ones.
    pub usual: SocketAddr,
    /// Whether a server answered at the address for clients.
    pub answers: bool,
    /// Address where it listens for other nodes.
    pub internal: SocketAddr,
}

impl Seed {
    /// Finds the nodes at all addresses of `name`, by asking them. One that can't be asked, for example because it needs
    /// a password or is starting, is assumed to be at its usual address.
    pub(super) async fn find(name: &str, node: &Node) -> Result<Vec<Seed>, ClusterError> {
        let addresses = lookup_host(name).await.into_iter().flatten();
        let addresses = BTreeSet::from_iter(addresses);
        if addresses.is_empty() {
            return Err(ClusterError::Address(name.to_owned()));
        }
        let seed = async |clients| {
            let answer = ask(node, clients, QUESTION).await;
            let usual = usual(clients, &node.config.load());
            Seed {
                name: name.to_owned(),
                clients,
                usual,
                answers: answer.is_some(),
                internal: answer.and_then(|it| parse(&it, clients)).unwrap_or(usual),
            }
        };
        Ok(join_all(addresses.into_iter().map(seed)).await)
    }

    /// Returns the name and version of the server if it is not a Coterie node and reports them.
    pub(super) async fn stranger(&self, node: &Node) -> Option<String> {
        stranger(&ask(node, self.clients, &["INFO", "server"]).await?)
    }
}

impl fmt::Display for Seed {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name == self.clients.to_string() {
            true => write!(formatter, "{}", self.name),
            false => write!(formatter, "{} ({})", self.name, self.clients.ip()),
        }
    }
}

pub(super) fn usual(clients: SocketAddr, config: &Config) -> SocketAddr {
    let port = match config.cluster_size > 0 && clients.port() == config.client_port() {
        true => internal_port(config, clients.port()),
        false => clients.port().checked_add(INTERNAL_PORT_DISTANCE),
    };
    // Connecting to port 0 always fails; the caller then finds out what is there.
    SocketAddr::new(clients.ip(), port.unwrap_or(0))
}

/// Asks the server at an address, with and without TLS. It probably has the kind of port that this node has.
async fn ask(node: &Node, address: SocketAddr, question: &[&str]) -> Option<Reply> {
    let expects_tls = node.config.load().is_tls_only();
    for is_tls in [expects_tls, !expects_tls] {
        let asked = Box::pin(ask_with(node, (address, is_tls), question));
        match timeout(ASK_WITHIN, asked).await {
            Ok(Some(answer)) => return Some(answer),
            // A plain port waits for the end of what it takes for a command, but a TLS port hangs up.
            Err(_) if !is_tls => return None,
            _ => {}
        }
    }
    None
}

async fn ask_with(
    node: &Node,
    (address, is_tls): (SocketAddr, bool),
    question: &[&str],
) -> Option<Reply> {
    let source = node.config.load().bind_source_addr;
    if !is_tls {
        return exchange(connect(source, address).await.ok()?, question).await;
    }
    let certificates = node.certificates.get()?;
    let stream = connect(source, address).await.ok()?;
    let stream = certificates.connect_node(address.ip(), stream).await;
    let stream = stream.inspect_err(|error| {
        if let Some(failure) = Failure::of(error) {
            tracing::warn!(%address, "TLS handshake with a node in 'join' failed: {failure}");
        }
    });
    exchange(stream.ok()?, question).await
}

/// Sends a request and returns its reply.
async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    question: &[&str],
) -> Option<Reply> {
    let mut request = Vec::new();
    remote::encode(question, &mut request);
    stream.write_all(&request).await.ok()?;
    stream.flush().await.ok()?;
    let mut answer = Vec::new();
    while stream.read_buf(&mut answer).await.ok()? > 0 && answer.len() <= ANSWER_BYTES_MAX {
        if let Some((reply, _)) = remote::decode_resp2(&answer, ELEMENTS_MAX).ok()? {
            return Some(reply);
        }
    }
    None
}

/// Returns the name and version of another kind of server from its reply to `INFO server`; `None` for a Coterie node,
/// or without a version.
fn stranger(answer: &Reply) -> Option<String> {
    let text = String::from_utf8_lossy(answer.as_bytes()?);
    let line = |name: &str| text.lines().find_map(|line| line.strip_prefix(name));
    if line("coterie_version:").is_some() {
        return None;
    }
    Some(format!("redis-server {}", line("redis_version:")?))
}

/// Returns the internal address of the node that sent this topology.
fn parse(topology: &Reply, asked: SocketAddr) -> Option<SocketAddr> {
    let own = field(topology, "own")?;
    let Reply::Array(members) = field(topology, "members")? else {
        return None;
    };
    let member = members.iter().find(|it| field(it, "id") == Some(own))?;
    let internal: SocketAddr = field(member, "internal")?.as_str()?.parse().ok()?;
    Some(match internal.ip().is_unspecified() {
        true => SocketAddr::new(asked.ip(), internal.port()),
        false => internal,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bulk(text: &str) -> Reply {
        Reply::BulkString(text.into())
    }

    #[test]
    fn the_node_that_answers_is_found_among_the_members() {
        let asked = "192.0.2.7:7001".parse().unwrap();
        let member = |id: &str, internal: &str| {
            let words = ["id", id, "address", "192.0.2.1:1", "internal", internal];
            Reply::Array(words.map(bulk).into())
        };
        let found = |members| {
            let members = Reply::Array(members);
            let fields = vec![bulk("own"), bulk("bb"), bulk("members"), members];
            parse(&Reply::Array(fields), asked)
        };
        let other = || member("aa", "192.0.2.1:5000");
        let own = member("bb", "192.0.2.7:5001");
        let expected = Some("192.0.2.7:5001".parse().unwrap());
        assert_eq!(found(vec![other(), own]), expected);
        assert_eq!(found(vec![member("bb", "0.0.0.0:5001"), other()]), expected);
        assert_eq!(found(vec![other()]), None);
        assert_eq!(parse(&Reply::Error("NOAUTH".into()), asked), None);
    }

    #[test]
    fn who_is_no_coterie_node_is_named() {
        let redis = bulk("# Server\r\nredis_version:7.0.15\r\n");
        assert_eq!(stranger(&redis).as_deref(), Some("redis-server 7.0.15"));
        let coterie = bulk("redis_version:7.0.15\r\ncoterie_version:1\r\n");
        assert_eq!(stranger(&coterie), None);
        assert_eq!(stranger(&Reply::Error("NOAUTH".into())), None);
    }
}
