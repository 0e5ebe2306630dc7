//! Clients: their requests, and the history of the replies.
//!
//! Each write makes a key one longer, and its reply tells the new length: a counter is incremented, and a text gets the
//! number of the request appended. So replies name their place in the order, and the judge has nothing to search for.

use std::ops::Range;
use std::sync::Arc;

use coterie_base::lock::Mutex;
use coterie_base::test_hooks::random_range;
use coterie_executor::batch::Batch;
use coterie_executor::node::Node;
use coterie_executor::pipeline::attempt;
use coterie_executor::reply::Reply;
use coterie_executor::session::{Origin, Session};
use coterie_executor::{Pipeline, execute, execute_one};
use coterie_lua::digest_of;
use coterie_protocol::{Frame, OwnedRequest, RespVersion};

use super::judge::{Call, Outcome, Value};
use super::{Ms, one_in, one_of};

/// Two keys in each of two partitions; their tags also differ among four.
pub const KEYS: [&str; 4] = ["text{a}", "counter{a}", "text{b}", "counter{b}"];
/// Number of digits that a write appends to a text.
const DIGITS: usize = 5;
/// Reason of a compare-and-set that has lost against another write.
pub const CHANGED: &str = "the key has changed";
const SCRIPT: &str = "return redis.call('APPEND', KEYS[1], ARGV[1])";

fn is_text(key: &str) -> bool {
    key.starts_with("text")
}

/// All calls of a run, by their numbers.
#[derive(Default)]
pub struct History {
    pub calls: Vec<Call>,
    /// Number of beginnings and ends so far. It orders those of one millisecond, too.
    events: u64,
    pub now: Ms,
    /// Whether the run damages values on disk.
    pub has_damage: bool,
    /// Whether the cluster has had a role in which it refuses writes.
    pub was_sealed: bool,
    /// For each call: its node, when it began, and when it ended.
    pub times: Vec<(usize, Range<Ms>)>,
    /// The calls of each pipeline, in their order.
    pub pipelines: Vec<Vec<usize>>,
    /// Keys that were told to stay before they expired.
    pub persisted: Vec<String>,
}

/// A client of one node.
pub struct Visitor {
    pub machine: usize,
    pub node: Arc<Node>,
    pub history: Arc<Mutex<History>>,
}

impl Visitor {
    /// Does something at random.
    pub async fn visit(self) {
        if one_in(20) {
            // Ballast fills segments, and makes partitions larger than a snapshot chunk and than what a start record carries.
            let key = format!("{}{}", one_of(&KEYS), random_range(0..3));
            self.ask(&mut self.session(), &["SET", &key, &"x".repeat(20_000)])
                .await;
        }
        if one_in(12) {
            self.persist_in_time().await;
        }
        let key = one_of(&KEYS);
        if is_text(key) && one_in(6) {
            return self.compare_and_set(key).await;
        }
        if one_in(8) {
            return self.pipeline(vec![(key, true); random_range(3..7)]).await;
        }
        let wanted = (0..random_range(1..4)).map(|_| (one_of(&KEYS), one_in(2)));
        self.pipeline(wanted.collect()).await;
    }

