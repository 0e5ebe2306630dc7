//! Takes a question to the nodes that answer for the partitions, and holds each answer back until it is certain (Q2, Q6).

use std::sync::Arc;
use std::time::Duration;

use coterie_base::offload::offload;
use coterie_base::test_hooks::inject_bug;
use coterie_base::working_memory::Reservation;
use coterie_consensus::Term;
use coterie_executor::error::MOVING;
use coterie_executor::node::Node;
use coterie_executor::reply::{Reply, limit};
use coterie_executor::routing::whole_replica::WholeReplica;
use coterie_executor::scatter::everywhere_within;
use coterie_executor::scatter::whole_partitions::WholePartitions;
use coterie_executor::session::Origin;
use coterie_executor::{CommandError, Control, Deferred, Walked, consensus, distributed};
use coterie_protocol::frame::{self, next_token};
use coterie_protocol::text::parse_u64;
use coterie_protocol::{OwnedRequest, PartitionId, RespVersion};
use coterie_replication::commit::waiters::Ticket;
use coterie_replication::linearizable::Leader;
use tokio::time::Instant;

use crate::live::LiveIndex;
use crate::local::{CHANGED, Found, Task};
use crate::pace::{Interrupt, Pace};
use crate::question::{Answer, Answers, Question, settings};
use crate::{Search, labels, refusal, reservation};

/// The internal command for a node's share: the id of the index, the milliseconds left or 0, and the question's words.
pub const SHARE: &str = "coterie.search";
/// Size of a question or of answers from which they are parsed on a thread of their own.
pub(crate) const BRIEF_BYTES: usize = 128 << 10;

/// A question of a client.
pub struct Inquiry {
    pub index: Arc<LiveIndex>,
    pub question: Arc<Question>,
    /// The words from which other nodes parse the question.
    pub words: Arc<OwnedRequest>,
    pub deadline: Option<Instant>,
}

/// Parses a question, on another thread if it is long.
pub async fn parse(
    node: &Node,
    index: &LiveIndex,
    words: Arc<OwnedRequest>,
) -> Result<Arc<Question>, CommandError> {
    let (definition, settings) = (index.definition.clone(), settings(node, index));
    let is_long = words.allocated_bytes() > BRIEF_BYTES;
    let parse = move || Question::parse(words.request(), &definition, settings).map(Arc::new);
    if is_long {
        offload(parse).await
    } else {
        parse()
    }
}

impl Inquiry {
    /// Returns an answer for each partition, or the error that stands in for it.
    pub async fn ask(&self, node: &Arc<Node>, origin: &Origin) -> Result<Answers, CommandError> {
        if (node.others().is_none() || leads_group(node, origin).is_some())
            && let Some(found) = answer_here(node, origin, self.task(None)).await.transpose()
        {
            return answers_of(found);
        }
        let (request, patience) = (self.share(), time_left(self.deadline));
        let replies = everywhere_within(node, &origin.internal(), None, request, patience).await;
        let (question, mut memory) = (self.question.clone(), reservation(node));
        let bytes = replies.iter().map(Vec::len).sum();
        question.reserve(&mut memory, bytes).map_err(refusal)?;
        match bytes > BRIEF_BYTES {
            true => offload(move || read_replies(&question, replies, memory, true)).await,
            false => read_replies(&question, replies, memory, false),
        }
    }

    /// The same, except that a follower of a group with a ticket answers from its own index if it can (Q8).
    pub async fn ask_with(
        &self,
        ticket: Option<Ticket>,
        node: &Arc<Node>,
        origin: &Origin,
    ) -> Result<Answers, CommandError> {
        if let Some(ticket) = ticket
            && let Some(replica) = WholeReplica::catch_up(node, ticket).await
        {
            let expired_until_ms = Some(replica.expired_until_ms());
            match Arc::new(Task {
                expired_until_ms,
                ..self.task(None)
            })
            .run(node)
            .await
            {
                Err(Interrupt::Timeout) => return answers_of(Err(Interrupt::Timeout)),
                Ok(found) if replica.confirm() => {
                    let walked = Walked::new(node, origin);
                    walked.note_own_log();
                    if is_committed(&walked).await {
                        return answers_of(Ok(found));
                    }
                }
                _ => {}
            }
        }
        WholeReplica::decline(origin);
        self.ask(node, origin).await
    }

    fn task(&self, partitions: Option<Arc<[PartitionId]>>) -> Task {
        Task {
            index: self.index.clone(),
            question: self.question.clone(),
            partitions,
            deadline: self.deadline,
            expired_until_ms: None,
        }
    }

