//! A node to join, given by its address for clients. Finds its address for other nodes, and whether it is a Coterie
//! node.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::ClusterError;
use crate::config::doors::connect;
use crate::node::Node;
use crate::node::cluster_view::INTERNAL_PORT_DISTANCE;
use crate::tls::Failure;

/// Timeout of one question.
const ASK_WITHIN: Duration = Duration::from_secs(2);
/// Longest reply that is read, in bytes. Members come first in it.
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// Request for the topology. A server that no other has joined yet does not answer `CLUSTER NODES`.
const QUESTION: &[u8] = b"*1\r\n$16\r\nCOTERIE.TOPOLOGY\r\n";

/// A node to join, with its address for clients and the one for other nodes.
pub(super) struct Seed {
    clients: SocketAddr,
    /// Whether a server answered at the address for clients.
    pub answers: bool,
    /// Address where it listens for other nodes.
    pub internal: SocketAddr,
}

impl Seed {
    /// Finds the node whose clients connect to `name`, by asking it. If it can't be asked, for example because it needs
    /// a password, its port for nodes is assumed to be the one for clients + 10000.
    pub(super) async fn find(name: &str, node: &Node) -> Result<Seed, ClusterError> {
        let unresolved = || ClusterError::Address(name.to_owned());
        let mut addresses = lookup_host(name).await.map_err(|_| unresolved())?;
        let clients = addresses.next().ok_or_else(unresolved)?;
        let is_found = |answer: &[u8]| parse(answer, clients).is_some();
        let answer = ask(node, clients, QUESTION, is_found).await;
        let answers = answer.is_some();
        let told = answer.and_then(|answer| parse(&answer, clients));
        Ok(Seed {
            clients,
            answers,
            internal: told.unwrap_or(usual(clients)),
        })
    }

    /// Returns its default address for other nodes.
    pub(super) fn usual(&self) -> SocketAddr {
        usual(self.clients)
    }

    /// Returns the name and version of the server if it is not a Coterie node and reports them.
    pub(super) async fn stranger(&self, node: &Node) -> Option<String> {
        let question = b"*2\r\n$4\r\nINFO\r\n$6\r\nserver\r\n";
        stranger(&ask(node, self.clients, question, is_whole).await?)
    }
}

fn usual(clients: SocketAddr) -> SocketAddr {
    let port = clients.port().checked_add(INTERNAL_PORT_DISTANCE);
    // Connecting to port 0 always fails; the caller then finds out what is there.
    SocketAddr::new(clients.ip(), port.unwrap_or(0))
}

/// Asks the server at an address. If it hangs up and this node has certificates, the port may be one for TLS.
async fn ask(
    node: &Node,
    address: SocketAddr,
    question: &[u8],
    is_enough: impl Fn(&[u8]) -> bool,
) -> Option<Vec<u8>> {
    let source = node.config.load().bind_source_addr;
    let asked = async {
        let stream = connect(source, address).await.ok()?;
        if let Some(answer) = exchange(stream, question, &is_enough).await {
            return Some(answer);
        }
        let certificates = node.certificates.get()?;
        let stream = connect(source, address).await.ok()?;
        let stream = certificates.connect_node(address.ip(), stream).await;
        let stream = stream.inspect_err(|error| {
            if let Some(failure) = Failure::of(error) {
                tracing::warn!(%address, "TLS handshake with a node in 'join' failed: {failure}");
            }
        });
        exchange(stream.ok()?, question, &is_enough).await
    };
    timeout(ASK_WITHIN, Box::pin(asked)).await.ok()?
}

/// Sends a request and returns the reply as received so far, once that is enough or is an error.
async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    question: &[u8],
    is_enough: impl Fn(&[u8]) -> bool,
) -> Option<Vec<u8>> {
    stream.write_all(question).await.ok()?;
    stream.flush().await.ok()?;
    let mut answer = Vec::new();
    while !(is_enough(&answer) || answer.starts_with(b"-") && is_whole(&answer)) {
        let count = stream.read_buf(&mut answer).await.ok()?;
        if count == 0 || answer.len() > ANSWER_BYTES_MAX {
            return None;
        }
    }
    Some(answer)
}

