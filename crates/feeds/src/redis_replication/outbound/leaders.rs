//! Brings the requests of a feed to the nodes that lead partitions, and their answers back.

use std::sync::Arc;
use std::time::Duration;

use coterie_protocol::{OwnedRequest, ReplyWriter};

use super::FeedError;
use crate::executor::session::{Origin, Session};
use crate::executor::{CommandError, Control, Deferred, forward};
use crate::node::Node;
use crate::node::clients::Client;
use crate::node::feed::source::{self, Answer, Ask, SourceError};
use crate::rdb::export::Tally;
use crate::rdb::requirement::Requirement;
use crate::replication::Peer;

/// The command between nodes. Its argument is the number of a feed with an [`Ask`], and its reply an [`Answer`] or a reason.
pub const FEED: &str = "coterie.feed";
/// Time limit for the answer of a node that is not lost.
const ANSWERED_WITHIN: Duration = Duration::from_secs(40);

/// Another node; `None` for this one.
pub type Leader = Option<Arc<Peer>>;

/// An answer, with the requirements of a copy's keys if it is a piece of that.
type FullAnswer = (Answer, Vec<Requirement>);

async fn answer_fully(node: &Arc<Node>, feed: u64, ask: Ask) -> Result<FullAnswer, SourceError> {
    let answer = source::answer(Arc::clone(node), feed, ask).await?;
    match ask {
        Ask::Piece(copy) => Ok((answer, source::requirements(node, feed, copy)?)),
        _ => Ok((answer, Vec::new())),
    }
}

/// Answers another node.
pub fn answer(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let (feed, ask) = decode_ask(call.request.arg(1)).map_err(|_| CommandError::Syntax)?;
    let (node, resp) = (call.node.clone(), call.session.origin.resp);
    Ok(Box::pin(async move {
        let answer = answer_fully(&node, feed, ask).await;
        let encoded = encode(answer.map_err(|error| error.to_string()));
        let mut out = Vec::new();
        ReplyWriter::new(&mut out, resp).bulk(&encoded);
        out
    }))
}

/// Sends a request of the feed with a number.
pub async fn ask(
    node: &Arc<Node>,
    leader: &Leader,
    feed: u64,
    ask: Ask,
) -> Result<Answer, FeedError> {
    Ok(ask_fully(node, leader, feed, ask).await?.0)
}

pub(super) async fn ask_fully(
    node: &Arc<Node>,
    leader: &Leader,
    feed: u64,
    ask: Ask,
) -> Result<FullAnswer, FeedError> {
    let Some((peer, replication)) = leader.as_ref().zip(node.replication()) else {
        let answer = answer_fully(node, feed, ask).await;
        return answer.map_err(|error| FeedError::Source(error.to_string()));
    };
    let reply = {
        let encoded = encode_ask(feed, ask).map_err(|_| FeedError::Malformed)?;
        let request = OwnedRequest::new(&[FEED.as_bytes(), &encoded]);
        let nobody = Client::new(0, String::new(), String::new(), true, -1, 0);
        let session = Session::of(Origin::new(nobody.into()));
        let epoch = replication.routes().epoch;
        forward::send(peer, &session, epoch, 0, &[], None, request.request())
    };
    let reply = tokio::select! {
        biased;
        reply = reply => reply.ok(),
        () = peer.lost() => None,
        () = tokio::time::sleep(ANSWERED_WITHIN) => None,
    };
    let reply = reply.ok_or(FeedError::Silent)?;
    let bulk = reply.strip_prefix(b"$").ok_or(FeedError::Malformed)?;
    let body = bulk.splitn(2, |byte| *byte == b'\n').nth(1);
    decode(body.unwrap_or_default())
}

fn encode_ask(feed: u64, ask: Ask) -> postcard::Result<Vec<u8>> {
    match ask {
        Ask::Piece(copy) => postcard::to_stdvec(&(feed, Ask::Keys(copy), true)),
        Ask::Cut(Some(copy)) => postcard::to_stdvec(&(feed, ask, copy.streams)),
        _ => postcard::to_stdvec(&(feed, ask)),
    }
}