    fn share(&self) -> OwnedRequest {
        let left = |_| time_left(self.deadline).as_millis().max(1);
        let (id, left_ms) = (self.index.id, self.deadline.map_or(0, left));
        let mut request = OwnedRequest::new(&[SHARE.into(), id.to_string(), left_ms.to_string()]);
        (self.words.request().iter()).for_each(|word| request.push(word));
        request
    }
}

/// Returns the answers for a node that has all partitions.
fn answers_of(found: Result<Found, Interrupt>) -> Result<Answers, CommandError> {
    let mut answers = Answers::default();
    match found {
        Ok(found) => {
            answers.are_large = found.took_long;
            answers.add(found.answer);
        }
        Err(error @ (Interrupt::Failed(_) | Interrupt::Memory(_))) => return Err(error.into()),
        Err(timeout) => answers.failure = Some(timeout.into()),
    }
    Ok(answers)
}

pub(crate) fn deadline_in(milliseconds: u64) -> Option<Instant> {
    let time = Some(Duration::from_millis(milliseconds)).filter(|it| !it.is_zero())?;
    Instant::now().checked_add(time)
}

pub(crate) fn time_left(deadline: Option<Instant>) -> Duration {
    deadline.map_or(Duration::MAX, |it| {
        it.saturating_duration_since(Instant::now())
    })
}

/// Each reply is an error, or an array of encoded answers.
fn read_replies(
    question: &Question,
    replies: Vec<Vec<u8>>,
    mut memory: Reservation,
    are_large: bool,
) -> Result<Answers, CommandError> {
    let timeout = coterie_search::Error::Timeout.to_string();
    let mut answers = Answers {
        are_large,
        ..Answers::default()
    };
    if replies.is_empty() {
        return Err(MOVING);
    }
    for encoded in replies {
        let reply = Reply::new(&encoded);
        match reply.error() {
            Some(line) if reply.status.needs_leader() || line.starts_with(timeout.as_bytes()) => {
                answers.failure = Some(CommandError::Bytes(line.to_vec()));
            }
            Some(line) => return Err(CommandError::Bytes(line.to_vec())),
            None => {
                for mut element in frame::elements(reply.bytes).ok_or(MOVING)? {
                    let answer = next_token(&mut element).ok_or(MOVING)?.content;
                    answers.add(question.decode(answer, memory.pool())?);
                }
            }
        }
        memory.resize(memory.bytes() - encoded.len());
    }
    Ok(answers)
}

/// Executes [`SHARE`].
pub fn share(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let number = |index| parse_u64(call.request.arg(index)).ok_or(CommandError::NotInteger);
    let (id, deadline) = (number(1)?, deadline_in(number(2)?));
    let (node, origin) = (call.node.clone(), call.session.origin.clone());
    let asked = call.session.request.partitions.clone();
    let is_relayed = call.session.request.is_relayed;
    let words = Arc::new(OwnedRequest::from(call.request.skip(3)));
    Ok(call.defer_encoded(async move {
        let index = match words.request().name() {
            labels::QUESTION => labels::index_of(&node, origin.database),
            _ => index_with(&node, id).await?,
        };
        let inquiry = Inquiry {
            question: parse(&node, &index, words.clone()).await?,
            index,
            words,
            deadline,
        };
        let count = usize::from(node.engine.store().layout().count());
        let task = inquiry.task(asked.clone().filter(|it| it.len() < count));
        match answer_here(&node, &origin, task).await? {
            Some(found) if found.took_long => {
                offload(move || encode(&node, &inquiry.question, found.answer)).await
            }
            Some(found) => encode(&node, &inquiry.question, found.answer),
            None if is_relayed => Ok(relay(&node, origin, asked, &inquiry).await),
            None => Err(MOVING),
        }
    }))
}

/// Returns the index that another node has used, which this one may not have heard of yet.
async fn index_with(node: &Node, id: u64) -> Result<Arc<LiveIndex>, CommandError> {
    if let Some(index) = Search::of(node).by_id(id) {
        return Ok(index);
    }
    consensus::catch_up(node).await?;
    Search::of(node).by_id(id).ok_or(CHANGED)
}

fn encode(node: &Node, question: &Question, answer: Answer) -> Result<Vec<u8>, CommandError> {
    let mut memory = reservation(node);
    let encoded = question.encode(answer, &mut memory)?;
    let limit = limit::of_server(&node.config.load());
    question
        .reserve(&mut memory, encoded.len())
        .map_err(refusal)?;
    Ok(limit::build(RespVersion::Resp2, limit, |reply| {
        reply.array(1);
        reply.bulk(&encoded);
    }))
}