    /// Sends requests together: a key for each, and whether it writes.
    pub async fn pipeline(&self, wanted: Vec<(&'static str, bool)>) {
        let (mut numbers, mut requests) = (Vec::new(), Vec::new());
        for (key, writes) in wanted {
            let number = self.begin(key, writes);
            let mark = format!("{number:0DIGITS$}");
            numbers.push(number);
            requests.push(match (writes, is_text(key)) {
                (false, _) => request(&["GET", key]),
                (true, false) => request(&["INCR", key]),
                (true, true) if one_in(8) => request(&["EVAL", SCRIPT, "1", key, &mark]),
                (true, true) => request(&["APPEND", key, &mark]),
            });
        }
        self.history.lock().pipelines.push(numbers.clone());
        let replies = execute(&self.node, &mut self.session(), Pipeline::new(requests)).await;
        for (number, reply) in numbers.into_iter().zip(replies.iter()) {
            self.end(number, reply.value());
        }
    }

    /// Increments a counter twice in one pipeline, first by a script that only this node has. The leader refuses that one.
    pub async fn refused_pipeline(&self, key: &'static str) {
        let numbers = [(); 2].map(|()| self.begin(key, true));
        self.history.lock().pipelines.push(numbers.to_vec());
        let script = format!("return redis.call('INCR', KEYS[1]) -- {numbers:?}");
        let digest = digest_of(script.as_bytes());
        self.node.scripts.add(digest, script.as_bytes(), false);
        let requests = vec![
            request(&["EVALSHA", &digest.to_string(), "1", key]),
            request(&["INCR", key]),
        ];
        let replies = execute(&self.node, &mut self.session(), Pipeline::new(requests)).await;
        for (number, reply) in numbers.into_iter().zip(replies.iter()) {
            self.end(number, reply.value());
        }
    }

    /// Sets a key that expires soon, and takes that back. By the clock of a follower, it may be too late.
    async fn persist_in_time(&self) {
        let (key, mut session) = (
            format!("{}{}", KEYS[1], random_range(3..u64::MAX)),
            self.session(),
        );
        self.ask(
            &mut session,
            &["SET", &key, "1", "PX", one_of(&["5", "50"])],
        )
        .await;
        if let Frame::Number { data: 1, .. } = self.ask(&mut session, &["PERSIST", &key]).await {
            self.history.lock().persisted.push(key);
        }
    }

    /// Appends by reading a text and setting it, unless another client has changed it in between.
    async fn compare_and_set(&self, key: &'static str) {
        let mut session = self.session();
        if !matches!(
            self.ask(&mut session, &["WATCH", key]).await,
            Frame::SimpleString { .. }
        ) {
            return;
        }
        let Frame::BlobString { data, .. } = self.ask(&mut session, &["GET", key]).await else {
            return;
        };
        let number = self.begin(key, true);
        let text = format!("{}{number:0DIGITS$}", String::from_utf8_lossy(&data));
        for words in [&["MULTI"][..], &["SET", key, &text], &["STRLEN", key]] {
            self.ask(&mut session, words).await;
        }
        match self.ask(&mut session, &["EXEC"]).await {
            Frame::Array { mut data, .. } => self.end(number, data.remove(1)),
            refusal => self.end(number, refusal),
        }
    }

    /// Reads a key from the node's own replica.
    pub async fn read_copy(&self, key: &str) -> Value {
        let reply = read_copy(&self.node, RespVersion::Resp3, &request(&["GET", key])).await;
        value_of(key, reply.value())
    }

    async fn ask(&self, session: &mut Session, words: &[&str]) -> Frame {
        execute_one(&self.node, session, &request(words))
            .await
            .value()
    }

    fn session(&self) -> Session {
        Session::of(Origin::of_caller(&self.node, ""))
    }

    fn begin(&self, key: &'static str, writes: bool) -> usize {
        let mut history = self.history.lock();
        history.events += 1;
        let (number, began) = (history.calls.len(), history.events);
        tracing::debug!(key, writes, "call {number} begins");
        let now = history.now;
        history.times.push((self.machine, now..Ms::MAX));
        history.calls.push(Call {
            number,
            key,
            writes,
            began,
            ended: u64::MAX,
            outcome: Outcome::Unknown,
        });
        number
    }

    fn end(&self, number: usize, reply: Frame) {
        let history = &mut *self.history.lock();
        history.events += 1;
        history.times[number].1.end = history.now;
        let call = &mut history.calls[number];
        call.ended = history.events;
        call.outcome = match reply {
            Frame::SimpleError { data, .. } => match data.split(' ').next() {
                Some("NOQUORUM") => Outcome::Unknown,
                Some("NOREPLICAS" | "CLUSTERDOWN" | "TRYAGAIN") => {
                    Outcome::Refused(data.to_string())
                }
                Some("DAMAGED") if history.has_damage => Outcome::Refused(data.to_string()),
                Some("READONLY" | "EXECABORT") if history.was_sealed => {
                    Outcome::Refused(data.to_string())
                }
                _ => panic!("call {number} is answered {data}"),
            },
            Frame::Null if call.writes => Outcome::Refused(CHANGED.to_owned()),
            Frame::Number { data, .. } if is_text(call.key) => {
                Outcome::Done(data as usize / DIGITS, Some(number))
            }
            Frame::Number { data, .. } => Outcome::Done(data as usize, None),
            read => {
                let value = value_of(call.key, read);
                Outcome::Done(value.length, value.writers.last().copied())
            }
        };
        tracing::debug!(
            key = call.key,
            writes = call.writes,
            "call {number} ends: {:?}",
            call.outcome
        );
    }
}

/// Executes a read on a node's own data, as if it had no cluster.
pub async fn read_copy(node: &Arc<Node>, resp: RespVersion, request: &OwnedRequest) -> Reply {
    let (mut session, mut out) = (Session::of(Origin::of_caller(node, "")), Vec::new());
    session.set_resp(resp);
    while let attempt::Outcome::Later(delay) = Batch::with(node, |batch| {
        batch.routes = None;
        attempt::attempt(node, &mut session, request.request(), &mut out, batch)
    }) {
        delay.over(node).await;
    }
    Reply::to(request.request(), out)
}

fn request(words: &[&str]) -> OwnedRequest {
    let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
    OwnedRequest::new(&words)
}

fn value_of(key: &str, reply: Frame) -> Value {
    // No call has the number that garbage gets.
    let number = |digits: &[u8]| {
        String::from_utf8_lossy(digits)
            .parse()
            .unwrap_or(usize::MAX)
    };
    match reply {
        Frame::Null => Value::default(),
        Frame::BlobString { data, .. } if is_text(key) => Value {
            length: data.len() / DIGITS,
            writers: data.chunks(DIGITS).map(number).collect(),
        },
        Frame::BlobString { data, .. } => Value {
            length: number(&data),
            writers: Vec::new(),
        },
        other => panic!("a read of {key} is answered {other:?}"),
    }
}