/// Returns whether this is a complete reply: a line, or a bulk string of the announced length.
fn is_whole(answer: &[u8]) -> bool {
    let Some(end) = answer.windows(2).position(|two| two == b"\r\n") else {
        return false;
    };
    let length = answer[..end].strip_prefix(b"$");
    let length = length.and_then(|digits| str::from_utf8(digits).ok()?.parse::<usize>().ok());
    length.is_none_or(|length| answer.len() - end >= length.saturating_add(4))
}

/// Returns the name and version of another kind of server from its reply to `INFO server`; `None` for a Coterie node,
/// or without a version.
fn stranger(answer: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(answer);
    let line = |name: &str| text.lines().find_map(|line| line.strip_prefix(name));
    if line("coterie_version:").is_some() {
        return None;
    }
    Some(format!("redis-server {}", line("redis_version:")?))
}

/// Returns the internal address of the node that sent this reply, which may be incomplete. The reply has the node's own
/// id first, then `id`, `address` and `internal` of each member, each followed by its value.
fn parse(answer: &[u8], asked: SocketAddr) -> Option<SocketAddr> {
    let text = String::from_utf8_lossy(answer);
    let (whole, _) = text.rsplit_once("\r\n")?;
    let lines: Vec<&str> = whole.split("\r\n").collect();
    // The length of the value stands between a name and its value.
    let value_of = |name: &str, lines: &[&str]| {
        let place = lines.iter().position(|line| *line == name)?;
        lines.get(place + 2).map(|value| (*value).to_owned())
    };
    let own = value_of("own", &lines)?;
    let is_own = |line: &[&str]| line[0] == "id" && line[2] == own;
    let member = lines.windows(3).position(is_own)?;
    let internal: SocketAddr = value_of("internal", &lines[member..])?.parse().ok()?;
    Some(match internal.ip().is_unspecified() {
        true => SocketAddr::new(asked.ip(), internal.port()),
        false => internal,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_node_that_answers_is_found_among_the_members() {
        let asked = "192.0.2.7:7001".parse().unwrap();
        let bulk = |text: &str| format!("${}\r\n{text}\r\n", text.len());
        let member = |id: &str, internal: &str| {
            let words = ["id", id, "address", "192.0.2.1:1", "internal", internal];
            "*20\r\n".to_owned() + &words.map(bulk).concat() + &bulk("hostname")
        };
        let head = format!("*18\r\n{}{}", bulk("own"), bulk("bb"));
        let other = member("aa", "192.0.2.1:5000");
        let found = |text: &str| parse(text.as_bytes(), asked);
        let own = member("bb", "192.0.2.7:5001");
        let expected = Some("192.0.2.7:5001".parse().unwrap());
        assert_eq!(found(&format!("{head}{other}{own}")), expected);
        let anywhere = member("bb", "0.0.0.0:5001");
        assert_eq!(found(&format!("{head}{anywhere}{other}")), expected);
        assert_eq!(found(&format!("{head}{other}")), None);
        let cut = own.split("5001").next().unwrap();
        assert_eq!(found(&format!("{head}{cut}50")), None);
        assert_eq!(found("-NOAUTH Authentication required.\r\n"), None);
    }

    #[test]
    fn an_answer_is_read_to_its_end() {
        for whole in ["$2\r\nab\r\n", "-ERR no\r\n", "$-1\r\n"] {
            assert!(is_whole(whole.as_bytes()), "{whole:?}");
            assert!(!is_whole(&whole.as_bytes()[..whole.len() - 1]), "{whole:?}");
        }
    }

    #[test]
    fn who_is_no_coterie_node_is_named() {
        let redis = b"$40\r\n# Server\r\nredis_version:7.0.15\r\n";
        assert_eq!(stranger(redis).as_deref(), Some("redis-server 7.0.15"));
        let coterie = b"$40\r\nredis_version:7.0.15\r\ncoterie_version:1\r\n";
        assert_eq!(stranger(coterie), None);
        assert_eq!(stranger(b"-NOAUTH Authentication required.\r\n"), None);
    }
}
