//! Brings the requests of outbound replication to the nodes that lead partitions, and their answers back.

use std::sync::Arc;
use std::time::Duration;

use coterie_cluster::transport::endpoint::{Endpoint, EndpointError, encode, released};
use coterie_executor::forward::leaders::{Carrier, LeaderCall};
use coterie_executor::node::Node;
use coterie_rdb::export::Tally;
use coterie_rdb::requirement::Requirement;
use coterie_replication::Peer;

use super::FeedError;
use super::source::{self, Answer, Ask, SourceError};

/// The command that carries [`SOURCE`]. Versions without it reply with an error.
pub const FEED: &str = "coterie.feed";

/// A request with the number of its replication stream, and the answer or the reason why there is none.
pub static SOURCE: LeaderCall<(u64, Ask), Result<FullAnswer, String>> = LeaderCall {
    endpoint: Endpoint {
        encode_request: encode_ask,
        decode_request: decode_ask,
        ..Endpoint::at(released::COMMAND)
    },
    carrier: Carrier::Command(FEED),
    within: Duration::from_secs(40),
    answer: |node, (feed, ask)| {
        Box::pin(async move { answer(&node, feed, ask).await.map_err(|it| it.to_string()) })
    },
};

/// Another node; `None` for this one.
pub type Leader = Option<Arc<Peer>>;

/// An answer, with the requirements of a copy's keys if it is a piece of that.
type FullAnswer = (Answer, Vec<Requirement>);

async fn answer(node: &Arc<Node>, feed: u64, ask: Ask) -> Result<FullAnswer, SourceError> {
    let answer = source::answer(Arc::clone(node), feed, ask).await?;
    match ask {
        Ask::Piece(copy) => Ok((answer, source::requirements(node, feed, copy)?)),
        _ => Ok((answer, Vec::new())),
    }
}

/// Sends a request for the replication stream with this number.
pub async fn ask(
    node: &Arc<Node>,
    leader: &Leader,
    feed: u64,
    ask: Ask,
) -> Result<FullAnswer, FeedError> {
    let host = leader.as_ref().map(|it| it.id);
    flatten(SOURCE.ask(node, host, (feed, ask)).await)
}

fn flatten<T>(reply: Result<Result<T, String>, EndpointError>) -> Result<T, FeedError> {
    match reply {
        Ok(answer) => answer.map_err(FeedError::Source),
        Err(EndpointError::Call(_)) => Err(FeedError::Silent),
        Err(_) => Err(FeedError::Malformed),
    }
}

fn encode_ask(&(feed, ask): &(u64, Ask)) -> Vec<u8> {
    match ask {
        Ask::Piece(copy) => encode(&(feed, Ask::Keys(copy), true)),
        Ask::Cut(Some(copy)) => encode(&(
            feed,
            ask,
            copy.streams,
            copy.stream_format,
            copy.keeps_member_expiry,
        )),
        _ => encode(&(feed, ask)),
    }
}

fn decode_ask(bytes: &[u8]) -> Option<(u64, Ask)> {
    Some(match postcard::take_from_bytes(bytes).ok()? {
        ((feed, Ask::Keys(copy)), [1, ..]) => (feed, Ask::Piece(copy)),
        ((feed, Ask::Cut(Some(mut copy))), rest @ [_, ..]) => {
            let (streams, rest) = postcard::take_from_bytes(rest).ok()?;
            copy.streams = streams;
            let (stream_format, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
            copy.stream_format = stream_format;
            copy.keeps_member_expiry = postcard::from_bytes(rest).unwrap_or_default();
            (feed, Ask::Cut(Some(copy)))
        }
        (asked, _) => asked,
    })
}

/// Has every node that leads partitions begin to collect changes, and adds it to `leaders`.
pub async fn open(node: &Arc<Node>, feed: u64, leaders: &mut Vec<Leader>) -> Result<(), FeedError> {
    ask_all(node, feed, Ask::Open, leaders).await.map(drop)
}

/// Has all leaders vouch for their next cut. Returns for how many partitions a replica is away that may have more writes.
pub async fn vouch(node: &Arc<Node>, feed: u64) -> Result<u64, FeedError> {
    let mut leaders = Vec::new();
    let tally = ask_all(node, feed, Ask::Vouch, &mut leaders).await?;
    Ok(tally.unheard)
}

/// Asks all nodes, and adds those to `leaders` that answer for partitions. Fails unless each partition has exactly one.
async fn ask_all(
    node: &Arc<Node>,
    feed: u64,
    asked: Ask,
    leaders: &mut Vec<Leader>,
) -> Result<Tally, FeedError> {
    let (mut led, mut failure) = (Vec::new(), FeedError::Leaderless);
    let mut tally = Tally::default();
    for (host, reply) in SOURCE.ask_all(node, |_| Some((feed, asked))).await {
        match flatten(reply) {
            Ok((answer, _)) if answer.led.is_empty() => {}
            Ok((answer, _)) => {
                led.extend(answer.led);
                tally.add(answer.tally);
                leaders.push(host.and_then(|id| node.replication()?.peers.find(id)));
            }
            // That matters only if it leads.
            Err(error) => failure = error,
        }
    }
    led.sort_unstable();
    let all = node.engine.store().ids().map(|id| id.0);
    all.eq(led).then_some(tally).ok_or(failure)
}

/// Sends a request to all leaders whose answers do not matter: a source that nobody asks ends by itself.
pub async fn tell(node: &Arc<Node>, leaders: &[Leader], feed: u64, told: Ask) {
    for leader in leaders {
        let _ = ask(node, leader, feed, told).await;
    }
}