/// Passes a share on to leaders that its node can't reach (R15).
async fn relay(
    node: &Arc<Node>,
    mut origin: Origin,
    asked: Option<Arc<[PartitionId]>>,
    inquiry: &Inquiry,
) -> Vec<u8> {
    origin.forwarded = false;
    let patience = time_left(inquiry.deadline);
    let replies = everywhere_within(node, &origin, asked, inquiry.share(), patience).await;
    let mut elements = Vec::new();
    for reply in &replies {
        match frame::elements(reply) {
            Some(more) => elements.extend(more),
            None => return reply.clone(),
        }
    }
    [
        format!("*{}\r\n", elements.len()).as_bytes(),
        &elements.concat(),
    ]
    .concat()
}

/// Returns the term in which this node leads all partitions together, if the database has leaders.
fn leads_group(node: &Node, origin: &Origin) -> Option<Term> {
    let replication = node.others()?;
    let term = own_term(node, PartitionId(0)).filter(|it| it.is_grouped())?;
    let is_linearizable = replication.routes().is_one_keyspace(origin.database);
    (is_linearizable && !node.engine.store().has_eventual_databases()).then_some(term)
}

fn own_term(node: &Node, id: PartitionId) -> Option<Term> {
    match node.others()?.leader(id) {
        Leader::Own(term) => Some(term),
        _ => None,
    }
}

/// Answers for partitions of this node. Returns `None` if it does not answer for all of them, or has ceased to.
async fn answer_here(
    node: &Arc<Node>,
    origin: &Origin,
    task: Task,
) -> Result<Option<Found>, Interrupt> {
    let (task, group) = (Arc::new(task), leads_group(node, origin));
    let whole = WholePartitions::new(node, origin);
    // No other node can take over any partition of a group without the first.
    let witnesses = match (&whole, group) {
        (None, _) => Vec::new(),
        (_, Some(_)) => vec![PartitionId(0)],
        _ => Vec::from_iter(node.engine.store().ids().filter(|id| task.includes(*id))),
    };
    let terms = Vec::from_iter(witnesses.iter().map(|id| own_term(node, *id)));
    let is_unchanged = || {
        let mut all = witnesses.iter().zip(&terms);
        all.all(|(id, term)| {
            own_term(node, *id) == *term && whole.as_ref().is_none_or(|it| it.is_here(*id))
        })
    };
    if let Some(whole) = &whole {
        if !is_unchanged() || !whole.confirm_leases(witnesses.clone()).await {
            return Ok(None);
        }
        // A group, too, may have transactions from before it was formed.
        await_prepared(node, &task).await?;
    }
    let found = task.clone().run(node).await?;
    if !is_unchanged() {
        return Ok(None);
    }
    let walked = Walked::new(node, origin);
    if whole.is_none() || terms.contains(&None) {
        walked.note_own_log();
    }
    // The changes of earlier terms were committed before this one was ready.
    let term_of = |id| group.or_else(|| terms[witnesses.binary_search(&id).ok()?]);
    let seen = found.seen.iter().map(|(&id, &(term, end))| (id, term, end));
    walked.note_changes(seen.filter(|it| term_of(it.0) == Some(it.1)));
    Ok(is_committed(&walked).await.then_some(found))
}

/// Waits for the commit of all that a query has seen, and returns whether that has come (Q2).
async fn is_committed(walked: &Walked) -> bool {
    /// Stands in for the reply, and is replaced by an error if the commit fails.
    const CERTAIN: &[u8] = b"+OK\r\n";
    inject_bug!(FindsUncommitted, return true);
    let mut verdict = CERTAIN.to_vec();
    walked.settle(&mut verdict).await;
    verdict == CERTAIN
}

/// Waits for the distributed transactions that are prepared now. Their clients may have been answered already (Q6).
async fn await_prepared(node: &Node, task: &Task) -> Result<(), Interrupt> {
    inject_bug!(QueriesPastIntents, return Ok(()));
    inject_bug!(
        QueriesPastInheritedIntents,
        if !node.distributed.may_hold_locks() {
            return Ok(());
        }
    );
    let partitions = node.engine.store().ids().filter(|id| task.includes(*id));
    let is_read = |database, key: &[u8]| {
        database == task.index.database && task.index.subscription.covers(key)
    };
    let check = || Pace::until(task.deadline).check();
    distributed::await_prepared(node, partitions, is_read, check).await
}
