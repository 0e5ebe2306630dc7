//! A connection to a node of the other side, for questions and answers.

use std::time::Duration;

use coterie_cluster::transport::endpoint::encode;
use coterie_config::Address;
use coterie_executor::feeds::region::Region;
use coterie_executor::node::Node;
use coterie_protocol::remote::Reply;

use super::message::{Answer, Question, Sender, VERSION, decode};
use super::{ControlError, Refusal};
use crate::redis_replication::inbound::connection::{Connection, Patience};
use crate::redis_replication::inbound::trouble::shown;

/// Time limit for a question that the other node usually answers from memory.
const TOLD_WITHIN: Duration = Duration::from_secs(5);
/// Time limit for one that has it wait for its cluster.
const DONE_WITHIN: Duration = Duration::from_secs(15);

pub(super) struct Peer {
    connection: Connection,
    address: Address,
}

impl Peer {
    /// Connects to a node. An empty password skips the login.
    pub(super) async fn at(
        node: &Node,
        address: &Address,
        credentials: (&str, &str),
    ) -> Result<Peer, ControlError> {
        Ok(Peer {
            connection: Connection::open_as(node.config.load_full(), address, credentials).await?,
            address: address.clone(),
        })
    }

    /// Connects to any node of the linked side: the one that answered last, or else the next.
    pub(super) async fn any(node: &Node, region: &Region) -> Result<Peer, ControlError> {
        let link = region.link.as_ref().ok_or(Refusal::NotLinked)?;
        let contact = node.region.contact();
        let last = link
            .peer
            .iter()
            .position(|it| Some(it) == contact.address.as_ref());
        // A node that is cut off from its cluster accepts connections, and then fails.
        let first = last.map_or(0, |last| last + usize::from(!contact.error.is_empty()));
        let mut failure = None;
        for address in link.peer.iter().cycle().skip(first).take(link.peer.len()) {
            match Peer::at(node, address, link.credentials()).await {
                Ok(peer) => {
                    node.region
                        .update_contact(|it| it.address = Some(address.clone()));
                    return Ok(peer);
                }
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        Err(failure.unwrap_or(Refusal::NotLinked.into()))
    }

    /// Asks over the connection in `kept`, or a new one. It stays there only after an answer.
    pub(super) async fn ask_again(
        kept: &mut Option<Peer>,
        node: &Node,
        region: &Region,
        question: Question,
    ) -> Result<Answer, ControlError> {
        let mut peer = match kept.take() {
            Some(peer) => peer,
            None => Peer::any(node, region).await?,
        };
        let answer = peer.ask(node, region, question).await?;
        *kept = Some(peer);
        Ok(answer)
    }

    async fn call(&mut self, request: &[u8]) -> Result<Answer, ControlError> {
        let words: [&[u8]; 4] = [b"COTERIE.REGION", b"PEER", VERSION, request];
        let answer = match self.connection.call(&words).await? {
            Reply::BulkString(bytes) => decode::<Result<Answer, Refusal>>(&bytes),
            Reply::Error(line) if !line.starts_with("ERR unknown") => {
                let line = shown(line.as_bytes());
                return Err(self
                    .connection
                    .broken(format_args!("replied: {line}"))
                    .into());
            }
            _ => None,
        };
        let foreign = "is not a Coterie node, or runs a version without regions";
        let (answer, upgrade) = answer.ok_or_else(|| self.connection.broken(foreign))?;
        let mut answer = answer?;
        answer.sender.upgrade = upgrade;
        Ok(answer)
    }

    /// Sends a question together with this side's state.
    pub(super) async fn ask(
        &mut self,
        node: &Node,
        region: &Region,
        question: Question,
    ) -> Result<Answer, ControlError> {
        self.connection.patience = Patience::Fixed(match question {
            Question::State | Question::Metadata(_) => TOLD_WITHIN,
            _ => DONE_WITHIN,
        });
        let sender = Sender::of(node, region);
        let mut answer = self
            .call(&encode(&(&sender, question, sender.upgrade)))
            .await?;
        answer.sender.seen_at(&self.address.host);
        Ok(answer)
    }
}