fn decode_ask(bytes: &[u8]) -> postcard::Result<(u64, Ask)> {
    Ok(match postcard::take_from_bytes(bytes)? {
        ((feed, Ask::Keys(copy)), [1, ..]) => (feed, Ask::Piece(copy)),
        ((feed, Ask::Cut(Some(mut copy))), rest @ [_, ..]) => {
            copy.streams = postcard::from_bytes(rest)?;
            (feed, Ask::Cut(Some(copy)))
        }
        (asked, _) => asked,
    })
}

fn encode(answer: Result<FullAnswer, String>) -> Vec<u8> {
    let encoded = match answer {
        Ok((it, requirements)) => {
            let flags = [
                it.is_copy_refused,
                it.is_split,
                it.has_ambiguous_streams,
                it.has_arrays,
            ];
            postcard::to_stdvec(&(Ok::<_, String>(it), flags, requirements))
        }
        Err(reason) => postcard::to_stdvec(&Err::<Answer, _>(reason)),
    };
    encoded.unwrap_or_default()
}

fn decode(bytes: &[u8]) -> Result<FullAnswer, FeedError> {
    let (answer, rest): (Result<Answer, String>, _) =
        postcard::take_from_bytes(bytes).map_err(|_| FeedError::Malformed)?;
    let answer = Answer {
        is_copy_refused: rest.first() == Some(&1),
        is_split: rest.get(1) == Some(&1),
        has_ambiguous_streams: rest.get(2) == Some(&1),
        has_arrays: rest.get(3) == Some(&1),
        ..answer.map_err(FeedError::Source)?
    };
    // Earlier versions send none.
    let requirements = rest.get(4..).and_then(|it| postcard::from_bytes(it).ok());
    Ok((answer, requirements.unwrap_or_default()))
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
    let peers = node.replication().map(|it| it.peers.all().to_vec());
    let others = peers.into_iter().flatten().skip(1);
    let mut nodes = vec![None];
    nodes.extend(others.filter(|peer| peer.is_connected()).map(Some));
    let (mut led, mut failure) = (Vec::new(), FeedError::Leaderless);
    let mut tally = Tally::default();
    for leader in nodes {
        match ask(node, &leader, feed, asked).await {
            Ok(answer) if answer.led.is_empty() => {}
            Ok(answer) => {
                led.extend(answer.led);
                tally.add(answer.tally);
                leaders.push(leader);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_understood_with_and_without_the_refusal_of_a_copy() {
        for is_copy_refused in [false, true] {
            let encoded = encode(Ok((
                Answer {
                    is_copy_refused,
                    ..Answer::default()
                },
                Vec::new(),
            )));
            assert_eq!(decode(&encoded).unwrap().0.is_copy_refused, is_copy_refused);
            let earlier = [&encoded[..encoded.len() - 5], b"\r\n"].concat();
            assert!(!decode(&earlier).unwrap().0.is_copy_refused);
        }
    }

    #[test]
    fn keys_are_split_only_between_nodes_that_both_know_of_it() {
        let asked = encode_ask(7, Ask::Piece(9)).unwrap();
        assert!(matches!(decode_ask(&asked), Ok((7, Ask::Piece(9)))));
        // Earlier versions decode and encode a request like this.
        let understood: (u64, Ask) = postcard::from_bytes(&asked).unwrap();
        let earlier = postcard::to_stdvec(&understood).unwrap();
        assert!(matches!(decode_ask(&earlier), Ok((7, Ask::Keys(9)))));

        let encoded = encode(Ok((
            Answer {
                is_split: true,
                ..Answer::default()
            },
            Vec::new(),
        )));
        assert!(decode(&encoded).unwrap().0.is_split);
        for flags in [4, 5] {
            let earlier = [&encoded[..encoded.len() - flags], b"\r\n"].concat();
            assert!(!decode(&earlier).unwrap().0.is_split);
        }
    }
}
