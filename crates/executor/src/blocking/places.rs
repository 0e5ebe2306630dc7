//! Places in this node's queues for clients of other nodes.
//!
//! Other nodes send requests of service `Execute` whose first argument is a verb, and whose second is the number of a
//! place (0 for a new one). `TRY` executes the client's request, which follows. `AWAIT` is answered when the place has
//! its turn, or after a moment unless [`UNTIL_TURN`] follows. `LEAVE` gives the place up. Answers other than replies to the client are
//! errors that no command returns: `-PARKED number milliseconds` (0 for no limit), `-TURN`, `-PATIENCE`, `-GONE`.
//! `-PARKED` may go on with `index=word` for each argument that was spelled out, which earlier versions ignore.
//!
//! A node that can't reach the leader sends these through another one (R15), behind `PASS` and the leader's incarnation.

use std::sync::Arc;
use std::time::Duration;

use coterie_base::lock::{Mutex, place};
use coterie_base::{clock, strand};
use coterie_engine::PlaceId;
use coterie_protocol::text::parse_u64;
use coterie_protocol::{OwnedRequest, Request};
use hashbrown::HashMap;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout, timeout_at};

use super::attempt::{Attempt, Resumed};
use super::serve::{await_woken, serve};
use crate::call::wait::Patience;
use crate::clients::blocked::{Waiting, Wake};
use crate::node::Node;
use crate::session::Session;
use crate::waiting::message::{Answer, spelled_words};
use crate::waiting::until;

/// The argument of an `AWAIT` that lasts as long as its connection. Earlier versions ignore it.
pub const UNTIL_TURN: &[u8] = b"TURN";
/// Maximum time until any other `AWAIT` is answered.
pub const AWAIT_MAX: Duration = Duration::from_secs(1);
/// Time without any request about a place after which it is given up.
const KEPT: Duration = Duration::from_secs(3);

/// Time within which the first `AWAIT` must come.
const TAKEN_WITHIN: Duration = Duration::from_millis(500);
/// Interval at which it is looked whether the node of a client whose turn it is was lost.
const TURN_CHECK: Duration = Duration::from_millis(20);

/// Returns a request as it waits according to a `-PARKED`; `None` if that is as it was sent.
pub fn as_parked(sent: Request<'_>, parked: &[u8]) -> Option<OwnedRequest> {
    let mut spelled = parked
        .trim_ascii_end()
        .split(|byte| *byte == b' ')
        .skip(3)
        .peekable();
    spelled.peek()?;
    let mut words: Vec<&[u8]> = sent.iter().collect();
    for pair in spelled {
        let (index, word) = pair.split_at(pair.iter().position(|byte| *byte == b'=')?);
        *words.get_mut(usize::try_from(parse_u64(index)?).ok()?)? = &word[1..];
    }
    Some(OwnedRequest::new(&words))
}

/// A place of a client of another node.
struct Place {
    waiting: Waiting,
    timeout: Option<Duration>,
    /// Key that the place has its turn for.
    turn: Mutex<Option<Vec<u8>>>,
    touched: Mutex<Instant>,
    /// Ends the task that watches it, whose timer would wake another thread.
    _kept: oneshot::Sender<()>,
}

/// Places of other nodes' clients, by number.
#[derive(Default)]
pub struct Places(Mutex<HashMap<u64, Arc<Place>>, { place::TABLE }>);

impl Places {
    fn get(&self, id: u64) -> Option<Arc<Place>> {
        let place = self.0.lock().get(&id).cloned()?;
        *place.touched.lock() = Instant::now();
        Some(place)
    }

    /// Gives a place up.
    pub fn leave(&self, id: u64) {
        let place = self.0.lock().remove(&id);
        drop(place);
    }

    fn add(self: &Arc<Self>, waiting: Waiting, timeout: Option<Duration>) -> u64 {
        let id = waiting.waiter().id.0;
        let (_kept, left) = oneshot::channel();
        let place = Place {
            waiting,
            timeout,
            turn: Mutex::default(),
            touched: Mutex::new(just_parked()),
            _kept,
        };
        self.0.lock().insert(id, Arc::new(place));
        strand::spawn(keep(self.clone(), id, left));
        id
    }

    /// Executes a client's request. The reply is in `out`, unless an encoded answer to the client's node is returned.
    pub async fn execute(
        self: &Arc<Self>,
        node: &Arc<Node>,
        session: &mut Session,
        id: u64,
        request: &OwnedRequest,
        out: &mut Vec<u8>,
    ) -> Option<Vec<u8>> {
        let turns = &node.blocked.turns;
        let (turn, last_turn) = (turns.take(PlaceId(id)), turns.last());
        let answer = self.try_request(node, session, id, request, out).await;
        // The next turn begins before this one ends, so that a write can wait for both.
        serve(node);
        if turn.is_none() && answer.is_none() {
            await_woken(node, session, last_turn);
        }
        answer
    }

    async fn try_request(
        self: &Arc<Self>,
        node: &Arc<Node>,
        session: &mut Session,
        id: u64,
        request: &OwnedRequest,
        out: &mut Vec<u8>,
    ) -> Option<Vec<u8>> {
        let place = self.get(id);
        let key = place.as_ref().and_then(|place| place.turn.lock().take());
        let patience = match (&place, &key) {
            (Some(place), Some(key)) => Patience::Used(place.waiting.interest().kind, key),
            // Without a turn, the client joins the end of the queue.
            _ => {
                self.leave(id);
                Patience::Allowed
            }
        };
        let request = match (&place, &key) {
            (Some(place), Some(_)) => place.waiting.interest().request.request(),
            _ => request.request(),
        };
        let resumed = Resumed {
            session,
            request,
            patience,
            out,
        };
        match (resumed.execute(node).await, &place) {
            (Attempt::Nothing, Some(place)) => {
                place.waiting.tried();
                *place.touched.lock() = just_parked();
                Some(Answer::Parked(id, place.timeout).encode())
            }
            (Attempt::Parked(waiting, timeout), _) => {
                let spelled = spelled_words(request, waiting.interest().request.request());
                Some(Answer::Parked(self.add(waiting, timeout), timeout).encode_with(&spelled))
            }
            (Attempt::Nothing | Attempt::Elsewhere(..) | Attempt::Distributed, _) => {
                self.leave(id);
                Some(Answer::Gone.encode())
            }
            (Attempt::Done, _) => {
                self.leave(id);
                None
            }
        }
    }

    /// Answers an `AWAIT` with these arguments.
    pub async fn wait(
        &self,
        id: u64,
        arguments: &OwnedRequest,
        is_connected: impl Fn() -> bool,
    ) -> Answer {
        let waits_for_turn = arguments.request().get(0) == Some(UNTIL_TURN);
        loop {
            match self.wait_briefly(id).await {
                Answer::Patience if waits_for_turn && is_connected() => {}
                answer => return answer,
            }
        }
    }

    /// Waits until a place has its turn, but at most for [`AWAIT_MAX`].
    async fn wait_briefly(&self, id: u64) -> Answer {
        let Some(place) = self.get(id) else {
            return Answer::Gone;
        };
        let woken = tokio::select! {
            biased;
            woken = timeout(AWAIT_MAX, place.waiting.woken()) => woken,
            // The client's node leaves the place, and sends the request again.
            () = until(place.waiting.anew_at()) => return Answer::Gone,
        };
        *place.touched.lock() = Instant::now();
        match woken {
            Ok(Wake::Turn(key)) => {
                *place.turn.lock() = Some(key);
                Answer::Turn
            }
            Ok(Wake::Ended(_)) => Answer::Gone,
            Err(_) => Answer::Patience,
        }
    }
}

impl Places {
    /// Has a place give up its turn if the client's node or its connection is lost before it uses it: others wait behind it.
    pub async fn watch_turn(&self, id: u64, is_lost: impl Fn() -> bool) {
        let has_turn = || {
            let place = self.0.lock().get(&id).cloned();
            place.is_some_and(|place| place.turn.lock().is_some())
        };
        while has_turn() {
            if is_lost() {
                return self.leave(id);
            }
            clock::next_tick(TURN_CHECK).await;
        }
    }
}

/// Returns a time such that a place is given up soon unless its client's node asks about it: that node may not have had the answer.
fn just_parked() -> Instant {
    let now = Instant::now();
    now.checked_sub(KEPT - TAKEN_WITHIN).unwrap_or(now)
}

/// Gives a place up once no request has been made about it for a while.
async fn keep(places: Arc<Places>, id: u64, mut left: oneshot::Receiver<()>) {
    loop {
        let touched = places.0.lock().get(&id).map(|place| *place.touched.lock());
        let Some(until) = touched.map(|touched| touched + KEPT) else {
            return;
        };
        if Instant::now() >= until {
            return places.leave(id);
        }
        if timeout_at(until, &mut left).await.is_ok() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::waiting::message::Verb;

    #[test]
    fn what_is_sent_is_read() {
        let request = OwnedRequest::new(&["BLPOP", "k", "0"]);
        for verb in [Verb::Try, Verb::Await, Verb::Leave] {
            let (read, place, rest) =
                Verb::read(&verb.request(7, request.request().iter())).expect("a verb");
            assert_eq!((read, place), (verb, 7));
            assert!(rest.request().iter().eq(request.request().iter()));
        }
        assert!(Verb::read(&request).is_none());
        let timeout = Some(Duration::from_millis(1500));
        for answer in [
            Answer::Parked(3, timeout),
            Answer::Parked(4, None),
            Answer::Turn,
            Answer::Patience,
            Answer::Gone,
        ] {
            assert_eq!(Answer::read(&answer.encode()), Some(answer));
        }
        assert_eq!(Answer::read(b"-ERR no\r\n"), None);
        assert_eq!(Answer::read(b"*-1\r\n"), None);
    }

    #[test]
    fn the_ids_that_a_place_waits_with_reach_the_clients_node() {
        let sent = OwnedRequest::new(&["XREAD", "STREAMS", "a", "b", "$", "1-1"]);
        let waits = OwnedRequest::new(&["XREAD", "STREAMS", "a", "b", "7-0", "1-1"]);
        let words = spelled_words(sent.request(), waits.request());
        let parked = Answer::Parked(3, None).encode_with(&words);
        assert_eq!(Answer::read(&parked), Some(Answer::Parked(3, None)));
        let read = as_parked(sent.request(), &parked).expect("an id differs");
        assert!(read.request().iter().eq(waits.request().iter()));
        for malformed in ["", " 4", " =1", " x=1", " 6=1", " -1=1", " 4=7-0 5"] {
            let parked = format!("-PARKED 3 0{malformed}\r\n");
            let read = as_parked(sent.request(), parked.as_bytes());
            assert!(read.is_none(), "{parked}");
        }
    }
}
